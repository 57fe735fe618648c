"""A leader whose disk hangs transfers its leadership to another replica."""

from __future__ import annotations

import logging
from collections.abc import Callable

from h9s.raft.core import RaftCore

log = logging.getLogger(__name__)


class SlowDiskLeadershipTransfer:
    """Transfers the leadership if this replica's disk hangs. A hanging disk is dangerous: the entries that
    the others commit would pile up in memory, and nobody would notice that one copy is missing."""

    def __init__(self, core: RaftCore, transfer_leadership: Callable[[], None]) -> None:
        self._core = core
        self._timeout = core.settings.disk_timeout
        self._transfer_leadership = transfer_leadership
        #: The journal's write that was running at the last tick, and when it was first seen.
        self._write: object = None
        self._since = 0.0

    def advance(self) -> None:
        """Check how long the current write has taken, and begin a transfer if the disk hangs. Call this at
        every tick."""
        write, now = self._core.journal.current_write, self._core.monotonic()
        if write is not self._write or not self._core.is_leader:
            self._write, self._since = write, now
        elif write is not None and now - self._since >= self._timeout and self._core.others:
            log.warning(
                "the disk has not answered for %.1f s: another replica should lead", now - self._since
            )
            self._since = now
            self._transfer_leadership()
