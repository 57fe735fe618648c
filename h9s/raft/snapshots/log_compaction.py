"""Log compaction: takes a snapshot when the log has grown, and then drops the entries that it contains.

The state is captured at once and written off the event loop. The log is kept from the older one of the two
newest snapshots on, so that a follower that is a little behind needs no snapshot.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable

from h9s.raft.core import RaftCore
from h9s.raft.environment import RunOffLoop
from h9s.raft.errors import JournalError, SafetyError
from h9s.raft.metrics import SNAPSHOTS
from h9s.raft.settings import StoreSettings
from h9s.raft.snapshots.files import SnapshotFiles, SnapshotInfo
from h9s.store.snapshot import StateSnapshot, encode

log = logging.getLogger(__name__)

_NO_SPACE = (errno.ENOSPC, errno.EDQUOT)


class LogCompaction:
    """Compacts one replica's log."""

    def __init__(
        self,
        core: RaftCore,
        files: SnapshotFiles,
        capture: Callable[[], StateSnapshot],
        run_off_loop: RunOffLoop,
        settings: StoreSettings,
    ) -> None:
        self._core = core
        self._files = files
        self._capture = capture
        self._run_off_loop = run_off_loop
        self._min_entries, self._min_bytes = settings.snapshot_min_entries, settings.snapshot_min_bytes
        self._is_running = False
        latest = files.latest()
        self._last_index = latest.last_index if latest else 0
        # What was written before the last restart counts too: otherwise the log of a replica that restarts
        # often would grow without limit.
        written = sum(len(entry.command) for entry in core.journal if entry.index > self._last_index)
        self._bytes_at_last = core.journal.size_bytes - written

    @property
    def is_due(self) -> bool:
        """Whether the log has grown enough since the last snapshot."""
        if self._is_running:
            return False
        grown = self._core.journal.size_bytes - self._bytes_at_last
        entries = self._core.applied_index - self._last_index
        return entries >= self._min_entries or (grown >= self._min_bytes and entries > 0)

    async def take(self) -> None:
        """Take a snapshot now, if there is space. Raises JournalError if it cannot be written for another
        reason."""
        self._is_running = True
        try:
            await self._take()
        finally:
            self._is_running = False

    async def _take(self) -> None:
        core = self._core
        index = core.applied_index
        term = core.journal.term_at(index)
        if term is None:
            raise SafetyError(f"the applied entry {index} is not in the log")
        info = SnapshotInfo(index, term)
        snapshot = self._capture()
        changed_at, configuration = core.membership.configuration_at(index)
        # An index of 0 means that the members are still those from the settings. They are not stored.
        encoded = configuration.encode() if changed_at else b""

        def write() -> None:
            self._files.write(info, encode(snapshot), configuration=encoded)
            self._files.remove_old()

        try:
            await self._run_off_loop(write)
        except OSError as error:
            if error.errno in _NO_SPACE:
                # The log stays. The next attempt comes when it has grown as much again.
                log.warning("there is no space for a snapshot of index %d: %s", index, error)
                self._last_index, self._bytes_at_last = index, core.journal.size_bytes
                return
            raise JournalError(f"the snapshot of index {index} cannot be written: {error}") from error
        # The first of `infos` is the oldest snapshot that is kept.
        dropped = core.journal.compact(self._files.infos()[0].last_index)
        await self._run_off_loop(lambda: core.journal.remove(dropped))
        self._last_index, self._bytes_at_last = index, core.journal.size_bytes
        SNAPSHOTS.inc()
        log.info("took a snapshot at index %d, revision %d", index, snapshot.revision)
