"""Which flows are looked at when services change."""

from __future__ import annotations

from unittest.mock import Mock

from h9s.network.conntrack import TCP, Flow
from h9s.proxy.nftables.conntrack_cleanup import (
    StaleFlows,
    delete_unanswered,
    find_stale_flows,
    unanswered_connections,
)
from h9s.proxy.service_rules import (
    NO_RULES,
    AddressKind,
    Changes,
    EndpointAddress,
    EndpointGroup,
    Frontend,
    FrontendKey,
    Machine,
    ServiceRules,
)

DNS = ("default", "dns")
A, B = EndpointAddress("10.244.1.1", 53), EndpointAddress("10.244.1.2", 53)


def rules(*endpoints: EndpointAddress, protocol: str = "UDP") -> ServiceRules:
    route = EndpointGroup(False, endpoints)
    key = FrontendKey("10.96.0.1", protocol, 53)
    return ServiceRules((Frontend(AddressKind.CLUSTER_IP, key, "", route, route),))


def found(old: ServiceRules, new: ServiceRules) -> list[StaleFlows]:
    return find_stale_flows({DNS: old}, Changes({DNS: new}))


def test_flows_to_removed_endpoints_are_stale():
    assert found(rules(A, B), rules(B)) == [StaleFlows("10.96.0.1", 53, frozenset({B}))]


def test_flows_from_before_the_first_endpoint_are_stale():
    assert found(rules(), rules(A)) == [StaleFlows("10.96.0.1", 53, frozenset({A}))]
    assert find_stale_flows({}, Changes({DNS: rules(A)})) == [StaleFlows("10.96.0.1", 53, frozenset({A}))]


def test_all_flows_of_a_deleted_service_are_stale():
    assert found(rules(A), NO_RULES) == [StaleFlows("10.96.0.1", 53, frozenset())]


def test_a_new_endpoint_makes_no_flow_stale():
    assert found(rules(A), rules(A, B)) == []


def test_tcp_connections_are_looked_at_only_when_an_endpoint_is_removed():
    assert found(rules(A, protocol="TCP"), rules(B, protocol="TCP")) == [
        StaleFlows("10.96.0.1", 53, frozenset({B}), TCP)
    ]
    assert found(rules(protocol="TCP"), rules(A, protocol="TCP")) == []


class FakeConntrack:
    def __init__(self, *flows: Flow) -> None:
        self._flows = flows

    def flows(self, protocol: int, *_where: object, only_unanswered: bool) -> list[Flow]:
        flows = [flow for flow in self._flows if flow.protocol == protocol]
        return [flow for flow in flows if not (only_unanswered and flow.is_answered)]


def test_only_unanswered_connections_to_removed_endpoints_begin_anew():
    def flow(number: int, target: EndpointAddress, *, is_answered: bool) -> Flow:
        return Flow(TCP, "10.244.1.9", number, "10.96.0.1", 53, target.address, target.port, is_answered)

    stuck = flow(1, A, is_answered=False)
    conntrack = FakeConntrack(stuck, flow(2, A, is_answered=True), flow(3, B, is_answered=False))
    removed = [StaleFlows("10.96.0.1", 53, frozenset({B}), TCP)]
    assert unanswered_connections(conntrack, removed, Machine()) == [stuck]  # type: ignore[arg-type]


def test_a_connection_that_is_answered_while_others_are_deleted_keeps_its_entry():
    waiting = [Flow(TCP, "10.244.0.9", port, "10.96.0.1", 80, "10.244.1.2", 80, False) for port in (1, 2)]
    table = set(waiting)

    def delete_and_answer_the_other(flow: Flow) -> bool:
        table.difference_update({flow, flow._replace(is_answered=True)})
        others = [each._replace(is_answered=True) for each in table]
        table.clear()
        table.update(others)
        return True

    kernel = Mock(flows=lambda *_, **__: list(table), is_unchanged=table.__contains__)
    kernel.delete = delete_and_answer_the_other
    delete_unanswered(kernel, waiting)
    assert [flow.is_answered for flow in table] == [True]
