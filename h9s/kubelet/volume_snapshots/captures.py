"""Takes volumes at one instant, and freezes their pods as briefly as it can.

A local volume is copied to a *staging copy* in passes. The first passes run while its pods do, so that the
last pass, during the freeze, copies only what has changed since. A replicated volume gets a block snapshot
instead. Staging copies are a cache: they are removed before any pod is evicted.
"""

from __future__ import annotations

import asyncio
import errno
import json
import logging
import os
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE
from typing import NoReturn, Protocol
from weakref import WeakValueDictionary

from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.volumes import replication
from h9s.concurrency.threads import in_thread
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import DiskFullError, RefusedError
from h9s.files import disk_space, staging
from h9s.kubelet.context import NodeContext
from h9s.kubelet.settings.eviction import Signal
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from h9s.kubelet.volume_snapshots.claim_users import FreezeLimitError as FreezeLimitError
from h9s.kubelet.volume_snapshots.store import VolumeSnapshotStore
from h9s.kubelet.volume_snapshots.stores import PoolStores
from h9s.kubelet.volumes import local_path
from h9s.programs.runner import running
from h9s.syntax.quantity import format_bytes

logger = logging.getLogger(__name__)

#: How long an unused staging copy is kept. That is long enough for weekly backups.
_UNUSED_SECONDS = 8 * 24 * 3600
_SWEEP_SECONDS = 10.0
#: If the first pass was as short as this, a second one would not shorten the freeze, and is skipped.
SHORT_PASS_SECONDS = 1.0
#: Staging copies leave this multiple of the eviction thresholds free.
_HEADROOM = 1.25
#: In a pool, they leave one in so many inodes free.
_INODE_DIVISOR = 20
#: How long an eviction waits for a capture to end.
_GIVE_WAY_SECONDS = 30.0


class BlockSnapshot(Protocol):
    """A snapshot of one replicated volume that is prepared, but not taken yet."""

    async def flush(self) -> None:
        """Sync the volume now, which leaves less for `take` to write."""
        ...

    async def take(self) -> None:
        """Take the snapshot. This is the quick step, while the pods are frozen."""
        ...

    async def open(self) -> Path:
        """Return the read-only folder with what was taken."""
        ...


class BlockSnapshots(Protocol):
    """The replicated volumes of this node."""

    def block_snapshot(self, name: str, /) -> AbstractAsyncContextManager[BlockSnapshot]:
        """Prepare a snapshot of the volume for the time of the block. Raises H9sError, also at the end of the
        block if the snapshot has overflowed."""
        ...


@dataclass(frozen=True)
class Capture:
    """What was taken at one instant. `folders` is by the names of the volumes, and they must only be read."""

    folders: dict[str, Path]
    frozen_seconds: float


class Copier:
    """The process that works on one staging copy."""

    def __init__(
        self,
        name: str,
        process: asyncio.subprocess.Process,
        reserve: staging.Reserve,
        store: VolumeSnapshotStore,
    ) -> None:
        self._name, self._process, self._reserve = name, process, reserve
        #: The store that has the staging copy.
        self.store = store

    def begin(self, command: str) -> None:
        """Begin a pass. `command` is `staging.RUNNING` while the pods run, or `staging.FROZEN`."""
        assert self._process.stdin is not None
        # If the process is gone, `end` reports that.
        if not self._process.stdin.is_closing():
            self._process.stdin.write(command.encode())

    async def end(self) -> None:
        """Wait for the end of the pass. Raises DiskFullError, RefusedError."""
        assert self._process.stdout is not None
        if line := await self._process.stdout.readline():
            number, cause = json.loads(line)
        else:
            number, cause = errno.EIO, f"the process exited with code {await self._process.wait()}"
        if number in (errno.ENOSPC, errno.EDQUOT):
            raise DiskFullError(
                f"the disk has no space for a staging copy of volume {self._name!r}, in addition to the "
                f"{format_bytes(self._reserve.size_bytes)} and {self._reserve.inodes} inodes that stay free"
            )
        if number in (errno.EPERM, errno.EACCES) and os.geteuid():
            cause += " (for files of other users, h9s must run as root)"
        if number:
            raise RefusedError(f"volume {self._name!r} cannot be copied: {cause}")


@dataclass(frozen=True)
class StagedVolume:
    """A volume that is ready to be taken quickly: a local one with its copier, or a replicated one with its
    block snapshot."""

    source: Copier | BlockSnapshot
    #: The store of the volume's pool.
    store: VolumeSnapshotStore
    #: The staging copy of a local volume.
    content: Path | None = None

    async def folder(self) -> Path:
        """Return the folder with what `Captures.take` has taken. Call this once."""
        if isinstance(self.source, Copier):
            assert self.content is not None
            return self.content
        return await self.source.open()


class Captures:
    """Takes the volumes of one node at one instant, and manages their staging copies."""

    def __init__(
        self,
        context: NodeContext,
        stores: PoolStores,
        users: ClaimUsers,
        replicated: BlockSnapshots,
        *,
        is_gone: Callable[[str], bool],
    ) -> None:
        """Create the object. `is_gone` returns whether the node is known to have no local volume of a
        name."""
        self._clock, self._policy = context.clock, context.settings.eviction
        self._stores, self._users, self._replicated, self._is_gone = stores, users, replicated, is_gone
        #: The lock of a staging copy, by its name, is held while the copy is used or removed.
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        #: For each staging copy in use: what ends its capture, what tells that it has ended, and its pool.
        self._in_use: dict[asyncio.Timeout, tuple[asyncio.Event, str]] = {}
        self._dropping = asyncio.Lock()

    @asynccontextmanager
    async def taken(
        self,
        volumes: Sequence[PersistentVolume],
        *,
        freeze_seconds: float | None,
        keep: bool,
        hooks: Callable[[], AbstractAsyncContextManager[object]] | None = None,
        for_archive: bool = False,
    ) -> AsyncIterator[Capture]:
        """Yield folders that have what these volumes of one namespace had at one instant.

        `freeze_seconds` limits how long the pods stay frozen. With `keep`, the staging copies stay after the
        block, so the next capture has the same paths and leaves unchanged files untouched. The context
        manager that `hooks` returns is entered before the freeze and left after it. With `for_archive`, the
        disk must have room for the content twice: for the staging copy, and for an archive of it.

        Raises FreezeLimitError, DiskFullError (also in the middle of the block, if pods need the room), other
        H9sErrors, and OSError.
        """
        # Volumes are always taken in the same order, so that no two captures wait for each other.
        by_name = {each.metadata.name: each for each in sorted(volumes, key=lambda each: each.metadata.name)}
        claims = {(each.spec.claim_ref.namespace, each.spec.claim_ref.name) for each in volumes}
        folders: dict[str, Path] = {}
        copiers: list[Copier] = []
        async with AsyncExitStack() as stack:
            async with AsyncExitStack() as processes:
                for name, volume in by_name.items():
                    if not replication.is_replicated(volume):
                        home = await stack.enter_async_context(self._home(volume, keep=keep))
                        folders[name] = home / "content"
                        copiers.append(await self._start(processes, volume, home, for_archive=for_archive))
                began = self._clock.monotonic()
                await self._copy_ahead(copiers)
                blocks = {
                    name: await stack.enter_async_context(self._replicated.block_snapshot(name))
                    for name in by_name
                    if name not in folders
                }
                async with hooks() if hooks else nullcontext():
                    # Much may have changed during a long first pass, or by the hooks. Copy that before the
                    # freeze too.
                    if hooks or self._clock.monotonic() - began > SHORT_PASS_SECONDS:
                        await self._copy_ahead(copiers)
                        for block in blocks.values():
                            await block.flush()
                    async with self._users.frozen(claims, seconds=freeze_seconds) as freeze:
                        await self._take(copiers, list(blocks.values()))
            for name, block in blocks.items():
                folders[name] = await block.open()
            yield Capture(folders, freeze.seconds)

    @asynccontextmanager
    async def staged(self, volume: PersistentVolume) -> AsyncIterator[StagedVolume]:
        """Prepare a volume for `take` and for an archive, while its pods run.

        This is for callers that freeze the pods themselves. Enter the blocks of several volumes in the order
        of their names. Raises as `taken` does.
        """
        name = volume.metadata.name
        store = await in_thread(self._stores.of_volume, volume)
        if replication.is_replicated(volume):
            async with self._replicated.block_snapshot(name) as block:
                yield StagedVolume(block, store)
            return
        async with self._home(volume, keep=False) as home, AsyncExitStack() as processes:
            copier = await self._start(processes, volume, home, for_archive=True)
            await self._copy_ahead([copier])
            yield StagedVolume(copier, store, home / "content")

    async def catch_up(self, volumes: Sequence[StagedVolume]) -> None:
        """Copy or sync what has changed since the volumes were staged, which leaves less for `take`."""
        for each in volumes:
            if isinstance(each.source, Copier):
                await self._copy_ahead([each.source])
            else:
                await each.source.flush()

    async def take(self, volumes: Sequence[StagedVolume]) -> None:
        """Take staged volumes whose pods are frozen or stopped."""
        copiers = [each.source for each in volumes if isinstance(each.source, Copier)]
        blocks = [each.source for each in volumes if not isinstance(each.source, Copier)]
        await self._take(copiers, blocks)

    async def _copy_ahead(self, copiers: list[Copier]) -> None:
        """Make a pass over each volume while its pods run. If the disk is full, drop unused copies and
        retry."""
        for copier in copiers:
            copier.begin(staging.RUNNING)
            try:
                await copier.end()
            except DiskFullError:
                if not await self.drop_kept(copier.store):
                    raise
                copier.begin(staging.RUNNING)
                await copier.end()

    @staticmethod
    async def _take(copiers: list[Copier], blocks: list[BlockSnapshot]) -> None:
        for copier in copiers:
            copier.begin(staging.FROZEN)
        for block in blocks:
            await block.take()
        for copier in copiers:
            await copier.end()

    async def _start(
        self, stack: AsyncExitStack, volume: PersistentVolume, home: Path, *, for_archive: bool
    ) -> Copier:
        store = await in_thread(self._stores.of_volume, volume)
        source = await in_thread(local_path.directory_to_read, volume, store.root)
        reserve = await in_thread(self._reserve, store)
        arguments = map(str, (source, home, *reserve, int(for_archive)))
        program = running(sys.executable, "-P", "-m", staging.__name__, *arguments, stdin=PIPE, stdout=PIPE)
        process = await stack.enter_async_context(program)
        return Copier(volume.metadata.name, process, reserve, store)

    @asynccontextmanager
    async def _home(self, volume: PersistentVolume, *, keep: bool) -> AsyncIterator[Path]:
        """Lock and yield the directory of the volume's staging copy. `give_way` can end the block, which then
        raises DiskFullError."""
        # A copy that is not kept gets a name that no volume can have. So if a crash leaves it behind, the
        # sweep takes it for the copy of a deleted volume, and removes it.
        name = volume.metadata.name if keep else f"{volume.metadata.name}~"
        store = await in_thread(self._stores.of_volume, volume)
        async with self._locks.setdefault(name, asyncio.Lock()):
            home = await in_thread(store.staging_copy, name)
            ended = asyncio.Event()
            try:
                async with time_limit(None) as limit:
                    self._in_use[limit] = ended, store.pool
                    yield home
            except TimeoutError:
                if limit.expired():
                    copy = f"the staging copy of volume {volume.metadata.name!r}"
                    raise DiskFullError(f"the disk ran low on space, so {copy} was removed") from None
                raise
            finally:
                del self._in_use[limit]
                try:
                    if not keep or limit.expired() or isinstance(sys.exception(), DiskFullError):
                        await _remove(home)
                finally:
                    ended.set()

    def _reserve(self, store: VolumeSnapshotStore) -> staging.Reserve:
        disk = os.statvfs(store.root)
        size = disk.f_blocks * disk.f_frsize
        # No pod is evicted because of a disk of its own, but staging copies must go before it is full.
        if store not in self._stores.evicting():
            return staging.Reserve(int(disk_space.reserve(size) * _HEADROOM), disk.f_files // _INODE_DIVISOR)
        space = max(self._policy.threshold(each, size) for each in (Signal.NODE_BYTES, Signal.IMAGE_BYTES))
        inodes = max(
            self._policy.threshold(each, disk.f_files) for each in (Signal.NODE_INODES, Signal.IMAGE_INODES)
        )
        return staging.Reserve(max(int(space * _HEADROOM), disk_space.reserve(size)), int(inodes * _HEADROOM))

    # -- removing staging copies

    async def run(self) -> NoReturn:
        """Sweep until cancelled."""
        while True:
            try:
                await self.sweep()
            except OSError as error:
                logger.warning("staging copies cannot be looked at: %s", error)
            await asyncio.sleep(_SWEEP_SECONDS)

    async def sweep(self) -> bool:
        """Sweep the stores of all pools. Return whether any copy was removed. Raises OSError."""
        return any([await self._sweep(each) for each in await in_thread(self._stores.usable)])

    async def _sweep(self, store: VolumeSnapshotStore) -> bool:
        """Remove the kept copies that were not used for long or whose volume is gone, and further ones while
        the disk is short. Return whether any was removed. Raises OSError."""
        oldest = self._clock.wall() - _UNUSED_SECONDS
        return await self.drop_kept(store, lambda name, used: used < oldest or self._is_gone(name))

    async def drop_kept(
        self, store: VolumeSnapshotStore, is_needless: Callable[[str, float], bool] = lambda *_: True
    ) -> bool:
        """Remove a store's copies that are not in use: the needless ones, by their names and times of last
        use, and others while the disk is short. Return whether any went. Raises OSError."""
        has_dropped = False
        async with self._dropping:
            for used, home in await in_thread(store.staging_copies):
                lock = self._locks.setdefault(home.name, asyncio.Lock())
                if (
                    is_needless(home.name, used) or await in_thread(self._is_short, store)
                ) and not lock.locked():
                    async with lock:
                        logger.info("removing the staging copy %s", home)
                        has_dropped |= await _remove(home)
        return has_dropped

    async def give_way(self) -> bool:
        """Free the disk before a pod is evicted, if need be by ending captures. Return whether any copy went.
        Raises OSError."""
        return any([await self._give_way(store) for store in self._stores.evicting()])

    async def _give_way(self, store: VolumeSnapshotStore) -> bool:
        was_dropping = self._dropping.locked()
        has_dropped = await self._sweep(store) or was_dropping
        captures = [(limit, ended) for limit, (ended, pool) in self._in_use.items() if pool == store.pool]
        if not captures or not await in_thread(self._is_short, store):
            return has_dropped
        # Captures are ended one at a time, because one with several copies must be cancelled only once.
        for limit, ended in captures:
            if limit in self._in_use and not limit.expired():
                # A deadline in the past cancels the block of `_home` at once.
                limit.reschedule(0)
            await is_set_within(ended, _GIVE_WAY_SECONDS)
        await self._sweep(store)
        return True

    async def require_room(self, store: VolumeSnapshotStore) -> None:
        """Raise DiskFullError if the store's disk is short even without the kept copies."""
        if await in_thread(self._is_short, store):
            await self._sweep(store)
            if await in_thread(self._is_short, store):
                raise DiskFullError(
                    f"its pool {store.pool} is too full" if store.pool else "its disk is too full"
                )

    async def is_short(self, store: VolumeSnapshotStore, more_bytes: int = 0) -> bool:
        """Return whether the store's disk would have less free than staging copies must leave, after writing
        `more_bytes`. Raises OSError."""
        await in_thread(store.make_root)
        return await in_thread(self._is_short, store, more_bytes)

    def _is_short(self, store: VolumeSnapshotStore, more_bytes: int = 0) -> bool:
        return not self._reserve(store).is_left(store.root, more_bytes)


async def _remove(home: Path) -> bool:
    try:
        await in_thread(staging.remove, home)
    except OSError as error:
        logger.warning("%s will be removed later: %s", home, error)
        return False
    return True
