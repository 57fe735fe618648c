"""Snapshot files: checksummed, complete or absent. The newest two are kept.

A file has a header, the parts (the pieces of the saved state) and an end record, in the journal's format. It
gets its name when it is complete and synced, so a file with a damaged record or without its end is an error.

The first version of h9s named its files before it wrote them, and they lack the record `NAMED_WHEN_WHOLE`.
Such a file without an end is an incomplete write, and is removed.

Everything here blocks; call it off the event loop.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import count
from typing import NamedTuple

from h9s.raft.errors import SnapshotCorruptError
from h9s.raft.log import records
from h9s.raft.log.storage import AppendFile, Storage

_KEPT = 2
#: Sync after this many bytes: a long sync would delay those of the journal.
_SYNC_BYTES = 1 << 20
_PREFIX, _SUFFIX = "snapshot-", ".snap"
#: The name of an incomplete file begins with this.
_UNFINISHED = "unfinished-"


class SnapshotInfo(NamedTuple):
    """A snapshot of the state after the entry `last_index` of `last_term`."""

    last_index: int
    last_term: int

    @property
    def name(self) -> str:
        """The name of the snapshot's file. The names sort by index."""
        return f"{_PREFIX}{self.last_index:020d}-{self.last_term:010d}{_SUFFIX}"

    @classmethod
    def of(cls, name: str) -> SnapshotInfo:
        """Return the snapshot whose file has this name."""
        index, term = name.removeprefix(_PREFIX).removesuffix(_SUFFIX).split("-")
        return cls(int(index), int(term))


class SnapshotFiles:
    """The snapshots in one replica's folder. `identity` is written into each file's header. It names the
    cluster and not the replica, because replicas send the files to each other."""

    def __init__(self, storage: Storage, *, identity: str, examine_only: bool = False) -> None:
        """Open the folder, and clean up after interrupted writes. With `examine_only`, nothing in the folder
        is changed."""
        self._storage = storage
        self._identity = identity
        self._numbers = count()
        if not examine_only:
            self._recover()

    def _recover(self) -> None:
        storage = self._storage
        for name in storage.names():
            if name.startswith(_UNFINISHED):
                storage.remove(name)
        for info in self.infos():
            content = storage.map(info.name)
            if _was_cut_short(content):
                storage.remove(info.name)
            else:
                # Reopening syncs the file. It has to be on disk, because the log is going to rely on it.
                storage.reopen(info.name, size_bytes=len(content), preallocate_bytes=0).close()

    def verify(self, *, but: SnapshotInfo | None = None) -> None:
        """Read every snapshot, except `but`. Raises SnapshotCorruptError, JournalCorruptError."""
        for info in self.infos():
            if info != but:
                for _ in self.parts(info):
                    pass

    def infos(self) -> list[SnapshotInfo]:
        """Return all snapshots, oldest first."""
        names = [name for name in self._storage.names() if name.startswith(_PREFIX)]
        return [SnapshotInfo.of(name) for name in names]

    def size_bytes(self) -> int:
        """Return the size of all snapshots. Another thread may remove one meanwhile."""
        total = 0
        for info in self.infos():
            with suppress(FileNotFoundError):
                total += self._storage.size(info.name)
        return total

    def latest(self) -> SnapshotInfo | None:
        """Return the newest snapshot."""
        infos = self.infos()
        return infos[-1] if infos else None

    def write(self, info: SnapshotInfo, parts: Iterable[bytes], *, configuration: bytes = b"") -> None:
        """Write a snapshot. It survives a power failure once this returns. Raises OSError.

        `configuration` lists Raft's members as of the snapshot's last entry. It is empty if the members had
        never been changed.
        """
        self._write(info, self._encoded(parts, configuration))

    def store(self, info: SnapshotInfo, content: memoryview) -> None:
        """Store a file that another replica sent."""
        steps = range(0, len(content), _SYNC_BYTES)
        self._write(info, (content[start : start + _SYNC_BYTES] for start in steps))

    def content(self, info: SnapshotInfo) -> memoryview:
        """Return the content of a snapshot's file, to send it. It stays valid after the file is removed."""
        return self._storage.map(info.name)

    def parts(self, info: SnapshotInfo) -> Iterator[bytes]:
        """Return the parts of a snapshot. Raises SnapshotCorruptError."""
        return self.parts_of(self.content(info), name=info.name)

    def parts_of(self, content: records.Content, *, name: str) -> Iterator[bytes]:
        """Yield the parts in a file's content. Raises SnapshotCorruptError."""
        end = 0
        is_complete = False
        for record in records.decode_segment(content, identity=self._identity, name=f"snapshot {name}"):
            end = record.end
            if record.kind == records.PART:
                yield record.payload
            is_complete = record.kind == records.END
        if not is_complete or end != len(content):
            raise SnapshotCorruptError(f"snapshot {name}: offset {end}: the record is damaged")

    def configuration_of(self, content: records.Content, *, name: str) -> bytes:
        """Return the configuration in a file's content; empty if there is none."""
        for record in records.decode_segment(content, identity=self._identity, name=name):
            if record.kind == records.CONFIGURATION:
                return record.payload
            if record.kind == records.PART:
                break
        return b""

    def remove_old(self) -> None:
        """Remove all snapshots but the newest two."""
        for info in self.infos()[:-_KEPT]:
            self._storage.remove(info.name)

    def _encoded(self, parts: Iterable[bytes], configuration: bytes) -> Iterator[bytes]:
        # The journal's format gives each record an index and a term. Here both are 0, except that the index
        # of a part is its number.
        yield records.encode_header(self._identity)
        yield records.encode_record(records.NAMED_WHEN_WHOLE, 0, 0, b"")
        if configuration:
            yield records.encode_record(records.CONFIGURATION, 0, 0, configuration)
        for number, part in enumerate(parts):
            yield records.encode_record(records.PART, number, 0, part)
        yield records.encode_record(records.END, 0, 0, b"")

    def _write(self, info: SnapshotInfo, pieces: Iterable[records.Content]) -> None:
        # A file with this name is complete, and has the state after the same entry.
        if info.name in self._storage.names():
            return
        unfinished = f"{_UNFINISHED}{next(self._numbers)}-{info.name}"
        file = self._storage.create(unfinished, preallocate_bytes=0)
        try:
            _append(file, pieces)
        except OSError:
            self._storage.remove(unfinished)
            raise
        finally:
            file.close()
        self._storage.rename(unfinished, info.name)


def _append(file: AppendFile, pieces: Iterable[records.Content]) -> None:
    """Write and sync all pieces."""
    unsynced = 0
    for piece in pieces:
        file.append(piece)
        unsynced += len(piece)
        if unsynced >= _SYNC_BYTES:
            file.sync()
            unsynced = 0
    file.sync()


def _was_cut_short(content: records.Content) -> bool:
    """Return whether the file is an incomplete write of the first version."""
    if records.ends_with(content, records.END):
        return False
    header = records.record_at(content, 0)
    second = records.record_at(content, header.end) if header is not None else None
    return second is None or second.kind != records.NAMED_WHEN_WHOLE
