"""Which servers a firewall learns of."""

import asyncio

from h9s._pb import cluster_pb2
from h9s.machine.firewall.cluster_watch import ClusterWatch
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, until, virtual


@virtual
async def test_a_replica_that_knows_no_members_yet_leaves_the_servers_as_they_are(monkeypatch):
    status = cluster_pb2.ClusterStatusResponse(leader_id="m1")
    answers = 0

    async def cluster_status():
        nonlocal answers
        answers += 1
        return status

    async def await_next_answer():
        before = answers
        await until(lambda: answers > before)

    client = new_client(FakeApi())
    monkeypatch.setattr(client, "cluster_status", cluster_status)
    watch = ClusterWatch(client, node_name="m1")
    running = asyncio.create_task(watch.run())
    await await_next_answer()
    await await_next_answer()
    assert not watch.facts().is_complete

    for name, address in {"m1": "10.0.0.1:7401", "m2": "10.0.0.2:7401", "m3": "[fd00::3]:7401"}.items():
        status.replicas.add(id=name, peer_address=address)
    await until(lambda: watch.facts().is_complete)
    assert watch.facts().servers == ["10.0.0.2", "fd00::3"]

    status.ClearField("replicas")
    await await_next_answer()
    assert watch.facts().servers == ["10.0.0.2", "fd00::3"]
    running.cancel()
    await asyncio.wait([running])
