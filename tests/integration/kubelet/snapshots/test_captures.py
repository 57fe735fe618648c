"""Captures in a real howbelet with fake containers, and the thaw timer with real ones."""

from __future__ import annotations

import asyncio
import fcntl
import os
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from h9s._pb.api_pb2 import ExecRequest
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.volumes import replication
from h9s.clock import SystemClock
from h9s.errors import DiskFullError, H9sError
from h9s.kubelet.replication.manager import ReplicationManager
from h9s.kubelet.runtime.configs import Mount
from h9s.kubelet.runtime.interface import Runtime, RuntimeFailureError
from h9s.kubelet.server.server import PodsServer
from h9s.kubelet.volume_snapshots import claim_users, thaw_timer
from h9s.kubelet.volume_snapshots.captures import FreezeLimitError
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from tests.integration.kubelet.drivers import Bench, Driver
from tests.integration.kubelet.snapshots.two_nodes import CLAIM, POD, Claim, Gate, TwoNodes, small_disk
from tests.integration.kubelet.snapshots.two_nodes import world as world
from tests.waiting import until


def volume_of(world: TwoNodes, claim: str = "data") -> PersistentVolume:
    return world.plane.get(PersistentVolume, world.plane.get(Claim, claim).spec.volume_name, "")


async def kept_note(world: TwoNodes, seconds: float | None = None) -> Path:
    async with world.n1.captures.taken([volume_of(world)], freeze_seconds=seconds, keep=True) as capture:
        return capture.folders[volume_of(world).metadata.name] / "note"


async def test_all_volumes_are_taken_in_one_freeze_between_the_hooks(
    world: TwoNodes, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
):
    await world.plane.apply(CLAIM.replace("name: data", "name: more"))
    await world.plane.apply((POD % ("second", "Always")).replace("claimName: data", "claimName: more"))
    await world.until(lambda: len(world.n1.running()) == 2)
    volumes, paused = [volume_of(world), volume_of(world, "more")], {}
    folder, block = (each.metadata.name for each in volumes)

    async def step(name: str) -> Path:
        paused[name] = len(world.n1.runtime.paused)
        return tmp_path

    @asynccontextmanager
    async def block_snapshot(*_: object) -> AsyncIterator[object]:
        await step("prepare")
        yield SimpleNamespace(
            flush=lambda: step("flush"), take=lambda: step("take"), open=lambda: step("open")
        )
        await step("remove")

    @asynccontextmanager
    async def hooks() -> AsyncIterator[None]:
        await step("before")
        yield
        await step("after")

    def write(operation: str) -> None:
        if "pause" in operation:
            world.note().write_text(operation)

    world.n1.runtime.before = write
    monkeypatch.setattr(replication, "is_replicated", lambda each: each is volumes[1])
    monkeypatch.setattr(ReplicationManager, "block_snapshot", block_snapshot)
    async with world.n1.captures.taken(volumes, freeze_seconds=None, keep=False, hooks=hooks) as capture:
        await step("use")
        assert (capture.folders[folder] / "note").read_text() == "pause_container"
        assert capture.folders[block] == tmp_path
    assert list(paused) == ["prepare", "before", "flush", "take", "after", "open", "use", "remove"]
    assert (paused["take"], sum(paused.values()), world.n1.files()) == (2, 2, [])


@pytest.mark.parametrize("program", ["", "import signal; signal.pause()"], ids=["ends", "hangs"])
async def test_nothing_is_frozen_without_a_thaw_timer(world, monkeypatch, tmp_path, program):
    (tmp_path / "timer.py").write_text(program)
    operations: list[str] = []
    world.n1.runtime.before = operations.append
    with monkeypatch.context() as patch:
        patch.setattr(thaw_timer, "__file__", str(tmp_path / "timer.py"))
        patch.setattr(claim_users, "_TIMER_START_SECONDS", 0.5)
        with pytest.raises(RuntimeFailureError, match="no pod was frozen"):
            await kept_note(world)
    assert "pause_container" not in operations
    await kept_note(world)
    assert "pause_container" in operations


async def test_a_command_waits_until_its_pod_is_thawed(world, monkeypatch):
    node, has_arrived, was_frozen = world.n1, asyncio.Event(), []
    gate = Gate(monkeypatch, "_take", of=node.captures)
    start = PodsServer._start

    async def announced_start(server, request):
        has_arrived.set()
        return await start(server, request)

    def note_command(operation: str) -> None:
        if operation == "exec":
            was_frozen.append(bool(node.runtime.paused))

    monkeypatch.setattr(PodsServer, "_start", announced_start)
    node.runtime.before = note_command
    capture = asyncio.create_task(kept_note(world))
    await until(gate.reached.is_set)
    assert node.runtime.paused
    command = await world.client.exec(ExecRequest.Start(namespace="default", pod="db", command=["true"]))
    await until(has_arrived.is_set)
    gate.opened.set()
    await capture

    with pytest.raises(H9sError, match="it has no processes"):
        await command.read()
    assert was_frozen == [False]


async def test_a_kept_copy_outlasts_a_missed_limit_but_not_its_use_or_volume(
    world: TwoNodes, monkeypatch: pytest.MonkeyPatch
):
    node, note = world.n1, await kept_note(world)
    before = note.stat().st_ctime_ns
    gate = Gate(monkeypatch, "_take", of=node.captures)
    with pytest.raises(FreezeLimitError, match=r"within the 0\.05s"):
        await kept_note(world, 0.05)
    assert not node.runtime.paused
    gate.opened.set()
    node.store.staging_copy("of-a-deleted-volume")
    await node.captures.sweep()
    assert node.files() == [note.parents[1].name]
    assert (await kept_note(world), note.stat().st_ctime_ns) == (note, before)
    os.utime(note.parents[1], (0, SystemClock().wall() - 8.1 * 24 * 3600))
    await node.captures.sweep()
    assert not node.files()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a small disk")
async def test_copies_give_way_on_a_short_disk(world: TwoNodes):
    node, is_read = world.n1, asyncio.Event()

    async def read_for_ever() -> None:
        async with node.captures.taken([volume_of(world)], freeze_seconds=None, keep=True):
            is_read.set()
            await asyncio.Event().wait()

    with small_disk(node.store.root):
        await kept_note(world)
        assert not await node.captures.give_way()
        world.note().write_bytes(b"x" * 5 * 2**20)
        await node.captures.give_way()
        assert not node.files()
        world.note().write_bytes(b"x" * 3 * 2**20)
        with pytest.raises(DiskFullError, match="no space for a staging copy"):
            await kept_note(world)
        assert not node.files()
        world.note().write_text("small")
        reading = asyncio.create_task(read_for_ever())
        await until(is_read.is_set)
        world.note().write_bytes(b"x" * 5 * 2**20)
        assert await node.captures.give_way()
        assert not node.files()
        with pytest.raises(DiskFullError, match="the disk ran low on space"):
            await reading


def users_of(runtime: Runtime, folder: Path, uid: str) -> ClaimUsers:
    context: Any = SimpleNamespace(runtime=runtime, data_dir=folder, clock=SystemClock())
    worker: Any = SimpleNamespace(
        uid=uid, claims={("default", "data")}, wake=lambda: None, next_round=lambda: asyncio.sleep(0)
    )
    return ClaimUsers(context, lambda: [worker])


async def freeze_and_hang(kind: str, cluster: str, folder: str, uid: str, seconds: str) -> None:
    driver = Driver(kind, Path(folder))
    driver.cluster = cluster
    async with driver.opened(keep=True) as runtime:
        users = users_of(runtime, Path(folder), uid)
        async with users.frozen([("default", "data")], seconds=float(seconds)):
            os.write(1, b"frozen\n")
            sys.stdin.read()


@pytest.mark.parametrize("is_killed", [True, pytest.param(False, marks=pytest.mark.slow)])
async def test_pods_thaw_without_their_howbelet(
    bench: Bench, driver: Driver, tmp_path: Path, is_killed: bool
):
    count = tmp_path / "count"
    count.touch()
    mounts = (Mount(str(count), str(count)),) if bench.runtime.has_own_files else ()
    await bench.run("sh", "-c", f"while :; do echo >> {count}; sleep 0.02; done", mounts=mounts)
    howbelet = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "tests.integration.kubelet.snapshots.test_captures"),
        *(driver.kind, driver.cluster, str(tmp_path), bench.pod.uid, "1000" if is_killed else "3"),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=None if is_killed else asyncio.subprocess.STDOUT,
        start_new_session=True,
    )
    assert howbelet.stdin is not None
    assert howbelet.stdout is not None
    try:
        assert await howbelet.stdout.readline() == b"frozen\n"
        assert any((tmp_path / "paused").iterdir())
        size = count.stat().st_size
        if is_killed:
            os.killpg(howbelet.pid, signal.SIGKILL)
        await until(lambda: count.stat().st_size > size)
    finally:
        howbelet.stdin.close()
        output, _ = await howbelet.communicate()
        # This ends the thaw timer.
        await users_of(bench.runtime, tmp_path, bench.pod.uid).recover()
    assert is_killed or b"FreezeLimitError" in output


if __name__ == "__main__":
    asyncio.run(freeze_and_hang(*sys.argv[1:]))


async def test_a_freeze_removes_the_lock_files_of_other_namespaces_unless_a_timer_holds_them(world: TwoNodes):
    locks = world.n1.folder / "thaw-guards"
    locks.mkdir()
    (locks / "removed").touch()
    with (locks / "held").open("wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        await kept_note(world)
    assert {path.name for path in locks.iterdir()} == {"default", "held"}
