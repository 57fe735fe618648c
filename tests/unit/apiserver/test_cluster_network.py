"""The cluster's network in the apiserver: where it comes from, who may write it, that it stays."""

import asyncio

import pytest

from h9s._pb import config_pb2, core_pb2, network_pb2, networking_pb2
from h9s.api.kinds import kind_of
from h9s.api.network.cluster_network import NODE_FEATURES
from h9s.api.objects import object_key
from h9s.apiserver.admission.transport import require_possible
from h9s.apiserver.auth.authorization import authorize_read, authorize_reference
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.commit.object_metadata import FIRST_NAMESPACES, NAMESPACE, SYSTEM_NAMESPACES
from h9s.apiserver.settings import default_network
from h9s.apiserver.system_objects.bootstrap import (
    create_system_objects,
    keep_permanent_objects,
)
from h9s.apiserver.system_objects.old_formats import complete_network
from h9s.client.operations import create, delete, update, update_status
from h9s.errors import ForbiddenError, InvalidError, RefusedError
from h9s.store.protocol import Leadership
from tests.builders.metadata import copy_of, meta
from tests.unit.apiserver.support import ADMIN, NODE_1, OPERATOR, REPLICA, Cluster, CommitPath, virtual

SECRET, CONFIG_MAP = kind_of(config_pb2.Secret), kind_of(config_pb2.ConfigMap)


@virtual
async def test_the_leader_creates_what_every_cluster_has():
    cluster = Cluster()
    cluster.store.set_leadership(Leadership("r1", "follower", "r2", "", 2, ready=False))
    network = default_network()
    network.spec.service_cidr = "10.97.0.0/16"
    network.spec.dns_address = "10.97.0.10"
    made = asyncio.create_task(create_system_objects(cluster.store, cluster.committer, network=network))
    await asyncio.sleep(1)
    assert not made.done()
    assert cluster.store.revision == 0
    cluster.store.set_leadership(Leadership("r1", "leader", "r1", "", 3, ready=True))
    await made
    assert cluster.get(network).spec.service_cidr == "10.97.0.0/16"
    first = cluster.store.changes(0)[0][1][0]
    assert first.key == "/h9s.io/ClusterNetwork//cluster"
    for name in FIRST_NAMESPACES:
        assert cluster.store.view().get(object_key(NAMESPACE, "", name)) is not None
    revision = cluster.store.revision
    await create_system_objects(cluster.store, cluster.committer, network=default_network())
    assert cluster.store.revision == revision


@virtual
async def test_an_upgraded_cluster_gets_the_namespaces_that_it_lacks():
    cluster = Cluster()
    mine = core_pb2.Namespace()
    mine.metadata.name, mine.metadata.labels["mine"] = "kube-public", "yes"
    await cluster.commit(create(mine))
    keeping = asyncio.create_task(keep_permanent_objects(cluster.store, cluster.committer))
    await asyncio.sleep(3)
    keeping.cancel()
    for name in SYSTEM_NAMESPACES:
        assert cluster.store.view().get(object_key(NAMESPACE, "", name)) is not None
    assert cluster.get(mine).metadata.labels["mine"] == "yes"


def test_only_administrators_write_it_and_nobody_deletes_it():
    world = CommitPath()
    world.commit(create(default_network()), caller=SYSTEM)
    changed = default_network()
    changed.spec.load_balancer_addresses.append("192.0.2.0/24")
    for caller in (OPERATOR, NODE_1, REPLICA):
        with pytest.raises(ForbiddenError):
            world.commit(update(changed), caller=caller)
    world.commit(update(changed))
    with pytest.raises(ForbiddenError, match="cannot be deleted"):
        world.commit(delete(changed))
    moved = copy_of(changed)
    moved.spec.pod_cidr = "10.200.0.0/16"
    with pytest.raises(InvalidError, match="cannot be changed"):
        world.commit(update(moved))


@virtual
async def test_a_new_cluster_trusts_no_network_and_an_upgraded_one_keeps_its_routed_access():
    assert (default_network().spec.transport, [*default_network().spec.trusted_networks]) == ("direct", [])
    cluster = Cluster()
    network = default_network()
    network.spec.ClearField("transport")
    await cluster.commit(create(network), caller=SYSTEM)
    await complete_network(cluster.store, cluster.committer)
    spec = cluster.get(network).spec
    assert (spec.transport, [*spec.trusted_networks]) == ("direct", ["0.0.0.0/0"])


def with_transport(transport, *trusted):
    network = default_network()
    network.spec.transport = transport
    network.spec.trusted_networks.extend(trusted)
    return network


@virtual
async def test_an_update_that_does_not_know_the_transport_changes_neither_it_nor_whom_the_cluster_trusts():
    cluster, network = Cluster(), with_transport("wireguard", "192.0.2.0/24")
    await cluster.commit(create(network), caller=SYSTEM)
    await cluster.commit(update(with_transport("")))
    assert cluster.get(network).spec == network.spec
    await cluster.commit(update(with_transport("wireguard")))
    assert cluster.get(network).spec.trusted_networks == []


@pytest.mark.parametrize(
    ("features", "transport", "refusal"),
    [
        (["vxlan"], "wireguard", "node n1 has no WireGuard.*install wireguard-go"),
        (["vxlan"], "vxlan", ""),
        (["vxlan", "wireguard"], "wireguard", ""),
        (["vxlan"], "ipsec", "none of direct, vxlan, wireguard"),
    ],
)
@virtual
async def test_the_transport_changes_only_if_all_nodes_can_follow(features, transport, refusal):
    cluster = Cluster()
    await cluster.commit(create(default_network()), caller=SYSTEM)
    node = core_pb2.Node(metadata=meta("n1", ""))
    # This one does not connect pods, so it has no say.
    await cluster.commit(create(node), create(core_pb2.Node(metadata=meta("n2", ""))))
    node = cluster.get(node)
    node.status.conditions.add(type="NetworkUnavailable", status="False")
    node.status.declared_features.extend(NODE_FEATURES[each] for each in features)
    await cluster.commit(update_status(node))
    if refusal:
        with pytest.raises((RefusedError, InvalidError), match=refusal):
            await cluster.commit(update(with_transport(transport)))
    else:
        await cluster.commit(update(with_transport(transport)))
    assert cluster.get(default_network()).spec.transport == ("direct" if refusal else transport)


def test_wireguard_is_refused_for_two_howbelets_on_one_of_several_machines():
    def node(name, address):
        found = core_pb2.Node(metadata=meta(name))
        found.status.conditions.add(type="NetworkUnavailable", status="False")
        found.status.addresses.add(type="InternalIP", address=address)
        found.status.declared_features.extend(NODE_FEATURES.values())
        return found

    change = with_transport("wireguard").spec, default_network().spec
    twins = [node("n1", "192.0.2.1"), node("n2", "192.0.2.1")]
    require_possible(*change, twins)
    with pytest.raises(RefusedError, match="nodes n1, n2 share a machine"):
        require_possible(*change, [*twins, node("n3", "192.0.2.3")])


def test_allocations_are_the_apiservers_own_and_everybody_sees_them():
    allocation = network_pb2.Allocation(metadata=meta("service-10.96.0.9"))
    for caller in (ADMIN, OPERATOR, NODE_1, REPLICA):
        with pytest.raises(ForbiddenError):
            CommitPath().commit(create(allocation), caller=caller)
        authorize_read(caller, kind_of(allocation))
        authorize_read(caller, kind_of(default_network()))


class TestIngress:
    """What serves ingresses does so with a node's certificate."""

    def ingress(self) -> networking_pb2.Ingress:
        ingress = networking_pb2.Ingress(metadata=meta("shop", "default"))
        ingress.spec.default_backend.service.name = "web"
        ingress.spec.default_backend.service.port.number = 80
        ingress.spec.tls.add(hosts=["shop.example"], secret_name="shop-tls")
        return ingress

    def test_it_reads_the_certificates_that_an_ingress_names(self):
        world = CommitPath("default", "other")
        world.commit(create(self.ingress()))
        authorize_reference(NODE_1, SECRET, "default", "shop-tls", world.machine.view())
        for namespace, name in (("default", "shop"), ("default", "tls"), ("other", "shop-tls")):
            with pytest.raises(ForbiddenError):
                authorize_reference(NODE_1, SECRET, namespace, name, world.machine.view())
        with pytest.raises(ForbiddenError):
            authorize_reference(REPLICA, SECRET, "default", "shop-tls", world.machine.view())
        with pytest.raises(ForbiddenError):
            authorize_reference(NODE_1, CONFIG_MAP, "default", "shop-tls", world.machine.view())

    def test_it_writes_their_status_and_nothing_else(self):
        world = CommitPath()
        world.commit(create(self.ingress()))
        reported = self.ingress()
        reported.status.load_balancer.ingress.add(ip="192.0.2.1")
        world.commit(update_status(reported), caller=NODE_1)
        for op in (update(reported), delete(reported)):
            with pytest.raises(ForbiddenError):
                world.commit(op, caller=NODE_1)
