"""Computes a container's environment variables from literals, ConfigMaps, Secrets, the pod's fields and
resources, and the cluster's Services. The functions are pure.

The rules are those of Kubernetes' kubelet: first Services, then `envFrom`, then `env`, each in order.
Later ones override earlier ones, and may refer to them as `$(NAME)`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import TypeVar

from h9s._pb import config_pb2, core_pb2, services_pb2
from h9s.api.network.services import has_cluster_ip
from h9s.api.workloads import pods
from h9s.errors import InvalidError
from h9s.kubelet.containers.resource_fields import Allocatable, resource_value
from h9s.kubelet.containers.run_options import ContainerConfigError, PodWarning, missing_reference
from h9s.syntax.addresses import format_address

V = TypeVar("V")


@dataclass(frozen=True)
class TokenSpec:
    """A token of its service account that a pod asks for. An empty `audience` means the API's own."""

    audience: str
    expiration_seconds: int


@dataclass(frozen=True)
class Referenced:
    """The objects that a pod refers to, by name, and its tokens; those that do not exist are left out."""

    config_maps: Mapping[str, config_pb2.ConfigMap] = field(default_factory=lambda: MappingProxyType({}))
    secrets: Mapping[str, config_pb2.Secret] = field(default_factory=lambda: MappingProxyType({}))
    tokens: Mapping[TokenSpec, bytes] = field(default_factory=lambda: MappingProxyType({}))


@dataclass(frozen=True)
class Environment:
    """The environment variables of a container, and the problems with them that the user should know."""

    variables: Mapping[str, str]
    warnings: tuple[PodWarning, ...] = ()


def environment(
    pod: core_pb2.Pod,
    container: core_pb2.Container,
    referenced: Referenced,
    *,
    pod_ip: str,
    host_ip: str,
    allocatable: Allocatable,
    services: Mapping[str, str] = MappingProxyType({}),
) -> Environment:
    """Return all declared variables, and those of `services` that are not overridden. Raises
    ContainerConfigError if a referenced object does not exist and is not optional."""
    pod_with_addresses = core_pb2.Pod()
    pod_with_addresses.CopyFrom(pod)
    pod_with_addresses.status.pod_ip, pod_with_addresses.status.host_ip = pod_ip, host_ip
    env = dict(services)
    invalid_names: list[str] = []
    for source in container.env_from:
        for key, value in _all_values(source, referenced):
            name = source.prefix + key
            if _is_variable_name(name):
                env[name] = value
            else:
                invalid_names.append(name)
    for variable in container.env:
        if not variable.HasField("value_from"):
            env[variable.name] = expand(variable.value, env)
            continue
        try:
            found = _value(variable.value_from, pod_with_addresses, container, referenced, allocatable)
        except InvalidError as error:
            raise ContainerConfigError(f"container {container.name}: {error.message}") from error
        if found is not None:
            env[variable.name] = found
    if broken := sorted(name for name, value in env.items() if "\0" in value):
        raise ContainerConfigError(f"container {container.name}: the value of {broken[0]!r} has a NUL in it")
    if not invalid_names:
        return Environment(env)
    message = (
        f"container {container.name}: no variables can have these names: {', '.join(sorted(invalid_names))}"
    )
    return Environment(env, (PodWarning("InvalidVariableNames", message),))


def expand(text: str, env: Mapping[str, str]) -> str:
    """Replace each `$(NAME)` that `env` has; leave any other as it is. `$$` stands for one `$`, so
    that `$$(NAME)` is the text `$(NAME)`."""
    return "".join(piece if name is None else env.get(name, piece) for piece, name in _pieces(text))


def names_in(text: str) -> list[str]:
    """Return the variables that a text refers to."""
    return [name for _, name in _pieces(text) if name is not None]


def _all_values(source: core_pb2.EnvFromSource, referenced: Referenced) -> Iterable[tuple[str, str]]:
    if source.HasField("config_map_ref"):
        config_map = referenced.config_maps.get(source.config_map_ref.name)
        if config_map is None:
            _require_optional("configmap", source.config_map_ref)
            return []
        return sorted(config_map.data.items())
    if source.HasField("secret_ref"):
        secret = referenced.secrets.get(source.secret_ref.name)
        if secret is None:
            _require_optional("secret", source.secret_ref)
            return []
        return [
            (key, _text(value, source.secret_ref.name, key)) for key, value in sorted(secret.data.items())
        ]
    return []


def _value(
    source: core_pb2.EnvVarSource,
    pod: core_pb2.Pod,
    container: core_pb2.Container,
    referenced: Referenced,
    allocatable: Allocatable,
) -> str | None:
    """Return the value of a variable from its source, or None if that is optional and missing."""
    if source.HasField("config_map_key_ref"):
        config_map = referenced.config_maps.get(source.config_map_key_ref.name)
        return _entry("configmap", source.config_map_key_ref, None if config_map is None else config_map.data)
    if source.HasField("secret_key_ref"):
        wanted = source.secret_key_ref
        secret = referenced.secrets.get(wanted.name)
        value = _entry("secret", wanted, None if secret is None else secret.data)
        return None if value is None else _text(value, wanted.name, wanted.key)
    if source.HasField("resource_field_ref"):
        return resource_value(pod, container, source.resource_field_ref, allocatable)
    return pods.field_value(pod, source.field_ref.field_path)


def _entry(
    kind: str,
    wanted: core_pb2.ConfigMapKeySelector | core_pb2.SecretKeySelector,
    data: Mapping[str, V] | None,
) -> V | None:
    """Return the wanted key's value in an object's `data`, which is None if the object does not exist. A
    missing object or key gives None if the reference is optional, and else raises ContainerConfigError."""
    if data is None:
        _require_optional(kind, wanted)
        return None
    if wanted.key not in data:
        _require_optional(kind, wanted, wanted.key)
        return None
    return data[wanted.key]


def _require_optional(
    kind: str,
    source: core_pb2.ConfigMapEnvSource
    | core_pb2.SecretEnvSource
    | core_pb2.ConfigMapKeySelector
    | core_pb2.SecretKeySelector,
    key: str = "",
) -> None:
    if not source.optional:
        raise missing_reference(ContainerConfigError, kind, source.name, key)


def _text(value: bytes, secret: str, key: str) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise ContainerConfigError(
            f"key {key!r} of secret {secret!r} is not text: no variable can have it as its value"
        ) from None


def _is_variable_name(name: str) -> bool:
    return bool(name) and all(" " <= letter <= "~" and letter != "=" for letter in name)


def _pieces(text: str) -> Iterable[tuple[str, str | None]]:
    """Yield the pieces of a text: (piece, None) for literal text, and (reference as written, name) for a
    reference."""
    position = 0
    while (dollar := text.find("$", position)) >= 0:
        yield text[position:dollar], None
        follower = text[dollar + 1 : dollar + 2]
        end = text.find(")", dollar) if follower == "(" else -1
        if follower == "$":
            yield "$", None
            position = dollar + 2
        elif end >= 0:
            yield text[dollar : end + 1], text[dollar + 2 : end]
            position = end + 1
        else:
            yield "$", None
            position = dollar + 1
    yield text[position:], None


#: The API itself, as (namespace, name): every container is told where it is.
API_SERVICE = ("default", "kubernetes")


def service_variables(pod: core_pb2.Pod, services: Iterable[services_pb2.Service]) -> dict[str, str]:
    """Return the variables for the Services that a container of the pod can use. `services` must include
    those of the pod's namespace, and the API's own."""
    is_linked = not pod.spec.HasField("enable_service_links") or pod.spec.enable_service_links
    chosen: dict[str, services_pb2.Service] = {}
    for service in services:
        metadata = service.metadata
        if not _has_address(service):
            continue
        if is_linked and metadata.namespace == pod.metadata.namespace:
            chosen[metadata.name] = service
        elif (metadata.namespace, metadata.name) == API_SERVICE:
            # A Service of the same name in the pod's own namespace takes precedence.
            chosen.setdefault(metadata.name, service)
    variables: dict[str, str] = {}
    for _, service in sorted(chosen.items()):
        variables |= _of_service(service)
    return variables


def _has_address(service: services_pb2.Service) -> bool:
    spec = service.spec
    return has_cluster_ip(spec) and bool(spec.cluster_ip and spec.ports)


def _of_service(service: services_pb2.Service) -> dict[str, str]:
    prefix, host, ports = _variable(service.metadata.name), service.spec.cluster_ip, service.spec.ports
    variables = {f"{prefix}_SERVICE_HOST": host, f"{prefix}_SERVICE_PORT": str(ports[0].port)}
    for port in ports:
        if port.name:
            variables[f"{prefix}_SERVICE_PORT_{_variable(port.name)}"] = str(port.port)
    variables[f"{prefix}_PORT"] = _url(host, ports[0])
    for port in ports:
        protocol = port.protocol or "TCP"
        link = f"{prefix}_PORT_{port.port}_{protocol.upper()}"
        variables[link] = _url(host, port)
        variables[f"{link}_PROTO"] = protocol.lower()
        variables[f"{link}_PORT"] = str(port.port)
        variables[f"{link}_ADDR"] = host
    return variables


def _url(host: str, port: services_pb2.ServicePort) -> str:
    return f"{(port.protocol or 'TCP').lower()}://{format_address(host, port.port)}"


def _variable(name: str) -> str:
    return name.upper().replace("-", "_")
