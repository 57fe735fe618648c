"""A stand-in for a howbelet's replication. Both copies of a volume are one folder, so they never differ.
`cluster/sim/volumes` simulates what DRBD really does."""

from __future__ import annotations

import asyncio
import copy
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import OPEN, UP_TO_DATE, copy_on
from h9s.client.informer import Informer
from h9s.errors import ConflictError, NotFoundError
from h9s.kubelet.containers.run_options import VolumeError
from h9s.kubelet.context import NodeContext


class Replication:
    """`pods`: pairs of a volume and a pod that has it. Like mounts, they outlive the howbelet."""

    def __init__(
        self, context: NodeContext, root: Path, pods: set[tuple[str, str]], is_off: Callable[[str], bool]
    ) -> None:
        self._client, self._node = context.client, context.settings.node_name
        self._root, self._pods, self._is_off = root, pods, is_off
        self._jobs: list[str] = []
        self._records = Informer(context.client, ReplicatedVolume)
        self._changed = asyncio.Event()

    async def prepare(self) -> None:
        self._records.add_handler(lambda *_: self._changed.set())

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._records.run())
            while await self._changed.wait():
                self._changed.clear()
                for record in list(self._records.items()):
                    if (changed := self._next(copy.deepcopy(record))) != record:
                        with suppress(ConflictError, NotFoundError):
                            await self._client.update_status(changed)

    def _next(self, record: ReplicatedVolume) -> ReplicatedVolume:
        name, status, node = record.metadata.name, record.status, self._node
        for gone in status.retired:
            if gone.node_name == node:
                if record.spec.released and (self._root / name).exists():
                    shutil.rmtree(self._root / name)
                return records.without_retired(record, gone)
        if (own := copy_on(record, node)) is None:
            return record
        if status.successor == node and self._is_off(status.primary):
            return records.taken_over(record, Timestamp(seconds=int(self._client.clock.wall())))
        if status.primary == node:
            if status.successor and name not in (*self._jobs, *(volume for volume, _ in self._pods)):
                return records.handed_over(record)
            if not status.formatted:
                (self._root / name / "data").mkdir(parents=True, exist_ok=True)
            status.formatted, status.size_bytes = True, record.spec.size_bytes
        else:
            status.link = OPEN
        own.public_key = own.report.attachment = node
        own.report.mounted, own.report.size_bytes = status.primary == node, record.spec.size_bytes
        own.report.connection, own.report.disk, own.report.peer_disk = "Connected", UP_TO_DATE, UP_TO_DATE
        return record if own.attachment else records.proven(record, node, node)

    async def _folder(self, volume: str, seconds: float) -> Path:
        for _ in range(int(seconds * 10)):
            status = (self._records.get("", volume) or ReplicatedVolume()).status
            if status.primary == self._node and status.formatted and not status.successor:
                return self._root / volume / "data"
            await asyncio.sleep(0.1)
        raise VolumeError(f"replicated volume {volume!r} is not mounted")

    async def acquire(self, volume: str, user: str) -> Path:
        folder = await self._folder(volume, 5)
        self._pods.add((volume, user))
        return folder

    def release(self, name: str) -> None:
        """Forget the pod with this uid, or all pods of this volume."""
        self._pods -= {pair for pair in self._pods if name in pair}
        self._changed.set()

    release_pods = release

    async def shut_down(self) -> None:
        """The peer takes over once the machine is off."""

    def uids(self) -> set[str]:
        return {uid for _, uid in self._pods}

    @asynccontextmanager
    async def mounted(self, volume: str, *, seconds: float) -> AsyncIterator[Path]:
        folder = await self._folder(volume, seconds)
        self._jobs.append(volume)
        try:
            yield folder
        finally:
            self._jobs.remove(volume)
            self._changed.set()
