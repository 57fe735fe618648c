"""Computes the rules of this machine's proxy from Services, EndpointSlices and Nodes. No I/O.

`ProxyState` gets each change and recomputes only the affected Services; `rules_of` computes the rules of a
single Service. If two Services claim the same address and port (the cluster does not allocate external
addresses), the older one gets it. A Service that forwards all ports has its cluster IP to itself.
"""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from typing import TypeAlias

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api.network.replacements import Wait, Waits, holds_connections
from h9s.api.network.services import accepts_external_traffic, service_of
from h9s.api.stacks.stack_labels import has_all_ports, keeps_client_address, requires_client_address
from h9s.client.informer import key_of
from h9s.clock import Clock
from h9s.proxy.client_paths import keeping_addresses, paths_of
from h9s.proxy.endpoints import Candidate, candidates, choose, choose_local, is_ipv4, without_replaced
from h9s.proxy.service_rules import (
    NO_RULES,
    PROTOCOLS,
    AddressKind,
    Changes,
    ClientPaths,
    EndpointGroup,
    Frontend,
    FrontendKey,
    HealthCheck,
    Machine,
    OtherPorts,
    ServiceKey,
    ServiceRules,
)

_DEFAULT_AFFINITY_SECONDS = 10800

#: Sorts by age: the time of creation, then the name.
_Age: TypeAlias = tuple[int, int, ServiceKey]


def rules_of(
    service: services_pb2.Service,
    slices: Iterable[services_pb2.EndpointSlice],
    nodes: frozenset[str],
    paths: ClientPaths | None = None,
    wait: Wait | None = None,
) -> ServiceRules:
    """Return a Service's rules on the machine with these nodes, if no other Service claims the same address
    and port.

    `paths` says which other machines a client's packets can reach with their source address unchanged. It is
    given only for a Service that keeps clients' addresses. `wait` is given if the Service has lost its last
    pod a moment ago, and holds connections.
    """
    spec = service.spec
    if spec.type == "ExternalName" or spec.cluster_ip == "None":
        return NO_RULES
    slices = list(slices)
    frontends: list[Frontend] = []
    local_addresses: set[str] = set()
    # Unlike `local_addresses`, these two sets leave out the endpoints whose node is unknown.
    here: set[str] = set()
    ready_here: set[str] = set()
    for port in spec.ports:
        protocol = port.protocol or "TCP"
        if protocol not in PROTOCOLS:
            continue
        known = candidates(slices, port.name, protocol, nodes)
        if wait is not None and wait.notice is not None:
            known = without_replaced(known, wait.notice)
        holds = protocol == "TCP" and _holds(wait, known)
        if has_all_ports(service) and not choose(known):
            # With no ready endpoint, a stack's Service uses the others. As in Docker, a container can be
            # reached before it is healthy, because it may need connections to become healthy.
            known = [replace(each, ready=not each.terminating) for each in known]
        local_addresses.update(each.endpoint.address for each in known if each.local or each.has_no_node)
        here.update(each.endpoint.address for each in known if each.local)
        # Terminating endpoints may still get traffic, but do not count for load balancers' health checks.
        ready_here.update(each.endpoint.address for each in known if each.local and each.ready)
        found = _frontends(service, port, protocol, known)
        frontends.extend((replace(each, holds_connections=True) for each in found) if holds else found)
    has_check = spec.external_traffic_policy == "Local" and spec.health_check_node_port
    # If two frontends have the same key, the first one wins: `reversed` makes the dict store it last.
    rules = ServiceRules(
        frontends=tuple({each.key: each for each in reversed(frontends)}.values()),
        health_check=HealthCheck(spec.health_check_node_port, len(ready_here)) if has_check else None,
        local_addresses=frozenset(local_addresses),
        other_ports=_other_ports(frontends) if has_all_ports(service) else None,
        held_address=_held_address(frontends) if has_all_ports(service) else "",
    )
    if paths is None:
        return rules
    return keeping_addresses(rules, paths, here, is_required=requires_client_address(service))


def _holds(wait: Wait | None, known: Iterable[Candidate]) -> bool:
    """Return whether new connections wait: while a replacement is on its way, and then for the rest of the
    wait. That is because a pod without a probe is ready before its program listens."""
    if wait is None:
        return False
    return wait.notice is not None or any(each.ready for each in known)


def _held_address(frontends: Iterable[Frontend]) -> str:
    """Return the cluster IP if its frontends hold connections, or else ""."""
    for each in frontends:
        if each.kind is AddressKind.CLUSTER_IP and each.holds_connections:
            return each.key.address
    return ""


def _other_ports(frontends: Iterable[Frontend]) -> OtherPorts | None:
    """Return where the unlisted ports of a cluster IP go: to the endpoints of its first frontend, if that has
    any."""
    first = next((each for each in frontends if each.kind is AddressKind.CLUSTER_IP), None)
    if first is None or not first.internal.endpoints:
        return None
    return OtherPorts(first.key.address, tuple(endpoint.address for endpoint in first.internal.endpoints))


def _frontends(
    service: services_pb2.Service, port: services_pb2.ServicePort, protocol: str, known: list[Candidate]
) -> Iterable[Frontend]:
    spec = service.spec
    affinity = _affinity_seconds(spec)
    everywhere = EndpointGroup(False, choose(known))
    local = EndpointGroup(True, choose_local(known))
    inside = local if spec.internal_traffic_policy == "Local" else everywhere
    only_local = spec.external_traffic_policy == "Local"
    for address in spec.cluster_ips or [spec.cluster_ip]:
        if is_ipv4(address):
            key = FrontendKey(address, protocol, port.port)
            yield Frontend(AddressKind.CLUSTER_IP, key, port.name, inside, inside, affinity)
    external = [(AddressKind.EXTERNAL_IP, address, port.port) for address in spec.external_ips]
    if spec.type == "LoadBalancer":
        external += [
            (AddressKind.LOAD_BALANCER, ingress.ip, port.port)
            for ingress in service.status.load_balancer.ingress
            # With the mode Proxy, traffic must pass the load balancer itself.
            if ingress.ip_mode != "Proxy"
        ]
    external = [each for each in external if is_ipv4(each[1])]
    if spec.type in ("NodePort", "LoadBalancer") and port.node_port:
        external.append((AddressKind.NODE_PORT, "", port.node_port))
    for kind, address, number in external:
        restricted = kind is AddressKind.LOAD_BALANCER
        yield Frontend(
            kind,
            FrontendKey(address, protocol, number),
            port.name,
            local if only_local else everywhere,
            everywhere,
            affinity,
            masquerades=not only_local,
            source_ranges=_ranges(spec.load_balancer_source_ranges) if restricted else (),
            drops_without_endpoint=only_local,
        )


def _ranges(given: Iterable[str]) -> tuple[str, ...]:
    """Return the given source ranges, merged where possible. An invalid one becomes a range that no client is
    in."""
    networks = []
    for text in given:
        try:
            networks.append(ipaddress.IPv4Network(text.strip(), strict=False))
        except ValueError:
            networks.append(ipaddress.IPv4Network("255.255.255.255/32"))
    return tuple(str(network) for network in ipaddress.collapse_addresses(networks))


def _affinity_seconds(spec: services_pb2.ServiceSpec) -> int:
    if spec.session_affinity != "ClientIP":
        return 0
    return spec.session_affinity_config.client_ip.timeout_seconds or _DEFAULT_AFFINITY_SECONDS


class ProxyState:
    """The objects that a proxy's rules depend on. `take_changes` returns the rules that have changed since
    its last call."""

    def __init__(self, nodes: Iterable[str], clock: Clock) -> None:
        """Start without objects, for the `nodes` on this machine."""
        self._nodes = frozenset(nodes)
        self._services: dict[ServiceKey, services_pb2.Service] = {}
        self._slices: defaultdict[ServiceKey, dict[str, services_pb2.EndpointSlice]] = defaultdict(dict)
        self._waits = Waits(clock.monotonic)
        self._all_nodes: dict[str, core_pb2.Node] = {}
        self._network = network_pb2.ClusterNetwork()
        #: The rules that each Service would have if no other one claimed its addresses and ports.
        self._computed: dict[ServiceKey, ServiceRules] = {}
        #: The Services that claim each address and port.
        self._claims: defaultdict[FrontendKey, set[ServiceKey]] = defaultdict(set)
        #: The Services that forward all ports, by their cluster IPs.
        self._reserved: dict[str, ServiceKey] = {}
        #: The Services that keep clients' addresses.
        self._keeping: set[ServiceKey] = set()
        #: The client paths, or None while there is no such Service.
        self._paths: ClientPaths | None = None
        #: What `take_changes` has returned so far.
        self._returned: dict[ServiceKey, ServiceRules] = {}
        self._returned_machine = Machine()
        #: The Services to compute again.
        self._dirty: set[ServiceKey] = set()
        #: The cluster IPs whose entry in `_reserved` may have changed.
        self._dirty_addresses: set[str] = set()
        self._machine_dirty = False

    def service_changed(self, old: services_pb2.Service | None, new: services_pb2.Service | None) -> None:
        """Note that a Service was created, changed or deleted."""
        if old is not None:
            self._services.pop(key_of(old), None)
            self._dirty.add(key_of(old))
            self._keeping.discard(key_of(old))
            if self._reserved.get(old.spec.cluster_ip) == key_of(old):
                del self._reserved[old.spec.cluster_ip]
                self._dirty_addresses.add(old.spec.cluster_ip)
        if new is not None:
            self._services[key_of(new)] = new
            self._dirty.add(key_of(new))
            if keeps_client_address(new) and accepts_external_traffic(new.spec):
                self._keeping.add(key_of(new))
            if has_all_ports(new) and is_ipv4(new.spec.cluster_ip):
                self._reserved[new.spec.cluster_ip] = key_of(new)
                self._dirty_addresses.add(new.spec.cluster_ip)

    def slice_changed(
        self, old: services_pb2.EndpointSlice | None, new: services_pb2.EndpointSlice | None
    ) -> None:
        """Note that an EndpointSlice was created, changed or deleted."""
        self._waits.slice_changed(old, new)
        for obj in (old, new):
            key = None if obj is None else service_of(obj)
            if obj is None or key is None:
                continue
            self._dirty.add(key)
            if obj is new:
                self._slices[key][obj.metadata.name] = obj
            else:
                self._slices[key].pop(obj.metadata.name, None)
                if not self._slices[key]:
                    del self._slices[key]

    def node_changed(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> None:
        """Note that a Node was created, changed or deleted."""
        if old is not None:
            self._all_nodes.pop(old.metadata.name, None)
        if new is not None:
            self._all_nodes[new.metadata.name] = new
        self._machine_dirty = True

    def network_changed(
        self, _: network_pb2.ClusterNetwork | None, new: network_pb2.ClusterNetwork | None
    ) -> None:
        """Note that the ClusterNetwork was created, changed or deleted."""
        before = self._network.spec.dns_address
        self._network = network_pb2.ClusterNetwork() if new is None else new
        self._machine_dirty = True
        # The rules of a Service at the old or the new DNS address may change; see `_without_dns`.
        addresses = {before, self._network.spec.dns_address} - {""}
        self._dirty |= {
            key for key, service in self._services.items() if addresses & set(service.spec.cluster_ips)
        }

    def seconds_to_next_change(self) -> float | None:
        """Return when rules may change although no object does, because the time of a wait is up. Return None
        if no Service waits."""
        return self._waits.seconds_to_next_end()

    def take_changes(self) -> Changes:
        """Return the rules that have changed since the last call."""
        self._dirty.update(self._waits.take_ended())
        self._update_paths()
        affected = self._dirty | self._recompute()
        self._dirty = set()
        services: dict[ServiceKey, ServiceRules] = {}
        for key in affected:
            rules = self._without_lost_claims(key)
            if rules != self._returned.get(key, NO_RULES):
                services[key] = rules
        for key, rules in services.items():
            if rules == NO_RULES:
                self._returned.pop(key, None)
            else:
                self._returned[key] = rules
        machine = self._machine() if self._machine_dirty else self._returned_machine
        machine = replace(machine, client_paths=self._paths)
        self._machine_dirty = False
        is_new = machine != self._returned_machine
        self._returned_machine = machine
        return Changes(services, machine if is_new else None)

    def _update_paths(self) -> None:
        if not self._keeping:
            self._paths = None
        elif self._machine_dirty or self._paths is None:
            self._paths = paths_of(self._nodes, self._all_nodes.values(), self._network.spec.transport)
            self._dirty |= self._keeping

    def _recompute(self) -> set[ServiceKey]:
        """Recompute the changed Services. Returns those that claim the same address and port as one of
        them."""
        rivals: set[ServiceKey] = set()
        for key in self._dirty:
            service = self._services.get(key)
            before = {each.key for each in self._computed.get(key, NO_RULES).frontends}
            slices = self._slices.get(key, {}).values()
            paths = self._paths if key in self._keeping else None
            wait = self._waits.of(key) if service is not None and holds_connections(service) else None
            rules = NO_RULES if service is None else rules_of(service, slices, self._nodes, paths, wait)
            rules = self._without_dns(rules)
            after = {each.key for each in rules.frontends}
            if service is None:
                self._computed.pop(key, None)
            else:
                self._computed[key] = rules
            for gone in before - after:
                self._claims[gone].discard(key)
            for new in after - before:
                self._claims[new].add(key)
            for claim in before | after:
                rivals |= self._claims[claim]
                if not self._claims[claim]:
                    del self._claims[claim]
        addresses, self._dirty_addresses = self._dirty_addresses, set()
        # There are many claims, and usually no changed addresses.
        if addresses:
            for claim in self._claims:
                if claim.address in addresses:
                    rivals |= self._claims[claim]
        return rivals

    def _without_dns(self, rules: ServiceRules) -> ServiceRules:
        """Return the rules without frontends at the cluster's DNS address that have no endpoints.

        They would refuse the queries for this proxy's own DNS server, which listens at that address.
        """
        address = self._network.spec.dns_address
        kept = tuple(
            each for each in rules.frontends if each.internal.endpoints or each.key.address != address
        )
        return rules if len(kept) == len(rules.frontends) else replace(rules, frontends=kept)

    def _without_lost_claims(self, key: ServiceKey) -> ServiceRules:
        """Return the Service's rules without the frontends that another Service gets."""
        rules = self._computed.get(key, NO_RULES)
        kept = tuple(each for each in rules.frontends if self._owner(each.key) == key)
        if len(kept) == len(rules.frontends):
            return rules
        return replace(rules, frontends=kept)

    def _owner(self, claim: FrontendKey) -> ServiceKey:
        """Return the Service that gets an address and port."""
        if claim.address in self._reserved:
            return self._reserved[claim.address]
        claimants = self._claims[claim]
        if len(claimants) == 1:
            return next(iter(claimants))
        return min(claimants, key=lambda key: _age(self._services[key]))

    def _machine(self) -> Machine:
        return machine_of(self._nodes, self._all_nodes.values(), self._network.spec)


def machine_of(
    names: frozenset[str], nodes: Iterable[core_pb2.Node], network: network_pb2.ClusterNetworkSpec
) -> Machine:
    """Return the addresses of the machine that runs the nodes with these names."""
    own: set[str] = set()
    internal: set[str] = set()
    others: set[str] = set()
    ranges: set[str] = set()
    for node in nodes:
        is_own = node.metadata.name in names
        (own if is_own else others).update(
            address.address
            for address in node.status.addresses
            if address.type in ("InternalIP", "ExternalIP") and is_ipv4(address.address)
        )
        if is_own:
            internal.update(each.address for each in node.status.addresses if each.type == "InternalIP")
            # Only IPv4 ranges are used; the test for a dot picks them out.
            ranges.update(cidr for cidr in (*node.spec.pod_cidrs, node.spec.pod_cidr) if "." in cidr)
    return Machine(
        node_addresses=frozenset(own),
        other_node_addresses=frozenset(others - own),
        own_pod_ranges=frozenset(_ranges(ranges)),
        pod_range=network.pod_cidr,
        service_range=network.service_cidr,
        dns_address=network.dns_address,
        load_balancer_pools=tuple(network.load_balancer_addresses),
        external_addresses=frozenset(own - internal),
    )


def _age(service: services_pb2.Service) -> _Age:
    created = service.metadata.creation_timestamp
    return created.seconds, created.nanos, key_of(service)
