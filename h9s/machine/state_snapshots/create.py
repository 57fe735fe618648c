"""Writes a state snapshot of the cluster with its keys to a file.

The file is written under a temporary name, and renamed when it is whole and on disk. The state passes through
record by record, so its size does not matter. Whatever waits for the disk or computes for long runs in a
thread, because the caller's event loop must go on renewing leases.
"""

from __future__ import annotations

import asyncio
import hashlib
import random
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, contextmanager, suppress
from pathlib import Path

from h9s._pb import backup_pb2
from h9s.apiserver.rpc.join_token_file import load_tokens
from h9s.apiserver.secret_encryption import format_keys, load_keys
from h9s.apiserver.settings import Settings
from h9s.errors import DiskFullError, UsageError, usage_error_from_os
from h9s.files.durable import sync_paths
from h9s.files.state_snapshot import (
    MAGIC,
    StateSnapshotCheck,
    StateSnapshotSummary,
    encode_frame,
    encode_keys,
)
from h9s.machine.state_snapshots.files import unfinished
from h9s.machine.state_snapshots.keys import KeyEncryption
from h9s.machine_parts.layout import Layout
from h9s.pki import read_pem
from h9s.raft.log.disk_space import free_bytes_of

_MIB = 1 << 20


async def create_state_snapshot(
    records: AsyncGenerator[bytes, None],
    path: Path,
    *,
    layout: Layout,
    rng: random.Random,
    free_bytes: Callable[[Path], int] = free_bytes_of,
) -> StateSnapshotSummary:
    """Write this machine's keys and the records of `Client.backup` to `path`, or replace it.

    `rng` must be the system's secure generator, because the encryption of the keys uses it. Raises what the
    records raise, DamagedError, DiskFullError, and UsageError if a file cannot be read or written; `path` is
    then unchanged.
    """
    async with aclosing(records):
        writer = await asyncio.to_thread(_Writer, path, layout=layout, rng=rng, free_bytes=free_bytes)
        try:
            async for record in records:
                await asyncio.to_thread(writer.write, record)
            return await asyncio.to_thread(writer.finish)
        finally:
            writer.close()


class _Writer:
    """Writes an unfinished snapshot. All methods block; OSErrors become UsageErrors."""

    def __init__(
        self, path: Path, *, layout: Layout, rng: random.Random, free_bytes: Callable[[Path], int]
    ) -> None:
        settings = Settings.load(layout.apiserver_config)
        tokens = load_tokens(layout.join_tokens)
        if not tokens.server:
            raise UsageError(
                f"{layout.join_tokens} has no token for servers, with which the keys are encrypted: "
                "add `server: TOKEN`"
            )
        self._keys = _read_keys(settings, worker_token=tokens.worker)
        self._encryption = KeyEncryption(tokens.server, rng=rng)
        self._path = path
        self._unfinished = unfinished(path)
        self._free_bytes = free_bytes
        # With less than its reserve free, the apiserver refuses writes. Leave twice that, because the
        # cluster's own data grows while the snapshot is written.
        self._reserve_bytes = 2 * settings.disk_reserve_bytes
        self._check = StateSnapshotCheck("what the replica sent")
        with self._explained():
            self._unfinished.unlink(missing_ok=True)
            self._unfinished.touch(mode=0o600, exist_ok=False)
            self._file = self._unfinished.open("wb")
            # The keys include the hash of the state, which is known only at the end. Write them with a
            # placeholder of the same length, which `finish` overwrites.
            self._write_keys(bytes(hashlib.sha256().digest_size))
            self._file.write(MAGIC)

    def write(self, record: bytes) -> None:
        """Write the next record."""
        self._check.take(record)
        with self._explained():
            free = self._free_bytes(self._path.parent)
            if free < self._reserve_bytes:
                raise DiskFullError(
                    f"only {free // _MIB} MiB are free in {self._path.parent}, and the cluster needs "
                    f"{self._reserve_bytes // _MIB} MiB: free up space, or choose a directory on another disk"
                )
            self._file.write(encode_frame(record))

    def finish(self) -> StateSnapshotSummary:
        """Complete the file, sync it, and rename it to its final name."""
        summary = self._check.finish()
        with self._explained():
            self._file.seek(0)
            self._write_keys(summary.sha256)
            self._file.flush()
            sync_paths(self._unfinished)
            self._unfinished.replace(self._path)
            sync_paths(self._path.parent)
        return summary

    def close(self) -> None:
        """Remove the file unless it was finished."""
        self._unfinished.unlink(missing_ok=True)
        # After a failed write, closing tries to write the buffered data again, and may fail again.
        with suppress(OSError):
            self._file.close()

    def _write_keys(self, state_sha256: bytes) -> None:
        self._keys.state_sha256 = state_sha256
        self._file.write(encode_keys(self._encryption.encrypt(self._keys)))

    @contextmanager
    def _explained(self) -> Iterator[None]:
        with usage_error_from_os(f"cannot write {self._path}"):
            yield


def _read_keys(settings: Settings, *, worker_token: str) -> backup_pb2.ClusterKeys:
    """Return the keys that an apiserver with these settings uses. Raises UsageError."""
    keys = backup_pb2.ClusterKeys(
        ca_certificate_pem=read_pem(settings.pki.ca),
        ca_key_pem=read_pem(settings.pki.ca_key),
        worker_token=worker_token,
    )
    if settings.secret_keys is not None:
        keys.secret_keys = format_keys(load_keys(settings.secret_keys))
    return keys
