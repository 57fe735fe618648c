"""A replicated volume as it was at one instant, kept by the device mapper below DRBD.

The file system is synced, but never frozen, so mounting the snapshot replays the file system's journal. The
snapshot is taken by one change of the device mapper's table, for which the kernel suspends and resumes the
device in one call. So a howbelet that dies cannot leave the device suspended.

A snapshot does not count as a user of the volume. It outlasts growth and switchovers, and ends when the
volume's block devices (its `DeviceStack`) are removed.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from h9s.api.volumes.replication import UP_TO_DATE
from h9s.errors import H9sError, RefusedError, UnsupportedError
from h9s.kubelet.replication import support
from h9s.kubelet.replication.block_devices import DeviceStack
from h9s.kubelet.replication.files import DATA
from h9s.kubelet.replication.observed import Device
from h9s.syntax.quantity import format_bytes


def device_obstacle(device: Device) -> str:
    """Return why a primary's own disk may lack writes, or "" if it has all."""
    if device.disk != UP_TO_DATE:
        return f"this node's copy is not up to date ({device.disk})"
    return "it has lost its peer, which may have taken over" if device.is_frozen else ""


class BlockSnapshot:
    """One snapshot of a replicated volume. Call `take` and then `open`, once each. The methods raise H9sError
    and OSError."""

    def __init__(self, volume: str, stack: DeviceStack, obstacle: Callable[[], str]) -> None:
        """Create the snapshot. `obstacle` returns why the volume cannot be used on this node now."""
        self._volume, self._stack, self._obstacle = volume, stack, obstacle
        self._store_bytes = 0
        self._is_taken = self._is_open = False

    @asynccontextmanager
    async def prepared(self, unique: str) -> AsyncIterator[None]:
        """Build the snapshot's devices for the time of the block; see `ReplicationManager.block_snapshot`.
        `unique` is a word that no earlier snapshot had."""
        stack = self._stack
        if problem := await asyncio.to_thread(support.load_module, "dm_snapshot"):
            raise UnsupportedError(f"this node cannot take snapshots of block devices: {problem}")
        await stack.remove_snapshot()
        try:
            async with stack.changing:
                self._require_current()
                self._store_bytes = await stack.add_snapshot(unique)
            await self.flush()
            try:
                yield
            except (H9sError, OSError):
                # A broken snapshot may have caused the error. If it is broken, report that instead.
                await self._require_intact()
                raise
            await self._require_intact()
        finally:
            await stack.remove_snapshot()

    async def flush(self) -> None:
        """Sync the file system now, which leaves less for `take` to write."""
        self._require_current()
        await self._stack.flush()

    async def take(self) -> None:
        """Keep all that was written before the call. It takes as long as writing what is not synced yet."""
        await self.flush()
        async with self._stack.changing:
            self._require_present()
            await self._stack.start_snapshot()
        self._require_current()
        self._is_taken = True

    async def open(self) -> Path:
        """Mount the snapshot read-only, and return the folder that pods saw. All snapshots of a volume have
        the same path."""
        assert self._is_taken
        async with self._stack.changing:
            self._require_present()
            await self._stack.mount_snapshot()
        self._is_open = True
        return self._stack.snapshot_point / DATA

    def _require_current(self) -> None:
        if why := self._obstacle() or device_obstacle(self._stack.state()):
            raise self._failure(f"{why}. Try again when the volume has recovered")

    def _require_present(self) -> None:
        if why := self._stack.why_no_snapshot:
            raise self._failure(f"it was removed because {why}. Try again")

    async def _require_intact(self) -> None:
        async with self._stack.changing:
            self._require_present()
            if not await self._stack.is_snapshot_valid():
                raise self._failure(
                    f"more data changed during the snapshot than the {format_bytes(self._store_bytes)} that "
                    "it had space for, or the node's disk has refused a write. Free up space on that disk, "
                    "or try again when the pods write less"
                )
            if self._is_open and not self._stack.is_snapshot_mounted():
                raise self._failure("another program has unmounted it. Try again")

    def _failure(self, why: str) -> RefusedError:
        return RefusedError(f"the snapshot of replicated volume {self._volume!r} has failed: {why}")
