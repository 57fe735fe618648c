"""A whole howbelet on a machine that runs short."""

from __future__ import annotations

import asyncio
from typing import Any

from h9s._pb.core_pb2 import Pod
from h9s.api import conditions
from h9s.controllers.replication.failover import tolerating_disk_pressure
from h9s.diagnosis.nodes import of_condition
from h9s.diagnosis.verdict import Verdict
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.settings.eviction import GI, MI
from h9s.kubelet.volume_snapshots.captures import Captures
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.eviction.machine import Machine
from tests.unit.kubelet.world import assigned_pod


@virtual
async def test_a_hog_is_killed_at_once_and_the_pressure_outlasts_it(tmp_path):
    async with Machine(tmp_path) as node:
        node.runtime.stubborn = {"main"}
        await node.run("other", memory=100 * MI)
        assert (node.node().status.capacity["ephemeral-storage"], node.pressure()) == ("20Gi", [])
        assert node.node().status.allocatable["ephemeral-storage"] == "17Gi"
        await node.run("hog", memory=850 * MI)
        await until(lambda: not node.has("hog"), seconds=2)
        await asyncio.sleep(55)
        status = node.status("hog")
        assert (status.phase, status.reason) == ("Failed", "Evicted")
        assert status.message == (
            "The node was low on resource: memory. memory.available was 74Mi, below the threshold of 100Mi."
            " The pod used 850Mi and requested none."
        )
        assert node.events("Evicted") == [status.message]
        assert status.container_statuses[0].state.terminated.exit_code == 137
        assert conditions.is_true(status.conditions, "DisruptionTarget")
        assert (node.running(), node.pressure()) == ({"main-other-0"}, ["MemoryPressure"])
        await until(lambda: not node.pressure(), seconds=10)
        await node.stop()
        await node.start()
        await asyncio.sleep(20)
        assert (node.running(), node.status("hog")) == ({"main-other-0"}, status)


@virtual
async def test_staging_copies_go_before_a_pod(tmp_path, monkeypatch):
    node = Machine(tmp_path)

    async def give_way(_) -> bool:
        node.foreign = 0
        return True

    monkeypatch.setattr(Captures, "run", lambda _: asyncio.Event().wait())
    monkeypatch.setattr(Captures, "give_way", give_way)
    await node.start(local_path_directory=str(tmp_path / "local-path"))
    node.foreign = 5 * GI
    await node.run("big", disk=14 * GI)
    await asyncio.sleep(30)
    await node.stop()
    assert (node.foreign, node.phase("big")) == (0, "Running")


@virtual
async def test_eviction_needs_no_apiserver(tmp_path):
    async with Machine(tmp_path) as node:
        await node.run("hog", disk=19 * GI)
        node.go_away()
        await until(lambda: not node.has("hog"), seconds=2)
        await asyncio.sleep(20)
        assert not node.running()
        node.come_back()
        await until(lambda: node.status("hog").reason == "Evicted", seconds=30)


@virtual
async def test_a_finished_pod_loses_its_files_but_keeps_its_result(tmp_path):
    async with Machine(tmp_path) as node:
        await node.run("job", disk=5 * GI, policy="Never")
        node.runtime.exit("main-job-0", 0)
        await until(lambda: node.phase("job") == "Succeeded", seconds=2)
        await node.run("big", disk=14 * GI)
        await asyncio.sleep(30)
        assert (node.has("job"), node.phase("job"), node.status("job").reason) == (False, "Succeeded", "")
        assert node.phase("big") == "Running"


@virtual
async def test_the_files_of_others_evict_nobody_but_keep_new_pods_away(tmp_path):
    async with Machine(tmp_path) as node:
        await node.run("old", disk=30 * MI)
        node.foreign = 19 * GI
        await until(lambda: node.pressure() == ["DiskPressure"], seconds=2)
        owned = assigned_pod(uid="owned", name="owned")
        owned.metadata.owner_references.add(kind="ReplicaSet", name="web", uid="web", controller=True)
        node.put(owned)
        node.put(assigned_pod(uid="bare", name="bare"))
        await node.run("tolerant", tolerations=[{"operator": "Exists"}])
        await asyncio.sleep(60)
        assert node.running() == {"main-old-0", "main-tolerant-0"}
        assert node.status("bare").container_statuses[0].state.waiting.reason == "DiskPressure"
        assert (node.phase("owned"), node.status("owned").reason) == ("Failed", "Evicted")
        node.foreign = 0
        await until(lambda: node.phase("bare") == "Running", seconds=65)
        assert not node.has("owned")


@virtual
async def test_the_successors_of_a_victim_wait_longer_and_longer_although_they_tolerate_the_taint(tmp_path):
    spec: dict[str, Any] = {"tolerations": [{"operator": "Exists"}]}

    async def lifetime(name: str) -> float:
        pod, began = assigned_pod(uid=name, name=name, **spec), node.clock.monotonic()
        pod.metadata.owner_references.add(kind="ReplicaSet", name="web", uid="web", controller=True)
        node.put(pod)
        await until(lambda: node.phase(name) == "Failed", seconds=100)
        return node.clock.monotonic() - began

    async with Machine(tmp_path) as node:
        node.foreign, node.runtime.disk["main-first-0"] = 19 * GI, DiskUse(GI)
        await asyncio.sleep(3)
        assert node.pressure() == ["DiskPressure"]
        assert await lifetime("first") < 3
        assert 20 <= await lifetime("second") < 23
        assert 40 <= await lifetime("third") < 43
        assert node.status("third").message.startswith("The node had condition: [DiskPressure].")


@virtual
async def test_a_limit_evicts_new_pods_and_warns_those_from_before_the_upgrade(tmp_path):
    node = Machine(tmp_path)
    read, node.read_gauges = node.read_gauges, None
    async with node:
        await node.run("old", disk=2 * GI, limit="1Gi")
        await node.stop()
        node.read_gauges = read
        await node.start()
        await node.run("new", limit="1Gi")
        await asyncio.sleep(10)
        await node.stop()
        node.runtime.disk["main-new-0"] = DiskUse(2 * GI)
        await node.start()
        await asyncio.sleep(30)
        assert (node.phase("old"), node.status("new").reason) == ("Running", "Evicted")
        assert not conditions.is_true(node.status("new").conditions, "DisruptionTarget")
        assert "used 2Gi, more than its limit of 1Gi. It stays" in node.events("EphemeralStorageExceeded")[0]


@virtual
async def test_a_pod_that_follows_its_volume_starts_although_the_node_has_evicted_its_predecessor(tmp_path):
    def member(name: str) -> Pod:
        pod = assigned_pod(uid=name, name=name)
        pod.metadata.owner_references.add(kind="ReplicaSet", name="db", uid="db", controller=True)
        return pod

    async with Machine(tmp_path) as node:
        node.foreign = 19 * GI
        await asyncio.sleep(3)
        node.put(member("first"))
        await until(lambda: node.phase("first") == "Failed", seconds=15)
        node.put(tolerating_disk_pressure(member("second")))
        await until(lambda: node.phase("second") == "Running", seconds=15)
        await asyncio.sleep(120)
        assert node.running() == {"main-second-0"}


@virtual
async def test_the_condition_says_when_it_will_end_once_space_is_free(tmp_path):
    def verdict() -> Verdict:
        found = conditions.get(node.node().status.conditions, "DiskPressure")
        assert found is not None
        return of_condition("n1", found)

    async with Machine(tmp_path) as node:
        for _ in range(2):
            node.foreign = 19 * GI
            await asyncio.sleep(3)
            assert verdict().next_step == "free up disk space on n1"
            node.foreign = 0
            await asyncio.sleep(6)
            assert (
                verdict().cause == "enough is available again, and DiskPressure ends 60s after the shortage"
            )
            assert verdict().next_step == "wait until n1 accepts new pods again"
        await until(lambda: not node.pressure(), seconds=56)


@virtual
async def test_the_pods_are_not_blamed_for_memory_that_another_process_holds(tmp_path):
    async with Machine(tmp_path) as node:
        await node.run("small", memory=20 * MI)
        node.foreign_memory = 930 * MI
        await until(lambda: node.pressure() == ["MemoryPressure"], seconds=2)
        pressure = conditions.get(node.node().status.conditions, "MemoryPressure")
        assert pressure is not None
        verdict = of_condition("n1", pressure)
        assert "used outside pods" in verdict.cause
        assert "`h9s doctor` on n1" in verdict.next_step
        assert node.running() == {"main-small-0"}
