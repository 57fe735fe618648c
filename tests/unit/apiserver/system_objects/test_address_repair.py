"""What is stored without addresses gets them, and what nobody has is taken back."""

import asyncio
import contextlib

from h9s._pb import api_pb2, core_pb2, network_pb2, services_pb2
from h9s.apiserver.allocations import new_allocation
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.settings import default_network
from h9s.apiserver.system_objects.address_repair import AddressRepair
from h9s.client.operations import create, delete, update
from h9s.store.protocol import Leadership
from tests.builders.metadata import copy_of, meta
from tests.builders.nodes import node
from tests.builders.services import service_with_ports
from tests.unit.apiserver.allocations import assert_true_to_what_there_is, stored
from tests.unit.apiserver.support import Cluster, virtual


async def before_the_network() -> Cluster:
    """Objects of a version that gave nothing."""
    cluster = await Cluster.with_default_namespace()
    await cluster.commit(
        create(service_with_ports("plain")),
        create(service_with_ports("exposed", type="NodePort")),
        create(service_with_ports("balanced", type="LoadBalancer", external_traffic_policy="Local")),
        create(service_with_ports("elsewhere", cluster_ip="172.16.0.1")),
        create(service_with_ports("headless", cluster_ip="None")),
        create(node("n1")),
    )
    await cluster.commit(create(default_network()), caller=SYSTEM)
    return cluster


@virtual
async def test_what_lacks_addresses_gets_them_once():
    cluster = await before_the_network()
    addresses = AddressRepair(cluster.store, cluster.committer)
    assert await addresses.repair()
    assert_true_to_what_there_is(cluster.store.view())
    found = {each.metadata.name: each.spec for each in stored(cluster.store.view(), services_pb2.Service)}
    assert found["plain"].cluster_ip
    assert found["exposed"].ports[0].node_port
    assert found["balanced"].health_check_node_port
    assert found["elsewhere"].cluster_ip.startswith("10.96.")
    assert cluster.get(core_pb2.Node(metadata=meta("n1"))).spec.pod_cidr
    revision = cluster.store.revision
    assert await addresses.repair()
    assert cluster.store.revision == revision


@virtual
async def test_a_pool_that_is_added_serves_only_those_that_ask_for_an_address():
    cluster = await before_the_network()
    running = asyncio.create_task(AddressRepair(cluster.store, cluster.committer).run())
    await asyncio.sleep(2)
    balanced = cluster.get(service_with_ports("balanced"))
    assert balanced.spec.load_balancer_ip == ""
    network = cluster.get(default_network())
    network.metadata.resource_version = ""
    network.spec.load_balancer_addresses.append("192.0.2.1-192.0.2.1")
    asking = service_with_ports("wishing", type="LoadBalancer", load_balancer_ip="203.0.113.1")
    await cluster.commit(create(asking))
    await cluster.commit(update(network))
    await asyncio.sleep(2)
    assert cluster.get(balanced).spec.load_balancer_ip == ""
    assert cluster.get(asking).spec.load_balancer_ip == "192.0.2.1"
    running.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await running


@virtual
async def test_what_nobody_has_is_taken_back_and_nothing_else():
    cluster = await before_the_network()
    addresses = AddressRepair(cluster.store, cluster.committer)
    await addresses.repair()
    gone = cluster.get(service_with_ports("plain"))
    await cluster.commit(delete(gone))
    for number, owner in enumerate((gone, cluster.get(service_with_ports("exposed")))):
        lost = new_allocation(
            f"service-10.96.9.{number}",
            f"10.96.9.{number}",
            owner,
            uid=f"u{number}",
            now=gone.metadata.creation_timestamp,
        )
        await cluster.commit(create(lost), caller=SYSTEM)
    before = len(stored(cluster.store.view(), network_pb2.Allocation))
    assert await addresses.repair()
    assert len(stored(cluster.store.view(), network_pb2.Allocation)) == before - 2
    assert_true_to_what_there_is(cluster.store.view())


@virtual
async def test_one_that_is_claimed_meanwhile_is_not_taken_back():
    cluster = await before_the_network()
    addresses = AddressRepair(cluster.store, cluster.committer)
    await addresses.repair()
    made = cluster.get(service_with_ports("plain"))
    lost = new_allocation("node-port-30123", "30123", made, uid="u", now=made.metadata.creation_timestamp)
    await cluster.commit(create(lost), caller=SYSTEM)
    claiming = copy_of(made, resource_version="")
    claiming.spec.type = "NodePort"
    claiming.spec.ports[0].node_port = 30123
    send = cluster.committer.commit

    async def late(request: api_pb2.CommitRequest, *args, **kwargs):
        cluster.committer.commit = send  # type: ignore[method-assign]
        await cluster.commit(update(claiming))
        return await send(request, *args, **kwargs)

    cluster.committer.commit = late  # type: ignore[method-assign]
    assert not await addresses.repair()
    assert_true_to_what_there_is(cluster.store.view())
    assert await addresses.repair()


@virtual
async def test_only_the_leader_looks():
    cluster = await before_the_network()
    cluster.store.set_leadership(Leadership("r1", "follower", "r2", "", 2, ready=False))
    running = asyncio.create_task(AddressRepair(cluster.store, cluster.committer).run())
    await asyncio.sleep(3)
    assert stored(cluster.store.view(), network_pb2.Allocation) == []
    cluster.store.set_leadership(Leadership("r1", "leader", "r1", "", 3, ready=True))
    await asyncio.sleep(3)
    assert stored(cluster.store.view(), network_pb2.Allocation)
    running.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await running
