"""Snapshots and restores with a real apiserver, controllers, howbelets and tar. Containers are fakes."""

from __future__ import annotations

import asyncio
import os
import tarfile
from pathlib import Path

import pytest

from h9s._pb import core_pb2
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.kinds import kind_of
from h9s.api.revisions import REVISION_GAP
from h9s.api.volumes import snapshots
from h9s.api.workloads import pods
from h9s.client.objects.undo import ObjectToUndo, undo
from h9s.errors import ForbiddenError, RefusedError
from h9s.kubelet.runtime.interface import RuntimeUnavailableError
from h9s.kubelet.volume_snapshots import transfer
from h9s.kubelet.volume_snapshots.store import VolumeSnapshotStore
from tests.integration.kubelet.snapshots.two_nodes import POD, Claim, Gate, TwoNodes, small_disk
from tests.integration.kubelet.snapshots.two_nodes import world as world


async def test_pods_are_frozen_and_none_starts_while_a_snapshot_is_taken(
    world: TwoNodes, monkeypatch: pytest.MonkeyPatch
):
    gate, node = Gate(monkeypatch, "_take", of=world.n1.captures), world.n1
    before = node.running()
    order = await world.order_snapshot()
    await world.until(gate.reached.is_set)
    assert node.runtime.paused == before
    await world.plane.apply(POD % ("second", "Never"))
    await world.until(lambda: world.plane.get(core_pb2.Pod, "second").spec.node_name)
    await world.plane.until_quiet(seconds=0.2)
    assert node.running() == before
    gate.opened.set()
    assert (await world.end_of(order)).status.phase == "Ready"
    assert not node.runtime.paused
    await world.until(lambda: node.running() > before)
    await world.until(lambda: pods.is_ready(world.plane.get(core_pb2.Pod, "second")))
    assert "pod 'second' uses claim 'data' and might not start again" in await world.restore()


async def test_a_deleted_snapshot_and_a_new_howbelet_thaw_the_pods(
    world: TwoNodes, monkeypatch: pytest.MonkeyPatch
):
    gate, node = Gate(monkeypatch, "_take", of=world.n1.captures), world.n1
    await world.order_snapshot("deleted")
    await world.until(gate.reached.is_set)
    await world.client.delete(ClaimSnapshot, "deleted", "default")
    await world.until(lambda: not node.runtime.paused and not node.files())

    def refuse_to_thaw(operation: str) -> None:
        if operation == "unpause_container":
            raise RuntimeUnavailableError("no answer")

    gate.reached.clear()
    order = await world.order_snapshot()
    await world.until(gate.reached.is_set)
    node.runtime.before = refuse_to_thaw
    await world.plane.stop("n1")
    await world.client.delete(ClaimSnapshot, order.metadata.name, "default")
    assert node.runtime.paused
    node.runtime.before = lambda _: None
    await node.start()
    await world.until(lambda: not node.runtime.paused and not node.files())


async def test_a_thaw_that_is_interrupted_is_repeated(world: TwoNodes, monkeypatch: pytest.MonkeyPatch):
    runtime, hangs = world.n1.runtime, asyncio.Event()

    async def hang_once(_: str) -> None:
        monkeypatch.undo()
        hangs.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(runtime, "unpause_container", hang_once)
    await world.order_snapshot()
    await world.until(hangs.is_set)
    await world.client.delete(ClaimSnapshot, "s", "default")
    await world.until(lambda: not runtime.paused)


async def test_a_restore_replaces_the_content_while_the_pods_are_stopped_and_only_once(
    world: TwoNodes, monkeypatch: pytest.MonkeyPatch
):
    await world.snapshot()
    world.note().write_text("new")
    world.note().with_name("later").touch()
    exchange, running_then = VolumeSnapshotStore.exchange, []

    def watched(store: VolumeSnapshotStore, content: Path, volume: Path) -> None:
        running_then.append(world.n1.running())
        exchange(store, content, volume)

    monkeypatch.setattr(VolumeSnapshotStore, "exchange", watched)
    done = await world.end_of(await world.order_restore(snapshot_name="s", claim_name="data"))
    assert (done.status.phase, running_then) == ("Succeeded", [set()])
    assert (os.listdir(world.note().parent), world.note().read_text()) == (["note"], "old")
    await world.until(world.n1.running)
    # As if the howbelet had crashed before it could report.
    await world.plane.stop("n1")
    world.note().write_text("written since")
    await world.client.update_status(snapshots.with_phase(done, snapshots.REPLACING))
    await world.until(lambda: not snapshots.is_over(world.plane.get(ClaimRestore, done.metadata.name)))
    await world.n1.start()
    assert (await world.end_of(done)).status.phase == "Succeeded"
    assert world.note().read_text() == "written since"


async def test_a_damaged_archive_is_replaced_by_the_other_or_changes_nothing(world: TwoNodes):
    snapshot = await world.snapshot(node_name="n2")
    here, there = (node.store.archive(snapshot.metadata.uid) for node in (world.n1, world.n2))
    with pytest.raises(ForbiddenError, match="no copy of snapshot 's' to node 'n2' was ordered"):
        await transfer.fetch(world.n2.client, snapshot, "n1", world.n2.folder / "unordered")
    with pytest.raises(ForbiddenError):
        await world.n1.client.update_status(snapshots.with_phase(snapshot, snapshots.FAILED))
    here.write_bytes(here.read_bytes().replace(b"old", b"odd"))
    assert await world.restore() == ""
    assert world.note().read_text() == "old"
    world.note().write_text("new")
    await world.until(world.n1.running)
    running = world.n1.running()
    there.unlink()
    message = await world.restore()
    assert "snapshot 's' is damaged on node 'n1': its checksum is wrong" in message
    assert "damaged on node 'n2': its file cannot be read" in message
    assert (world.note().read_text(), world.n1.running()) == ("new", running)
    await world.client.delete(ClaimSnapshot, "s", "default")
    await world.until(lambda: not world.n1.files())


async def test_a_copy_on_another_node_is_whole_or_leaves_nothing(world: TwoNodes):
    copy = {"snapshot_name": "", "source_claim_name": "data", "node_name": "n2", "create_only": True}
    assert await world.restore(**copy, claim_name="copy") == ""
    assert world.note("copy").is_relative_to(world.n2.folder)
    assert world.note("copy").read_text() == "old"
    await world.until(lambda: world.plane.get(Claim, "copy").status.phase == "Bound")
    await world.plane.apply(
        "{apiVersion: v1, kind: ResourceQuota, metadata: {name: two, namespace: default},"
        " spec: {hard: {persistentvolumeclaims: '2'}}}"
    )
    await world.plane.until_quiet(seconds=0.2)
    assert "quota" in await world.restore(**copy, claim_name="third")
    await world.until(lambda: not world.n1.files() and not world.n2.files())
    assert sorted(os.listdir(world.n2.store.root)) == [".snapshots", world.note("copy").parent.name]
    assert (len(world.plane.all(Claim)), world.plane.all(ClaimSnapshot)) == (2, [])


async def test_an_undo_neither_takes_a_claim_from_its_volume_nor_repeats_an_order(world: TwoNodes):
    snapshot = await world.snapshot()
    there = await world.end_of(
        await world.order_restore(snapshot_name="s", claim_name="data", node_name="n2")
    )
    await world.until(lambda: world.note().is_relative_to(world.n2.folder))
    assert await world.restore(node_name="n1") == ""
    revision = int(there.metadata.resource_version)
    with pytest.raises(ForbiddenError, match="only `howbectl volume restore` changes that"):
        await undo(
            world.client, [ObjectToUndo(kind_of(Claim), "default", "data")], revision, world.client.commit
        )
    for order in (there, snapshot):
        await world.client.delete(type(order), order.metadata.name, "default")
        target = ObjectToUndo(kind_of(order), "default", order.metadata.name)
        with pytest.raises(RefusedError, match="is not created again"):
            await undo(world.client, [target], revision, world.client.commit)


async def test_a_node_cannot_redirect_a_restore(world: TwoNodes, monkeypatch: pytest.MonkeyPatch):
    await world.snapshot()
    gate = Gate(monkeypatch, "unpack")
    name = (await world.order_restore(snapshot_name="s", claim_name="data", node_name="n2")).metadata.name
    await world.until(gate.reached.is_set)
    redirected = await world.client.get(ClaimRestore, name, "default")
    redirected.status.node_name = "n1"
    with pytest.raises(ForbiddenError, match=r"may not change status\.nodeName"):
        await world.n2.client.update_status(redirected)
    skipped = snapshots.with_phase(await world.client.get(ClaimRestore, name, "default"), "Succeeded")
    with pytest.raises(ForbiddenError, match="may not go from phase 'Unpacking' to 'Succeeded'"):
        await world.n2.client.update_status(skipped)


async def test_an_archive_that_a_restored_cluster_does_not_know_is_kept(world: TwoNodes):
    node, snapshot = world.n1, await world.snapshot()
    await world.until(node.store.noted_revision)
    await world.plane.stop("n1")
    await world.client.delete(ClaimSnapshot, "s", "default")
    # As if the node had last seen a cluster with other revisions.
    node.store.note_revision(REVISION_GAP)
    await node.start()
    kept = node.store.root / ".snapshots" / "unknown" / f"{snapshot.metadata.uid}.tar"
    await world.until(kept.exists)
    with tarfile.open(kept) as archive:
        assert archive.pax_headers["GNU.volume.label"] == "snapshot s of claim data in namespace default"
    await world.snapshot()
    await world.client.delete(ClaimSnapshot, "s", "default")
    await world.until(lambda: node.files() == [kept.name])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a small disk")
async def test_a_full_disk_leaves_the_volume_and_its_pods_as_they_were(world: TwoNodes):
    node, running = world.n1, world.n1.running()
    with small_disk(node.store.root):
        world.note().write_bytes(b"x" * 3 * 2**20)
        assert (await world.snapshot()).status.phase == "Ready"
        files = node.files()
        assert (await world.snapshot("second")).status.message == "node 'n1': the disk is full"
        world.note().write_bytes(b"y" * 3 * 2**20)
        assert await world.restore() == "node 'n1': the disk is full"
        assert world.note().read_bytes() == b"y" * 3 * 2**20
        assert (node.files(), node.running(), node.runtime.paused) == (files, running, set())
