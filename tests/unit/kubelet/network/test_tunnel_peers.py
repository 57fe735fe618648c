from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

from h9s._pb import core_pb2
from h9s.api.nodes.node_addresses import WIREGUARD_KEY, address_of
from h9s.kubelet.network.peer_routes import Peer, peers_of
from h9s.kubelet.network.tunnel_peers import Heard, compute_peers, update_heard
from h9s.network.wireguard import WireGuardPeer


def peer(number, address, **fields):
    pods = IPv4Network(f"10.244.{number}.0/24")
    return Peer(f"n{number}", IPv4Address(address), pods, key=f"key{number}", **fields)


SERVER = peer(1, "10.0.0.1", external_address=IPv4Address("203.0.113.1"), can_relay=True)
WORKER = peer(2, "192.168.1.2")
BEHIND_NAT = ("198.51.100.7", 40000)
LIVE = Heard(5, silent_from=1000.0)


def ranges(found):
    return {key: sorted(map(str, one.ranges)) for key, one in found.items()}


def test_a_peer_is_silent_until_its_first_handshake_and_when_a_session_is_not_renewed():
    heard = update_heard({}, ["k"], {}, 10.0)
    assert update_heard(heard, ["k"], {"k": WireGuardPeer()}, 20.0)["k"].silent_from == 10.0
    for now in (30.0, 500.0):
        heard = update_heard(heard, ["k"], {"k": WireGuardPeer(handshake=7)}, now)
        assert heard["k"].silent_from == 230.0


def test_the_addresses_of_a_silent_peer_are_tried_in_turn():
    tried = [compute_peers([SERVER], {}, {"key1": Heard(0, 0.0)}, now)["key1"].endpoint for now in (0, 7, 13)]
    assert tried == [("10.0.0.1", 8473), ("203.0.113.1", 8473), ("10.0.0.1", 8473)]


def test_where_a_peer_was_heard_from_stays_even_when_its_key_changes():
    known = WireGuardPeer(frozenset([WORKER.pods]), BEHIND_NAT)
    assert compute_peers([WORKER], {"key2": known}, {"key2": LIVE}, 0.0)["key2"].endpoint == BEHIND_NAT
    assert (
        compute_peers([WORKER], {"old": known}, {"key2": Heard(0, 0.0)}, 0.0)["key2"].endpoint == BEHIND_NAT
    )


def test_a_server_relays_only_for_a_peer_that_stays_silent():
    own = {"key1": ["10.0.0.1/32", "10.244.1.0/24"], "key2": ["10.244.2.0/24", "192.168.1.2/32"]}
    heard = {"key1": LIVE, "key2": Heard(0, 0.0)}
    assert ranges(compute_peers([SERVER, WORKER], {}, heard, 5.0)) == own
    assert ranges(compute_peers([SERVER, WORKER], {}, heard, 12.0)) == {
        "key1": own["key1"] + own["key2"],
        "key2": [],
    }
    assert ranges(compute_peers([SERVER, WORKER], {}, {"key1": Heard(0, 0.0), "key2": LIVE}, 99.0)) == own


def test_a_server_that_is_silent_relays_nothing_although_it_is_still_ready():
    other = peer(3, "10.0.0.3", can_relay=True)
    heard = {"key1": Heard(5, 0.0), "key2": Heard(0, 0.0), "key3": LIVE}
    assert WORKER.pods in compute_peers([SERVER, WORKER, other], {}, heard, 99.0)["key3"].ranges


def test_an_address_that_two_nodes_have_leads_to_neither():
    found = compute_peers([WORKER, peer(3, "192.168.1.2")], {}, {"key2": LIVE, "key3": LIVE}, 0.0)
    assert ranges(found) == {"key2": ["10.244.2.0/24"], "key3": ["10.244.3.0/24"]}


def test_a_howbelet_is_tried_through_the_tunnel_first_and_a_malformed_key_is_none():
    node = core_pb2.Node(spec=core_pb2.NodeSpec(pod_cidr="10.244.2.0/24"))
    node.status.addresses.add(type="InternalIP", address="192.168.1.2")
    node.status.daemon_endpoints.kubelet_endpoint.port = 7460
    assert address_of(node) == "192.168.1.2:7460"
    node.metadata.annotations[WIREGUARD_KEY] = "x\nremove=true"
    assert address_of(node) == "ipv4:10.244.2.1:7460,192.168.1.2:7460"
    assert [one.key for one in peers_of([node], own_name="n1")] == [""]


def test_a_node_with_a_new_address_is_tried_there_at_once_unless_it_is_behind_nat() -> None:
    present, heard = compute_peers([WORKER], {}, {"key2": LIVE}, 0.0), {"key2": LIVE}
    moved = [peer(2, "192.168.1.77")]
    assert compute_peers(moved, present, heard, 0.0)["key2"].endpoint == ("192.168.1.77", 8473)
    hidden = {"key2": replace(present["key2"], endpoint=("203.0.113.9", 4000))}
    assert compute_peers(moved, hidden, heard, 0.0)["key2"].endpoint == ("203.0.113.9", 4000)
