"""The volume with which a pod reaches the API: a token of its service account, the CA and the namespace."""

from __future__ import annotations

from typing import Any, TypeAlias

from google.protobuf.internal.containers import RepeatedCompositeFieldContainer

from h9s._pb import core_pb2, volumes_pb2

#: Where client libraries look for the files.
PATH = "/var/run/secrets/kubernetes.io/serviceaccount"
NAME_PREFIX = "kube-api-access-"
#: Kubernetes ends the volume's name with five random characters. h9s uses a fixed name, so that the pods of a
#: workload have equal specs, which the scheduler's caches rely on.
NAME = f"{NAME_PREFIX}token"
#: The ConfigMap that every namespace has, and its key.
ROOT_CA_CONFIG_MAP, ROOT_CA_KEY = "kube-root-ca.crt", "ca.crt"

#: The lifetime that Kubernetes writes into this volume.
_EXPIRATION_SECONDS = 3607

#: A list of volumes, or a list of mounts.
_Entries: TypeAlias = "RepeatedCompositeFieldContainer[Any]"


def _new_volume() -> volumes_pb2.Volume:
    volume = volumes_pb2.Volume(name=NAME)
    volume.projected.default_mode = 0o644
    token, ca, namespace = (volume.projected.sources.add() for _ in range(3))
    token.service_account_token.path = "token"
    token.service_account_token.expiration_seconds = _EXPIRATION_SECONDS
    # The ConfigMap must stay optional: stored pods have it that way, and `is_unchanged` would no longer
    # recognize their volume.
    ca.config_map.name = ROOT_CA_CONFIG_MAP
    ca.config_map.optional = True
    ca.config_map.items.add(key=ROOT_CA_KEY, path=ROOT_CA_KEY)
    field = namespace.downward_api.items.add(path="namespace").field_ref
    field.api_version = "v1"
    field.field_path = "metadata.namespace"
    return volume


_VOLUME = _new_volume()
_MOUNT = volumes_pb2.VolumeMount(name=NAME, read_only=True, mount_path=PATH)


def is_automatic(volume: volumes_pb2.Volume) -> bool:
    """Return whether admission has added the volume: the pod did not ask for it, and must run without it."""
    return volume.name == NAME and volume.HasField("projected")


def is_unchanged(volume: volumes_pb2.Volume) -> bool:
    """Return whether the volume is exactly the token volume that `add` creates, which is valid and has all
    its defaults.
    """
    return volume.name == NAME and volume == _VOLUME


def add(spec: core_pb2.PodSpec) -> None:
    """Mount the token volume in every container that has nothing at its path, in place. The call may be
    repeated.

    A volume of the pod whose name has Kubernetes' prefix is used instead of a new one, because the spec may
    be a copy of a stored pod.
    """
    lacking = [
        container
        for containers in (spec.init_containers, spec.containers)
        for container in containers
        if not any(mount.mount_path.rstrip("/") == PATH for mount in container.volume_mounts)
    ]
    if not lacking:
        return
    name = next((volume.name for volume in spec.volumes if volume.name.startswith(NAME_PREFIX)), "")
    if not name:
        spec.volumes.append(_VOLUME)
    for container in lacking:
        container.volume_mounts.append(_MOUNT)
        if name:
            container.volume_mounts[-1].name = name


def keep(new: core_pb2.PodSpec, old: core_pb2.PodSpec) -> None:
    """Put the token volume and its mounts into `new` at the positions that they have in `old`, in place.

    A pod's manifest does not have them, and a merge may have moved them. A list of volumes or mounts that
    differs in anything else is left alone.
    """
    if new.volumes != old.volumes:
        _keep(new.volumes, old.volumes)
    for after, before in ((new.init_containers, old.init_containers), (new.containers, old.containers)):
        for container, previous in zip(after, before, strict=False):
            if container.volume_mounts != previous.volume_mounts:
                _keep(container.volume_mounts, previous.volume_mounts)


def _keep(new: _Entries, old: _Entries) -> None:
    """Make `new` a copy of `old` if the two lists differ only in the token volume's entries in `old`."""
    added = [entry for entry in old if entry.name.startswith(NAME_PREFIX)]
    if [entry for entry in new if entry not in added] == [entry for entry in old if entry not in added]:
        del new[:]
        new.extend(old)


def remove(spec: core_pb2.PodSpec) -> None:
    """Remove the volume and its mounts, in place."""
    containers: list[Any] = [*spec.init_containers, *spec.containers, *spec.ephemeral_containers]
    for entries in (spec.volumes, *(container.volume_mounts for container in containers)):
        for index in reversed(range(len(entries))):
            if entries[index].name == NAME:
                del entries[index]
