"""The saved logs of a node: one file for each run of a container, and no index.

A file has the length of its header in four bytes, the header, and the lines with their time stamps. Its name
is `NAMESPACE.WORKLOAD.ID`, where the last two are hashes. So the limits can be kept without opening a file,
and a search opens only those of one namespace. Files are not synced; one that a power cut has damaged is
ignored until it expires.
"""

from __future__ import annotations

import hashlib
import logging
import os
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from google.protobuf.message import DecodeError

from h9s._pb.saved_logs_pb2 import SavedLogHeader
from h9s.api.workloads.saved_logs import KEEP_SECONDS, NODE_BYTES
from h9s.files.durable import replacing

logger = logging.getLogger(__name__)

#: Below the howbelet's data directory.
SAVED_LOGS = "saved-logs"
#: Each file counts as at least so many bytes, which limits their number too.
_LEAST_BYTES = 32 * 1024
#: A full folder is reduced to this share of its limit, so that it need not be listed for each new file.
_SHARE_AFTER_PRUNING = 0.9
_LENGTH_BYTES = 4


class StoredFile(NamedTuple):
    """What the folder's listing says about a file. `saved_at` is in seconds since 1970."""

    name: str
    size: int
    saved_at: float


def short_hash(text: str) -> str:
    """Return a name for the text that is safe in paths and URLs."""
    return hashlib.sha256(text.encode()).hexdigest()[:20]


def surplus(files: Sequence[StoredFile], *, limit: int) -> list[StoredFile]:
    """Return the files to delete, so that the rest has at most `limit` bytes.

    The workload that takes the most room loses its oldest log first. So a container that crashes all day does
    not push out the only log of another one.
    """
    by_workload = defaultdict(list)
    for each in sorted(files, key=lambda each: each.saved_at, reverse=True):
        by_workload[each.name.rpartition(".")[0]].append(each)
    # Each file is ranked by the room that its workload takes with this file and all newer ones. The highest
    # ranks are deleted first, and of equal ranks the oldest.
    ranked = []
    for newest_first in by_workload.values():
        taken = 0
        for each in newest_first:
            taken += each.size
            ranked.append((taken, -each.saved_at, each))
    ranked.sort()
    total, doomed = sum(each.size for each in files), []
    while total > limit:
        doomed.append(ranked.pop()[2])
        total -= doomed[-1].size
    return doomed


class SavedLogFolder:
    """The folder with the saved logs of one node. It is for one thread at a time. Its methods block, and may
    raise OSError."""

    def __init__(self, path: Path, *, limit: int = NODE_BYTES) -> None:
        self._path = path
        self._limit = limit
        #: What the files count towards the limit; None until the folder was listed.
        self._total: int | None = None

    def add(self, namespace: str, header: SavedLogHeader, text: bytes, *, now: float) -> None:
        """Store a log. It replaces an earlier copy of the same run."""
        self._path.mkdir(mode=0o700, exist_ok=True)
        workload = header.log.owners[-1] if header.log.owners else header.log.pod
        path = self._path / f"{namespace}.{short_hash(workload)}.{header.log.id}"
        head = header.SerializeToString()
        with replacing(path, sync="nothing") as file:
            size = file.write(len(head).to_bytes(_LENGTH_BYTES) + head + text)
        os.utime(path, (now, now))
        if self._total is not None:
            self._total += max(size, _LEAST_BYTES)
        if self._total is None or self._total > self._limit:
            self.prune(now=now)

    def headers(self, namespace: str) -> Iterator[SavedLogHeader]:
        """Yield the headers of all logs of this namespace, in no order. They may include those of a deleted
        namespace of the same name."""
        for name in self._names():
            if name.partition(".")[0] == namespace and (found := self._read(name, with_text=False)):
                yield found[0]

    def get(self, namespace: str, log_id: str) -> tuple[SavedLogHeader, bytes] | None:
        """Return the header and the lines of one log, or None if there is no such log."""
        for name in self._names():
            if (name.partition(".")[0], name.rpartition(".")[2]) == (namespace, log_id):
                return self._read(name, with_text=True)
        return None

    def prune(self, *, now: float) -> None:
        """Delete the logs that have expired, and those for which there is no room."""
        files = [self._stored(name) for name in self._names()]
        kept = {each for each in files if now - each.saved_at < KEEP_SECONDS}
        if sum(each.size for each in kept) > self._limit:
            kept -= set(surplus(list(kept), limit=int(self._limit * _SHARE_AFTER_PRUNING)))
        for each in set(files) - kept:
            (self._path / each.name).unlink(missing_ok=True)
        self._total = sum(each.size for each in kept)

    def clear(self, spared: Collection[str] = ()) -> int:
        """Delete all logs except those of the pods with these UIDs, and return how many were deleted."""

        def is_spared(name: str) -> bool:
            found = self._read(name, with_text=False) if spared else None
            return found is not None and found[0].log.pod_uid in spared

        names = [name for name in self._names() if not is_spared(name)]
        for name in names:
            (self._path / name).unlink(missing_ok=True)
        self._total = None
        return len(names)

    def _names(self) -> list[str]:
        try:
            return os.listdir(self._path)
        except FileNotFoundError:
            return []

    def _stored(self, name: str) -> StoredFile:
        found = (self._path / name).stat()
        return StoredFile(name, max(found.st_size, _LEAST_BYTES), found.st_mtime)

    def _read(self, name: str, *, with_text: bool) -> tuple[SavedLogHeader, bytes] | None:
        """Return a file's header and lines, or None if it is damaged. The lines are b"" unless `with_text`
        is set."""
        with (self._path / name).open("rb") as file:
            length = min(int.from_bytes(file.read(_LENGTH_BYTES)), os.fstat(file.fileno()).st_size)
            try:
                header = SavedLogHeader.FromString(file.read(length))
            except DecodeError:
                header = SavedLogHeader()
            if not (header.log.id and header.HasField("pod_created")):
                logger.warning("ignoring the saved log %s, which is damaged", name)
                return None
            return header, file.read() if with_text else b""
