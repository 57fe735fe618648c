"""The journal's files: the current segment, and the full ones before it.

Records are written in batches, one at a time. A batch is prepared and finished on the event loop. Its steps
only touch the disk, and may run on another thread.

A mark is a record which says that everything before it was synced (see `journal_recovery`). The hard state is
Raft's term and vote.
"""

from __future__ import annotations

import operator
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial

from h9s.raft.errors import JournalError
from h9s.raft.log import records
from h9s.raft.log.journal_recovery import Segment, encode_mark, segment_name, segment_number
from h9s.raft.log.storage import AppendFile, Storage


class Batch:
    """One write to the journal. It implements `h9s.raft.log.disk_worker.DiskWork`."""

    def __init__(self, data: bytes, *, highest_index: int = 0, is_mark: bool = False) -> None:
        self.data = data
        #: The highest index of an entry in it.
        self.highest_index = highest_index
        self.is_mark = is_mark
        self.steps: deque[Callable[[], None]] = deque()
        #: The next segment, if this write fills the current one, and its first bytes.
        self.successor: AppendFile | None = None
        self.successor_header = b""
        self.error: Exception | None = None

    @property
    def has_ended(self) -> bool:
        """Whether all steps are done, or one has failed; see `error`."""
        return not self.steps

    def advance(self) -> bool:
        """Do the next step, and return whether there is another one. An error is kept in `error`."""
        try:
            self.steps[0]()
        except Exception as error:  # noqa: BLE001 - raised by `Segments.finish`
            self.error = error
            self.steps.clear()
            return False
        # Remove the step only after it has run: another thread may read the result once no step is left.
        self.steps.popleft()
        return bool(self.steps)


class Segments:
    """The segment files of one replica. Call `open` before anything is written."""

    def __init__(self, storage: Storage, *, identity: str, segment_bytes: int) -> None:
        self._storage = storage
        self._identity = identity
        self._segment_bytes = segment_bytes
        # These four describe the current segment: its file, number, size, and highest index of an entry.
        self._file: AppendFile
        self._number = 0
        self._size = 0
        self._last_index = 0
        self._full: list[Segment] = []
        #: Whether the file ends with something other than a mark.
        self._is_unmarked = True
        #: The size of all segments.
        self.size_bytes = 0
        #: The sync of each batch is passed to this function, which must call it. Replace it to measure the
        #: syncs. It runs on the thread that writes.
        self.run_sync: Callable[[Callable[[], None]], None] = operator.call

    def open(self, found: Sequence[Segment], *, hard_state: bytes) -> None:
        """Continue after the segments that recovery found, or create the first one. Raises OSError,
        JournalError."""
        self.size_bytes = sum(segment.size_bytes for segment in found)
        self._full = list(found[:-1])
        if found:
            last = found[-1]
            self._number = segment_number(last.name)
            self._size = last.size_bytes
            self._last_index = last.last_index
            self._file = self._storage.reopen(
                last.name, size_bytes=last.size_bytes, preallocate_bytes=self._segment_bytes
            )
            return
        header = self._header(hard_state, commit_index=0, previous_size=0)
        self._file = self._make(segment_name(1), header)
        self._begin_segment(self._file, header)

    # --- writing -----------------------------------------------------------------------------

    def batch(self, content: bytes, *, highest_index: int, commit_index: int, hard_state: bytes) -> Batch:
        """Return the write that makes `content` durable. If it fills the segment, the next one is created,
        with the hard state at its beginning."""
        mark = self._mark(commit_index) if self._is_unmarked else b""
        batch = Batch(mark + content, highest_index=highest_index)
        batch.steps.append(partial(_write, self._file.append, batch.data))
        batch.steps.append(partial(self.run_sync, partial(_write, self._file.sync)))
        size = self._size + len(batch.data)
        if size >= self._segment_bytes:
            batch.successor_header = self._header(hard_state, commit_index=commit_index, previous_size=size)
            batch.steps.append(partial(self._make_successor, batch, segment_name(self._number + 1)))
        return batch

    def mark(self, commit_index: int) -> Batch | None:
        """Return the write of a mark that the whole file was synced; None if the file ends with one."""
        if not self._is_unmarked:
            return None
        batch = Batch(self._mark(commit_index), is_mark=True)
        batch.steps.append(partial(_write, self._file.append, batch.data))
        return batch

    def finish(self, batch: Batch) -> None:
        """Count a batch that has ended. Raise its error if it has failed; nothing may be written after
        that."""
        if batch.error is not None:
            raise batch.error
        self._size += len(batch.data)
        self.size_bytes += len(batch.data)
        self._last_index = max(self._last_index, batch.highest_index)
        self._is_unmarked = not batch.is_mark
        if batch.successor is not None:
            self._file.close()
            self._full.append(Segment(segment_name(self._number), self._size, self._last_index))
            self._begin_segment(batch.successor, batch.successor_header)

    def close(self) -> None:
        """Close the files without syncing them."""
        self._file.close()

    # --- dropping ----------------------------------------------------------------------------

    def release(self, index: int) -> list[str]:
        """Forget the full segments without an entry above `index`. Return their names, the oldest first."""
        released = []
        while self._full and self._full[0].last_index <= index:
            segment = self._full.pop(0)
            self.size_bytes -= segment.size_bytes
            released.append(segment.name)
        return released

    def remove(self, names: Sequence[str]) -> None:
        """Delete released segments in this order. This may run on another thread. Raises JournalError."""
        for name in names:
            try:
                self._storage.remove(name)
            except OSError as error:
                raise JournalError(f"journal segment {name} cannot be removed: {error}") from error

    # --- private -----------------------------------------------------------------------------

    def _begin_segment(self, file: AppendFile, header: bytes) -> None:
        self._number += 1
        self._file = file
        self._size = len(header)
        self.size_bytes += len(header)
        self._is_unmarked = True
        # The new segment has no entries yet. The previous one keeps its own highest index, even if entries
        # that are written here replace some of its entries.
        self._last_index = 0

    def _mark(self, commit_index: int) -> bytes:
        return encode_mark(self._size, commit_index=commit_index)

    def _header(self, hard_state: bytes, *, commit_index: int, previous_size: int) -> bytes:
        """Return the first bytes of a new segment. They include the hard state, so that all earlier segments
        can be deleted."""
        data = records.encode_header(self._identity) + hard_state
        return data + encode_mark(len(data), commit_index=commit_index, previous_size=previous_size)

    def _make(self, name: str, header: bytes) -> AppendFile:
        try:
            file = self._storage.create(name, preallocate_bytes=self._segment_bytes)
            file.append(header)
            file.sync()
        except OSError as error:
            raise JournalError(f"journal segment {name} cannot be made: {error}") from error
        return file

    def _make_successor(self, batch: Batch, name: str) -> None:
        batch.successor = self._make(name, batch.successor_header)


def _write(step: Callable[..., None], *arguments: bytes) -> None:
    try:
        step(*arguments)
    except OSError as error:
        raise JournalError(f"the journal cannot be written: {error}") from error
