from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s.kubelet.network import addresses, peer_routes
from h9s.kubelet.network.peer_routes import ClusterRanges, Device, Peer, Route
from tests.builders.nodes import node

RANGES = ClusterRanges(IPv4Network("10.244.0.0/16"), IPv4Network("10.96.0.0/16"), 7)
OWN = IPv4Network("10.244.0.0/24")
LINKS = [
    Device("lo", IPv4Interface("127.0.0.1/8"), 65536),
    Device("eth0", IPv4Interface("192.0.2.1/24"), 1500),
    Device("eth1", IPv4Interface("198.51.100.1/24"), 9000),
]


def peer(number: int, address: str) -> Peer:
    return Peer(f"n{number}", IPv4Address(address), IPv4Network(f"10.244.{number}.0/24"))


def compute_routes(*peers: Peer, own_address: str = "192.0.2.1") -> peer_routes.PeerRoutes:
    return peer_routes.compute_routes(
        peers,
        cluster="c",
        ranges=RANGES,
        own_address=IPv4Address(own_address),
        own_pods=OWN,
        devices=LINKS,
    )


def peer_node(name: str, pods: str, address: str) -> core_pb2.Node:
    return node(name, addresses={"Hostname": name, "InternalIP": address}, spec={"pod_cidr": pods})


def test_a_node_on_the_same_link_is_reached_by_its_address() -> None:
    found = compute_routes(peer(1, "192.0.2.9"))
    assert found.routes == {Route(IPv4Network("10.244.1.0/24"), IPv4Address("192.0.2.9"), "eth0")}
    assert found.overlay is None


def test_a_node_behind_a_router_is_reached_through_the_overlay() -> None:
    found = compute_routes(peer(1, "203.0.113.9"))
    device = addresses.overlay_name("c")
    gateway = IPv4Address("10.244.1.1")
    assert found.routes == {Route(IPv4Network("10.244.1.0/24"), gateway, device, on_link=True)}
    overlay = found.overlay
    assert overlay is not None
    assert (overlay.local, overlay.mtu, overlay.number) == (IPv4Address("192.0.2.1"), 1450, 7)
    (hardware_address, machine), *_ = overlay.machines
    assert machine == IPv4Address("203.0.113.9")
    assert overlay.gateways == {(gateway, hardware_address)}


def test_nodes_on_the_same_host_need_no_route() -> None:
    found = compute_routes(peer(1, "192.0.2.1"), peer(2, "198.51.100.1"), peer(3, "127.0.0.1"))
    assert (found.routes, found.overlay) == (frozenset(), None)
    assert found.local_peers == {("n2", IPv4Address("198.51.100.1")), ("n3", IPv4Address("127.0.0.1"))}


def test_from_a_loopback_address_no_overlay_can_begin() -> None:
    found = compute_routes(peer(1, "203.0.113.9"), peer(2, "198.51.100.7"), own_address="127.0.0.1")
    assert found.unreachable == ("n1",)
    assert {route.device for route in found.routes} == {"eth1"}
    assert found.overlay is None


@given(st.dictionaries(st.integers(1, 255), st.integers(0, 2**32 - 1).map(IPv4Address), max_size=8))
def test_every_other_node_has_exactly_one_consistent_route(machines: dict[int, IPv4Address]) -> None:
    peers = [peer(number, str(address)) for number, address in machines.items()]
    found = compute_routes(*peers)
    local = {device.address.ip for device in LINKS}
    elsewhere = {one.pods for one in peers if one.address not in local and not one.address.is_loopback}
    assert {route.pods for route in found.routes} == elsewhere
    assert len(found.routes) == len(elsewhere)
    behind = dict(found.overlay.machines) if found.overlay else {}
    hardware = dict(found.overlay.gateways) if found.overlay else {}
    by_range = {one.pods: one for one in peers}
    for route in found.routes:
        if route.on_link:
            assert route.via is not None
            assert behind[hardware[route.via]] == by_range[route.pods].address
        else:
            device = next(one for one in LINKS if one.name == route.device)
            assert route.via in device.address.network
            assert route.via == by_range[route.pods].address


def test_peers_are_the_other_nodes_of_which_enough_is_known() -> None:
    nodes = [
        peer_node("b", "10.244.2.0/24", "192.0.2.2"),
        peer_node("me", "10.244.0.0/24", "192.0.2.1"),
        peer_node("new", "", "192.0.2.3"),
        peer_node("nowhere", "10.244.4.0/24", ""),
        peer_node("six", "10.244.5.0/24", "2001:db8::1"),
        peer_node("a", "10.244.2.0/24", "192.0.2.7"),
    ]
    assert peer_routes.peers_of(nodes, own_name="me") == [peer_of("a", "10.244.2.0/24", "192.0.2.7")]


def peer_of(name: str, pods: str, address: str) -> Peer:
    return Peer(name, IPv4Address(address), IPv4Network(pods))


def test_the_mtu_of_pods_is_that_of_the_uplink() -> None:
    assert peer_routes.pod_mtu(IPv4Address("198.51.100.1"), LINKS) == 9000
    assert peer_routes.pod_mtu(IPv4Address("127.0.0.1"), LINKS) == 1500
    assert peer_routes.pod_mtu(None, LINKS) == 1500
