"""A simulated cluster that can restore volumes.

The apiserver, the controllers, the howbelets and the coordinator's `Restoration` are real, and volumes
are real folders with one file. What needs another process or a socket has a stand-in: tar, restic, DRBD, the
thaw timer, and calls of a howbelet. There are no staging copies, so pods are frozen while packing.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable
from contextlib import nullcontext
from contextvars import ContextVar
from pathlib import Path
from typing import Any, NoReturn, cast

import pytest

from cluster.sim.whole.calls import Process
from cluster.sim.whole.cluster import HOWBELET, SimCluster, _credential
from h9s import pki
from h9s._pb.cluster_backups_pb2 import BackupJobRequest, BackupRestore
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s.api.volumes.replication import Offer
from h9s.backups.restore import Restoration
from h9s.backups.state import SavedState
from h9s.client.informer import Informer
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import RefusedError, UnavailableError, UnsupportedError
from h9s.kubelet import howbelet
from h9s.kubelet.context import NodeContext
from h9s.kubelet.volume_snapshots import archives, transfer
from h9s.kubelet.volume_snapshots.captures import Captures
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from h9s.kubelet.volume_snapshots.jobs import Jobs
from h9s.kubelet.volume_snapshots.store import VolumeSnapshotStore
from tests.sim.restores.replication import Replication

COORDINATOR, FILE = "coordinator", "log"
_COPY_SECONDS = 0.2
_HOWBELET: ContextVar[Process | None] = ContextVar("howbelet", default=None)


class Machines(SimCluster):
    """To its coordinator, it is also the backup's `Target`."""

    def __init__(self, patch: pytest.MonkeyPatch, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.patch = patch
        self.stores = {name: VolumeSnapshotStore(self._folder / name / "local-path") for name in self.nodes}
        self.replicated = self._folder / "replicated"
        #: The backup: its objects, and the content of each claim.
        self.saved_state: SavedState
        self.saved: dict[str, str] = {}
        #: The classes that programs use from their next start on.
        self.new_jobs: dict[str, Callable[..., Jobs]] = dict.fromkeys(self.nodes, Jobs)
        self.new_restoration = Restoration
        self._jobs: dict[Process | None, Jobs] = {}
        self._mounts: dict[str, set[tuple[str, str]]] = {name: set() for name in self.nodes}
        self._in_thread = self.loop.run_in_executor
        patch.setattr(self.loop, "run_in_executor", self._unless_killed)
        patch.setattr(howbelet, "ReplicationManager", self._replication)
        patch.setattr(howbelet, "Jobs", self._make_jobs)
        patch.setattr(archives, "pack", lambda folder, file, _: _copy((folder / FILE).read_text(), file))
        patch.setattr(archives, "unpack", lambda file, folder, **_: _unpack(file.read_text(), folder))
        patch.setattr(archives, "check_paths", lambda _: asyncio.sleep(0, 1))
        patch.setattr(transfer, "fetch", self._fetch)
        patch.setattr(Captures, "taken", lambda *_, **__: _NoCapture())
        patch.setattr(ClaimUsers, "_with_thaw_timer", self._no_thaw_timer)

    def crash(self, machine: str, program: str) -> None:
        """Kill a program between two of its instructions."""
        if process := self._processes.pop((machine, program), None):
            self.trace(f"the {program} of {machine} is killed")
            process.kill()

    async def power_off(self, machine: str) -> None:
        await super().power_off(machine)
        self._mounts[machine] = set()

    # -- howbelets

    async def _run_howbelet(self, process: Process) -> None:
        _HOWBELET.set(process)
        (self._folder / process.machine / "paused").mkdir(parents=True, exist_ok=True)
        await super()._run_howbelet(process)

    def _unless_killed(self, *work: Any) -> asyncio.Future[Any]:
        """The tasks of a killed howbelet still run their `finally` blocks, which must not tidy its disk."""
        if (process := _HOWBELET.get()) and not process.is_alive:
            raise asyncio.CancelledError
        return self._in_thread(*work)

    def _replication(self, context: NodeContext, host: Any, _users: object) -> Replication:
        host.offer = Offer(free_bytes=1 << 40)
        mounts = self._mounts[context.settings.node_name]
        return Replication(context, self.replicated, mounts, lambda name: name in self.network.unreachable)

    def _make_jobs(self, context: NodeContext, *parts: Any) -> Jobs:
        jobs = self._jobs[_HOWBELET.get()] = self.new_jobs[context.settings.node_name](context, *parts)
        return jobs

    def _no_thaw_timer(self, *_: object) -> nullcontext[float]:
        return nullcontext(self.clock.monotonic())

    async def _fetch(self, _: object, snapshot: ClaimSnapshot, node: str, file: Path) -> None:
        if (node, HOWBELET) not in self._processes:
            raise UnavailableError(f"node {node!r} does not answer")
        await _copy(self.stores[node].archive(snapshot.metadata.uid).read_text(), file)

    # -- the coordinator

    def _programs(self, machine: str) -> list[str]:
        return super()._programs(machine) + [COORDINATOR] * (machine in self.servers)

    async def _start(self, machine: str, program: str) -> None:
        # A program that is started from another one's task must not count as that one.
        _HOWBELET.set(None)
        if program != COORDINATOR:
            return await super()._start(machine, program)
        process = Process(self.network, machine, _credential(COORDINATOR, pki.ROLE_ADMIN).certificate)
        self._processes[machine, program] = process
        return process.run(self._coordinate(process), lambda error: self.fail(f"coordinator: {error!r}"))

    async def _coordinate(self, process: Process) -> None:
        tasks: list[asyncio.Task[None]] = []

        def follow(old: BackupRestore | None, new: BackupRestore | None) -> None:
            if new is not None and old is None:
                restoration = self.new_restoration(client, new, {"target": cast("Any", self)})
                tasks.append(group.create_task(restoration.run()))
            elif new is None:
                tasks.pop().cancel()

        async with self._client(process) as client, asyncio.TaskGroup() as group:
            restores = Informer(client, BackupRestore)
            restores.add_handler(follow)
            await restores.run()

    reading = nullcontext

    async def state_of(self, _backup: object) -> SavedState:
        return self.saved_state

    async def for_nodes(self, _repository: str) -> None:
        """Nodes need no keys here."""

    async def run_job(self, node: str, request: BackupJobRequest, *_: object) -> None:
        """The download ends when either end of the call dies."""

        async def make(folder: Path) -> None:
            if folder.exists():
                shutil.rmtree(folder)
            await _unpack(self.saved[request.download.part.name], folder)

        process = self._processes.get((node, HOWBELET))
        if process is not None and process in self._jobs:
            call = asyncio.create_task(
                self._jobs[process].deliveries.deliver(request.download.restore_uid, make)
            )
            try:
                await asyncio.wait([call, process.task], return_when=asyncio.FIRST_COMPLETED)
                if call.done():
                    return call.result()
            finally:
                await cancel_and_wait(call)
        raise RefusedError(f"node {node!r} does not answer")


class _NoCapture(nullcontext[None]):
    async def __aenter__(self) -> NoReturn:
        raise UnsupportedError("the simulation has no staging copies")


async def _copy(content: str, file: Path) -> None:
    """Half of it is written at first, so that a crash leaves a damaged file."""
    await asyncio.to_thread(file.write_text, content[: len(content) // 2])
    await asyncio.sleep(_COPY_SECONDS)
    await asyncio.to_thread(file.write_text, content)


async def _unpack(content: str, folder: Path) -> None:
    await asyncio.to_thread(folder.mkdir)
    await _copy(content, folder / FILE)
