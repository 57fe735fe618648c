"""Addresses, ports and ranges: who gets which, that nobody else does, and that they come back."""

from typing import Any

import pytest

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.apiserver.allocations import ALLOCATION
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.commit.context import PreparedTransaction, Rejection
from h9s.client.operations import create, delete, update, update_status
from h9s.errors import InvalidError
from tests.builders.metadata import copy_of, namespace
from tests.builders.nodes import node
from tests.builders.services import cluster_network, service_with_ports
from tests.unit.apiserver.allocations import POOL, world_with
from tests.unit.apiserver.support import NODE_1, Cluster, CommitPath, virtual

SMALL = {"service_cidr": "10.96.0.0/27", "node_port_range": "30000-30003", "pod_cidr": "10.244.0.0/23"}


def allocations(world: CommitPath) -> dict[str, str]:
    """The names of all that is given -> the names of who has it."""
    found = world.machine.view().scan(ALLOCATION.key_prefix)
    owned = [network_pb2.Allocation.FromString(each.value) for each in found]
    return {allocation.metadata.name: allocation.spec.owner.name for allocation in owned}


class TestClusterIP:
    def test_a_service_gets_an_address_of_the_range_and_gives_it_back(self):
        world = world_with()
        made = world.commit_one(create(service_with_ports()))
        assert made.spec.cluster_ip.startswith("10.96.")
        assert list(made.spec.cluster_ips) == [made.spec.cluster_ip]
        assert allocations(world) == {f"service-{made.spec.cluster_ip}": "web"}
        world.commit(delete(made))
        assert allocations(world) == {}

    def test_one_that_is_asked_for_is_given_once(self):
        world = world_with()
        world.commit(create(service_with_ports(cluster_ip="10.96.0.7")))
        with pytest.raises(
            InvalidError, match=r'10\.96\.0\.7 is taken by Service "web" in namespace "default"'
        ):
            world.commit(create(service_with_ports("other", cluster_ip="10.96.0.7")))
        world.commit(delete(service_with_ports()))
        world.commit(create(service_with_ports("other", cluster_ip="10.96.0.7")))
        assert allocations(world) == {"service-10.96.0.7": "other"}

    @pytest.mark.parametrize("address", ["10.97.0.1", "10.96.0.0", "10.96.255.255", "2001:db8::1"])
    def test_one_outside_the_range_is_refused(self, address):
        world = world_with()
        with pytest.raises(
            InvalidError, match=r"spec\.clusterIP: .* is not in the range of services, 10\.96"
        ):
            world.commit(create(service_with_ports(cluster_ip=address)))

    def test_the_first_ones_are_given_to_who_asks_only_and_then_the_range_is_exhausted(self):
        world = world_with(**SMALL, dns_address="10.96.0.20")
        for number in range(14):
            made = world.commit_one(create(service_with_ports(f"s{number}")))
            assert int(made.spec.cluster_ip.rpartition(".")[2]) >= 16
            assert made.spec.cluster_ip != "10.96.0.20"
        with pytest.raises(
            InvalidError, match=r"no free address was found in the range of services, 10\.96\.0\.0/27"
        ):
            world.commit(create(service_with_ports("more")))
        world.commit(
            create(service_with_ports("dns", cluster_ip="10.96.0.20")),
            create(service_with_ports("a", cluster_ip="10.96.0.1")),
        )
        world.commit(delete(service_with_ports("s3")), create(service_with_ports("more")))
        assert len(allocations(world)) == 16

    def test_without_an_address_none_is_given(self):
        world = world_with()
        world.commit(create(service_with_ports("headless", cluster_ip="None")))
        world.commit(create(service_with_ports("name", type="ExternalName", external_name="example.com")))
        assert allocations(world) == {}

    def test_it_stays_through_updates_that_do_not_say_it(self):
        world = world_with()
        made = world.commit_one(create(service_with_ports()))
        for ports in ((80,), (80, 81)):
            changed = world.commit_one(update(service_with_ports("web", "default", *ports)))
            assert changed.spec.cluster_ip == made.spec.cluster_ip
            assert list(changed.spec.cluster_ips) == [made.spec.cluster_ip]
        assert len(allocations(world)) == 1

    @pytest.mark.parametrize("address", ["10.96.0.9", "None"])
    def test_it_cannot_be_changed(self, address):
        world = world_with()
        world.commit(create(service_with_ports()))
        with pytest.raises(InvalidError, match=r"spec\.clusterIP: cannot be changed from 10\.96"):
            world.commit(update(service_with_ports(cluster_ip=address)))

    def test_a_headless_service_stays_headless(self):
        world = world_with()
        world.commit(create(service_with_ports(cluster_ip="None")))
        assert world.commit_one(update(service_with_ports())).spec.cluster_ip == "None"
        with pytest.raises(InvalidError, match="cannot be changed from None"):
            world.commit(update(service_with_ports(cluster_ip="10.96.0.9")))

    def test_becoming_a_name_for_something_outside_gives_it_back_and_becoming_a_service_again_takes_another(
        self,
    ):
        world = world_with()
        made = world.commit_one(create(service_with_ports()))
        named = copy_of(made)
        named.spec.type, named.spec.external_name = "ExternalName", "example.com"
        now = world.commit_one(update(named))
        assert (now.spec.cluster_ip, list(now.spec.cluster_ips)) == ("", [])
        assert allocations(world) == {}
        again = copy_of(now)
        again.spec.type = "ClusterIP"
        again.spec.ClearField("external_name")
        assert list(allocations_after(world, update(again)).values()) == ["web"]

    def test_it_is_kept_until_the_service_is_really_gone(self):
        world = world_with()
        made = world.commit_one(create(copy_of(service_with_ports())))
        held = copy_of(made)
        held.metadata.finalizers.append("example.com/wait")
        world.commit(update(held))
        world.commit(delete(made))
        assert len(allocations(world)) == 1
        gone = world.get(made)
        del gone.metadata.finalizers[:]
        world.commit(update(gone))
        assert world.get(made) is None
        assert allocations(world) == {}


def allocations_after(world: CommitPath, *ops: Any) -> dict[str, str]:
    world.commit(*ops)
    return allocations(world)


class TestNodePorts:
    def test_every_port_gets_one_and_tcp_and_udp_of_a_number_the_same(self):
        world = world_with()
        made = service_with_ports(type="NodePort")
        made.spec.ports.add(name="dns", port=53, protocol="UDP")
        made.spec.ports.add(name="dns-tcp", port=53, protocol="TCP")
        ports = world.commit_one(create(made)).spec.ports
        assert ports[1].node_port == ports[2].node_port != ports[0].node_port
        assert all(30000 <= port.node_port <= 32767 for port in ports)
        assert len(allocations(world)) == 3

    def test_those_asked_for_are_given_before_any_is_picked(self):
        for _ in range(5):
            world = world_with(node_port_range="30000-30001")
            made = service_with_ports("web", "default", 80, 81, type="NodePort")
            made.spec.ports[1].node_port = 30000
            assert [port.node_port for port in world.commit_one(create(made)).spec.ports] == [30001, 30000]

    def test_one_that_is_taken_or_outside_is_refused(self):
        world = world_with()
        made = service_with_ports(type="NodePort")
        made.spec.ports[0].node_port = 30080
        world.commit(create(made))
        with pytest.raises(
            InvalidError, match=r'spec\.ports\[0\]\.nodePort: 30080 is taken by Service "web"'
        ):
            world.commit(create(copy_of(made, name="other")))
        made.spec.ports[0].node_port = 80
        with pytest.raises(InvalidError, match="80 is not in the range of node ports, 30000-32767"):
            world.commit(create(copy_of(made, name="other")))
        made.spec.ports.add(name="again", port=81, node_port=80)
        with pytest.raises(InvalidError, match="duplicate value: 80/TCP"):
            world.commit(create(copy_of(made, name="other")))

    def test_when_none_is_left_it_is_said_and_nothing_is_taken(self):
        world = world_with(**SMALL)
        world.commit(create(service_with_ports("a", "default", 1, 2, 3, type="NodePort")))
        with pytest.raises(
            InvalidError,
            match=r"\[1\]\.nodePort: no free port was found in the range of node ports, 30000-30003$",
        ):
            world.commit(create(service_with_ports("b", "default", 1, 2, 3, type="NodePort")))
        assert set(allocations(world).values()) == {"a"}

    def test_an_update_keeps_those_of_ports_that_stay_and_gives_back_the_others(self):
        world = world_with()
        made = world.commit_one(create(service_with_ports("web", "default", 80, 81, type="NodePort")))
        first = made.spec.ports[0].node_port
        changed = world.commit_one(update(service_with_ports("web", "default", 80, 82, type="NodePort")))
        assert changed.spec.ports[0].node_port == first
        given = {f"node-port-{port.node_port}" for port in changed.spec.ports}
        assert given < set(allocations(world))
        assert len(allocations(world)) == 3

    def test_a_port_keeps_its_own_by_its_name_and_where_it_is_renamed_by_its_number(self):
        world = world_with()
        made = world.commit_one(create(service_with_ports("web", "default", 80, 81, type="NodePort")))
        first, second = (port.node_port for port in made.spec.ports)
        moved = service_with_ports("web", "default", 8080, 80, type="NodePort")
        moved.spec.ports[0].name = "p80"
        moved.spec.ports[1].name = "p81"
        assert [port.node_port for port in world.commit_one(update(moved)).spec.ports] == [first, second]
        moved.spec.ports[0].name = "renamed"
        assert [port.node_port for port in world.commit_one(update(moved)).spec.ports] == [first, second]
        assert len(allocations(world)) == 3

    def test_another_type_gives_them_back(self):
        world = world_with()
        made = world.commit_one(create(service_with_ports(type="NodePort")))
        for changed in (copy_of(made), service_with_ports()):
            changed.spec.type = "ClusterIP"
            now = world.commit_one(update(changed))
            assert now.spec.ports[0].node_port == 0
            assert now.spec.external_traffic_policy == ""
            assert list(allocations(world)) == [f"service-{made.spec.cluster_ip}"]

    @pytest.mark.parametrize("outside", [[], ["203.0.113.1"]])
    def test_another_type_has_a_policy_for_traffic_from_outside_only_where_some_can_come(self, outside):
        world = world_with()
        exposed = service_with_ports(type="NodePort", external_traffic_policy="Local")
        exposed.spec.external_ips.extend(outside)
        made = world.commit_one(create(exposed))
        made.spec.type = "ClusterIP"
        now = world.commit_one(update(made))
        assert now.spec.external_traffic_policy == ("Local" if outside else "")
        del now.spec.external_ips[:]
        last = world.commit_one(update(now))
        assert last.spec.external_traffic_policy == ""
        last.spec.external_traffic_policy = "Local"
        with pytest.raises(InvalidError, match=r"Policy: may not be set with type ClusterIP"):
            world.commit(update(last))

    def test_one_may_be_changed(self):
        world = world_with()
        made = world.commit_one(create(service_with_ports(type="NodePort")))
        for number in (30001, 30002):
            changed = copy_of(made)
            changed.spec.ports[0].node_port = number
            assert f"node-port-{number}" in allocations_after(
                world, update(copy_of(changed, resource_version=""))
            )
        assert len(allocations(world)) == 2


class TestLoadBalancers:
    def test_the_pools_addresses_are_given_until_none_is_left(self):
        world = world_with(**POOL)
        given = {
            world.commit_one(
                create(service_with_ports(f"s{number}", type="LoadBalancer"))
            ).spec.load_balancer_ip
            for number in range(3)
        }
        assert given == {"192.0.2.0", "192.0.2.1", "192.0.2.8"}
        with pytest.raises(InvalidError, match="no free address was found in the load balancers' pools"):
            world.commit(create(service_with_ports("more", type="LoadBalancer")))
        world.commit(
            delete(service_with_ports("s1")), create(service_with_ports("more", type="LoadBalancer"))
        )

    def test_one_that_is_asked_for_has_to_be_in_a_pool(self):
        world = world_with(**POOL)
        world.commit(create(service_with_ports(type="LoadBalancer", load_balancer_ip="192.0.2.8")))
        with pytest.raises(InvalidError, match=r"192\.0\.2\.8 is taken by Service"):
            world.commit(create(service_with_ports("b", type="LoadBalancer", load_balancer_ip="192.0.2.8")))
        with pytest.raises(InvalidError, match=r"192\.0\.2\.9 is not in any pool"):
            world.commit(create(service_with_ports("b", type="LoadBalancer", load_balancer_ip="192.0.2.9")))

    def test_it_stays_and_goes_with_the_type(self):
        world = world_with(**POOL)
        made = world.commit_one(create(service_with_ports(type="LoadBalancer")))
        changed = world.commit_one(update(service_with_ports("web", "default", 80, 81, type="LoadBalancer")))
        assert changed.spec.load_balancer_ip == made.spec.load_balancer_ip
        plain = world.commit_one(update(service_with_ports()))
        assert plain.spec.load_balancer_ip == ""
        assert list(allocations(world)) == [f"service-{made.spec.cluster_ip}"]

    def test_without_a_pool_or_for_somebody_elses_balancer_none_is_given(self):
        assert (
            world_with().commit_one(create(service_with_ports(type="LoadBalancer"))).spec.load_balancer_ip
            == ""
        )
        other = service_with_ports(type="LoadBalancer", load_balancer_class="example.com/lb")
        assert world_with(**POOL).commit_one(create(other)).spec.load_balancer_ip == ""

    def test_node_ports_are_given_unless_they_are_not_wanted(self):
        world = world_with()
        assert world.commit_one(create(service_with_ports(type="LoadBalancer"))).spec.ports[0].node_port
        bare = service_with_ports("bare", type="LoadBalancer", allocate_load_balancer_node_ports=False)
        assert world.commit_one(create(bare)).spec.ports[0].node_port == 0

    def test_who_keeps_traffic_local_gets_a_port_for_health_checks(self):
        world = world_with()
        local = service_with_ports(type="LoadBalancer", external_traffic_policy="Local")
        made = world.commit_one(create(local))
        port = made.spec.health_check_node_port
        assert f"node-port-{port}" in allocations(world)
        assert world.commit_one(update(local)).spec.health_check_node_port == port
        moved = copy_of(local)
        moved.spec.health_check_node_port = port - 1 if port > 30000 else port + 1
        with pytest.raises(InvalidError, match="healthCheckNodePort: cannot be changed"):
            world.commit(update(moved))
        anywhere = copy_of(made, resource_version="")
        anywhere.spec.external_traffic_policy = "Cluster"
        assert world.commit_one(update(anywhere)).spec.health_check_node_port == 0
        assert f"node-port-{port}" not in allocations(world)


class TestNodes:
    def test_every_node_has_a_range_of_its_own_until_it_is_deleted(self):
        world = world_with(**SMALL)
        ranges = {world.commit_one(create(node(name)), caller=SYSTEM).spec.pod_cidr for name in ("a", "b")}
        assert ranges == {"10.244.0.0/24", "10.244.1.0/24"}
        assert allocations(world).keys() == {"pods-10.244.0.0-24", "pods-10.244.1.0-24"}
        world.commit(delete(core_pb2.Node, "a"))
        third = world.commit_one(create(node("c")))
        assert list(third.spec.pod_cidrs) == [third.spec.pod_cidr]
        assert {third.spec.pod_cidr, world.get(node("b")).spec.pod_cidr} == ranges

    def test_without_one_left_a_node_waits_for_the_next_that_comes_free(self):
        world = world_with(**SMALL)
        for name in ("a", "b", "n1"):
            world.commit(create(node(name)))
        assert world.get(node("n1")).spec.pod_cidr == ""
        (told,) = world.machine.view().scan("/core/Event/")
        event = core_pb2.Event.FromString(told.value)
        assert (event.involved_object.name, event.reason) == ("n1", "CIDRNotAvailable")
        world.commit(delete(core_pb2.Node, "a"))
        reported = node("n1")
        reported.status.node_info.architecture = "amd64"
        assert world.commit_one(update_status(reported), caller=NODE_1).spec.pod_cidr

    def test_it_stays_through_updates_and_cannot_be_changed(self):
        world = world_with()
        made = world.commit_one(create(node("n1")), caller=NODE_1)
        labelled = world.commit_one(update(node("n1", labels={"a": "b"})), caller=NODE_1)
        assert labelled.spec.pod_cidr == made.spec.pod_cidr
        moved = node("n1")
        moved.spec.pod_cidr = "10.244.9.0/24" if made.spec.pod_cidr != "10.244.9.0/24" else "10.244.8.0/24"
        with pytest.raises(InvalidError, match="cannot be changed"):
            world.commit(update(moved))

    @pytest.mark.parametrize("cidr", ["10.244.0.0/25", "10.244.0.128/24", "10.245.0.0/24", "x"])
    def test_one_that_is_none_of_the_clusters_is_refused(self, cidr):
        wanted = node("n1")
        wanted.spec.pod_cidr = cidr
        with pytest.raises(InvalidError, match=r"spec\.podCIDR: .* is not a /24 of the cluster's podCIDR"):
            world_with().commit(create(wanted))


class TestBefore:
    """What was stored before there was a network."""

    def test_nothing_is_given_without_a_network_and_the_next_write_gives_it(self):
        world = CommitPath()
        assert world.commit_one(create(service_with_ports(type="NodePort"))).spec.cluster_ip == ""
        world.commit(create(node("n1")))
        world.commit(create(cluster_network()), caller=SYSTEM)
        now = world.commit_one(update(service_with_ports(type="NodePort")))
        assert now.spec.cluster_ip
        assert now.spec.ports[0].node_port
        assert world.commit_one(update(node("n1"))).spec.pod_cidr
        assert len(allocations(world)) == 3

    def test_an_address_that_it_never_had_is_replaced_where_it_cannot_have_it(self):
        world = CommitPath()
        for name, address in (("a", "10.96.0.5"), ("b", "10.96.0.5"), ("c", "172.16.0.1")):
            world.commit(create(service_with_ports(name, cluster_ip=address)))
        world.commit(create(cluster_network()), caller=SYSTEM)
        given = [
            world.commit_one(update(world.get(services_pb2.Service, name))).spec.cluster_ip for name in "abc"
        ]
        assert given[0] == "10.96.0.5"
        assert len(set(given)) == 3
        assert all(address.startswith("10.96.") for address in given)
        assert len(allocations(world)) == 3


def test_two_decisions_on_the_same_state_cannot_both_take_an_address():
    world = world_with(**SMALL)
    wanted = [create(service_with_ports(name, cluster_ip="10.96.0.5")) for name in "ab"]
    decisions = [world.decide(op) for op in wanted]
    outcomes = [world.apply(each.transaction) for each in decisions if isinstance(each, PreparedTransaction)]
    assert outcomes[0].failure is None
    assert outcomes[1].failure is not None
    assert not outcomes[1].failure.client
    assert isinstance(world.decide(wanted[1]), Rejection)


def test_one_commit_may_hand_an_address_on():
    world = world_with()
    world.commit(create(service_with_ports("a", cluster_ip="10.96.0.5")))
    world.commit(delete(service_with_ports("a")), create(service_with_ports("b", cluster_ip="10.96.0.5")))
    assert allocations(world) == {"service-10.96.0.5": "b"}


@virtual
async def test_a_dry_run_takes_nothing():
    cluster = Cluster()
    await cluster.commit(create(cluster_network()), create(namespace("default")), caller=SYSTEM)
    revision = cluster.store.revision
    shown = await cluster.send(cluster.request(create(service_with_ports()), dry_run=True))
    assert services_pb2.Service.FromString(shown.objects[0].value.value).spec.cluster_ip.startswith("10.96.")
    assert cluster.store.revision == revision
