"""Computes the files of configMap, secret, downwardAPI and projected volumes. The functions are pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from h9s._pb import core_pb2, meta_pb2, volumes_pb2
from h9s.api.workloads import pods
from h9s.errors import InvalidError
from h9s.kubelet.containers.environment import Referenced, TokenSpec
from h9s.kubelet.containers.resource_fields import Allocatable, resource_value
from h9s.kubelet.containers.run_options import VolumeError, missing_reference

_DEFAULT_MODE = 0o644
_PRIVATE_MODE = 0o600


@dataclass(frozen=True)
class File:
    """One file of a volume. `mode` has the permission bits. `user` is the owner, or None for the howbelet's
    user."""

    content: bytes
    mode: int = _DEFAULT_MODE
    user: int | None = None


#: The files of a volume, by their paths below it. A file is never also a folder, so `a` and `a/b` cannot both
#: occur.
Payload: TypeAlias = Mapping[str, File]

_KeySource: TypeAlias = (
    volumes_pb2.ConfigMapVolumeSource
    | volumes_pb2.SecretVolumeSource
    | volumes_pb2.ConfigMapProjection
    | volumes_pb2.SecretProjection
)


@dataclass(frozen=True)
class _FileDefaults:
    """The default mode and owner of a volume's files."""

    mode: int
    user: int | None

    @classmethod
    def of(
        cls,
        source: volumes_pb2.ConfigMapVolumeSource
        | volumes_pb2.SecretVolumeSource
        | volumes_pb2.DownwardAPIVolumeSource
        | volumes_pb2.ProjectedVolumeSource,
    ) -> _FileDefaults:
        """Return the volume's defaults."""
        mode = source.default_mode if source.HasField("default_mode") else _DEFAULT_MODE
        return cls(mode, source.default_user if source.HasField("default_user") else None)

    def file(
        self,
        content: bytes,
        entry: volumes_pb2.KeyToPath | volumes_pb2.DownwardAPIVolumeFile | None = None,
    ) -> File:
        """Return a file with the mode and owner of its entry, or else with the defaults."""
        if entry is None:
            return File(content, self.mode, self.user)
        mode = entry.mode if entry.HasField("mode") else self.mode
        return File(content, mode, entry.user if entry.HasField("user") else self.user)


def has_payload(volume: volumes_pb2.Volume) -> bool:
    """Return whether the howbelet writes the volume's files, which it makes from objects of the cluster."""
    return any(volume.HasField(name) for name in ("config_map", "secret", "downward_api", "projected"))


def holds_secrets(volume: volumes_pb2.Volume) -> bool:
    """Return whether the volume's content must not be written to disk."""
    return volume.HasField("secret") or any(
        source.HasField("secret") or source.HasField("service_account_token")
        for source in volume.projected.sources
    )


def tokens_of(volume: volumes_pb2.Volume) -> dict[str, TokenSpec]:
    """Return the tokens in the volume, by path."""
    return {
        _checked(source.service_account_token.path): _spec_of(source.service_account_token)
        for source in volume.projected.sources
        if source.HasField("service_account_token")
    }


def payload(
    volume: volumes_pb2.Volume,
    pod: core_pb2.Pod,
    referenced: Referenced,
    allocatable: Allocatable,
    *,
    may_chown: bool = True,
) -> Payload:
    """Return all files of the volume, except tokens that `referenced` lacks. `referenced` has the pod's
    ConfigMaps, Secrets and tokens. `may_chown` says whether tokens can be given to the pod's user or group.

    Raises VolumeError if something else is missing that is not optional.
    """
    try:
        if volume.HasField("config_map"):
            source = volume.config_map
            return _of_config_map(source, source.name, referenced, _FileDefaults.of(source))
        if volume.HasField("secret"):
            secret = volume.secret
            return _of_secret(secret, secret.secret_name, referenced, _FileDefaults.of(secret))
        if volume.HasField("downward_api"):
            fields = volume.downward_api
            return _of_pod(fields.items, pod, allocatable, _FileDefaults.of(fields))
        found: dict[str, File] = {}
        defaults = _FileDefaults.of(volume.projected)
        for part in volume.projected.sources:
            if not part.HasField("service_account_token"):
                found |= _of_projection(part, pod, referenced, allocatable, defaults)
            else:
                token = part.service_account_token
                if content := referenced.tokens.get(_spec_of(token)):
                    if may_chown:
                        file = _token_file(content, token, pod, defaults)
                    else:
                        file = File(content, defaults.mode)
                    found[_checked(token.path)] = file
        return found
    except (InvalidError, VolumeError) as error:
        raise VolumeError(f"volume {volume.name!r}: {error.message}") from error


def _spec_of(token: volumes_pb2.ServiceAccountTokenProjection) -> TokenSpec:
    return TokenSpec(token.audience, token.expiration_seconds)


def _token_file(
    content: bytes,
    token: volumes_pb2.ServiceAccountTokenProjection,
    pod: core_pb2.Pod,
    defaults: _FileDefaults,
) -> File:
    """Return the file of a token. Only the pod's user or fsGroup may read it, if the pod has one."""
    named = token.user if token.HasField("user") else defaults.user
    user = _common_user(pod) if named is None else named
    is_private = user is not None or pod.spec.security_context.HasField("fs_group")
    return File(content, _PRIVATE_MODE if is_private else defaults.mode, user)


def _common_user(pod: core_pb2.Pod) -> int | None:
    """Return the runAsUser of the pod's containers, or None unless all have the same."""
    context = pod.spec.security_context
    default = context.run_as_user if context.HasField("run_as_user") else None
    contexts = (each.security_context for each in (*pod.spec.init_containers, *pod.spec.containers))
    users = {each.run_as_user if each.HasField("run_as_user") else default for each in contexts}
    return users.pop() if len(users) == 1 else None


def _of_projection(
    part: volumes_pb2.VolumeProjection,
    pod: core_pb2.Pod,
    referenced: Referenced,
    allocatable: Allocatable,
    defaults: _FileDefaults,
) -> Payload:
    if part.HasField("config_map"):
        return _of_config_map(part.config_map, part.config_map.name, referenced, defaults)
    if part.HasField("secret"):
        return _of_secret(part.secret, part.secret.name, referenced, defaults)
    return _of_pod(part.downward_api.items, pod, allocatable, defaults)


def _of_config_map(
    source: volumes_pb2.ConfigMapVolumeSource | volumes_pb2.ConfigMapProjection,
    name: str,
    referenced: Referenced,
    defaults: _FileDefaults,
) -> Payload:
    config_map = referenced.config_maps.get(name)
    held: dict[str, bytes] | None = None
    if config_map is not None:
        held = {key: text.encode() for key, text in config_map.data.items()} | dict(config_map.binary_data)
    return _of_keys("configmap", name, source, held, defaults)


def _of_secret(
    source: volumes_pb2.SecretVolumeSource | volumes_pb2.SecretProjection,
    name: str,
    referenced: Referenced,
    defaults: _FileDefaults,
) -> Payload:
    secret = referenced.secrets.get(name)
    return _of_keys("secret", name, source, None if secret is None else secret.data, defaults)


def _of_keys(
    kind: str, name: str, source: _KeySource, held: Mapping[str, bytes] | None, defaults: _FileDefaults
) -> Payload:
    if held is None and not source.optional:
        raise missing_reference(VolumeError, kind, name)
    held = held or {}
    if not source.items:
        return {_checked(key): defaults.file(content) for key, content in held.items()}
    missing = [item.key for item in source.items if item.key not in held]
    if missing and not source.optional:
        raise missing_reference(VolumeError, kind, name, missing[0])
    return {
        _checked(item.path): defaults.file(held[item.key], item) for item in source.items if item.key in held
    }


def _of_pod(
    items: Sequence[volumes_pb2.DownwardAPIVolumeFile],
    pod: core_pb2.Pod,
    allocatable: Allocatable,
    defaults: _FileDefaults,
) -> Payload:
    return {
        _checked(item.path): defaults.file(_shown(item, pod, allocatable).encode(), item) for item in items
    }


def _shown(item: volumes_pb2.DownwardAPIVolumeFile, pod: core_pb2.Pod, allocatable: Allocatable) -> str:
    if item.HasField("resource_field_ref"):
        selector: meta_pb2.ResourceFieldSelector = item.resource_field_ref
        return resource_value(pod, None, selector, allocatable)
    return pods.file_field_value(pod, item.field_ref.field_path)


def _checked(path: str) -> str:
    """Return the path, if it stays in its volume and does not begin with "..". That prefix is kept for the
    volume's internal entries, such as the link `..data`."""
    parts = path.split("/")
    if path.startswith("/") or ".." in parts or parts[0].startswith("..") or not all(parts):
        raise VolumeError(f"path {path!r} points outside the volume")
    return path
