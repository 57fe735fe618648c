"""How an archive stores revisions: packed into blocks, each of which is one row of an SQLite table. Pure.

A block has four parts: a header, the names of the authors, nine numbers for each change, and then the key,
the value and the previous value of each change.

Every replica writes every revision, so blocks must be cheap to write. A revision of 256 bytes to 1 KiB takes
6 to 9 µs, and 0.6 to 2 KiB on disk, because the previous value is stored too. A reader can decode some
revisions of a block and skip the others.
"""

from __future__ import annotations

import struct
import sys
import zlib
from array import array
from collections.abc import Container, Iterator, Sequence
from itertools import groupby

from h9s.raft.errors import ArchiveDamagedError
from h9s.store.history import size_of
from h9s.store.model import Change, KeyValue, RevisionRecord

#: The number of changes, the size of the authors' names, and whether the rest is compressed.
_HEADER = struct.Struct("<IIB")
#: For each change: revision, time, the author's position among the names, create_revision (0: deleted), the
#: previous value's create_revision and mod_revision (0: none), and the sizes of the key and the two values.
_NUMBERS_PER_CHANGE = 9
_NUMBER_BYTES = 8
#: What is stored in place of a value that does not exist. Its revisions of 0 say so.
_NONE = KeyValue("", b"", 0, 0)


def encode(records: Sequence[RevisionRecord], *, compress: bool) -> bytes:
    """Pack whole revisions into a block."""
    authors: dict[str, int] = {}
    numbers: list[int] = []
    pieces: list[bytes] = []
    for revision, time_ms, changes, author in records:
        who = authors.setdefault(author, len(authors))
        for key, _, current, previous in changes:
            name = key.encode()
            _, value, created, _ = current or _NONE
            _, before, old_created, old_revision = previous or _NONE
            numbers += (
                revision, time_ms, who, created, old_created, old_revision, len(name), len(value), len(before)
            )  # fmt: skip
            pieces += (name, value, before)
    names = "\n".join(authors).encode()
    body = b"".join((names, _little_endian(array("q", numbers)).tobytes(), *pieces))
    header = _HEADER.pack(len(numbers) // _NUMBERS_PER_CHANGE, len(names), compress)
    return header + (zlib.compress(body, 1) if compress else body)


def decode(block: bytes, *, revisions: Container[int] | None = None) -> Iterator[RevisionRecord]:
    """Yield the revisions in a block, ascending; only `revisions` if given. Raises ValueError if it is
    damaged."""
    for (revision, time_ms, author), changes in groupby(_changes_in(block, revisions), key=_revision_of):
        yield RevisionRecord(revision, time_ms, tuple(change for change, _, _ in changes), author)


def _revision_of(decoded: tuple[Change, int, str]) -> tuple[int, int, str]:
    """Return the number, the time and the author of the revision of an item of `_changes_in`."""
    change, time_ms, author = decoded
    return change.revision, time_ms, author


def _changes_in(block: bytes, revisions: Container[int] | None) -> Iterator[tuple[Change, int, str]]:
    """Yield each change in a block, with the time and the author of its revision."""
    try:
        count, names_bytes, is_compressed = _HEADER.unpack_from(block)
        body = block[_HEADER.size :]
        if is_compressed:
            body = zlib.decompress(body)
    except (struct.error, zlib.error) as error:
        raise ValueError(f"the block is damaged: {error}") from error
    authors = body[:names_bytes].decode().split("\n")
    offset = names_bytes + count * _NUMBERS_PER_CHANGE * _NUMBER_BYTES
    numbers = array("q")
    numbers.frombytes(body[names_bytes:offset])
    _little_endian(numbers)
    for first in range(0, count * _NUMBERS_PER_CHANGE, _NUMBERS_PER_CHANGE):
        of_change = numbers[first : first + _NUMBERS_PER_CHANGE]
        revision, time_ms, who, created, old_created, old_revision, *sizes = of_change
        start, offset = offset, offset + sum(sizes)
        if revisions is not None and revision not in revisions:
            continue
        value_at = start + sizes[0]
        before_at = value_at + sizes[1]
        key = body[start:value_at].decode()
        current = KeyValue(key, body[value_at:before_at], created, revision) if created else None
        previous = KeyValue(key, body[before_at:offset], old_created, old_revision) if old_revision else None
        yield Change(key, revision, current, previous), time_ms, authors[who]
    if offset != len(body):
        raise ValueError("the block is damaged: its length is wrong")


def _little_endian(numbers: array[int]) -> array[int]:
    """Convert between the machine's byte order and little-endian, in place."""
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers


#: A row of the SQLite table: the first and last revision of a block, its earliest time in milliseconds, its
#: checksum, and the block itself.
Row = tuple[int, int, int, int, bytes]

_BLOCK_BYTES = 128 << 10
#: With more revisions than this at once there is no time to compress.
_COMPRESSED_REVISIONS = 2000


def rows_of(records: Sequence[RevisionRecord]) -> list[Row]:
    """Return the rows that store these consecutive revisions, one row for each block."""
    compress = len(records) <= _COMPRESSED_REVISIONS
    return [row_of(block, compress=compress) for block in _blocks(records)]


def row_of(records: Sequence[RevisionRecord], *, compress: bool = True) -> Row:
    """Return one row that stores all these revisions."""
    data = encode(records, compress=compress)
    earliest_ms = min(record.time_ms for record in records)
    return records[0].revision, records[-1].revision, earliest_ms, zlib.crc32(data), data


def records_of(data: bytes, checksum: int, revisions: set[int] | None = None) -> Iterator[RevisionRecord]:
    """Yield the revisions in a row's block; only `revisions` if given. Raises ArchiveDamagedError."""
    if zlib.crc32(data) != checksum:
        raise ArchiveDamagedError("a block's checksum is wrong")
    try:
        yield from decode(data, revisions=revisions)
    except ValueError as error:
        raise ArchiveDamagedError(str(error)) from error


def _blocks(records: Sequence[RevisionRecord]) -> Iterator[Sequence[RevisionRecord]]:
    start, size = 0, 0
    for position, record in enumerate(records):
        size += size_of(record)
        if size >= _BLOCK_BYTES:
            yield records[start : position + 1]
            start, size = position + 1, 0
    if start < len(records):
        yield records[start:]
