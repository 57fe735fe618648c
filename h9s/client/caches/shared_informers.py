"""Informers for several kinds that the parts of a process share, with a checkpoint on disk.

A daemon that starts while the control plane is unavailable restores the checkpoint and works with what the
last process knew. Handlers see one sequence of changes, whether an object comes from the checkpoint or the
apiservers.
"""

from __future__ import annotations

import asyncio
import logging
import struct
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NoReturn

from google.protobuf import any_pb2
from google.protobuf.message import DecodeError

from h9s.api.kinds import ApiObject, M
from h9s.api.objects import from_any, to_any
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.errors import H9sError, UsageError
from h9s.files.checkpoint import Checkpoint

logger = logging.getLogger(__name__)

#: The start of a record in a checkpoint: the length of the content, and its CRC-32.
_HEADER = struct.Struct(">II")


class CheckpointFile(Checkpoint[list[ApiObject]]):
    """A file that holds a checkpoint of objects."""

    def __init__(self, path: Path) -> None:
        """Create the file's directory. Raises UsageError if it cannot be used."""
        super().__init__(path, self.decode, self.encode)
        try:
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        except OSError as error:
            raise UsageError(f"cannot use the data directory {path.parent}: {error}") from error

    def encode(self, objects: Iterable[ApiObject]) -> bytes:
        """Return a record for each object: the length (4 bytes), the CRC-32 of the content, and the content,
        a serialized `google.protobuf.Any`."""
        contents = (to_any(obj).SerializeToString(deterministic=True) for obj in objects)
        return b"".join(_HEADER.pack(len(content), zlib.crc32(content)) + content for content in contents)

    def decode(self, data: bytes) -> list[ApiObject]:
        """Return the objects up to the first damaged record.

        The first list from the apiservers brings the rest.
        """
        found, offset = [], 0
        try:
            while offset < len(data):
                start = offset + _HEADER.size
                length, checksum = _HEADER.unpack_from(data, offset)
                content = data[start : start + length]
                if zlib.crc32(content) != checksum:
                    raise DecodeError("wrong checksum")
                found.append(from_any(any_pb2.Any.FromString(content)))
                offset = start + length
        except (struct.error, DecodeError, H9sError) as error:
            logger.warning("%s is damaged from byte %d on: %s", self.path, offset, error)
        return found


class SharedInformers:
    """One informer for each kind, in all namespaces."""

    def __init__(
        self,
        client: Client,
        classes: Iterable[type[Any]],
        *,
        checkpoint: CheckpointFile | None = None,
        reduce: Callable[[Any], ApiObject] = lambda obj: obj,
        save_seconds: float = 5.0,
    ) -> None:
        """Make an informer for each class.

        `reduce` returns the part of an object to store. The checkpoint is saved at most once in
        `save_seconds`.
        """
        #: Set when every informer has synced.
        self.synced = asyncio.Event()
        self._informers: dict[type[Any], Informer[Any]] = {cls: Informer(client, cls) for cls in classes}
        self._checkpoint = checkpoint
        self._reduce = reduce
        self._save_seconds = save_seconds
        self._unsaved = asyncio.Event()

    def of(self, cls: type[M]) -> Informer[M]:
        """Return the informer of a kind."""
        return self._informers[cls]

    @property
    def has_synced(self) -> bool:
        """Whether every informer has synced."""
        return self.synced.is_set()

    def restore(self, objects: Iterable[ApiObject]) -> None:
        """Start with the objects of a checkpoint, before `run`; see `Informer.restore`."""
        for obj in objects:
            if (informer := self._informers.get(type(obj))) is not None:
                informer.restore([obj])

    def save_soon(self) -> None:
        """Mark the checkpoint as outdated. Handlers call this for the changes that matter after a restart."""
        self._unsaved.set()

    async def run(self) -> NoReturn:
        """Keep all objects current until cancelled, however long the apiservers are unavailable.

        Raises errors that a retry would not fix (ForbiddenError).
        """
        async with asyncio.TaskGroup() as group:
            for cls, informer in self._informers.items():
                group.create_task(informer.run(), name=f"informer {cls.__name__}")
            group.create_task(self._await_sync(), name="informers' first lists")
            if self._checkpoint is not None:
                group.create_task(self._keep_saving(self._checkpoint), name="checkpoint")
        raise AssertionError("informers do not end")

    async def _await_sync(self) -> None:
        for informer in self._informers.values():
            await informer.synced.wait()
        self.synced.set()

    async def _keep_saving(self, checkpoint: CheckpointFile) -> NoReturn:
        """Save changes until cancelled, and then once more: the next process may find no apiserver."""
        try:
            while True:
                await self.synced.wait()
                await self._unsaved.wait()
                await asyncio.sleep(self._save_seconds)
                self._unsaved.clear()
                saving = asyncio.create_task(
                    asyncio.to_thread(self._save, checkpoint, self._all_objects()), name="save"
                )
                try:
                    await asyncio.shield(saving)
                finally:
                    # Cancelling does not stop the thread. Wait for it, so that nothing is written after
                    # `run` has ended.
                    await saving
        finally:
            if self._unsaved.is_set() and self.has_synced:
                self._save(checkpoint, self._all_objects())

    def _all_objects(self) -> list[Any]:
        return [obj for informer in self._informers.values() for obj in informer.items()]

    def _save(self, checkpoint: CheckpointFile, objects: Iterable[Any]) -> None:
        checkpoint.try_save(map(self._reduce, objects), "the checkpoint")
