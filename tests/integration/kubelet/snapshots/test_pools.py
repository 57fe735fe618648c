"""Volumes in pools, with a real apiserver, controllers, howbelets and tar. Each second disk is a tmpfs."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api import conditions
from h9s.api.volumes import pools
from h9s.api.workloads import pods
from h9s.cli.stacks import waiting
from h9s.errors import RefusedError
from h9s.kubelet.kernel import linux_mounts, pool_disks
from h9s.kubelet.nodes import pool_watch
from h9s.kubelet.replication.files import MIB, pool_stores
from h9s.kubelet.settings.eviction import EvictionPolicy, Signal
from h9s.kubelet.volume_snapshots.captures import Captures
from h9s.kubelet.volume_snapshots.stores import PoolStores
from h9s.kubelet.volumes import local_path
from tests.integration.controllers.control_plane import control_plane
from tests.integration.kubelet.snapshots.shop import Shop
from tests.integration.kubelet.snapshots.two_nodes import POD, Claim, TwoNodes
from tests.waiting import until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a second disk")

CLASS_AND_CLAIM = """
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: big}
provisioner: h9s.io/local-path
volumeBindingMode: WaitForFirstConsumer
parameters: {pool: hdd}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, namespace: default}
spec: {accessModes: [ReadWriteOnce], storageClassName: big, resources: {requests: {storage: 1Gi}}}
"""
COMPOSE = """
services:
  db: {image: "app:${DB:-1}", restart: always, volumes: [db:/data]}
volumes:
  db: {x-h9s-pool: "${POOL:-hdd}"}
"""


class Disk:
    """A disk of 32 MiB for the node n2. It keeps its files in `content` while it is not at `folder`."""

    def __init__(self, place: Path) -> None:
        self.folder, self.content = place / "mnt", place / "disk"
        self.directory = pool_disks.directory_in(self.folder, "n2")
        self.folder.mkdir()
        self.content.mkdir()
        linux_mounts.mount_tmpfs(self.content, size_bytes=32 << 20)

    def mount(self) -> None:
        linux_mounts.bind(str(self.content), self.folder)

    def unmount(self) -> None:
        linux_mounts.unmount(self.folder)

    def archives(self) -> list[Path]:
        return list(self.content.glob("*/local-path/.snapshots/archives/*"))


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Disk]:
    monkeypatch.setattr(pool_watch, "_LOOK_SECONDS", 0.05)
    monkeypatch.setattr(local_path, "_RETRY_SECONDS", 0.05)
    made = Disk(tmp_path)
    made.mount()
    yield made
    for each in linux_mounts.mounts_below(tmp_path):
        linux_mounts.unmount(each)


@pytest.fixture
async def world(tmp_path: Path, disk: Disk) -> AsyncIterator[TwoNodes]:
    """Only n2 has the pool `hdd`. The pod `db` runs on the claim `data` there, which has the file `note`."""
    async with control_plane(nodes=0) as plane, AsyncExitStack() as stack:
        world = TwoNodes(plane, tmp_path)
        world.n2.settings = replace(world.n2.settings, pools={"hdd": disk.directory})
        for node in (world.n1, world.n2):
            await node.open(stack)
        await plane.until(lambda: plane.is_ready("n1") and plane.is_ready("n2"))
        await plane.apply(CLASS_AND_CLAIM)
        await world.run_pod("db")
        world.note().write_text("old")
        yield world


@pytest.fixture
async def shop(tmp_path: Path, disk: Disk, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Shop]:
    monkeypatch.setattr(waiting, "SETTLE_SECONDS", 0.0)
    monkeypatch.setattr(waiting, "INTERVAL", 0.05)
    async with control_plane(nodes=0) as plane, AsyncExitStack() as stack:
        site = Shop(await stack.enter_async_context(plane.server.client()), tmp_path, plane)
        site.nodes["n2"].settings = replace(site.nodes["n2"].settings, pools={"hdd": disk.directory})
        for node in site.nodes.values():
            await node.open(stack)
        await plane.until(lambda: plane.is_ready("n1") and plane.is_ready("n2"))
        site.write(COMPOSE)
        yield site


def problem(world: TwoNodes | Shop) -> str:
    found = conditions.get(world.plane.get(Node, "n2", "").status.conditions, pools.CONDITION)
    return found.message if found is not None and found.status == "True" else ""


async def move(world: TwoNodes, **spec: str) -> str:
    return await world.restore(snapshot_name="", move=True, **spec)


async def note_of(world: TwoNodes, claim: str = "data") -> Path:
    """Return the file of the claim's present volume, once the test's cache has all that has happened."""
    name = (await world.client.get(Claim, claim, "default")).spec.volume_name
    return Path((await world.client.get(PersistentVolume, name)).spec.local.path, "note")


async def test_a_volume_and_its_snapshots_stay_on_the_second_disk(world: TwoNodes, disk: Disk):
    assert world.note().is_relative_to(disk.directory)
    assert (await world.snapshot(node_name="n1")).status.phase == "Ready"
    assert (len(disk.archives()), world.n2.files(), len(world.n1.files())) == (1, [], 1)

    world.note().write_text("new")
    assert await world.restore() == ""
    assert world.note().read_text() == "old"
    assert await world.restore(claim_name="copy") == ""
    assert (await note_of(world, "copy")).is_relative_to(disk.directory)

    # A machine without the pool can still get the data back.
    assert "has no pool hdd" in await world.restore(claim_name="rescued", node_name="n1")
    assert (await note_of(world, "rescued")).read_text() == "old"

    await world.client.delete(ClaimSnapshot, "s", "default")
    await until(lambda: not disk.archives())


async def test_a_volume_moves_between_pools(world: TwoNodes, disk: Disk):
    first = world.note()
    assert "--pool default" in await move(world, node_name="n1")
    with pytest.raises(RefusedError, match="no node has a pool named hhd: the pools are default, hdd"):
        await move(world, pool="hhd")

    assert await move(world, pool="default") == ""
    assert (await note_of(world)).is_relative_to(world.n2.folder)
    await until(lambda: not first.parent.exists())

    assert await move(world, pool="hdd") == ""
    note = await note_of(world)
    assert (note.is_relative_to(disk.directory), note.read_text()) == (True, "old")
    assert "already there" in await move(world, pool="hdd")


@pytest.mark.parametrize("at_start", [False, True], ids=["while it runs", "at the start"])
async def test_nothing_is_written_in_the_place_of_a_disk(world: TwoNodes, disk: Disk, at_start: bool):
    await world.snapshot()
    if at_start:
        await world.plane.stop("n2")
    disk.unmount()
    if at_start:
        await world.n2.start()
    await world.until(lambda: "its pool hdd is not mounted" in problem(world))

    # The first pod asks the scheduler, and the second one names its node.
    await world.plane.apply(POD % ("second", "Always"))
    await world.plane.apply((POD % ("third", "Always")).replace("spec:", "spec:\n  nodeName: n2"))
    for name in ("second", "third"):
        await world.until(lambda name=name: "is not mounted" in str(world.plane.get(Pod, name).status))
    assert "is not mounted" in (await world.snapshot("t")).status.message
    assert "is not mounted" in await world.restore()
    assert "is not mounted" in await move(world, pool="default")
    assert not os.listdir(disk.folder)

    disk.mount()
    await world.until(lambda: all(pods.is_ready(world.plane.get(Pod, it)) for it in ("second", "third")))
    assert world.note().read_text() == "old"
    assert await world.restore() == ""


async def test_a_deleted_volume_waits_for_its_disk(world: TwoNodes, disk: Disk, caplog):
    folder = world.note().parent
    disk.unmount()
    await world.client.delete(Pod, "db", "default")
    await world.client.delete(Claim, "data", "default")
    await until(lambda: "cannot be removed yet: its pool hdd is not mounted" in caplog.text)
    assert world.plane.all(PersistentVolume)
    disk.mount()
    await world.until(lambda: not world.plane.all(PersistentVolume))
    assert not folder.exists()


async def test_a_full_pool_takes_no_new_volume_but_its_pods_start(world: TwoNodes, disk: Disk):
    (disk.folder / "ballast").write_bytes(bytes(30 << 20))
    await world.until(lambda: problem(world) == "its pool hdd is full")
    await world.run_pod("second")
    await world.plane.apply(CLASS_AND_CLAIM.partition("---")[2].replace("name: data", "name: more"))
    await world.plane.apply((POD % ("third", "Always")).replace("claimName: data", "claimName: more"))
    await world.until(lambda: "its pool hdd is full" in str(world.plane.get(Pod, "third").status))
    (disk.folder / "ballast").unlink()
    await world.until(lambda: pods.is_ready(world.plane.get(Pod, "third")))


async def test_a_stack_keeps_its_checkpoints_in_the_pool(shop: Shop, disk: Disk):
    await shop.deploy()
    assert shop.folder_of("db").is_relative_to(disk.directory)
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    await shop.checkpoint()
    assert (len(disk.archives()), shop.nodes["n2"].files()) == (1, [])

    await shop.run("stack rollback shop --with-data --yes")
    await shop.until(lambda: shop.running() == ["app:1"])
    assert (shop.folder_of("db").is_relative_to(disk.directory), shop.schema("db")) == (True, "1")

    shop.write(COMPOSE, POOL="default")
    assert "stays in the pool hdd until you run `howbectl volume move" in await shop.deploy()
    assert "names the pool default, but its volume is in hdd" in (await shop.attempt("why -n shop pvc/db"))[1]


async def test_commands_tell_of_a_pool(shop: Shop, disk: Disk):
    shop.write(COMPOSE, POOL="hhd")
    assert "no pool hhd" in (await shop.attempt(shop.deploy_line("--plan")))[1]
    shop.write(COMPOSE, POOL="hdd")
    assert "1 new on n2" in (await shop.attempt(shop.deploy_line("--plan")))[1]
    await shop.deploy()
    assert (await shop.run("volume ls -n shop")).splitlines()[1].split()[:3] == ["db", "local-path", "hdd"]
    assert " Bound " in await shop.run("volume ls -n shop")
    disk.unmount()
    await shop.until(lambda: problem(shop))
    listed = await shop.run("volume ls -n shop -o wide")
    assert " Unavailable " in listed
    assert "its volume is on n2, and its pool hdd is not mounted" in listed
    assert "is not mounted" in await shop.run("describe node n2")
    for subject in ("node/n2", "pvc/db"):
        assert "its pool hdd is not mounted" in (await shop.attempt(f"why -n shop {subject}"))[1]


@pytest.mark.parametrize("neighbor", ["none", "data directory", "containers"])
async def test_a_pool_on_a_disk_that_causes_evictions_leaves_more_free(tmp_path, disk: Disk, neighbor: str):
    is_shared = neighbor != "none"
    policy = Mock(EvictionPolicy, threshold=lambda signal, _: 10 * MIB if signal is Signal.NODE_BYTES else 0)
    data_dir = disk.folder if neighbor == "data directory" else tmp_path
    watch = pool_watch.PoolWatch({"hdd": disk.directory}, data_dir, policy, Mock())
    await watch.prepare(str(disk.folder if neighbor == "containers" else tmp_path))
    assert (pool_stores(watch.disks, policy)["hdd"].free_bytes() <= 12 * MIB) == is_shared

    stores = PoolStores(tmp_path / "local-path", watch.disks)
    stores.default.make_root()
    context = Mock(**{"settings.eviction": policy, "clock.wall.return_value": 0})
    captures = Captures(context, stores, Mock(), Mock(), is_gone=lambda _: False)
    kept = stores.of_pool("hdd").staging_copy("pv")
    (kept / "file").write_bytes(bytes(22 * MIB))
    assert await captures.give_way() == is_shared
    assert kept.exists() != is_shared
