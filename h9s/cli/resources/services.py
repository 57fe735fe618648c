"""Makes a Service for the pods of an object, as `expose` and `run --expose` do. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from h9s._pb import apps_pb2, core_pb2, meta_pb2, services_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.labels import Operator, Selector
from h9s.cli.resources.pods import pod_spec_of
from h9s.errors import CommandError, UsageError
from h9s.syntax import int_or_string

_MAX_PORT = 65535
_EXPOSABLE = (
    core_pb2.Pod,
    services_pb2.Service,
    apps_pb2.ReplicationController,
    apps_pb2.ReplicaSet,
    apps_pb2.Deployment,
)


@dataclass(frozen=True)
class ServiceOptions:
    """The options of `expose`. What is empty is taken from the object."""

    name: str = ""
    #: Numbers, separated by commas.
    port: str = ""
    #: A number or a name.
    target_port: str = ""
    protocol: str | None = None
    #: The type of the Service, such as NodePort.
    kind: str = ""
    selector: str = ""
    labels: Mapping[str, str] | None = None
    cluster_ip: str = ""
    external_ips: Sequence[str] = ()
    load_balancer_ip: str = ""
    session_affinity: str | None = None


def new_service(message: ApiObject, wanted: ServiceOptions) -> services_pb2.Service:
    """Make a Service for an object's pods. Raises UsageError for a kind that cannot be exposed and for
    invalid options, CommandError if the object has no ports or no labels."""
    if not isinstance(message, _EXPOSABLE):
        raise UsageError(f"{kind_of(message).plural} cannot be exposed")
    service = services_pb2.Service()
    service.metadata.name = wanted.name or message.metadata.name
    service.metadata.namespace = message.metadata.namespace
    service.metadata.labels.update(message.metadata.labels if wanted.labels is None else wanted.labels)
    spec = service.spec
    spec.selector.update(_parse_equality_selector(wanted.selector) if wanted.selector else _selector(message))
    ports = _service_ports(message, wanted)
    # The cluster IP "None" asks for a headless Service, which needs no ports.
    if not ports and wanted.cluster_ip != "None":
        raise CommandError(f"{_kind_and_name(message)} declares no ports: specify them with --port")
    for number, (port, protocol) in enumerate(ports, start=1):
        spec.ports.add(
            name=f"port-{number}" if len(ports) > 1 else "",
            port=port,
            protocol=protocol,
            target_port=target_port(wanted.target_port) if wanted.target_port else int_or_string.of(port),
        )
    spec.type, spec.cluster_ip = wanted.kind, wanted.cluster_ip
    spec.external_ips.extend(wanted.external_ips)
    spec.load_balancer_ip = wanted.load_balancer_ip
    spec.session_affinity = wanted.session_affinity or ""
    return service


def target_port(text: str) -> meta_pb2.IntOrString:
    """Parse the number or the name of a port. Raises UsageError."""
    return int_or_string.of(port_number(text) if text.isdecimal() else text)


def port_number(text: str) -> int:
    """Parse the number of a port. Raises UsageError."""
    if not text.isdecimal() or not 1 <= int(text) <= _MAX_PORT:
        raise UsageError(f"{text!r} is not a port: it must be between 1 and {_MAX_PORT}")
    return int(text)


def _service_ports(message: ApiObject, wanted: ServiceOptions) -> list[tuple[int, str]]:
    """Return (port, protocol) pairs, each once."""
    declared = list(_declared_ports(message))
    if not wanted.port:
        ports = declared
    else:
        protocols: dict[int, list[str]] = {}
        for port, protocol in declared:
            protocols.setdefault(port, []).append(protocol)
        numbers = [port_number(text) for text in wanted.port.split(",")]
        ports = [(port, each) for port in numbers for each in protocols.get(port, ["TCP"])]
    return list(dict.fromkeys((port, wanted.protocol or protocol) for port, protocol in ports))


def _declared_ports(message: ApiObject) -> list[tuple[int, str]]:
    if isinstance(message, services_pb2.Service):
        return [(port.port, port.protocol or "TCP") for port in message.spec.ports]
    spec = pod_spec_of(message)
    assert spec is not None, "every other kind that can be exposed runs pods"
    return [
        (port.container_port, port.protocol or "TCP")
        for container in spec.containers
        for port in container.ports
    ]


def _selector(message: Any) -> dict[str, str]:
    if isinstance(message, core_pb2.Pod):
        labels = dict(message.metadata.labels)
    elif isinstance(message.spec.selector, meta_pb2.LabelSelector):
        if message.spec.selector.match_expressions:
            raise CommandError(
                f"{_kind_and_name(message)} has a selector with expressions, which Services do not support:"
                " use --selector"
            )
        labels = dict(message.spec.selector.match_labels)
    else:
        labels = dict(message.spec.selector)
    if not labels:
        raise CommandError(
            f"{_kind_and_name(message)} has no labels for the selector of a Service: use --selector"
        )
    return labels


def _parse_equality_selector(text: str) -> dict[str, str]:
    """Parse a selector of the form `key=value,...`. Raises UsageError."""
    labels = {}
    for requirement in Selector.parse(text).requirements:
        if requirement.operator is not Operator.IN or len(requirement.values) != 1:
            raise UsageError(f"--selector={text}: a Service can only select by key=value,...")
        (labels[requirement.key],) = requirement.values
    return labels


def _kind_and_name(message: ApiObject) -> str:
    return f'{kind_of(message).singular} "{message.metadata.name}"'
