"""The archive: an SQLite file with the revisions that are no longer in memory.

It can be deleted at any time; then this replica lacks old revisions. What has been appended survives a power
failure. Everything here blocks; call it off the event loop. One thread at a time may write, any number may
read.

The archive holds the revisions `first_revision < r <= last_revision`. Each row of the table `blocks` packs
consecutive revisions, from `first` to `last`. The table `keys` says which revisions changed each key.
"""

from __future__ import annotations

import json
import logging
import sqlite3
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import takewhile
from pathlib import Path
from typing import Protocol

from h9s.errors import HistoryNotHeldError
from h9s.raft.errors import ArchiveDamagedError
from h9s.raft.history import archive_queries
from h9s.raft.history.archive_file import (
    bounds,
    connect_reader,
    connect_writer,
    prepare,
    set_aside,
    transaction,
    translated,
    used_bytes,
)
from h9s.raft.history.blocks import records_of, row_of, rows_of
from h9s.store.history_view import ArchiveReader, require_held
from h9s.store.model import KeyRange, KeyValue, RevisionRecord

log = logging.getLogger(__name__)

#: `prune` does nothing until it can drop at least 1 / `_LEAST_PRUNED_PART` of the revisions.
_LEAST_PRUNED_PART = 16
_INSERT_BLOCK = "INSERT INTO blocks VALUES (?, ?, ?, ?, ?)"
#: Inserts the keys from a JSON list of "revision key".
_INSERT_KEYS = """
INSERT OR IGNORE INTO keys
SELECT substr(value, instr(value, ' ') + 1), CAST(value AS INTEGER) FROM json_each(?) ORDER BY 1, 2
"""


class HistoryArchive(ArchiveReader, Protocol):
    """An archive that can be written. Methods raise OSError if the disk fails, ArchiveDamagedError if the
    archive cannot be used any more."""

    @property
    def size_bytes(self) -> int:
        """The approximate disk space that the archive takes."""
        ...

    @property
    def is_damaged(self) -> bool:
        """Whether a part of the archive could not be read, so that the archive has to be replaced."""
        ...

    def append(self, records: Sequence[RevisionRecord]) -> None:
        """Add revisions. They survive a power failure once this returns. If they do not follow the last one,
        everything before them is dropped."""
        ...

    def cut_after(self, revision: int) -> None:
        """Drop what is above `revision`."""
        ...

    def prune(self, revision: int) -> None:
        """Drop what is not above `revision`. Some of it may stay until later."""
        ...

    def close(self) -> None:
        """Close the files."""
        ...

    def set_aside(self) -> None:
        """Close the archive, and rename its files so that a new one can begin."""
        ...


class SqliteArchive:
    """A `HistoryArchive` in an SQLite file. `identity` names the cluster whose history it is."""

    def __init__(self, path: Path, *, identity: str) -> None:
        self._path = path
        path.parent.mkdir(parents=True, exist_ok=True)
        self._writing = threading.Lock()
        #: The connections for reading that no thread uses at the moment.
        self._readers: list[sqlite3.Connection] = []
        self._is_closed = False
        self.first_revision = self.last_revision = self.size_bytes = 0
        #: Whether something in it could not be read, so that it has to be replaced.
        self.is_damaged = False
        with translated():
            self._writer = connect_writer(path)
            try:
                prepare(self._writer, identity=identity)
                self._read_bounds()
                self._measure()
            except BaseException:
                self._writer.close()
                raise

    @classmethod
    def open(cls, path: Path, *, identity: str) -> SqliteArchive:
        """Open or create an archive. A damaged one is renamed and replaced. Raises OSError."""
        try:
            return cls(path, identity=identity)
        except ArchiveDamagedError as error:
            log.warning("the archive %s is set aside, older revisions cannot be read here: %s", path, error)
            set_aside(path)
            return cls(path, identity=identity)

    def _read_bounds(self) -> None:
        self.first_revision, self.last_revision = bounds(self._writer)

    def close(self) -> None:
        self._is_closed = True
        with self._writing:
            self._writer.close()
        while self._readers:
            self._readers.pop().close()

    def set_aside(self) -> None:
        self.close()
        set_aside(self._path)

    # --- writing -----------------------------------------------------------------------------

    def append(self, records: Sequence[RevisionRecord]) -> None:
        if not records:
            return
        rows = rows_of(records)
        keys = [f"{record.revision} {change.key}" for record in records for change in record.changes]
        with translated(), self._transaction():
            if records[0].revision != self.last_revision + 1:
                self._clear(records[0].revision - 1)
            self._writer.executemany(_INSERT_BLOCK, rows)
            self._writer.execute(_INSERT_KEYS, (json.dumps(keys),))
        self.last_revision = records[-1].revision
        self._measure()

    def cut_after(self, revision: int) -> None:
        if revision >= self.last_revision:
            return
        with translated(), self._transaction():
            if revision < self.first_revision:
                self._clear(revision)
            else:
                kept = self._part_of_block_up_to(revision)
                self._writer.execute("DELETE FROM blocks WHERE last > ?", (revision,))
                self._writer.execute("DELETE FROM keys WHERE revision > ?", (revision,))
                if kept:
                    self._writer.execute(_INSERT_BLOCK, row_of(kept))
        self.last_revision = revision
        self._measure()

    def prune(self, revision: int) -> None:
        """Drop the whole blocks up to `revision`, but only if there is much to drop."""
        held = self.last_revision - self.first_revision
        pruned = revision - self.first_revision
        if pruned <= 0 or pruned * _LEAST_PRUNED_PART < held:
            return
        with translated(), self._transaction():
            (last_dropped,) = self._writer.execute(
                "SELECT max(last) FROM blocks WHERE last <= ?", (revision,)
            ).fetchone()
            if last_dropped is None:
                return
            self._writer.execute("DELETE FROM blocks WHERE first <= ?", (last_dropped,))
            self._writer.execute("DELETE FROM keys WHERE revision <= ?", (last_dropped,))
            self._writer.execute("UPDATE about SET first_revision = ?", (last_dropped,))
            self.first_revision = last_dropped
        self._measure()

    def _clear(self, revision: int) -> None:
        """Drop everything, and let the archive begin after `revision`."""
        self._writer.execute("DELETE FROM blocks")
        self._writer.execute("DELETE FROM keys")
        self._writer.execute("UPDATE about SET first_revision = ?", (revision,))
        self.first_revision = self.last_revision = revision

    def _part_of_block_up_to(self, revision: int) -> list[RevisionRecord]:
        """Return the revisions up to `revision` in the block that a cut after it would divide, if any."""
        found = self._writer.execute(
            "SELECT data, checksum FROM blocks WHERE first <= ? AND last > ?", (revision, revision)
        ).fetchone()
        if found is None:
            return []
        return list(takewhile(lambda record: record.revision <= revision, records_of(*found)))

    def _measure(self) -> None:
        with translated():
            self.size_bytes = used_bytes(self._writer)

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._writing:
            try:
                with transaction(self._writer):
                    yield
            except BaseException:
                # The body of the `with` may have changed the bounds in memory, and the file was rolled back.
                self._read_bounds()
                raise

    # --- reading -----------------------------------------------------------------------------

    def values_before(self, keys: KeyRange, *, after: int, up_to: int) -> dict[str, KeyValue | None]:
        with self._reading(after, up_to) as connection:
            return archive_queries.values_before(connection, keys, after=after, up_to=up_to)

    def records(
        self, keys: KeyRange, *, after: int, up_to: int, limit: int = 0, newest_first: bool = False
    ) -> list[RevisionRecord]:
        with self._reading(after, up_to) as connection:
            return archive_queries.records(
                connection, keys, after=after, up_to=up_to, limit=limit, newest_first=newest_first
            )

    def revision_at(self, time_ms: int) -> int:
        with self._reading(0, 0, checked=False) as connection:
            return archive_queries.revision_at(connection, time_ms)

    @contextmanager
    def _reading(self, after: int, up_to: int, *, checked: bool = True) -> Iterator[sqlite3.Connection]:
        """Yield a connection with a consistent view of the archive. If `checked`, raise HistoryNotHeldError
        unless the archive holds the revisions `after < r <= up_to`."""
        try:
            with translated():
                connection = self._readers.pop() if self._readers else connect_reader(self._path)
                try:
                    connection.execute("BEGIN")
                    if checked:
                        first, last = bounds(connection)
                        require_held(after, up_to, first=first, last=last)
                    yield connection
                finally:
                    if connection.in_transaction:
                        connection.execute("ROLLBACK")
                    if self._is_closed:
                        connection.close()
                    else:
                        self._readers.append(connection)
        except (ArchiveDamagedError, OSError) as error:
            self.is_damaged = self.is_damaged or isinstance(error, ArchiveDamagedError)
            raise HistoryNotHeldError(
                f"this replica cannot read its archive of old revisions: {error}"
            ) from error
