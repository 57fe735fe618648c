"""Which endpoints get the clients of a Service that keeps their addresses."""

from ipaddress import IPv4Network

import pytest

from h9s.api.cluster.components import POLICIES_NOT_ENFORCED, SERVICE_PROXY_READY
from h9s.api.network.client_addresses import OPTIONAL_FEATURE
from h9s.api.stacks.stack_labels import CLIENT_ADDRESS, CLIENT_ADDRESS_OPTIONAL, KEEP
from h9s.clock import SystemClock
from h9s.kubelet.network.nftables_rules import TUNNEL_MARK
from h9s.proxy.client_paths import paths_of
from h9s.proxy.nftables.client_chains import MARK_MASK, mark_of
from h9s.proxy.nftables.service_chains import ENTERED_HERE
from h9s.proxy.state import ProxyState
from tests.builders.nodes import node
from tests.unit.proxy.support import endpoint, endpoint_slice, service


def networked_node(number, *, address=""):
    return node(
        f"n{number}",
        conditions={"NetworkUnavailable": "False"},
        addresses={"InternalIP": address or f"192.0.2.{number}"},
        spec={"pod_cidr": f"10.244.{number}.0/24"},
    )


def test_clients_get_only_endpoints_that_see_their_addresses():
    state, web = ProxyState(["n1"], SystemClock()), service(type="NodePort")
    web.metadata.annotations[CLIENT_ADDRESS] = KEEP
    state.service_changed(None, web)
    places = {"192.0.2.1": "n1", "192.0.2.2": "n2", "10.244.2.5": "n2", "203.0.113.1": ""}
    state.slice_changed(None, endpoint_slice(*(endpoint(*each) for each in places.items())))
    state.node_changed(None, networked_node(1))
    state.node_changed(None, networked_node(2))
    (rules,) = state.take_changes().services.values()
    (published,) = (each for each in rules.frontends if each.keeps_client_address)
    assert [each.address for each in published.external.endpoints] == ["10.244.2.5", "192.0.2.1"]
    assert len(published.internal.endpoints) == len(places)
    assert "not forwarded to 192.0.2.2, 203.0.113.1" in rules.client_warning
    state.node_changed(None, networked_node(2))
    assert not state.take_changes()
    state.service_changed(web, None)
    machine = state.take_changes().machine
    assert machine is not None
    assert machine.client_paths is None


def test_a_service_that_may_do_without_the_addresses_loses_no_endpoint():
    state, web = ProxyState(["n1"], SystemClock()), service(type="NodePort")
    web.metadata.annotations[CLIENT_ADDRESS_OPTIONAL] = "true"
    state.service_changed(None, web)
    state.slice_changed(None, endpoint_slice(endpoint("10.244.2.5", "n2")))
    state.node_changed(None, networked_node(1))
    # A node of 0.4.0 has no end of the tunnel for such a Service.
    state.node_changed(None, other := networked_node(2))
    (rules,) = state.take_changes().services.values()
    assert not rules.keeps_client_address
    assert all(each.external.endpoints for each in rules.frontends)

    other.status.declared_features.append(OPTIONAL_FEATURE)
    state.node_changed(None, other)
    (rules,) = state.take_changes().services.values()
    assert (rules.keeps_client_address, rules.client_warning) == (True, "")

    # A proxy in userspace has no end of the tunnel.
    other.status.conditions.add(type=SERVICE_PROXY_READY, status="True", reason=POLICIES_NOT_ENFORCED)
    state.node_changed(None, other)
    (rules,) = state.take_changes().services.values()
    assert not rules.keeps_client_address
    assert all(each.external.endpoints for each in rules.frontends)
    assert "pods see the node's address, because 10.244.2.5 cannot" in rules.client_warning


@pytest.mark.parametrize(("transport", "end"), [("direct", "10.244.2.1"), ("wireguard", "10.244.3.1")])
def test_nodes_with_one_address_share_an_end_unless_they_may_be_at_two_sites(transport, end):
    paths = paths_of(
        ["n1"], [networked_node(3, address="192.0.2.2"), networked_node(2), networked_node(1)], transport
    )
    assert [str(each) for _, each in paths.peers] == ["10.244.2.1", end]


def test_every_node_has_its_own_mark_which_wireguard_does_not_take():
    ranges = list(IPv4Network("10.0.0.0/8").subnets(new_prefix=20))
    marks = {mark_of(each[1], "10.0.0.0/8") for each in ranges} - {ENTERED_HERE}
    assert len(marks) == len(ranges)
    assert {mark & (MARK_MASK | TUNNEL_MARK) for mark in marks} == {ENTERED_HERE}
