"""Syncs the leader's journal on a thread of its own, while the followers sync theirs.

A follower syncs before it acknowledges an entry. The leader sends an entry first and syncs it afterwards; its
own copy counts for the majority only then (see `rules.may_commit`).

A follower syncs on its event loop: that takes 0.1 to 0.5 ms, and a thread would delay every write by more.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from h9s.raft.core import RaftCore
from h9s.raft.log.disk_worker import DiskWorker


class LeaderFsync:
    """Syncs the journal of one replica while it leads. `run` calls a function, and ticks the core if there is
    something to do after it."""

    def __init__(
        self,
        core: RaftCore,
        disk_worker: DiskWorker | None,
        loop: asyncio.AbstractEventLoop,
        run: Callable[[Callable[[], None]], None],
    ) -> None:
        self._core = core
        self._journal = core.journal
        self._disk_worker = disk_worker
        self._loop = loop
        self._run = run
        self._is_scheduled = False
        #: The log's last index at the previous call of `mark_synced_if_idle`.
        self._last_index_at_mark = 0

    def schedule(self) -> None:
        """Sync at the next turn of the event loop. The entries are sent by then, so the disk's thread does
        not compete with the event loop for the interpreter's lock."""
        if self._journal.is_writing:
            self._continue_after_write()
        elif self._journal.has_unwritten and not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._start)

    def _start(self) -> None:
        self._is_scheduled = False
        self._run(self._sync)

    def _sync(self) -> None:
        self._journal.finish_write()
        if self._core.is_leader:
            self._journal.begin_sync()
            self._continue_after_write()

    def _continue_after_write(self) -> None:
        """Have `_start` called again when the current write has ended, if an entry waits for it."""
        core, journal = self._core, self._journal
        # Something waits for the write if more entries are still unwritten, if this replica is the only
        # voter, or if an entry lacks only this replica's copy to be committed.
        is_awaited = (
            journal.has_unwritten or not core.others or core.waits_for_own_sync > journal.synced_index
        )
        if journal.is_writing and is_awaited and self._disk_worker is not None:
            self._disk_worker.notify(self._start)

    def mark_synced_if_idle(self) -> None:
        """Write into an idle journal that all of it was synced, so that later damage to its end is
        recognized. The mark also has the commit index, which a follower may learn a little later than the
        entry."""
        last_index = self._core.last_index
        # The journal is idle if all entries are committed, or if none was added since the previous call.
        if last_index in (self._core.commit_index, self._last_index_at_mark):
            self._journal.mark_synced()
        self._last_index_at_mark = last_index
