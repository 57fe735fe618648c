"""Reads revisions from an archive, over one connection with a consistent view of it.

There are few long statements instead of many short ones, because each has to wait for the interpreter's lock
when it ends. Reading one object as it was 200,000 revisions ago takes 3 ms, and reading 5,000 objects takes
1.3 s (2 cores, 274 MB).

The table `blocks` holds the revisions, packed into blocks. The table `keys` is the index, which says which
revisions changed a key. A *span* `(after, up_to)` is the revisions above `after`, up to and including
`up_to`. A `limit` of 0 means no limit.

Functions raise ArchiveDamagedError.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterator, Sequence
from typing import Any

from h9s.raft.errors import ArchiveDamagedError
from h9s.raft.history.archive_file import bounds
from h9s.raft.history.blocks import records_of
from h9s.store.history_view import covered
from h9s.store.model import KeyRange, KeyValue, RevisionRecord

#: A span of up to this many revisions is read block by block, without the index of keys.
_NEAR = 1000

_BLOCK_OF_TIME = "SELECT data, checksum FROM blocks WHERE time_ms <= ? ORDER BY first DESC LIMIT 1"
_FIRST_CHANGES = """
SELECT DISTINCT revision FROM (
    SELECT min(revision) AS revision FROM keys
    WHERE key >= ? AND key < ? AND revision > ? AND revision <= ? GROUP BY key
) ORDER BY revision
"""
_CHANGES = """
SELECT DISTINCT revision FROM keys
WHERE key >= ? AND key < ? AND revision > ? AND revision <= ? ORDER BY revision {order} LIMIT ?
"""


def values_before(
    connection: sqlite3.Connection, keys: KeyRange, *, after: int, up_to: int
) -> dict[str, KeyValue | None]:
    """Answer `ArchiveReader.values_before`."""
    found: dict[str, KeyValue | None] = {}
    revisions = _select_revisions(connection, _FIRST_CHANGES, (*keys, after, up_to))
    for record in _whole_records(connection, revisions):
        for change in record.changes:
            if keys.covers(change.key):
                found.setdefault(change.key, change.previous)
    return found


def records(
    connection: sqlite3.Connection, keys: KeyRange, *, after: int, up_to: int, limit: int, newest_first: bool
) -> list[RevisionRecord]:
    """Answer `ArchiveReader.records`."""
    spans = [(after, up_to)]
    if not keys.is_single and up_to - after > _NEAR:
        # Read the nearest revisions first. If they fill the limit, the index is not needed.
        middle = up_to - _NEAR if newest_first else after + _NEAR
        spans = [(after, middle), (middle, up_to)]
    if newest_first:
        spans.reverse()
    found: list[RevisionRecord] = []
    for span in spans:
        if limit and len(found) == limit:
            break
        room = limit - len(found) if limit else 0
        part = _span(connection, keys, span, room, newest_first=newest_first)
        found += reversed(part) if newest_first else part
    return found


def revision_at(connection: sqlite3.Connection, time_ms: int) -> int:
    """Answer `ArchiveReader.revision_at`."""
    # Times may go back, so a binary search is not possible. But most requests are for recent times.
    row = connection.execute(_BLOCK_OF_TIME, (time_ms,)).fetchone()
    if row is None:
        before, _ = bounds(connection)
        return before
    return max(record.revision for record in records_of(*row) if record.time_ms <= time_ms)


def _span(
    connection: sqlite3.Connection, keys: KeyRange, span: tuple[int, int], limit: int, *, newest_first: bool
) -> list[RevisionRecord]:
    """Return the first (or newest) revisions in `span` that changed some of `keys`, ascending."""
    after, up_to = span
    if keys.is_single or up_to - after > _NEAR:
        # For SQLite, a LIMIT of -1 means no limit.
        statement = _CHANGES.format(order="DESC" if newest_first else "ASC")
        revisions = _select_revisions(connection, statement, (*keys, after, up_to, limit or -1))
    else:
        # The index is sorted by key. For few revisions of many keys it is slower than reading them all.
        revisions = list(range(after + 1, up_to + 1))
    found: list[RevisionRecord] = []
    for record in _whole_records(connection, revisions):
        changes = covered(record.changes, keys)
        if changes:
            found.append(record._replace(changes=changes))
            if len(found) == limit and not newest_first:
                break
    return found[-limit:] if limit else found


def _select_revisions(
    connection: sqlite3.Connection, statement: str, arguments: tuple[object, ...]
) -> list[int]:
    """Return the sorted revisions that the statement selects. They are fetched as one row, because each row
    would wait for the interpreter's lock."""
    gathered = f"SELECT json_group_array(revision) FROM ({statement})"
    (found,) = connection.execute(gathered, arguments).fetchone()
    numbers: list[int] = json.loads(found)
    numbers.sort()
    return numbers


def _block(connection: sqlite3.Connection, revision: int, columns: str) -> tuple[Any, ...]:
    """Return these columns of the block that has the revision. Raises ArchiveDamagedError if no block has
    it."""
    statement = f"SELECT {columns}, last >= ? FROM blocks WHERE first <= ? ORDER BY first DESC LIMIT 1"
    row: tuple[Any, ...] | None = connection.execute(statement, (revision, revision)).fetchone()
    if row is None or not row[-1]:
        raise ArchiveDamagedError(f"revision {revision} is missing")
    return row[:-1]


def _whole_records(connection: sqlite3.Connection, revisions: Sequence[int]) -> Iterator[RevisionRecord]:
    """Yield these revisions, which must be ascending, with all their changes. Each block is read once."""
    wanted = set(revisions)
    last = 0
    for revision in revisions:
        if revision <= last:
            continue
        last, data, checksum = _block(connection, revision, "last, data, checksum")
        yield from records_of(data, checksum, wanted)
