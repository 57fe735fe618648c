"""Pools take no address from a running Service, and no Service expects what a node cannot do."""

import pytest

from h9s.api.network.replacements import HOLD_CONNECTIONS
from h9s.api.stacks.stack_labels import CLIENT_ADDRESS, KEEP
from h9s.client.operations import create, update
from h9s.errors import InvalidError, RefusedError
from h9s.stacks.ports import claims
from tests.builders.services import cluster_network, service_with_ports
from tests.unit.apiserver.allocations import POOL, world_with


def balancer(name="web", address=""):
    return service_with_ports(name, type="LoadBalancer", load_balancer_ip=address)


def warnings(world, operation):
    return [each.message for each in world.decide(operation).warnings]


def keeping(value=KEEP, kind="NodePort"):
    made = service_with_ports(type=kind)
    made.metadata.annotations[CLIENT_ADDRESS] = value
    return made


def test_a_load_balancer_stays_at_the_nodes_until_it_asks_for_an_address():
    world = world_with()
    world.commit(create(balancer()), create(balancer("asking", "192.0.2.1")))
    moving, staying, *_ = warnings(world, update(cluster_network(**POOL)))
    assert "stop responding at the nodes' addresses: default/asking" in moving
    assert "stay at the nodes' addresses: default/web." in staying
    world.commit(update(cluster_network(**POOL)))
    assert claims(world.commit_one(update(balancer()))) == ["80/tcp"]
    world.commit(update(balancer(address="192.0.2.8")))
    moved = world.commit_one(update(balancer()))
    assert (moved.spec.load_balancer_ip, claims(moved)) == ("192.0.2.8", [])
    assert world.commit_one(create(balancer("new"))).spec.load_balancer_ip


def test_a_mistake_in_the_annotation_that_holds_connections_is_reported():
    world = world_with()
    web = world.commit_one(create(service_with_ports()))
    web.metadata.annotations[HOLD_CONNECTIONS.removesuffix("s")] = "true"
    (warning,) = warnings(world, update(web))
    assert f"did you mean '{HOLD_CONNECTIONS}'?" in warning
    web.metadata.annotations[HOLD_CONNECTIONS] = "yes"
    with pytest.raises(InvalidError, match=r"hold-connections.*true"):
        world.commit(update(web))


def test_an_address_without_a_pool_leaves_the_ports_at_the_nodes():
    asking = balancer(address="192.0.2.1")
    asking.status.load_balancer.ingress.add(ip="198.51.100.1")
    assert claims(asking) == ["80/tcp"]


@pytest.mark.parametrize("pools", [[], ["192.0.2.0/31"]])
def test_an_address_in_use_cannot_leave_the_pools(pools):
    world = world_with(**POOL)
    world.commit(create(balancer(address="192.0.2.8")))
    with pytest.raises(RefusedError, match=r"lose their addresses: default/web \(192\.0\.2\.8\)"):
        world.commit(update(cluster_network(load_balancer_addresses=pools)))
    world.commit(update(balancer(address="192.0.2.1") if pools else service_with_ports(type="NodePort")))
    world.commit(update(cluster_network(load_balancer_addresses=pools)))


def test_an_annotation_that_would_not_act_is_named():
    with pytest.raises(InvalidError, match=r"client-address.*keep"):
        world_with().commit(create(keeping("true")))
    (warning,) = warnings(world_with(), create(keeping(kind="ClusterIP")))
    assert "applies only to node ports" in warning
