"""The journal's format on disk: segments of checksummed records.

A segment is one file: a sequence of records, of which the first is the header. Snapshots have the same
format. A record has the fields of `_RECORD`, in little-endian order, followed by its payload. A kind of 0
(space that was reserved and never written) ends the segment.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from typing import NamedTuple, TypeAlias

from h9s.raft.errors import JournalCorruptError

MAGIC = b"H9SJ"
FORMAT_VERSION = 1

#: The kinds of records follow. This one is an entry of the log, with its command as the payload.
ENTRY = 1
#: `term` is the current term. The payload is the id of the replica that this one voted for.
HARD_STATE = 2
_HEADER_KIND = 3
#: The log begins here: a snapshot has everything up to the entry `index` of `term`.
BASE = 4
#: In a snapshot: one part of the state, and the record that ends the file.
PART = 5
END = 6
#: In a snapshot, before the parts: the members. Older versions ignore it.
CONFIGURATION = 7
#: A mark in a journal: everything before this record has been synced. The field `index` has the record's own
#: offset, and the field `term` has the commit index. Older versions ignore this kind and the next one.
SYNCED = 10
#: In a snapshot, right after the header: the file got its name only when it was complete. If such a file has
#: no END record, it is therefore damaged, and not just unfinished.
NAMED_WHEN_WHOLE = 11

#: payload length, CRC-32 of what follows it, kind, index, term
_RECORD = struct.Struct("<IIBQQ")
#: The size of a record without its payload.
RECORD_BYTES = _RECORD.size
#: The fields of a record that its CRC covers besides the payload, and the offset at which they begin.
_CHECKED = struct.Struct("<BQQ")
_CHECKED_OFFSET = 8


#: What records are read from.
Content: TypeAlias = bytes | memoryview


class Record(NamedTuple):
    """A decoded record, and the offset of its end."""

    kind: int
    index: int  # type: ignore[assignment]  # shadows tuple.index, which nobody needs
    term: int
    payload: bytes
    end: int


def encode_record(kind: int, index: int, term: int, payload: bytes) -> bytes:
    """Return a record's bytes."""
    crc = zlib.crc32(payload, zlib.crc32(_CHECKED.pack(kind, index, term)))
    return _RECORD.pack(len(payload), crc, kind, index, term) + payload


def encode_header(identity: str) -> bytes:
    """Return the first bytes of a segment. `identity` names the cluster and the replica that may read it."""
    return encode_record(_HEADER_KIND, FORMAT_VERSION, 0, MAGIC + identity.encode())


def decode_segment(data: Content, *, identity: str, name: str) -> Iterator[Record]:
    """Yield the valid records of a segment, the header first.

    It stops without an error at the end or at the first damaged record. The caller can tell the two apart by
    what follows the last record's `end`.

    Raises JournalCorruptError if the header is not this replica's.
    """
    header = record_at(data, 0)
    if header is None or header.kind != _HEADER_KIND or not header.payload.startswith(MAGIC):
        raise JournalCorruptError(f"{name}: offset 0: the header is damaged")
    if header.index != FORMAT_VERSION:
        raise JournalCorruptError(f"{name}: format {header.index} is not known here")
    owner = header.payload[len(MAGIC) :].decode()
    if owner != identity:
        raise JournalCorruptError(f"{name} belongs to {owner!r}, not to {identity!r}")
    yield header
    offset = header.end
    while (record := record_at(data, offset)) is not None:
        yield record
        offset = record.end


def is_record(data: Content, offset: int) -> bool:
    """Return whether there is a valid record at `offset`."""
    return record_at(data, offset) is not None


def ends_with(data: Content, kind: int) -> bool:
    """Return whether the content ends with a record of this kind without a payload."""
    record = record_at(data, len(data) - _RECORD.size) if len(data) > _RECORD.size else None
    return record is not None and record.kind == kind


def record_at(data: Content, offset: int) -> Record | None:
    """Return the valid record at `offset`, or None."""
    if offset < 0 or offset + _RECORD.size > len(data):
        return None
    length, crc, kind, index, term = _RECORD.unpack_from(data, offset)
    end = offset + _RECORD.size + length
    if kind == 0 or end > len(data):
        return None
    if zlib.crc32(memoryview(data)[offset + _CHECKED_OFFSET : end]) != crc:
        return None
    return Record(kind, index, term, bytes(data[offset + _RECORD.size : end]), end)
