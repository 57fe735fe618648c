"""The SQLite file of an archive: its tables, connections and errors.

Revisions are packed into blocks. An index tells which revisions changed a key.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from h9s.raft.errors import ArchiveDamagedError

_FORMAT = 1
_PAGE_BYTES = 16 << 10
_WRITER_CACHE_KIB = 4096
_READER_CACHE_KIB = 1024
_WAL_BYTES = 16 << 20

_SCHEMA = """
CREATE TABLE about (identity TEXT NOT NULL, first_revision INTEGER NOT NULL);
CREATE TABLE blocks (
    first INTEGER PRIMARY KEY, last INTEGER NOT NULL, time_ms INTEGER NOT NULL, checksum INTEGER NOT NULL,
    data BLOB NOT NULL
);
CREATE TABLE keys (key TEXT NOT NULL, revision INTEGER NOT NULL, PRIMARY KEY (key, revision)) WITHOUT ROWID;
"""


def connect_writer(path: Path) -> sqlite3.Connection:
    """Open or create the file. Call `prepare` before anything is written."""
    return sqlite3.connect(path, isolation_level=None, check_same_thread=False)


def prepare(writer: sqlite3.Connection, *, identity: str) -> None:
    """Create missing tables. `identity` names the cluster. Raises ArchiveDamagedError if the archive is
    another cluster's, or has an unknown format."""
    writer.execute(f"PRAGMA page_size = {_PAGE_BYTES}")
    writer.execute("PRAGMA journal_mode = WAL")
    writer.execute("PRAGMA synchronous = FULL")
    writer.execute(f"PRAGMA cache_size = -{_WRITER_CACHE_KIB}")
    writer.execute(f"PRAGMA journal_size_limit = {_WAL_BYTES}")
    (version,) = writer.execute("PRAGMA user_version").fetchone()
    if version == 0:
        with transaction(writer):
            for statement in _SCHEMA.split(";\n"):
                writer.execute(statement)
            writer.execute("INSERT INTO about VALUES (?, 0)", (identity,))
            writer.execute(f"PRAGMA user_version = {_FORMAT}")
    elif version != _FORMAT:
        raise ArchiveDamagedError(f"its format is {version}; {_FORMAT} is known here")
    (found,) = writer.execute("SELECT max(identity) FROM about").fetchone()
    if found != identity:
        raise ArchiveDamagedError(f"it is the history of cluster {found!r}")


def connect_reader(path: Path) -> sqlite3.Connection:
    """Return a read-only connection for any thread."""
    connection = sqlite3.connect(
        f"{path.absolute().as_uri()}?mode=ro", uri=True, isolation_level=None, check_same_thread=False
    )
    connection.execute(f"PRAGMA cache_size = -{_READER_CACHE_KIB}")
    return connection


@contextmanager
def transaction(writer: sqlite3.Connection) -> Iterator[None]:
    """Commit all statements of the `with` block, or none of them."""
    writer.execute("BEGIN IMMEDIATE")
    try:
        yield
        writer.execute("COMMIT")
    except BaseException:
        if writer.in_transaction:
            writer.execute("ROLLBACK")
        raise


@contextmanager
def translated() -> Iterator[None]:
    """Raise SQLite's disk errors as OSError, and its other errors as ArchiveDamagedError."""
    try:
        yield
    except sqlite3.OperationalError as error:
        raise OSError(f"the history archive: {error}") from error
    except sqlite3.Error as error:
        raise ArchiveDamagedError(f"the history archive: {error}") from error


def bounds(connection: sqlite3.Connection) -> tuple[int, int]:
    """Return the revision after which the archive begins, and its last one."""
    (first,) = connection.execute("SELECT first_revision FROM about").fetchone()
    newest = connection.execute("SELECT last FROM blocks ORDER BY first DESC LIMIT 1").fetchone()
    return first, newest[0] if newest else first


def used_bytes(connection: sqlite3.Connection) -> int:
    """Return how much of the file is in use."""
    pages, free = (
        connection.execute(f"PRAGMA {name}").fetchone()[0] for name in ("page_count", "freelist_count")
    )
    return int(pages - free) * _PAGE_BYTES


def set_aside(path: Path) -> None:
    """Rename a closed archive. The last damaged one is kept, to find out what happened."""
    path.rename(path.with_name(path.name + ".damaged"))
    for suffix in ("-wal", "-shm"):
        path.with_name(path.name + suffix).unlink(missing_ok=True)
