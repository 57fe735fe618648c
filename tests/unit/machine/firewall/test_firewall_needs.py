from __future__ import annotations

from dataclasses import replace

from h9s._pb import core_pb2, network_pb2
from h9s.api.nodes.node_addresses import SOURCE_ADDRESSES
from h9s.api.volumes.replication import NODE_OFFER, Offer
from h9s.kubelet.network.peer_routes import OVERLAY_PORT
from h9s.machine.firewall import firewalld, ufw
from h9s.machine.firewall.needs import VXLAN_PORT, WIREGUARD_PORT, ClusterFacts, Machine, needs_of
from h9s.machine_parts.layout import Ports
from h9s.machine_parts.settings import MachineSettings
from h9s.network import wireguard
from tests.builders.nodes import node
from tests.builders.pods import container, pod

SETTINGS = MachineSettings(node_name="h1", vip="192.0.2.240")
SERVER, WORKER = Machine("h1", True, SETTINGS), Machine("h1", False, SETTINGS)


def addressed_node(name: str, internal: str, external: str = "") -> core_pb2.Node:
    return node(name, addresses={"Hostname": name, "InternalIP": internal, "ExternalIP": external})


def pod_with_port(port: int, *, host_network: bool, phase: str = "Running") -> core_pb2.Pod:
    listening = container(ports=[{"container_port": port}])
    return pod(containers=[listening], phase=phase, spec={"host_network": host_network})


NETWORK = network_pb2.ClusterNetworkSpec(pod_cidr="10.244.0.0/16", dns_address="10.96.0.10")
FACTS = ClusterFacts(
    network=NETWORK,
    nodes=[
        addressed_node("h1", "192.0.2.1"),
        addressed_node("h2", "192.0.2.2", "192.0.2.240"),
        addressed_node("w", "192.0.2.10"),
    ],
    servers=["192.0.2.2", "192.0.2.3"],
    is_complete=True,
)


def test_a_server_opens_only_its_apis_to_strangers() -> None:
    assert needs_of(SERVER, FACTS).describe() == [
        "TCP 7400, 7403, 7404 from anyone (APIs and joining)",
        "TCP 7401 from 192.0.2.2, 192.0.2.3 (Raft)",
        "TCP 7460 from 192.0.2.2, 192.0.2.3, 192.0.2.10, 10.244.0.0/16 (howbelet)",
        "TCP 53 at 10.96.0.10 from 10.244.0.0/16 (DNS)",
        "UDP 53 at 10.96.0.10 from 10.244.0.0/16 (DNS)",
        "UDP 8472 from 192.0.2.2, 192.0.2.10, 10.244.0.0/16 (VXLAN)",
        "forwarding from and to 10.244.0.0/16 (pods)",
    ]


def test_a_worker_opens_to_strangers_only_what_is_meant_for_them() -> None:
    def public(machine: Machine, facts: ClusterFacts) -> list[tuple[int, ...] | range]:
        return [each.ports for each in needs_of(machine, facts).openings if each.sources is None]

    assert public(WORKER, FACTS) == []
    encrypted = network_pb2.ClusterNetworkSpec(transport="wireguard")
    facts = replace(FACTS, network=encrypted, health_check_ports={31000})
    with_ingress = replace(WORKER, settings=replace(SETTINGS, ingress=True))
    assert public(with_ingress, facts) == [(80,), (443,), (31000,), (8473,)]


def test_a_server_without_pods_forwards_nothing_and_ports_follow_the_settings() -> None:
    settings = replace(SETTINGS, worker=False, ports=Ports(8400), metrics_host="0.0.0.0")
    needs = needs_of(replace(SERVER, settings=settings), FACTS)
    assert needs.forwarded == ""
    assert [each.ports for each in needs.openings] == [
        (8400, 8403, 8404),
        (8401,),
        (8402, 8405, 8440, 8450, 8452, 8453, 8454),
    ]


def test_members_reach_the_declared_ports_of_running_pods_in_the_hosts_network() -> None:
    pods = [
        pod_with_port(9100, host_network=True),
        pod_with_port(22, host_network=False),
        pod_with_port(25, host_network=True, phase="Failed"),
    ]
    (opening,) = set(needs_of(WORKER, replace(FACTS, pods=pods)).openings) - set(
        needs_of(WORKER, FACTS).openings
    )
    assert (opening.ports, opening.sources) == (
        (9100,),
        ("192.0.2.2", "192.0.2.3", "192.0.2.10", "10.244.0.0/16"),
    )


def test_a_node_cannot_name_everyone_as_its_address() -> None:
    nodes = [
        addressed_node("a", "0.0.0.0", "0.0.0.0/0"),
        addressed_node("b", "any", 'fe80::1%" accept'),
        addressed_node("c", "2001:DB8::1"),
    ]
    (howbelet,) = needs_of(WORKER, ClusterFacts(nodes=nodes)).openings[:1]
    assert howbelet.sources == ("2001:db8::1",)


def test_before_the_cluster_answers_only_the_apis_are_needed() -> None:
    needs = needs_of(SERVER, ClusterFacts())
    assert ([each.ports for each in needs.openings], needs.is_complete) == ([(7400, 7403, 7404)], False)


def test_pods_on_dockers_bridge_reach_the_dns_and_docker_forwards_for_them() -> None:
    machine = Machine("h1", False, replace(SETTINGS, pod_network="engine"), engine_range="172.17.0.0/16")
    needs = needs_of(machine, FACTS)
    assert "UDP 53 at 10.96.0.10 from 10.244.0.0/16, 172.17.0.0/16 (DNS)" in needs.describe()
    assert needs.forwarded == ""


def test_a_node_with_several_networks_is_let_in_from_each() -> None:
    other = addressed_node("h2", "192.0.2.2")
    other.metadata.annotations[SOURCE_ADDRESSES] = "198.51.100.2,203.0.113.2"
    assert needs_of(WORKER, ClusterFacts(nodes=[other])).members == (
        "192.0.2.2",
        "198.51.100.2",
        "203.0.113.2",
    )


def test_the_ports_are_those_of_the_pod_network() -> None:
    assert (VXLAN_PORT, WIREGUARD_PORT) == (OVERLAY_PORT, wireguard.PORT)


def test_the_administrators_rule_for_http_narrows_neither_https_nor_wireguard() -> None:
    facts = replace(FACTS, network=network_pb2.ClusterNetworkSpec(transport="wireguard"))
    needs = needs_of(replace(WORKER, settings=replace(SETTINGS, ingress=True)), facts)
    narrowed = needs.narrowed([("tcp", range(80, 81)), ("", range(1024, 65536))], is_open=lambda _: False)
    assert [each.ports for each in narrowed.openings if each.sources is None] == [(443,), (8473,)]


def test_nodes_reach_the_copies_of_a_machine_that_can_keep_some() -> None:
    own, other = addressed_node("h1", "192.0.2.1"), addressed_node("h2", "192.0.2.2")
    own.metadata.annotations[NODE_OFFER], other.spec.pod_cidr = Offer().annotation(), "10.244.2.0/24"
    facts = replace(FACTS, nodes=[own, other])
    assert "TCP 17400-18399 from 192.0.2.2 (replicated volumes)" in needs_of(WORKER, facts).describe()
    needs = needs_of(WORKER, replace(facts, network=network_pb2.ClusterNetworkSpec(transport="wireguard")))
    assert "allow from 10.244.2.1 to any port 17400:18399 proto tcp" in ufw.rules_for(needs)
    assert 'address="10.244.2.1" port port="17400-18399"' in str(firewalld.rules_for(needs))
    own.metadata.annotations[NODE_OFFER] = Offer("no module").annotation()
    assert "replicated" not in str(needs_of(WORKER, facts).describe())


def test_members_reach_the_port_for_prometheus_that_the_howbelet_has_got() -> None:
    for announced, opened in (("10250", [(10250,)]), ("7462", [(7462,)]), ("22", [])):
        own = addressed_node("h1", "192.0.2.1")
        own.metadata.annotations["h9s.io/metrics-port"] = announced
        needs = needs_of(WORKER, replace(FACTS, nodes=[own]))
        found = [
            (each.ports, each.sources) for each in needs.openings if each.purpose == "metrics of the node"
        ]
        assert found == [(ports, needs.members) for ports in opened]
