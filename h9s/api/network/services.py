"""Services: which pods they select, and which addresses and ports they need and keep."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import TypeAlias

from h9s._pb import network_pb2, services_pb2
from h9s.api.network.cluster_network import number_of, ranges_of

#: Of EndpointSlices: the Service that they belong to, and who keeps them.
SERVICE_NAME_LABEL = "kubernetes.io/service-name"
MANAGED_BY_LABEL = "endpointslice.kubernetes.io/managed-by"
#: Of EndpointSlices and Endpoints: their Service has no address of its own.
HEADLESS_LABEL = "service.kubernetes.io/headless"

#: (namespace, name).
Key: TypeAlias = tuple[str, str]


def selects_pods(service: services_pb2.Service) -> bool:
    """Return whether its endpoints are the pods that its selector matches."""
    return bool(service.spec.selector) and service.spec.type != "ExternalName"


def is_headless(service: services_pb2.Service) -> bool:
    """Return whether its name stands for its endpoints' addresses."""
    return service.spec.cluster_ip == HEADLESS


def selects_pod(service: services_pb2.Service, namespace: str, labels: Mapping[str, str]) -> bool:
    """Return whether a pod of these labels is one of its pods."""
    return (
        namespace == service.metadata.namespace
        and selects_pods(service)
        and all(labels.get(name) == value for name, value in service.spec.selector.items())
    )


def service_of(endpoint_slice: services_pb2.EndpointSlice) -> Key | None:
    """Return the slice's Service, if it names one."""
    name = endpoint_slice.metadata.labels.get(SERVICE_NAME_LABEL)
    return (endpoint_slice.metadata.namespace, name) if name else None


def service_keys(endpoint_slice: services_pb2.EndpointSlice) -> tuple[Key, ...]:
    """`service_of` for an index: one key or none."""
    return (key,) if (key := service_of(endpoint_slice)) else ()


class ServicesByPod:
    """Finds the Services that select a pod, at the price of one look for each set of labels' names that
    selectors of the namespace use: a handful, however many Services there are."""

    def __init__(self) -> None:
        #: By namespace: the names of labels in selectors, and how many selectors have just these.
        self._names: defaultdict[str, Counter[tuple[str, ...]]] = defaultdict(Counter)
        self._found: defaultdict[tuple[str, tuple[tuple[str, str], ...]], dict[Key, None]] = defaultdict(dict)

    def on_change(self, old: services_pb2.Service | None, new: services_pb2.Service | None) -> None:
        """A Service has become `new`; None: it was not there, or is gone."""
        if old is not None and selects_pods(old):
            self._remove(old)
        if new is not None and selects_pods(new):
            selector = _ordered(new.spec.selector)
            self._names[new.metadata.namespace][_names(selector)] += 1
            self._found[new.metadata.namespace, selector][_key(new)] = None

    def of(self, namespace: str, labels: Mapping[str, str]) -> list[Key]:
        """Return those that select a pod of these labels."""
        found: list[Key] = []
        for names in self._names.get(namespace, ()):
            values = tuple((name, labels[name]) for name in names if name in labels)
            if len(values) == len(names):
                found += self._found.get((namespace, values), ())
        return found

    def _remove(self, service: services_pb2.Service) -> None:
        namespace, selector = service.metadata.namespace, _ordered(service.spec.selector)
        names = self._names[namespace]
        names[_names(selector)] -= 1
        if not names[_names(selector)]:
            del names[_names(selector)]
        if not names:
            del self._names[namespace]
        services = self._found[namespace, selector]
        del services[_key(service)]
        if not services:
            del self._found[namespace, selector]


def _ordered(selector: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    return tuple(sorted(selector.items()))


def _names(selector: tuple[tuple[str, str], ...]) -> tuple[str, ...]:
    return tuple(name for name, _ in selector)


def _key(service: services_pb2.Service) -> Key:
    return service.metadata.namespace, service.metadata.name


HEADLESS = "None"


def has_cluster_ip(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether it is to have an address of its own."""
    return spec.type != "ExternalName" and spec.cluster_ip != HEADLESS


def may_have_node_ports(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether it may be reached from outside, so that it may have node ports."""
    return spec.type in ("NodePort", "LoadBalancer")


def accepts_external_traffic(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether it has ways in for others than the cluster's pods, so that it may have a policy for
    these."""
    return may_have_node_ports(spec) or (spec.type == "ClusterIP" and bool(spec.external_ips))


def needs_node_ports(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether every port is to have a node port."""
    if spec.type != "LoadBalancer":
        return spec.type == "NodePort"
    return not spec.HasField("allocate_load_balancer_node_ports") or spec.allocate_load_balancer_node_ports


def needs_health_check_port(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether nodes tell on a port of their own if they have endpoints of it."""
    return spec.type == "LoadBalancer" and spec.external_traffic_policy == "Local"


def uses_builtin_load_balancer(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether it is for h9s, and nobody else, to give it an address for the outside."""
    return spec.type == "LoadBalancer" and not spec.load_balancer_class


def load_balancer_address(service: services_pb2.Service, network: network_pb2.ClusterNetwork) -> str:
    """Return the address of the network's pools that a stored Service has; "": none, so that it is reached at
    the nodes' own."""
    spec = service.spec
    if not uses_builtin_load_balancer(spec) or not spec.load_balancer_ip:
        return ""
    number = number_of(spec.load_balancer_ip)
    pools = ranges_of(network).load_balancers
    return spec.load_balancer_ip if any(number in pool for pool in pools) else ""


def keep_allocated(new: services_pb2.ServiceSpec, old: services_pb2.ServiceSpec) -> None:
    """Make an update, complete with its defaults, mean what it has been given already where it does not
    say it, and drop what goes with the type that it had: in place."""
    _drop_other_type(new, old)
    if new.type != "ExternalName" and old.type != "ExternalName":
        new.cluster_ip = new.cluster_ip or old.cluster_ip
        if not new.cluster_ips or (new.cluster_ips == old.cluster_ips and new.cluster_ip != old.cluster_ip):
            new.cluster_ips[:] = [new.cluster_ip] if new.cluster_ip else []
    if new.type == old.type == "LoadBalancer":
        new.load_balancer_ip = new.load_balancer_ip or old.load_balancer_ip
    if needs_health_check_port(new) and needs_health_check_port(old) and not new.health_check_node_port:
        new.health_check_node_port = old.health_check_node_port
    if needs_node_ports(new) and needs_node_ports(old):
        _keep_node_ports(new, old)


def _keep_node_ports(new: services_pb2.ServiceSpec, old: services_pb2.ServiceSpec) -> None:
    """A port is what it was by its name, as in Kubernetes; one that is renamed by its number."""
    by_name = {port.name: port.node_port for port in old.ports}
    by_number = {(port.port, port.protocol): port.node_port for port in old.ports}
    said = {(port.node_port, port.protocol) for port in new.ports}
    for known in (
        [by_name.get(port.name, 0) for port in new.ports],
        [by_number.get((port.port, port.protocol), 0) for port in new.ports],
    ):
        for port, number in zip(new.ports, known, strict=True):
            if not port.node_port and (number, port.protocol) not in said:
                port.node_port = number
                said.add((number, port.protocol))


def _drop_other_type(new: services_pb2.ServiceSpec, old: services_pb2.ServiceSpec) -> None:
    """Only what is as it was: what is new is for validation to name."""
    if new.type == "ExternalName" != old.type:
        if new.cluster_ip == old.cluster_ip:
            new.ClearField("cluster_ip")
        for name in ("cluster_ips", "ip_families", "ip_family_policy", "internal_traffic_policy"):
            _drop_same(new, old, name)
    if not accepts_external_traffic(new):
        _drop_same(new, old, "external_traffic_policy")
    if not may_have_node_ports(new) and may_have_node_ports(old):
        given = {port.node_port for port in old.ports}
        for port in new.ports:
            if port.node_port in given:
                port.ClearField("node_port")
    if not needs_health_check_port(new) and needs_health_check_port(old):
        _drop_same(new, old, "health_check_node_port")
    if new.type != "LoadBalancer" == old.type:
        for name in ("allocate_load_balancer_node_ports", "load_balancer_class", "load_balancer_ip"):
            _drop_same(new, old, name)


def _drop_same(new: services_pb2.ServiceSpec, old: services_pb2.ServiceSpec, field: str) -> None:
    if getattr(new, field) == getattr(old, field):
        new.ClearField(field)  # type: ignore[arg-type]
