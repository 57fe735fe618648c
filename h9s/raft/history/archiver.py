"""Moves old revisions from memory to the archive, and decides how much history to keep.

Each run appends new revisions to the archive, releases old ones from memory, and prunes the archive. The
horizon is the revision up to which the whole cluster drops its history.

A revision leaves the memory when the archive has it on disk. Without a working archive it leaves the memory
all the same, and is then missing on this replica only. A snapshot has the revisions that are in memory, and
the log has those after the snapshot, so nothing is missing after a restart.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from functools import partial

from h9s.clock import Clock, wall_ms
from h9s.errors import HistoryNotHeldError
from h9s.raft.environment import RunOffLoop
from h9s.raft.errors import ArchiveDamagedError
from h9s.raft.history.archive import HistoryArchive
from h9s.raft.settings import HistorySettings
from h9s.store.history import History, size_of
from h9s.store.history_view import HistoryView
from h9s.store.state_machine import StateMachine

log = logging.getLogger(__name__)

#: Revisions that are archived at a time. More would take a noticeable part of a second.
_BATCH = 10_000
#: Revisions that are checked in one turn of the event loop.
_RELEASED_AT_ONCE = 2000
#: How many times the usual limit may be in memory while the archive cannot be written.
_MEMORY_FACTOR = 2
_RETRY_SECONDS = 60.0
#: If the history is too large, the oldest 1 / `_DROPPED_PART` of its revisions is dropped.
_DROPPED_PART = 8
#: A replica shortens its own archive if it is larger than the limit by this factor.
_MAX_EXCESS = 1.25
#: The times in the archive come from wall clocks, which may have been wrong. So a revision that is too old
#: only by those times is kept until this process has had it for `max_age` divided by this number.
_MIN_AGE_PART = 4


class HistoryArchiver:
    """The history of one replica. Call the methods from the event loop.

    Without `open_archive` all history stays in memory.
    """

    def __init__(
        self,
        *,
        machine: StateMachine,
        open_archive: Callable[[], HistoryArchive] | None,
        run_off_loop: RunOffLoop,
        clock: Clock,
        settings: HistorySettings,
    ) -> None:
        self._machine = machine
        self._open_archive = open_archive
        self._run_off_loop = run_off_loop
        self._clock = clock
        self._settings = settings
        self._is_running = False
        self._is_failing = False
        #: When an archive may be opened again after a failure, in monotonic seconds.
        self._retry_at = 0.0
        #: The circumstances at the last pruning. `_prune_if_due` prunes again when they have changed.
        self._pruned_for: tuple[object, ...] = ()
        #: Set when an archive is opened: the next run removes its revisions after this one, and later runs
        #: archive them again.
        self._cut_at: int | None = None
        self.archive = self._open()
        #: The size of the archive on disk.
        self.archive_bytes = self.archive.size_bytes if self.archive is not None else 0
        #: The last revision that is too old by the times in the archive. It may be from before this process.
        self._archived_horizon = 0
        # Each of these knows the last revision that has reached one age, by this process's own clock. For
        # `_past_min_age`, see `_MIN_AGE_PART`.
        self._too_old = RevisionAge(settings.max_age)
        self._past_min_age = RevisionAge(settings.max_age / _MIN_AGE_PART)
        self._too_old_unarchived = RevisionAge(min(settings.max_age, settings.unarchived_max_age))
        self._too_old_for_memory = RevisionAge(settings.recent_max_age)
        self._due_for_archive = RevisionAge(settings.batch_max_age)

    @property
    def _history(self) -> History:
        return self._machine.history

    @property
    def history_view(self) -> HistoryView:
        """The whole history as it is now."""
        return HistoryView(self._machine, self.archive)

    @property
    def first_revision(self) -> int:
        """The oldest revision that can be read here."""
        history, archive = self._history, self.archive
        held = history.oldest_recent_revision
        if archive is not None and archive.last_revision >= held:
            held = min(held, archive.first_revision)
        return max(held, history.compact_revision)

    def horizon(self) -> int:
        """Return the revision up to which the cluster should drop its history now. The leader proposes it."""
        self._update_ages()
        history = self._history
        if self._has_archive:
            horizon = max(self._too_old.reached, min(self._archived_horizon, self._past_min_age.reached))
        else:
            horizon = self._too_old_unarchived.reached
        max_bytes = self._settings.max_bytes
        if not self._has_archive:
            max_bytes = min(max_bytes, self._settings.unarchived_max_bytes)
        if self.archive_bytes + history.size_bytes > max_bytes:
            first = self.first_revision
            horizon = max(horizon, first + (history.revision - first) // _DROPPED_PART)
        return horizon

    @property
    def _has_archive(self) -> bool:
        """Whether this replica is meant to have an archive, even if it cannot be opened at the moment."""
        return self._open_archive is not None

    def _update_ages(self) -> None:
        now, revision = self._clock.monotonic(), self._history.revision
        for age in (
            self._too_old,
            self._past_min_age,
            self._too_old_unarchived,
            self._too_old_for_memory,
            self._due_for_archive,
        ):
            age.update(now, revision)

    async def run(self) -> None:
        """Archive, release and prune what is due.

        If the archive fails, this replica lacks old revisions, but continues.
        """
        self._update_ages()
        if self._is_running or self._open_archive is None:
            return
        self._is_running = True
        try:
            self._reopen()
            archive = self.archive
            if archive is None:
                await self._release_unarchived()
                return
            if self._cut_at is not None:
                await self._run_off_loop(partial(archive.cut_after, self._cut_at))
                self._cut_at = None
            await self._archive_pending(archive)
            await self._release(self._settings.recent_max_bytes, up_to=archive.last_revision)
            await self._prune_if_due(archive)
            self._is_failing = False
        except ArchiveDamagedError as error:
            log.warning("the history archive is damaged: %s", error)
            self._set_aside()
        except OSError as error:
            if not self._is_failing:
                log.warning("the history archive cannot be written: %s", error)
            self._is_failing = True
            await self._release_unarchived()
        finally:
            self._is_running = False

    async def _archive_pending(self, archive: HistoryArchive) -> None:
        history = self._history
        while self._is_due(archive):
            start = max(archive.last_revision, history.oldest_recent_revision)
            batch = history.after(start, limit=_BATCH)
            await self._run_off_loop(partial(archive.append, batch))
            if len(batch) < _BATCH:
                return

    def _is_due(self, archive: HistoryArchive) -> bool:
        """Return whether the revisions that the archive lacks are large or old enough to be appended."""
        history = self._history
        start = max(archive.last_revision, history.oldest_recent_revision)
        pending = history.revision - start
        if pending <= 0:
            return False
        # This is an estimate, from the average size of a revision.
        pending_bytes = history.size_bytes * pending // len(history)
        return pending_bytes >= self._settings.batch_min_bytes or self._due_for_archive.reached > start

    async def _release_unarchived(self) -> None:
        """Limit the history in memory although the archive cannot take it."""
        await self._release(_MEMORY_FACTOR * self._settings.recent_max_bytes, up_to=self._history.revision)

    async def _release(self, max_bytes: int, *, up_to: int) -> None:
        """Drop the oldest revisions from memory while they are too old for it or exceed `max_bytes`, but none
        after `up_to`. Other tasks get a turn now and then."""
        history = self._history
        while history.oldest_recent_revision < up_to:
            limit = min(_RELEASED_AT_ONCE, up_to - history.oldest_recent_revision)
            revision, excess = history.oldest_recent_revision, history.size_bytes - max_bytes
            for record in history.after(revision, limit=limit):
                if excess <= 0 and record.revision > self._too_old_for_memory.reached:
                    break
                excess -= size_of(record)
                revision = record.revision
            is_done = revision < history.oldest_recent_revision + limit
            history.release(revision)
            if is_done:
                return
            await asyncio.sleep(0)

    async def _prune_if_due(self, archive: HistoryArchive) -> None:
        """Prune the archive if it is new or has grown, the cluster has compacted, or a step of time is over.

        The steps are long (see `_STEPS`), because pruning reads much of the archive, and may lead to a new
        horizon, which costs a log entry.
        """
        step = self._clock.monotonic() // (self._settings.max_age / _STEPS)
        state = (archive, archive.last_revision, self._history.compact_revision, step)
        if state != self._pruned_for:
            await self._run_off_loop(partial(self._prune, archive))
            self._pruned_for = state

    def _prune(self, archive: HistoryArchive) -> None:
        """Drop what the cluster has compacted, and more while the archive is too large and can shrink."""
        archive.prune(self._history.compact_revision)
        # The first revision before the last pass. The loop ends when a pass has dropped nothing.
        first = -1
        while archive.size_bytes > self._settings.max_bytes * _MAX_EXCESS and archive.first_revision > first:
            # The leader may have less history than this replica, and not know that this one has too much.
            first = archive.first_revision
            archive.prune(first + (archive.last_revision - first) // _DROPPED_PART)
        self._measure(archive)

    def _measure(self, archive: HistoryArchive) -> None:
        """Update the archive's size, and the last revision that is too old by the times in the archive."""
        self.archive_bytes = archive.size_bytes
        # The time is rounded down to a step. Otherwise each compaction would be followed by a slightly later
        # horizon, and so by another compaction.
        now = wall_ms(self._clock)
        max_age_ms = int(self._settings.max_age * 1000)
        try:
            found = archive.revision_at(now - now % max(max_age_ms // _STEPS, 1) - max_age_ms)
        except HistoryNotHeldError as error:
            raise ArchiveDamagedError(error.message) from error
        # A result of `first_revision` means that no revision in the archive is that old.
        self._archived_horizon = found if found > archive.first_revision else 0

    # --- the archive itself ------------------------------------------------------------------

    def _open(self) -> HistoryArchive | None:
        if self._open_archive is None:
            return None
        try:
            archive = self._open_archive()
        except (OSError, ArchiveDamagedError) as error:
            log.warning("there is no history archive, older revisions cannot be read here: %s", error)
            self._retry_at = self._clock.monotonic() + _RETRY_SECONDS
            return None
        # The archive may be ahead of the state machine, which applies those revisions again from the log.
        self._cut_at = self._machine.revision
        return archive

    def _reopen(self) -> None:
        if self.archive is not None and self.archive.is_damaged:
            log.warning("the history archive is damaged")
            self._set_aside()
        if self.archive is None and self._clock.monotonic() >= self._retry_at:
            self.archive = self._open()

    def _set_aside(self) -> None:
        archive, self.archive = self.archive, None
        self.archive_bytes = self._archived_horizon = 0
        try:
            if archive is not None:
                archive.set_aside()
        except OSError as error:
            log.warning("the history archive cannot be set aside: %s", error)
            self._retry_at = self._clock.monotonic() + _RETRY_SECONDS

    def close(self) -> None:
        """Close the archive."""
        if self.archive is not None:
            self.archive.close()


#: Time is counted in steps of 1 / `_STEPS` of the age that is waited for.
_STEPS = 64


class RevisionAge:
    """Tracks which revisions are at least `seconds` old, by the time that this process has seen pass.
    Changing the wall clock does not age them. Revisions from before the first call count from that call."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        #: The latest revision at some times, ascending.
        self._seen: deque[tuple[float, int]] = deque()
        #: The last revision that is old enough; 0 if none is known.
        self.reached = 0

    def update(self, monotonic: float, revision: int) -> None:
        """Record the time and the latest revision. Call this often."""
        if not self._seen or monotonic - self._seen[-1][0] >= self._seconds / _STEPS:
            self._seen.append((monotonic, revision))
        while self._seen and monotonic - self._seen[0][0] >= self._seconds:
            self.reached = self._seen.popleft()[1]
