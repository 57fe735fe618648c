"""Services: which pods they select, and which addresses and ports they need and keep."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import TypeAlias

from h9s._pb import network_pb2, services_pb2
from h9s.api.network.cluster_network import number_of, ranges_of

#: On EndpointSlices: the Service that they belong to, and who keeps them.
SERVICE_NAME_LABEL = "kubernetes.io/service-name"
MANAGED_BY_LABEL = "endpointslice.kubernetes.io/managed-by"
#: On EndpointSlices and Endpoints: their Service has no address of its own.
HEADLESS_LABEL = "service.kubernetes.io/headless"
#: On a Service: its `loadBalancerIP`, if h9s has chosen that address from a pool. Only h9s writes it.
CHOSEN_ADDRESS = "h9s.io/chosen-address"

#: (namespace, name).
Key: TypeAlias = tuple[str, str]


def selects_pods(service: services_pb2.Service) -> bool:
    """Return whether the Service's endpoints are the pods that its selector matches."""
    return bool(service.spec.selector) and service.spec.type != "ExternalName"


def is_headless(service: services_pb2.Service) -> bool:
    """Return whether the Service's name stands for its endpoints' addresses."""
    return service.spec.cluster_ip == HEADLESS


def selects_pod(service: services_pb2.Service, namespace: str, labels: Mapping[str, str]) -> bool:
    """Return whether the Service selects a pod with this namespace and these labels."""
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
    """Return the key of the slice's Service as an index wants it: a tuple of one key or none."""
    key = service_of(endpoint_slice)
    return (key,) if key else ()


class ServicesByPod:
    """An index that finds the Services which select a pod.

    A search takes one lookup for each set of label names that the namespace's selectors use. There are a
    handful of these, however many Services there are.
    """

    def __init__(self) -> None:
        #: By namespace: the names of labels in selectors, and how many selectors have just these.
        self._names: defaultdict[str, Counter[tuple[str, ...]]] = defaultdict(Counter)
        #: By namespace and selector: the keys of the Services, as an ordered set.
        self._services: defaultdict[tuple[str, tuple[tuple[str, str], ...]], dict[Key, None]] = defaultdict(
            dict
        )

    def on_change(self, old: services_pb2.Service | None, new: services_pb2.Service | None) -> None:
        """Record the change of a Service. `old` is None if it is new, and `new` is None if it is gone."""
        if old is not None and selects_pods(old):
            self._remove(old)
        if new is not None and selects_pods(new):
            selector = _ordered(new.spec.selector)
            self._names[new.metadata.namespace][_names(selector)] += 1
            self._services[new.metadata.namespace, selector][_key(new)] = None

    def of(self, namespace: str, labels: Mapping[str, str]) -> list[Key]:
        """Return the keys of the Services that select a pod with this namespace and these labels."""
        keys: list[Key] = []
        for names in self._names.get(namespace, ()):
            values = tuple((name, labels[name]) for name in names if name in labels)
            if len(values) == len(names):
                keys += self._services.get((namespace, values), ())
        return keys

    def _remove(self, service: services_pb2.Service) -> None:
        namespace = service.metadata.namespace
        selector = _ordered(service.spec.selector)
        names = self._names[namespace]
        names[_names(selector)] -= 1
        if not names[_names(selector)]:
            del names[_names(selector)]
        if not names:
            del self._names[namespace]
        services = self._services[namespace, selector]
        del services[_key(service)]
        if not services:
            del self._services[namespace, selector]


def _ordered(selector: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    return tuple(sorted(selector.items()))


def _names(selector: tuple[tuple[str, str], ...]) -> tuple[str, ...]:
    return tuple(name for name, _ in selector)


def _key(service: services_pb2.Service) -> Key:
    return service.metadata.namespace, service.metadata.name


#: The `clusterIP` of a Service that has no address of its own.
HEADLESS = "None"


def has_cluster_ip(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether the Service gets an address of its own."""
    return spec.type != "ExternalName" and spec.cluster_ip != HEADLESS


def may_have_node_ports(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether the Service may be reached from outside, and so may have node ports."""
    return spec.type in ("NodePort", "LoadBalancer")


def accepts_external_traffic(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether clients other than the cluster's pods can reach the Service, so that it may have a
    policy for them."""
    return may_have_node_ports(spec) or (spec.type == "ClusterIP" and bool(spec.external_ips))


def needs_node_ports(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether every port of the Service gets a node port."""
    if spec.type != "LoadBalancer":
        return spec.type == "NodePort"
    return not spec.HasField("allocate_load_balancer_node_ports") or spec.allocate_load_balancer_node_ports


def needs_health_check_port(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether the Service gets a port on which each node tells whether it has endpoints."""
    return spec.type == "LoadBalancer" and spec.external_traffic_policy == "Local"


def uses_builtin_load_balancer(spec: services_pb2.ServiceSpec) -> bool:
    """Return whether h9s, and no other controller, gives the Service its external address."""
    return spec.type == "LoadBalancer" and not spec.load_balancer_class


def load_balancer_address(service: services_pb2.Service, network: network_pb2.ClusterNetwork) -> str:
    """Return the address from the network's pools that a stored Service has, or "" if it is reached at the
    nodes' addresses."""
    spec = service.spec
    if not uses_builtin_load_balancer(spec) or not spec.load_balancer_ip:
        return ""
    number = number_of(spec.load_balancer_ip)
    pools = ranges_of(network).load_balancers
    return spec.load_balancer_ip if any(number in pool for pool in pools) else ""


def has_chosen_address(service: services_pb2.Service) -> bool:
    """Return whether the Service has a `loadBalancerIP` that its author has not asked for."""
    address = service.spec.load_balancer_ip
    return bool(address) and service.metadata.annotations.get(CHOSEN_ADDRESS) == address


def set_chosen_address(service: services_pb2.Service, address: str) -> None:
    """Give the Service a `loadBalancerIP` with the note that h9s has chosen it, in place. "" removes both."""
    service.spec.load_balancer_ip = address
    if address:
        service.metadata.annotations[CHOSEN_ADDRESS] = address
    else:
        service.metadata.annotations.pop(CHOSEN_ADDRESS, None)


def keep_load_balancer_address(new: services_pb2.Service, old: services_pb2.Service) -> None:
    """Let a load balancer of h9s keep its address if an update names none, in place."""
    names_none = not new.spec.load_balancer_ip
    is_same = has_chosen_address(new) and new.spec.load_balancer_ip == old.spec.load_balancer_ip
    stays_balancer = uses_builtin_load_balancer(new.spec) and uses_builtin_load_balancer(old.spec)
    if stays_balancer and (names_none or is_same):
        set_chosen_address(new, old.spec.load_balancer_ip)
    elif is_same:
        set_chosen_address(new, "")
    else:
        # Admission policies do not see a chosen address, so nobody may pass their own off as one.
        new.metadata.annotations.pop(CHOSEN_ADDRESS, None)


def keep_allocated(new: services_pb2.ServiceSpec, old: services_pb2.ServiceSpec) -> None:
    """Complete an update of a Service with the addresses and ports that it was given before, in place.

    The update must have its defaults. Fields that belong only to the Service's former type are dropped.
    """
    _drop_other_type(new, old)
    if new.type != "ExternalName" and old.type != "ExternalName":
        new.cluster_ip = new.cluster_ip or old.cluster_ip
        if not new.cluster_ips or (new.cluster_ips == old.cluster_ips and new.cluster_ip != old.cluster_ip):
            new.cluster_ips[:] = [new.cluster_ip] if new.cluster_ip else []
    if needs_health_check_port(new) and needs_health_check_port(old) and not new.health_check_node_port:
        new.health_check_node_port = old.health_check_node_port
    if needs_node_ports(new) and needs_node_ports(old):
        _keep_node_ports(new, old)


def _keep_node_ports(new: services_pb2.ServiceSpec, old: services_pb2.ServiceSpec) -> None:
    """Give each port without a node port the one that it had, in place.

    A port is recognized by its name, as in Kubernetes, or by its number if it was renamed.
    """
    by_name = {port.name: port.node_port for port in old.ports}
    by_number = {(port.port, port.protocol): port.node_port for port in old.ports}
    taken = {(port.node_port, port.protocol) for port in new.ports}
    # All matches by name come first, and then those by number. 0 means that there is no match.
    for former_numbers in (
        [by_name.get(port.name, 0) for port in new.ports],
        [by_number.get((port.port, port.protocol), 0) for port in new.ports],
    ):
        for port, number in zip(new.ports, former_numbers, strict=True):
            if not port.node_port and (number, port.protocol) not in taken:
                port.node_port = number
                taken.add((number, port.protocol))


def _drop_other_type(new: services_pb2.ServiceSpec, old: services_pb2.ServiceSpec) -> None:
    """Clear the unchanged fields that only the former type has.

    Changed ones stay, so that validation reports them.
    """
    if new.type == "ExternalName" and old.type != "ExternalName":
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
    if old.type == "LoadBalancer" and new.type != "LoadBalancer":
        for name in ("allocate_load_balancer_node_ports", "load_balancer_class", "load_balancer_ip"):
            _drop_same(new, old, name)


def _drop_same(new: services_pb2.ServiceSpec, old: services_pb2.ServiceSpec, field: str) -> None:
    if getattr(new, field) == getattr(old, field):
        new.ClearField(field)  # type: ignore[arg-type]
