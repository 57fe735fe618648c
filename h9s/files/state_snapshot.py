"""A state snapshot as a file: written by howbectl and `h9s`, read by `howbe-apiserver restore` and `verify`.
No I/O but on files that are handed in.

`H9SBACKUP1`, a newline, then records: length and CRC-32 (little-endian, 32 bits each), and a serialized
BackupRecord. The first is the header; the last is the trailer, which counts and hashes what is before it,
so that a file which was cut off, or put together from two, is noticed.

A snapshot of a server machine has the cluster's keys before that: `H9SSERVER1`, a newline, and one record, a
serialized EncryptedKeys (see `h9s.machine.state_snapshots.keys`).
"""

from __future__ import annotations

import hashlib
import struct
import zlib
from collections.abc import Iterator
from typing import IO, NamedTuple

from google.protobuf.message import DecodeError

from h9s._pb import backup_pb2
from h9s.errors import DamagedError, UnsupportedError

FORMAT_VERSION = 1
KEYS_FORMAT_VERSION = 1
MAGIC = b"H9SBACKUP1\n"
#: This has the same length as `MAGIC`.
MAGIC_WITH_KEYS = b"H9SSERVER1\n"

_FRAME = struct.Struct("<II")
_MAX_RECORD_BYTES = 64 << 20


class StateSnapshotSummary(NamedTuple):
    """What a whole snapshot holds."""

    header: backup_pb2.BackupHeader
    objects: int
    #: How many request ids are remembered in it, with which the cluster recognizes retries.
    requests: int
    size_bytes: int
    #: The hash of all records but the last.
    sha256: bytes
    #: Whether the cluster's keys stand before the state.
    has_keys: bool = False


class StateSnapshotCheck:
    """A check that follows a snapshot record by record.

    Every method raises DamagedError where the snapshot is not whole, and UnsupportedError for a format that
    this version does not know. These errors call the snapshot `name`.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._digest = hashlib.sha256()
        self._header: backup_pb2.BackupHeader | None = None
        self._objects = self._requests = 0
        self._sha256 = b""
        self.size_bytes = len(MAGIC)

    def take(self, data: bytes) -> backup_pb2.BackupRecord:
        """Check the next record, and return it decoded."""
        try:
            record = backup_pb2.BackupRecord.FromString(data)
        except DecodeError as error:
            raise self._problem(str(error)) from error
        kind = record.WhichOneof("body")
        is_after_trailer = bool(self._sha256)
        is_first = self._header is None
        # The first record must be the header, and no other may be one.
        if is_after_trailer or is_first != (kind == "header"):
            raise self._problem("its records are not in order")
        if record.HasField("header"):
            self._take_header(record.header)
        elif record.HasField("part"):
            self._objects += len(record.part.items)
            self._requests += len(record.part.requests)
        elif record.HasField("trailer"):
            self._take_trailer(record.trailer)
        self._digest.update(data)
        self.size_bytes += _FRAME.size + len(data)
        return record

    def finish(self) -> StateSnapshotSummary:
        """Check that the last record has come, and return the summary."""
        if self._header is None or not self._sha256:
            raise self._problem("it ends too early")
        return StateSnapshotSummary(
            self._header, self._objects, self._requests, self.size_bytes, self._sha256
        )

    def _take_header(self, header: backup_pb2.BackupHeader) -> None:
        if header.format_version != FORMAT_VERSION:
            raise UnsupportedError(
                f"{self._name} has format {header.format_version}; this version supports {FORMAT_VERSION}"
            )
        self._header = header

    def _take_trailer(self, trailer: backup_pb2.BackupTrailer) -> None:
        told = (trailer.items, trailer.requests, trailer.sha256)
        if told != (self._objects, self._requests, self._digest.digest()):
            raise self._problem("it does not hold what its end says it does")
        self._sha256 = trailer.sha256

    def _problem(self, what: str) -> DamagedError:
        return DamagedError(
            f"{self._name} is not a complete state snapshot: offset {self.size_bytes}: {what}"
        )


def encode_frame(record: bytes) -> bytes:
    """Return a record as it is in the file."""
    return _FRAME.pack(len(record), zlib.crc32(record)) + record


def encode_keys(keys: backup_pb2.EncryptedKeys) -> bytes:
    """Return what a snapshot with keys begins with; `MAGIC` and the records follow."""
    return MAGIC_WITH_KEYS + encode_frame(keys.SerializeToString())


def read_keys(file: IO[bytes], *, name: str) -> backup_pb2.EncryptedKeys | None:
    """Read what comes before a snapshot's header record. Return its keys, or None if it has none.

    Raises DamagedError, UnsupportedError, OSError.
    """
    magic = file.read(len(MAGIC))
    if magic == MAGIC:
        return None
    if magic != MAGIC_WITH_KEYS:
        raise DamagedError(f"{name} is not an h9s state snapshot")
    data = _read_frame(file, name=name, offset=len(magic))
    if data is None:
        raise DamagedError(f"{name} ends before the keys")
    try:
        keys = backup_pb2.EncryptedKeys.FromString(data)
    except DecodeError as error:
        raise DamagedError(f"{name}: the keys are damaged: {error}") from error
    if keys.format_version != KEYS_FORMAT_VERSION:
        raise UnsupportedError(
            f"{name} has keys of format {keys.format_version}; this version supports {KEYS_FORMAT_VERSION}"
        )
    if file.read(len(MAGIC)) != MAGIC:
        raise DamagedError(f"{name}: no state follows the keys")
    return keys


class StateSnapshotReader:
    """A file's records, verified. Iterating raises DamagedError, UnsupportedError, OSError."""

    def __init__(self, file: IO[bytes], *, name: str) -> None:
        self._file = file
        self._name = name
        self._check = StateSnapshotCheck(name)
        self._has_keys = False

    def __iter__(self) -> Iterator[backup_pb2.BackupRecord]:
        file, name, check = self._file, self._name, self._check
        keys = read_keys(file, name=name)
        if keys is not None:
            self._has_keys = True
            check.size_bytes += len(encode_keys(keys))
        while (data := _read_frame(file, name=name, offset=check.size_bytes)) is not None:
            yield check.take(data)
        check.finish()

    @property
    def summary(self) -> StateSnapshotSummary:
        """The summary of the snapshot, once all of it was read."""
        return self._check.finish()._replace(has_keys=self._has_keys)


def _read_frame(file: IO[bytes], *, name: str, offset: int) -> bytes | None:
    """Return the next record; None at the end of the file."""
    frame = file.read(_FRAME.size)
    if not frame:
        return None
    if len(frame) < _FRAME.size:
        raise DamagedError(f"{name}: offset {offset}: the file is truncated")
    length, crc = _FRAME.unpack(frame)
    data = file.read(length) if length <= _MAX_RECORD_BYTES else b""
    if len(data) != length or zlib.crc32(data) != crc:
        raise DamagedError(f"{name}: offset {offset}: the record is damaged")
    return data
