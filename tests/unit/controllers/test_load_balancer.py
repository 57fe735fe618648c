"""Where Services of type LoadBalancer are reached."""

from __future__ import annotations

import random

from h9s._pb import core_pb2, meta_pb2, network_pb2, services_pb2
from h9s.api.kinds import ApiObject
from h9s.api.network import cluster_network
from h9s.api.network.virtual_ips import EXCLUDED_LABEL
from h9s.api.objects import from_any
from h9s.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.controllers.cluster import Cluster
from h9s.controllers.decision import NOTHING_TO_DO
from h9s.controllers.load_balancer import (
    LoadBalancerController,
    ObservedLoadBalancer,
    address_of_node,
    decide,
)
from h9s.testing.fake_api import FakeApi
from tests.builders.nodes import node

NODES = ("192.0.2.10", "192.0.2.9")


def service(kind: str = "LoadBalancer", *, at: tuple[str, ...] = (), **spec) -> services_pb2.Service:
    made = services_pb2.Service(
        metadata=meta_pb2.ObjectMeta(name="web", namespace="default"),
        spec=services_pb2.ServiceSpec(type=kind, **spec),
    )
    for address in at:
        made.status.load_balancer.ingress.add(ip=address, ip_mode="VIP")
    return made


def network(*pools: str) -> network_pb2.ClusterNetwork:
    made = network_pb2.ClusterNetwork(
        metadata=meta_pb2.ObjectMeta(name=cluster_network.NAME),
        spec=network_pb2.ClusterNetworkSpec(load_balancer_addresses=pools),
    )
    cluster_network.set_defaults(made)
    return made


def addressed_node(name: str = "n1", address: str = "192.0.2.9", *, ready: bool = True) -> core_pb2.Node:
    addresses = {"Hostname": name, "InternalIP": address}
    return node(name, addresses=addresses, ready="True" if ready else "Unknown")


def reached_at(made: services_pb2.Service, *pools: str) -> list[str] | None:
    """The addresses that are written; None: nothing is."""
    decision = decide(ObservedLoadBalancer(made, network(*pools), NODES))
    if decision == NOTHING_TO_DO:
        return None
    (operation,) = decision.operations
    written = from_any(operation.object)
    assert isinstance(written, services_pb2.Service)
    return [each.ip for each in written.status.load_balancer.ingress]


def test_the_status_has_the_address_from_the_pools():
    made = service(load_balancer_ip="192.168.1.5")
    assert reached_at(made, "192.168.1.0/28") == ["192.168.1.5"]


def test_without_pools_the_status_has_the_addresses_of_the_nodes():
    assert reached_at(service()) == ["192.0.2.9", "192.0.2.10"]


def test_the_address_that_servers_share_comes_first():
    shared = addressed_node()
    shared.status.addresses.add(type="ExternalIP", address="192.0.2.240")
    assert address_of_node(shared, "ExternalIP") == "192.0.2.240"
    decision = decide(ObservedLoadBalancer(service(), network(), NODES, ("192.0.2.240", "192.0.2.240")))
    written = from_any(decision.operations[0].object)
    assert isinstance(written, services_pb2.Service)
    found = [each.ip for each in written.status.load_balancer.ingress]
    assert found == ["192.0.2.240", "192.0.2.9", "192.0.2.10"]


def test_a_service_that_is_older_than_the_pools_stays_at_the_nodes():
    assert reached_at(service(), "192.168.1.0/28") == ["192.0.2.9", "192.0.2.10"]


def test_an_address_outside_the_pools_is_not_used():
    address = "192.168.7.7"
    assert reached_at(service(load_balancer_ip=address), "192.168.1.0/28") is None
    assert reached_at(service(load_balancer_ip=address, at=("192.168.7.7",)), "192.168.1.0/28") == []


def test_a_correct_status_is_not_written_again():
    assert reached_at(service(at=("192.0.2.9", "192.0.2.10"))) is None
    assert reached_at(service("ClusterIP")) is None


def test_other_service_types_get_no_load_balancer_address():
    assert reached_at(service("NodePort", at=("192.0.2.9",))) == []


def test_other_load_balancers_are_left_alone():
    assert reached_at(service(load_balancer_class="acme/lb", at=("198.51.100.1",))) is None


def test_nodes_that_are_not_ready_or_excluded_are_skipped():
    assert address_of_node(addressed_node()) == "192.0.2.9"
    assert address_of_node(addressed_node(ready=False)) == ""
    excluded = addressed_node()
    excluded.metadata.labels[EXCLUDED_LABEL] = ""
    assert address_of_node(excluded) == ""
    assert address_of_node(addressed_node(address="not-an-address")) == ""


async def test_a_new_or_deleted_node_enqueues_only_load_balancers():
    config = ClientConfig(servers=("a:1",), ca=b"", certificate=b"", key=b"")
    client = Client(config, clock=SystemClock(), rng=random.Random(1), transport=FakeApi())
    cluster = Cluster(client)
    controller = LoadBalancerController(cluster)

    def put(obj: ApiObject) -> None:
        cluster.cache.of(type(obj)).apply((obj.metadata.namespace, obj.metadata.name), obj)

    other = service("ClusterIP")
    other.metadata.name = "other"
    for obj in (network(), service(), other, addressed_node()):
        put(obj)
    wake = next(each for each in controller.watches() if each.collection is cluster.nodes)
    assert list(wake.keys(None, addressed_node())) == [("default", "web")]
    assert list(wake.keys(addressed_node(), addressed_node(ready=False))) == [("default", "web")]
    assert list(wake.keys(addressed_node(), addressed_node())) == []
    decision = await controller.decide(("default", "web"))
    written = from_any(decision.operations[0].object)
    assert isinstance(written, services_pb2.Service)
    assert [each.ip for each in written.status.load_balancer.ingress] == ["192.0.2.9"]
