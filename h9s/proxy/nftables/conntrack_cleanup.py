"""Deletes entries of conntrack that lead clients to removed endpoints.

conntrack sends every packet of a flow where the first one went. For UDP, as in kube-proxy, the flows to a
removed endpoint are deleted. When a Service gets its first endpoint, its earlier UDP flows are deleted too,
because they would go on leading nowhere.

Open TCP connections are left alone: they are for the endpoint to end. But a new connection to a lost machine
is never answered, and the client repeats its first packet for two minutes. So the entry of an unanswered
connection is deleted, and the next repetition reaches another endpoint.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from h9s.network.conntrack import TCP, UDP, Conntrack, Flow
from h9s.proxy.service_rules import (
    NO_RULES,
    Changes,
    EndpointAddress,
    Frontend,
    FrontendKey,
    Machine,
    ServiceKey,
    ServiceRules,
)

#: With so many addresses and ports, it is faster to read all flows at once than to query each of them.
_MANY = 16
_PROTOCOLS = {"UDP": UDP, "TCP": TCP}


@dataclass(frozen=True)
class StaleFlows:
    """An address and port that may have stale flows.

    `address` is "" for node ports. `port` is 0 for all ports of the address; then the ports in `allowed` are
    0 too.
    """

    address: str
    port: int
    #: Flows to other endpoints are stale.
    allowed: frozenset[EndpointAddress]
    protocol: int = UDP


def find_stale_flows(before: Mapping[ServiceKey, ServiceRules], changes: Changes) -> list[StaleFlows]:
    """Return the addresses and ports where an endpoint was removed, or for UDP also the first one was
    added."""
    found = []
    for service, rules in changes.services.items():
        new = {each.key: each for each in rules.frontends}
        old = {each.key: each for each in before.get(service, NO_RULES).frontends}
        changed = {
            key: (_endpoints(old.get(key)), _endpoints(new.get(key))) for key in old.keys() | new.keys()
        }
        changed |= _other_ports(before.get(service, NO_RULES), rules)
        for key, (was, now) in changed.items():
            protocol = _PROTOCOLS.get(key.protocol)
            has_first_udp_endpoint = protocol == UDP and now and not was
            if protocol is not None and (was - now or has_first_udp_endpoint):
                found.append(StaleFlows(key.address, key.port, now, protocol))
    return found


def delete_stale_flows(conntrack: Conntrack, changed: Sequence[StaleFlows], machine: Machine) -> int:
    """Delete the stale UDP flows and return their number. Raises OSError."""
    return sum(conntrack.delete(flow) for flow in _stale(conntrack, changed, machine, UDP))


def unanswered_connections(
    conntrack: Conntrack, changed: Sequence[StaleFlows], machine: Machine
) -> list[Flow]:
    """Return the TCP connections to removed endpoints that were not answered yet. Raises OSError."""
    return _stale(conntrack, changed, machine, TCP)


def delete_unanswered(conntrack: Conntrack, connections: Iterable[Flow]) -> None:
    """Delete those of the connections that are still not answered. Raises OSError."""
    for flow in connections:
        # It may have been answered since it was listed. Without its entry, an open connection would go to
        # another endpoint, which resets it.
        if conntrack.is_unchanged(flow):
            conntrack.delete(flow)


def _stale(
    conntrack: Conntrack, changed: Sequence[StaleFlows], machine: Machine, protocol: int
) -> list[Flow]:
    """Return the flows of this protocol that lead to an endpoint which `changed` no longer allows. For TCP,
    these are only the unanswered ones."""
    allowed = {(each.address, each.port): each.allowed for each in changed if each.protocol == protocol}
    listed = partial(conntrack.flows, protocol, only_unanswered=protocol == TCP)
    is_few = len(allowed) < _MANY
    flows = [flow for address, port in allowed for flow in listed(port, address)] if is_few else listed()
    found = []
    for flow in flows:
        # Look for the exact address and port, then for a node port, then for all ports of the address.
        endpoints = allowed.get((flow.destination, flow.destination_port))
        if endpoints is None and flow.destination in machine.node_addresses:
            endpoints = allowed.get(("", flow.destination_port))
        if endpoints is not None and EndpointAddress(flow.endpoint, flow.endpoint_port) not in endpoints:
            found.append(flow)
        elif endpoints is None:
            anywhere = allowed.get((flow.destination, 0))
            if anywhere is not None and EndpointAddress(flow.endpoint, 0) not in anywhere:
                found.append(flow)
    return found


def _other_ports(
    old: ServiceRules, new: ServiceRules
) -> dict[FrontendKey, tuple[frozenset[EndpointAddress], frozenset[EndpointAddress]]]:
    """Return the old and new endpoints for the ports that a Service forwards without listing them."""
    either = old.other_ports or new.other_ports
    if either is None:
        return {}
    was = _other_port_endpoints(old)
    now = _other_port_endpoints(new)
    return {FrontendKey(either.address, protocol, 0): (was, now) for protocol in _PROTOCOLS}


def _other_port_endpoints(rules: ServiceRules) -> frozenset[EndpointAddress]:
    if rules.other_ports is None:
        return frozenset()
    return frozenset(EndpointAddress(address, 0) for address in rules.other_ports.endpoints)


def _endpoints(frontend: Frontend | None) -> frozenset[EndpointAddress]:
    return frozenset(() if frontend is None else (*frontend.internal.endpoints, *frontend.external.endpoints))
