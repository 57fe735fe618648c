"""Removes the checkpoints of updates that are up when the disk runs low, the oldest first.

They go before staging copies, images and pods. A checkpoint is of no use without one of its archives, so the
node deletes the whole SnapshotGroup, and the other nodes then remove their archives too.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import NoReturn

from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.objects import controller_of, key_of
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.client.client import Client
from h9s.client.informer import Collection
from h9s.concurrency.periods import until_next
from h9s.concurrency.threads import in_thread
from h9s.errors import H9sError, NotFoundError
from h9s.kubelet.volume_snapshots.store import VolumeSnapshotStore
from h9s.kubelet.volume_snapshots.stores import PoolStores

logger = logging.getLogger(__name__)

_CHECK_SECONDS = 10.0


class ExpendableCheckpoints:
    """The archives on one node that may go. `is_short` returns whether the disk of a store would run low
    with so many more bytes."""

    def __init__(
        self,
        client: Client,
        stores: PoolStores,
        groups: Collection[SnapshotGroup],
        members: Collection[ClaimSnapshot],
        restores: Collection[ClaimRestore],
        is_short: Callable[[VolumeSnapshotStore, int], Awaitable[bool]],
    ) -> None:
        self._client, self._stores, self._is_short = client, stores, is_short
        self._groups, self._snapshots, self._restores = groups, members, restores
        #: The groups whose archives were removed, and whose objects have yet to be deleted. The disk is freed
        #: first, because an apiserver on it may need the room for the deletion.
        self._gutted: list[SnapshotGroup] = []

    async def run(self) -> NoReturn:
        """Watch the disks, and delete the groups whose archives were removed, until cancelled."""
        while True:
            try:
                # Most nodes have no checkpoint, and need not look at their disks.
                for store in await in_thread(self._stores.usable) if self._candidates() else ():
                    await self._free(store)
                await self.delete_gutted()
            except (H9sError, OSError) as error:
                logger.warning("a checkpoint cannot be removed yet: %s", error)
            await asyncio.sleep(until_next(_CHECK_SECONDS, now=self._client.clock.wall()))

    async def give_way(self) -> bool:
        """Free the node's disks before a pod is evicted. Return whether any checkpoint went. Raises
        OSError."""
        return any([await self._free(store) for store in self._stores.evicting()])

    async def _free(self, store: VolumeSnapshotStore) -> bool:
        """Remove checkpoints while the store's disk is short, and return whether any went."""
        has_removed = False
        for group in self._candidates():
            if await self._is_short(store, 0):
                has_removed |= await self._remove(group, store)
        return has_removed

    async def make_room(self, store: VolumeSnapshotStore, size_bytes: int, new: SnapshotGroup) -> None:
        """Remove earlier checkpoints of a new one's stack, if that makes room for so many bytes in the store.
        Raises OSError."""
        own = [each for each in self._candidates() if _stack_of(each) == _stack_of(new)]
        if not own or await self._is_short(store, size_bytes - sum(map(snapshot_groups.size_of, own))):
            return
        for group in own:
            if await self._is_short(store, size_bytes):
                await self._remove(group, store)

    async def _remove(self, group: SnapshotGroup, store: VolumeSnapshotStore) -> bool:
        """Remove a store's archives of a checkpoint, and return whether it had any."""
        if not await in_thread(_unlink, self._archives_of(group, store)):
            return False
        logger.warning("removed checkpoint %s/%s, because the disk has no room", *key_of(group))
        self._gutted.append(group)
        return True

    def _candidates(self) -> list[SnapshotGroup]:
        """Return the checkpoints that may go, the oldest first. One that is being restored must stay."""
        restores = (each for each in self._restores.items() if not snapshots.is_over(each))
        in_use = {(each.metadata.namespace, each.spec.snapshot_name) for each in restores}
        expendable = [
            group
            for group in filter(snapshot_groups.is_expendable, self._groups.items())
            if in_use.isdisjoint((group.metadata.namespace, it.snapshot_name) for it in group.status.volumes)
        ]
        return sorted(expendable, key=lambda each: each.status.taken_time.seconds)

    def _archives_of(self, group: SnapshotGroup, store: VolumeSnapshotStore) -> list[Path]:
        paths = []
        for snapshot in self._snapshots.items():
            owner = controller_of(snapshot)
            is_own = snapshot.metadata.namespace == group.metadata.namespace
            if is_own and owner is not None and owner.uid == group.metadata.uid:
                paths.append(store.archive(snapshot.metadata.uid))
        return paths

    async def delete_gutted(self) -> None:
        """Delete the groups whose archives were removed. Raises H9sError."""
        while self._gutted:
            metadata = self._gutted[0].metadata
            try:
                await self._client.delete(SnapshotGroup, metadata.name, metadata.namespace, uid=metadata.uid)
            except NotFoundError:
                logger.debug("checkpoint %s/%s is gone already", metadata.namespace, metadata.name)
            del self._gutted[0]


def _stack_of(group: SnapshotGroup) -> tuple[str, str]:
    return group.metadata.namespace, group.spec.checkpoint.stack


def _unlink(archives: list[Path]) -> bool:
    """Remove those of the archives that this node has, and return whether there were any."""
    present = [each for each in archives if each.exists()]
    for archive in present:
        archive.unlink(missing_ok=True)
    return bool(present)
