"""Which endpoints a Service should have, by the rules of Kubernetes' endpoint slice controller."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

from h9s._pb import core_pb2, services_pb2
from h9s.api.workloads import pods
from h9s.controllers.endpoint_slice.values import (
    IPV4,
    IPV6,
    EndpointId,
    EndpointValue,
    Group,
    Groups,
    PortValue,
    TargetReference,
    read_port,
    read_target,
)

#: Label of users' Endpoints that are not mirrored to slices.
SKIP_MIRROR_LABEL = "endpointslice.kubernetes.io/skip-mirror"
#: How many addresses of one subset of users' Endpoints are mirrored.
MAX_MIRRORED = 1000


def endpoints_of_pods(
    service: services_pb2.Service, selected: Iterable[core_pb2.Pod], zones: Mapping[str, str]
) -> Groups:
    """Return the endpoints of the selected pods. If a pod lacks a port that the Service targets by name, its
    endpoint has only the other ports. `zones` are keyed by node name."""
    groups: defaultdict[Group, dict[EndpointId, EndpointValue]] = defaultdict(dict)
    families = _families(service)
    are_ports_numbers = all(
        port.target_port.WhichOneof("value") == "int_value" for port in service.spec.ports
    )
    common_ports = _ports(service, None) if are_ports_numbers else ()
    for pod in selected:
        if pods.is_terminal(pod):
            continue
        for family in families:
            addresses = tuple(address for address in _addresses(pod) if _family(address) == family)
            if addresses:
                endpoint = _endpoint(service, pod, addresses, zones)
                ports = common_ports if are_ports_numbers else _ports(service, pod)
                groups[Group(family, ports)][endpoint.id] = endpoint
    return groups


def is_mirrored(service: services_pb2.Service | None, endpoints: services_pb2.Endpoints | None) -> bool:
    """Return whether these Endpoints are copied to EndpointSlices. That is done only for a Service without a
    selector, whose Endpoints a user writes."""
    return (
        endpoints is not None
        and not endpoints.metadata.HasField("deletion_timestamp")
        and endpoints.metadata.labels.get(SKIP_MIRROR_LABEL) != "true"
        and service is not None
        and not service.spec.selector
    )


def mirrored_endpoints(endpoints: services_pb2.Endpoints) -> Groups:
    """Return the endpoints in Endpoints that a user writes."""
    groups: defaultdict[Group, dict[EndpointId, EndpointValue]] = defaultdict(dict)
    for subset in endpoints.subsets:
        ports = tuple(sorted(read_port(port) for port in subset.ports))
        addresses = [(address, True) for address in subset.addresses]
        addresses += [(address, False) for address in subset.not_ready_addresses]
        for address, ready in addresses[:MAX_MIRRORED]:
            target = read_target(address.target_ref) if address.HasField("target_ref") else TargetReference()
            endpoint = EndpointValue(
                (address.ip,), ready, hostname=address.hostname, node_name=address.node_name, target=target
            )
            group = groups[Group(_family(address.ip), ports)]
            # An address that is listed twice is ready if one of its entries is.
            if endpoint.id not in group or ready:
                group[endpoint.id] = endpoint
    return groups


def _endpoint(
    service: services_pb2.Service, pod: core_pb2.Pod, addresses: tuple[str, ...], zones: Mapping[str, str]
) -> EndpointValue:
    metadata, node_name = pod.metadata, pod.spec.node_name
    # A stack's pod may ask, by an annotation, to get traffic as soon as it runs.
    serving = pods.is_ready(pod) or pods.is_reached_unready(pod)
    terminating = metadata.HasField("deletion_timestamp")
    is_named = pod.spec.hostname and pod.spec.subdomain == service.metadata.name
    return EndpointValue(
        addresses=addresses,
        ready=service.spec.publish_not_ready_addresses or (serving and not terminating),
        serving=serving,
        terminating=terminating,
        hostname=pod.spec.hostname if is_named else "",
        node_name=node_name,
        zone=zones.get(node_name, ""),
        target=TargetReference("Pod", metadata.namespace, metadata.name, metadata.uid),
    )


def _families(service: services_pb2.Service) -> tuple[str, ...]:
    return tuple(dict.fromkeys(service.spec.ip_families)) or (IPV4,)


def _addresses(pod: core_pb2.Pod) -> list[str]:
    status = pod.status
    return [each.ip for each in status.pod_ips] or ([status.pod_ip] if status.pod_ip else [])


def _family(address: str) -> str:
    return IPV6 if ":" in address else IPV4


def _ports(service: services_pb2.Service, pod: core_pb2.Pod | None) -> tuple[PortValue, ...]:
    """Return the Service's ports with their target ports on the pod. The pod is not needed (None) if all are
    numbers."""
    return tuple(
        sorted(
            PortValue(port.name, number, port.protocol, port.app_protocol)
            for port in service.spec.ports
            if (number := _number(port, pod)) is not None
        )
    )


def _number(port: services_pb2.ServicePort, pod: core_pb2.Pod | None) -> int | None:
    """Return the pod's port that the Service's port targets; None if the pod has no port of that name."""
    if port.target_port.WhichOneof("value") == "int_value" or pod is None:
        return port.target_port.int_value or port.port
    named = (
        each.container_port
        for container in _containers(pod)
        for each in container.ports
        if each.name == port.target_port.string_value and (each.protocol or "TCP") == port.protocol
    )
    return next(named, None)


def _containers(pod: core_pb2.Pod) -> Iterator[core_pb2.Container]:
    """Yield the containers that run at the same time: the pod's containers and its sidecars."""
    yield from pod.spec.containers
    sidecars = pods.sidecar_names(pod)
    yield from (container for container in pod.spec.init_containers if container.name in sidecars)
