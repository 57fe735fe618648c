"""Carries out `stack_volumes.ARCHIVE`, the command that copies files from and into volumes, through the
engine.

The engine packs and unpacks inside the container's root, so no link in an archive or a volume leads to the
machine's files.
"""

from __future__ import annotations

import asyncio
import logging
import os
import posixpath
from collections.abc import AsyncGenerator, AsyncIterator, Generator
from contextlib import aclosing, asynccontextmanager
from typing import Any

from h9s.api.stacks.stack_volumes import END_OF_NAMES, LIST, PACK
from h9s.concurrency.threads import steps_in_thread
from h9s.kubelet.docker import pause_image
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.sandboxes import force_remove
from h9s.kubelet.runtime.interface import ExecOutput, RuntimeFailureError
from h9s.programs.runner import run_program

logger = logging.getLogger(__name__)

#: How many chunks of input may wait for the engine before `write` blocks.
_CHUNKS_AHEAD = 8
#: File names are sent in pieces of about this size.
_NAMES_BYTES = 64 * 1024
_SYNC_SECONDS = 3600.0


class DockerArchive:
    """An `ExecSession` that lists, packs or unpacks the volumes of a container without running a program in
    it."""

    def __init__(self, engine: DockerClient, container_id: str, verb: str, path: str = "") -> None:
        self._engine = engine
        self._address = f"/containers/{container_id}"
        self._verb, self._path = verb, path
        #: The chunks of the archive to unpack. An empty chunk marks its end.
        self._input: asyncio.Queue[bytes] = asyncio.Queue(_CHUNKS_AHEAD)
        self._code: int | None = None

    async def started(self) -> None:
        return

    async def output(self) -> AsyncGenerator[ExecOutput, None]:
        """Do the work of the verb, and yield its output.

        LIST yields the paths of the container's volumes, and PACK yields a tar archive of the path. Unpacking
        first yields the names of the files that the volumes have already, and then unpacks the input.
        """
        query = {"path": self._path}
        try:
            if self._verb == LIST:
                paths = (each["Destination"] for each in await self._mounts() if each["Type"] == "volume")
                yield ExecOutput("".join(f"{path}\n" for path in paths).encode())
            elif self._verb == PACK:
                async with (
                    self._source() as source,
                    self._engine.stream("GET", f"{source}/archive", query=query) as response,
                    aclosing(response.pieces()) as pieces,
                ):
                    async for piece in pieces:
                        yield ExecOutput(piece)
            else:
                volumes = await self._reachable_volumes()
                for volume in volumes:
                    async with aclosing(steps_in_thread(_names(volume))) as pieces:
                        async for piece in pieces:
                            yield ExecOutput(piece)
                # An empty folder of the archive must not take the place of a file, nor the reverse.
                query["noOverwriteDirNonDir"] = "1"
                address = f"{self._address}/archive"
                async with self._engine.stream("PUT", address, query=query, body=self._chunks()) as response:
                    await response.read()
                await _sync(volumes)
            self._code = 0
        except (RuntimeFailureError, OSError) as error:
            self._code = 1
            yield ExecOutput(str(error).encode(), is_stderr=True)
        finally:
            # Emptying the queue releases a `write` that is blocked on it.
            while not self._input.empty():
                self._input.get_nowait()

    @asynccontextmanager
    async def _source(self) -> AsyncIterator[str]:
        """Yield the API path of a container in which `self._path` is mounted.

        To read from a container that has ended, the engine needs the sources of all its bind mounts. One of
        them, the file of the termination log, is gone by then. So for such a container, a stand-in is created
        with just this mount.
        """
        inspected = await self._engine.call("inspect_container", "GET", f"{self._address}/json")
        mount = next((m for m in inspected["Mounts"] if m["Destination"] == self._path), None)
        if inspected["State"]["Running"]:
            yield self._address
            return
        if mount is None:
            raise RuntimeFailureError(f"the container has no volume at {self._path}")
        name = f"{inspected['Name'].lstrip('/')}.archive"
        own = {"Type": mount["Type"], "Source": mount.get("Name") or mount["Source"], "Target": self._path}
        body = {"Image": pause_image.IMAGE, "NetworkDisabled": True, "HostConfig": {"Mounts": [own]}}
        # A howbelet that was killed here may have left a container of this name.
        await force_remove(self._engine, name)
        try:
            await self._engine.call("archive", "POST", "/containers/create", query={"name": name}, body=body)
            yield f"/containers/{name}"
        finally:
            await force_remove(self._engine, name)

    async def _mounts(self) -> list[dict[str, Any]]:
        inspected = await self._engine.call("inspect_container", "GET", f"{self._address}/json")
        return list(inspected.get("Mounts") or ())

    async def _chunks(self) -> AsyncGenerator[bytes, None]:
        while chunk := await self._input.get():
            yield chunk

    async def _reachable_volumes(self) -> list[str]:
        """Return the folders of this machine into which the archive is unpacked. Folders that this process
        cannot read, such as those of an engine on another machine, are left out."""
        reachable = []
        for mount in await self._mounts():
            # The archive is unpacked into the volumes that are mounted directly below `self._path`.
            is_unpacked_to = posixpath.dirname(mount["Destination"]) == self._path
            if is_unpacked_to and await asyncio.to_thread(os.access, mount["Source"], os.R_OK):
                reachable.append(mount["Source"])
        return reachable

    async def write(self, data: bytes) -> None:
        if data and self._code is None:
            await self._input.put(data)

    async def close_stdin(self) -> None:
        if self._code is None:
            await self._input.put(b"")

    async def resize(self, columns: int, rows: int) -> None:
        del columns, rows

    async def exit_code(self) -> int:
        return 1 if self._code is None else self._code

    async def kill(self) -> None:
        """Do nothing, because all the work is done in `output`."""

    async def close(self) -> None:
        """Do nothing, because `output` closes all that it opens."""


async def _sync(volumes: list[str]) -> None:
    """Flush the volumes to disk, because whoever has pushed files may delete the originals next."""
    for volume in volumes:
        if (await run_program(["sync", "--file-system", volume], seconds=_SYNC_SECONDS)).code:
            raise RuntimeFailureError("the files could not be written to the disk")


def _names(volume: str) -> Generator[bytes, None, None]:
    """Yield the names of all that is below the folder, in pieces. A null byte follows each name. If the list
    is complete, its last name is `END_OF_NAMES`. No link is followed."""
    pending_folders = [""]
    piece = bytearray()
    try:
        while pending_folders:
            folder = pending_folders.pop()
            with os.scandir(os.path.join(volume, folder)) as entries:
                for entry in entries:
                    name = os.path.join(folder, entry.name)
                    if entry.is_dir(follow_symlinks=False):
                        pending_folders.append(name)
                    piece += os.fsencode(name) + b"\0"
                    if len(piece) >= _NAMES_BYTES:
                        yield bytes(piece)
                        piece.clear()
        piece += END_OF_NAMES.encode() + b"\0"
    except OSError as error:
        logger.warning("a push cannot name all files that stay: %s", error)
    yield bytes(piece)
