"""The Raft log, the term and the vote on disk: Raft's persistent state.

It keeps invariants 1 and 2 of `docs/architecture.md`: nothing counts as durable before it is synced, and the
log is truncated only where an entry of another term conflicts, never below the commit index.

The files are called *segments*, and are append-only: an entry with an index that exists already replaces that
one and everything after it. The term and the vote are in the same files, so that one sync covers them too.

The methods in camel case are called by PySyncObj, the Raft library. Its own truncations are ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Protocol, overload

from h9s.raft.errors import JournalError, SafetyError
from h9s.raft.log import records
from h9s.raft.log.disk_worker import DiskWorker
from h9s.raft.log.entries import NO_OP as _NO_OP
from h9s.raft.log.entries import Entry as Entry
from h9s.raft.log.journal_recovery import TornTail as TornTail
from h9s.raft.log.journal_recovery import replay
from h9s.raft.log.segments import Batch, Segments
from h9s.raft.log.storage import Storage

DEFAULT_SEGMENT_BYTES = 64 << 20


class JournalObserver(Protocol):
    """Follows the changes of the log after it was opened."""

    def appended(self, index: int, command: bytes) -> None:
        """Take note of an entry that was appended. It may not be on disk yet."""
        ...

    def truncated(self, index: int) -> None:
        """Take note that the entries from `index` on were removed because of a conflict."""
        ...


class Journal:
    """One replica's journal. Opening it reads what is on disk.

    `identity` names the cluster and the replica; the journal of another one is refused with
    JournalCorruptError. Every OSError becomes a JournalError, after which the journal must not be used.
    """

    def __init__(
        self,
        storage: Storage,
        *,
        identity: str,
        segment_bytes: int = DEFAULT_SEGMENT_BYTES,
        on_torn_tail: Callable[[TornTail], None] = lambda torn: None,
    ) -> None:
        self._storage = storage
        self._identity = identity
        self._on_torn_tail = on_torn_tail
        self._segments = Segments(storage, identity=identity, segment_bytes=segment_bytes)
        self._entries: list[Entry] = []
        self._term = 0
        self._voted_for: str | None = None
        self._commit_index = 0
        #: Records for the next write, and the highest index of an entry among them.
        self._unwritten: list[bytes] = []
        self._highest_unwritten = 0
        #: The term and the vote together are the hard state. These count how often it was set, and how many
        #: of those changes are on disk.
        self._hard_states = self._durable_hard_states = 0
        self._synced_index = 0
        self._worker: DiskWorker | None = None
        #: The current write, and what will be on disk after it.
        self._batch: Batch | None = None
        self._batch_index = self._batch_hard_states = 0
        #: The error of a failed write. Every later write or sync raises it again.
        self._failure: Exception | None = None
        self.observer: JournalObserver | None = None
        try:
            self._recover()
        except OSError as error:
            raise JournalError(f"the journal cannot be read: {error}") from error

    # --- what h9s uses -----------------------------------------------------------------------

    @property
    def hard_state_is_dirty(self) -> bool:
        """Whether the term or the vote is not on disk yet. Until then no message may show them."""
        return self._durable_hard_states < self._hard_states

    @property
    def commit_index(self) -> int:
        """The highest index known to be committed. Entries up to it are never removed because of a
        conflict."""
        return self._commit_index

    @property
    def synced_index(self) -> int:
        """The index up to which the entries survive a power failure."""
        return self._synced_index

    @property
    def size_bytes(self) -> int:
        """The size of all segments."""
        return self._segments.size_bytes

    def sync(self) -> None:
        """Return once everything so far survives a power failure."""
        self.join()
        if self._unwritten:
            self._write(self._next_batch(), wait=True)

    def use_worker(self, worker: DiskWorker) -> None:
        """Let `begin_sync` and `mark_synced` write on the worker from now on, without waiting for it."""
        self._worker = worker

    def measure_syncs(self, measure: Callable[[Callable[[], None]], None]) -> None:
        """Pass each sync to `measure` from now on, which has to call it. That may happen on the worker's
        thread."""
        self._segments.run_sync = measure

    @property
    def has_unwritten(self) -> bool:
        """Whether there are records whose write has not begun."""
        return bool(self._unwritten)

    @property
    def is_writing(self) -> bool:
        """Whether a write has begun that `finish_write` has not finished."""
        return self._batch is not None

    @property
    def current_write(self) -> object | None:
        """The current write, to compare with `is`; None if there is none."""
        return self._batch

    def begin_sync(self) -> None:
        """Begin to write and sync, unless a write is running. Then call this again after it."""
        if self._unwritten and self._batch is None:
            self._write(self._next_batch(), wait=False)

    def finish_write(self) -> None:
        """Count the entries of the current write as synced, if it has ended. Raise its error if it has
        failed."""
        if self._batch is not None and self._batch.has_ended:
            self._finish(self._batch)

    def join(self) -> None:
        """Wait for the current write. Raise its error if it has failed."""
        if self._worker is not None and self._batch is not None:
            self._worker.join()
            self._finish(self._batch)
        if self._failure is not None:
            raise self._failure

    def mark_synced(self) -> None:
        """Write a mark that the whole file was synced, unless something is still to be written. Recovery can
        then tell damage to the last records from an incomplete write. The mark needs no sync."""
        if not self._unwritten and self._batch is None:
            batch = self._segments.mark(self._commit_index)
            if batch is not None:
                self._write(batch, wait=False)

    def close(self) -> None:
        """Close the files without syncing them."""
        self._segments.close()

    def _next_batch(self) -> Batch:
        # An entry can be committed before this replica has synced it. The commit index that is written must
        # not name entries that are not in the file, so it is limited to the synced ones.
        batch = self._segments.batch(
            b"".join(self._unwritten),
            highest_index=self._highest_unwritten,
            commit_index=min(self._commit_index, self._synced_index),
            hard_state=self._hard_state_record(),
        )
        self._unwritten.clear()
        self._highest_unwritten = 0
        return batch

    def _write(self, batch: Batch, *, wait: bool) -> None:
        if self._failure is not None:
            raise self._failure
        self._batch = batch
        self._batch_index = self._entries[-1].index if self._entries else 0
        self._batch_hard_states = self._hard_states
        if self._worker is not None and not wait:
            self._worker.start(batch)
            return
        while batch.advance():
            pass
        self._finish(batch)

    def _finish(self, batch: Batch) -> None:
        self._batch = None
        try:
            self._segments.finish(batch)
        except Exception as error:
            self._failure = error
            raise
        self._synced_index = max(self._synced_index, self._batch_index)
        self._durable_hard_states = self._batch_hard_states

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if it is not in the log."""
        position = index - self._entries[0].index
        return self._entries[position].term if 0 <= position < len(self._entries) else None

    def first_index_of_term_at(self, index: int) -> int:
        """Return the first index in the log that has the same term as `index`. A follower sends that index
        to the leader when their logs conflict."""
        first = self._entries[0].index
        position = index - first
        term = self._entries[position].term
        while position > 0 and self._entries[position - 1].term == term:
            position -= 1
        return first + position

    def begin_after_snapshot(self, index: int, term: int) -> None:
        """Let the log begin behind a snapshot that holds everything up to `index`, an entry of `term`.

        Later entries are kept if they continue the snapshot, and dropped if they contradict it.
        """
        # The log's first entry stands for the snapshot. Only its index and its term are used.
        boundary = Entry(_NO_OP, index, term)
        if self._entries and self.term_at(index) == term:
            self._forget_before(index)
            self._entries[0] = boundary
        elif self._entries and self._entries[0].index == index + 1:
            self._entries.insert(0, boundary)
        else:
            self._entries = [boundary]
            self._unwritten.append(records.encode_record(records.BASE, index, term, b""))
            self.sync()
            self._synced_index = index
        self._synced_index = max(self._synced_index, index)
        self._commit_index = max(self._commit_index, index)

    def compact(self, index: int) -> list[str]:
        """Drop the entries before `index` from memory. Return the segments that are not needed any more, for
        `remove`.

        Call this only after a snapshot that holds these entries survives a power failure.
        """
        if not self._entries or index <= self._entries[0].index:
            return []
        self._forget_before(index)
        return self._segments.release(index)

    def remove(self, segments: Sequence[str]) -> None:
        """Delete the segments that `compact` returned. This may run on another thread. Raises
        JournalError."""
        self._segments.remove(segments)

    def _forget_before(self, index: int) -> None:
        del self._entries[: index - self._entries[0].index]

    # --- what PySyncObj uses ----------------------------------------------------------------

    def add(self, command: bytes, index: int, term: int) -> None:
        """Append an entry. An entry that the log has already is ignored. One of another term replaces the
        entry at its index and all later ones. Raises SafetyError for a gap, or if that would replace a
        committed entry."""
        if self._entries:
            position = index - self._entries[0].index
            if position < 0 or position > len(self._entries):
                raise SafetyError(f"entry {index} does not continue the log, which ends at {self[-1].index}")
            if position < len(self._entries):
                if self._entries[position].term == term:
                    return
                if index <= self._commit_index:
                    raise SafetyError(f"the committed entry {index} is about to be overwritten")
                del self._entries[position:]
                self._synced_index = min(self._synced_index, index - 1)
                self._batch_index = min(self._batch_index, index - 1)
                if self.observer is not None:
                    self.observer.truncated(index)
        self._entries.append(Entry(command, index, term))
        self._highest_unwritten = max(self._highest_unwritten, index)
        self._unwritten.append(records.encode_record(records.ENTRY, index, term, command))
        if self.observer is not None:
            self.observer.appended(index, command)

    def deleteEntriesFrom(self, position: int) -> None:
        # PySyncObj truncates whenever entries overlap, even if they match; `add` truncates only on a
        # conflict.
        pass

    def deleteEntriesTo(self, position: int) -> None:  # noqa: ARG002
        raise SafetyError("PySyncObj tried to drop the beginning of the log")

    def clear(self) -> None:
        raise SafetyError("PySyncObj tried to drop the log")

    def setRaftCommitIndex(self, index: int) -> None:
        # A majority has the entry, but it may not be on this disk.
        self._commit_index = max(self._commit_index, index)

    def getRaftCommitIndex(self) -> int:
        # PySyncObj asks only when it is built, and `RaftCore` sets the right value right after that.
        return self._entries[0].index

    def setCurrentTerm(self, term: int, voted_for: str | None) -> None:
        if term < self._term:
            raise SafetyError(f"the term went back from {self._term} to {term}")
        self._term, self._voted_for = term, voted_for
        self._unwritten.append(self._hard_state_record())
        self._hard_states += 1

    def getCurrentTerm(self) -> int:
        return self._term

    def getVotedForNodeId(self) -> str | None:
        return self._voted_for

    def onOneSecondTimer(self) -> None:
        pass

    def _destroy(self) -> None:
        self.close()

    @overload
    def __getitem__(self, item: int) -> Entry: ...

    @overload
    def __getitem__(self, item: slice) -> list[Entry]: ...

    def __getitem__(self, item: int | slice) -> Entry | list[Entry]:
        return self._entries[item]

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[Entry]:
        return iter(self._entries)

    # --- private -----------------------------------------------------------------------------

    def _hard_state_record(self) -> bytes:
        return records.encode_record(records.HARD_STATE, 0, self._term, (self._voted_for or "").encode())

    def _recover(self) -> None:
        found = replay(self._storage, identity=self._identity)
        if found.unfinished_segment:
            self._storage.remove(found.unfinished_segment)
        self._entries, self._term, self._voted_for = found.entries, found.term, found.voted_for
        if found.torn is not None:
            self._on_torn_tail(found.torn)
        self._segments.open(found.segments, hard_state=self._hard_state_record())
        self._synced_index = self._entries[-1].index if self._entries else 0
        self._commit_index = min(found.commit_index, self._synced_index)
