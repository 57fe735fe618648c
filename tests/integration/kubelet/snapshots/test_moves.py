"""Moves of volumes with a real apiserver, controllers, howbelets and tar. Containers are fakes."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from h9s._pb.core_pb2 import Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.volumes import replication, storage
from h9s.api.workloads import pods
from h9s.client.reporter import Reporter
from h9s.errors import CommandError, ForbiddenError, UnsupportedError
from h9s.files import disk_space
from h9s.kubelet.replication.manager import ReplicationManager
from h9s.transfers.transfer import Transfer
from tests.integration.controllers.replicating_machines import Machines
from tests.integration.kubelet.snapshots.two_nodes import POD, Claim, Gate, TwoNodes
from tests.integration.kubelet.snapshots.two_nodes import world as world

OTHER = """
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: other}, provisioner: h9s.io/local-path}
"""
SET = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: set, namespace: default}
spec:
  selector: {matchLabels: {app: set}}
  template:
    metadata: {labels: {app: set}}
    spec:
      automountServiceAccountToken: false
      containers: [{name: main, image: "app:v1", volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


async def move(world: TwoNodes, **spec: Any) -> str:
    return await world.restore(snapshot_name="", move=True, **spec)


def waits(world: TwoNodes, name: str) -> bool:
    return "is getting a new volume" in str(world.plane.get(Pod, name).status)


async def test_no_pod_starts_during_a_move_and_all_do_after_a_cancel_or_its_end(
    world: TwoNodes, monkeypatch: pytest.MonkeyPatch
):
    gate, node, old = Gate(monkeypatch, "unpack"), world.n1, world.note()
    await world.plane.apply(OTHER)
    order = await world.order_restore(claim_name="data", move=True, storage_class_name="other")
    await world.until(gate.reached.is_set)
    assert not node.running()
    await world.plane.stop("n1")
    await node.start()
    await world.plane.apply(POD % ("second", "Always"))
    await world.until(lambda: waits(world, "db") and waits(world, "second"))
    assert not node.running()
    assert "is being moved" in await move(world, node_name="n2")

    await world.client.delete(ClaimRestore, order.metadata.name, "default")
    await world.until(lambda: len(node.running()) == 2)
    assert world.note() == old
    old.write_text("last")
    gate.opened.set()
    assert await move(world, storage_class_name="other") == ""
    await world.until(lambda: len(node.running()) == 2 and not old.parent.exists() and not node.files())
    claim = world.plane.get(Claim, "data")
    assert (storage.class_of(claim), claim.spec.storage_class_name) == ("other", "local-path")
    assert world.note().read_text() == "last"
    with pytest.raises(ForbiddenError, match="only `howbectl volume move`"):
        await world.plane.edit(Claim, "data", lambda c: c.metadata.annotations.pop(storage.MOVED_TO_CLASS))


async def test_pods_with_an_owner_follow_to_another_node(world: TwoNodes):
    assert "it has no owner" in await move(world, node_name="n2")
    await world.client.delete(Pod, "db", "default")
    await world.plane.apply(SET)
    await world.until(
        lambda: [(p.metadata.name, pods.is_ready(p)) for p in world.plane.all(Pod)] == [("set-0", True)]
    )
    assert await move(world, node_name="n2") == ""
    await world.until(world.n2.running)
    assert not world.n1.running()
    assert world.note().is_relative_to(world.n2.folder)
    assert world.note().read_text() == "old"


async def test_no_pod_is_stopped_for_a_move_whose_archive_would_not_fit(
    world: TwoNodes, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(disk_space, "measure", lambda _: (1 << 50, 1))
    before = world.n1.running()
    await world.plane.apply(OTHER)
    assert "no space for an archive of the files (1Pi)" in await move(world, storage_class_name="other")
    assert world.n1.running() == before


async def test_a_volume_that_no_node_can_replicate_is_measured_and_stays_in_use(world: TwoNodes):
    before = world.n1.running()
    assert "no node can store a copy" in await move(world, storage_class_name="replicated")
    await world.until(lambda: not world.plane.all(ReplicatedVolume))
    assert world.n1.running() == before


async def test_a_push_waits_for_room_or_is_refused_before_it_writes(world: TwoNodes):
    transfer = Transfer(world.client, "default", "data", 0, Reporter())
    await transfer.make_room(2 << 30, 1)
    claim = await world.client.get(Claim, "data", "default")
    claim.status.conditions.add(type=replication.CONDITION, status="True")
    await world.client.update_status(claim)
    with pytest.raises(CommandError, match=r"holds 1Gi, .*: increase its request"):
        await transfer.make_room(2 << 30, 1)
    await world.plane.edit(
        Claim, "data", lambda c: c.metadata.annotations.update({replication.AUTO_GROW: "true"})
    )
    waiting = asyncio.create_task(transfer.make_room(2 << 30, 1))
    await world.until(lambda: storage.needed_bytes(world.plane.get(Claim, "data")) > 2 << 30)
    await world.plane.edit(
        PersistentVolume, claim.spec.volume_name, lambda v: v.spec.capacity.update(storage="4Gi"), ""
    )
    await waiting
    assert not storage.needed_bytes(await world.client.get(Claim, "data", "default"))


async def test_the_content_passes_through_replicated_volumes(
    world: TwoNodes, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
):
    """Plain folders stand in for DRBD."""

    async def acquire(_: object, volume: str, user: str) -> Path:
        return tmp_path / volume

    def no_block_snapshot(*_: object) -> None:
        raise UnsupportedError("the kernel has no dm-snapshot")

    monkeypatch.setattr(ReplicationManager, "block_snapshot", no_block_snapshot)
    monkeypatch.setattr(replication, "offer_of", lambda *_: replication.Offer("", 8 << 30))
    monkeypatch.setattr(ReplicationManager, "_is_named", lambda *_: False)
    monkeypatch.setattr(ReplicationManager, "acquire", acquire)
    monkeypatch.setattr(ReplicationManager, "mounted", lambda _, name, seconds: nullcontext(tmp_path / name))
    world.plane.start("copies", Machines(world.plane).run())
    assert "cannot hold more than 1Gi" in await move(world, storage_class_name="replicated")
    await world.until(world.n1.running)
    await world.snapshot()
    (tmp_path / world.plane.get(Claim, "data").spec.volume_name / "note").write_text("new")
    before = world.n1.running()
    assert await world.restore() == ""
    await world.until(lambda: world.n1.running() - before)

    await world.client.delete(Pod, "db", "default")
    await world.plane.apply(SET)
    await world.until(lambda: [pod.metadata.name for pod in world.plane.running()] == ["set-0"])
    assert await move(world, node_name="n2") == ""
    await world.until(world.n2.running)
    assert await move(world, storage_class_name="local-path", node_name="n1") == ""
    await world.until(lambda: world.n1.running() and not world.plane.all(ReplicatedVolume))
    assert world.note().read_text() == "old"
    assert not world.plane.get(Claim, "data").status.conditions
