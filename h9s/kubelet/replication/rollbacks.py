"""Finds out that this machine's disk was rolled back, and gives up its copies.

A disk is rolled back when, for example, a virtual machine is restored from a snapshot. DRBD does not notice
that. It sends the restored copy only what was written since the connection ended, and then calls the copy up
to date, although it lacks the writes between the snapshot and the end of the connection. So while copies are
written to, the node raises a counter: first on its disk, then in a Lease. A disk whose counter is below the
Lease's has gone back in time.
"""

from __future__ import annotations

import asyncio
import logging
from typing import NamedTuple

from h9s._pb.coordination_pb2 import Lease
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication_records
from h9s.client import operations
from h9s.client.election import NAMESPACE
from h9s.client.objects.updates import read_merge_write
from h9s.clock import now_timestamp
from h9s.errors import ForbiddenError
from h9s.files.checkpoint import json_checkpoint
from h9s.kubelet.context import NodeContext

logger = logging.getLogger(__name__)


class _Counter(NamedTuple):
    """The counter of a disk. `disk` is random, so that a new disk is not taken for an old state of the one
    before."""

    disk: str
    value: int


class RollbackCounter:
    """The counter of one node. Its methods raise H9sError if no apiserver answers."""

    def __init__(self, context: NodeContext) -> None:
        self._context, self._client, self._node = context, context.client, context.settings.node_name
        self._name = f"{replication_records.DISK_LEASE_PREFIX}{self._node}"
        self._file = json_checkpoint(
            context.data_dir / "replicated" / "counter.json",
            lambda found: _Counter(str(found["disk"]), int(found["value"])),
        )
        # A `disk` of "" means that this disk has never been counted.
        self._counter = self._file.load() or _Counter("", 0)
        self._lock = asyncio.Lock()
        #: Why the apiservers have refused the last counter.
        self._refusal = ""
        #: By volume: the epoch in which its copy was given up.
        self._given_up: dict[str, int] = {}

    async def check(self) -> None:
        """Give the copies up if the disk was rolled back."""
        # Fence handlers wait for this method, and `advance` may hold the lock. So the lock is taken only if
        # the disk seems to be behind, and `_check` then compares again.
        if self._counter.disk and self._is_behind(await self._lease()):
            async with self._lock:
                await self._check()

    def has_given_up(self, record: ReplicatedVolume) -> bool:
        """Return whether `check` has given up the node's copy since this version of its record."""
        return record.status.epoch < self._given_up.get(record.metadata.name, 0)

    async def advance(self) -> None:
        """Do `check`, and raise the counter, so that a rollback to any earlier moment will be noticed."""
        async with self._lock:
            lease = await self._check()
            disk = self._counter.disk or f"{self._client.rng.getrandbits(64):016x}"
            if not await self._save(_Counter(disk, self._counter.value + 1)):
                return
            lease.metadata.name, lease.metadata.namespace = self._name, NAMESPACE
            # The Lease is not used as a lock. These two fields only store the disk's id and the count.
            lease.spec.holder_identity, lease.spec.lease_transitions = self._counter
            try:
                if lease.metadata.resource_version:
                    await self._client.update(lease)
                else:
                    await self._client.create(lease)
            except ForbiddenError as error:
                # A webhook or a quota may refuse it.
                if error.message != self._refusal:
                    message = f"a rollback of this machine's disk would not be noticed: {error.message}"
                    logger.warning("%s", message)
                    self._context.recorder.record(self._context.node, "Warning", "DiskNotCounted", message)
                self._refusal = error.message
            else:
                self._refusal = ""

    async def _lease(self) -> Lease:
        return (await self._client.look_up(Lease, self._name, NAMESPACE))[0] or Lease()

    def _is_behind(self, lease: Lease) -> bool:
        spec = lease.spec
        return spec.holder_identity == self._counter.disk and spec.lease_transitions > self._counter.value

    async def _check(self) -> Lease:
        lease = await self._lease()
        if self._is_behind(lease):
            for record in (await self._client.list(ReplicatedVolume)).items:
                if replication_records.rolled_back(record, self._node, now_timestamp(self._context.clock)):
                    await self._give_up(record.metadata.name)
            message = (
                "the disk of this machine was rolled back: its copies of replicated volumes are replaced, "
                "and volumes that have no other copy have their old content"
            )
            logger.error("%s", message)
            self._context.recorder.record(self._context.node, "Warning", "DiskRolledBack", message)
            await self._save(self._counter._replace(value=lease.spec.lease_transitions))
        return lease

    async def _give_up(self, name: str) -> None:
        async def read() -> ReplicatedVolume | None:
            return (await self._client.look_up(ReplicatedVolume, name))[0]

        async def write(record: ReplicatedVolume | None) -> None:
            now = now_timestamp(self._context.clock)
            if record is not None and (changed := replication_records.rolled_back(record, self._node, now)):
                self._given_up[name] = changed.status.epoch
                await self._client.commit([operations.update_status(changed)])

        await read_merge_write(self._client, read, write)

    async def _save(self, counter: _Counter) -> bool:
        self._counter = counter
        return await asyncio.to_thread(self._file.try_save, counter._asdict(), "the counter of the disk")
