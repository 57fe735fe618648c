"""Reads a journal's files, without changing them: at every start, and to inspect them.

Marks in the files tell damage from an incomplete write before a power failure. Every write begins with a
mark that says how far the file had been synced, so an unreadable record before a mark is damaged. An
unreadable record after the last mark is taken for an incomplete write.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from h9s.raft.errors import JournalCorruptError, JournalTailDamagedError
from h9s.raft.log import records
from h9s.raft.log.entries import NO_OP, Entry
from h9s.raft.log.storage import Storage

#: The hard state is the replica's term and its vote. Its record takes less than this on disk.
_MAX_HARD_STATE_BYTES = 256

_PREFIX, _SUFFIX = "journal-", ".log"
_MARK = b"H9SSYNCED"
#: In a mark at the beginning of a segment, after `_MARK`: the size of the previous segment. Elsewhere 0.
_PREVIOUS_SIZE = struct.Struct("<Q")
_ZEROS = bytes(1 << 16)


class TornTail(NamedTuple):
    """An incomplete write at the end of the journal. It was never synced, so it was never acknowledged."""

    segment: str
    offset: int
    dropped_bytes: int


class Segment(NamedTuple):
    """One file: how much of it is valid, and the highest index of an entry in it."""

    name: str
    size_bytes: int
    last_index: int


@dataclass
class Replayed:
    """What the files of a journal contain."""

    entries: list[Entry] = field(default_factory=list)
    term: int = 0
    voted_for: str | None = None
    segments: list[Segment] = field(default_factory=list)
    torn: TornTail | None = None
    #: A last segment whose creation was interrupted. It has to be removed.
    unfinished_segment: str = ""
    #: An index that was known to be committed. Later entries may be committed too.
    commit_index: int = 0


def segment_name(number: int) -> str:
    """Return the name of the segment's file. The names sort by number."""
    return f"{_PREFIX}{number:08d}{_SUFFIX}"


def segment_number(name: str) -> int:
    """Return the number of the segment whose file has this name."""
    return int(name.removeprefix(_PREFIX).removesuffix(_SUFFIX))


def encode_mark(offset: int, *, commit_index: int, previous_size: int = 0) -> bytes:
    """Return a record that says: everything before `offset`, where this record is written, has been
    synced."""
    payload = _MARK + _PREVIOUS_SIZE.pack(previous_size)
    return records.encode_record(records.SYNCED, offset, commit_index, payload)


def synced_bytes(data: bytes) -> int:
    """Return how much of a file is known to have been synced: a segment up to its last mark, a complete
    snapshot as a whole."""
    if records.ends_with(data, records.END):
        return len(data)
    return max(_marks(data, after=-1), default=0)


def replay(storage: Storage, *, identity: str, found: Replayed | None = None) -> Replayed:
    """Read all segments.

    Raises JournalTailDamagedError if synced records in the last segment are damaged, JournalCorruptError if
    anything else is wrong, OSError. A caller that passes an empty `found` can read from it, after such an
    error, everything that came before the damage.
    """
    found = Replayed() if found is None else found
    names = [name for name in storage.names() if name.startswith(_PREFIX)]
    if names and _is_unfinished(storage.read(names[-1]), identity):
        found.unfinished_segment = names.pop()
    for before, after in pairwise(names):
        if segment_number(after) != segment_number(before) + 1:
            missing = segment_name(segment_number(before) + 1)
            raise JournalCorruptError(
                f"journal segment {missing} is missing: {after} does not continue the log of {before}"
            )
    for name in names:
        _replay_segment(found, storage.read(name), identity=identity, name=name, is_last=name == names[-1])
    return found


def _is_unfinished(data: bytes, identity: str) -> bool:
    """Return whether a power failure interrupted the creation of the segment, so that its first write was
    never synced."""
    header = len(records.encode_header(identity))
    if records.is_record(data, 0) or records.is_record(data, header):
        return False
    return _is_unwritten(data, header + _MAX_HARD_STATE_BYTES)


def _is_unwritten(data: bytes, offset: int) -> bool:
    """Return whether there are only zeros from `offset` on. That is most of a new segment, so it has to be
    fast."""
    starts = range(offset, len(data), len(_ZEROS))
    return all(data.startswith(_ZEROS[: len(data) - start], start) for start in starts)


def _replay_segment(found: Replayed, data: bytes, *, identity: str, name: str, is_last: bool) -> None:
    """Add the records of one segment to `found`. Data after the last valid record is an incomplete write if
    it is in the last segment and no mark follows it. Otherwise it is damage, and raises an error."""
    end = last_index = 0
    for record in records.decode_segment(data, identity=identity, name=f"journal segment {name}"):
        end = record.end
        if record.kind == records.ENTRY:
            _replay_entry(found, record, name)
            last_index = max(last_index, record.index)
        elif record.kind == records.HARD_STATE:
            found.term = record.term
            found.voted_for = record.payload.decode() or None
        elif record.kind == records.SYNCED:
            _check_mark(found, record)
        elif record.kind == records.BASE:
            # The log begins here, because a snapshot has everything up to this index.
            found.entries = [Entry(NO_OP, record.index, record.term)]
    found.segments.append(Segment(name, end, last_index))
    if _is_unwritten(data, end):
        return
    if mark := next(_marks(data, after=end), 0):
        kind = JournalTailDamagedError if is_last else JournalCorruptError
        raise kind(
            f"journal segment {name}: offset {end}: the record is damaged; "
            f"all before offset {mark} had been synced"
        )
    if not is_last:
        raise JournalCorruptError(f"journal segment {name}: offset {end}: the record is damaged")
    found.torn = TornTail(name, end, len(data) - end)


def _check_mark(found: Replayed, mark: records.Record) -> None:
    """Take the commit index from a mark. A mark at the beginning of a segment also has the size of the
    previous segment; raise JournalCorruptError if less of it was found."""
    # A mark keeps the commit index in the record's field `term`.
    found.commit_index = max(found.commit_index, mark.term)
    (size,) = _PREVIOUS_SIZE.unpack_from(mark.payload, len(_MARK))
    if size and found.segments and found.segments[-1].size_bytes < size:
        name, end, _ = found.segments[-1]
        raise JournalCorruptError(
            f"journal segment {name}: offset {end}: the record is damaged; the segment had {size} bytes"
        )


def _marks(data: bytes, *, after: int) -> Iterator[int]:
    """Yield the offsets of the marks behind an offset, ascending."""
    at = after
    while (at := data.find(_MARK, at + 1)) >= 0:
        start = at - records.RECORD_BYTES
        record = records.record_at(data, start)
        # An entry's data may contain the same bytes. A real mark has its own offset in `index`.
        if record is not None and record.kind == records.SYNCED and record.index == start:
            yield start


def _replay_entry(found: Replayed, record: records.Record, name: str) -> None:
    entries = found.entries
    if entries:
        position = record.index - entries[0].index
        if position > len(entries):
            raise JournalCorruptError(
                f"journal segment {name}: entry {record.index} does not continue the log"
            )
        # An entry below the first one replaces entries from segments that have been dropped since.
        del entries[max(position, 0) :]
    entries.append(Entry(record.payload, record.index, record.term))
