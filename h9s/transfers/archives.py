"""Copies files to and from containers as tar archives.

A command in the container packs or unpacks the archive, which travels over an exec call. On this side, a
thread runs Python's `tarfile`. A *feed* is a function that writes the command's standard input to the call.

An archive from a container is not trusted: nothing is written outside the destination.
"""

from __future__ import annotations

import asyncio
import io
import os
import posixpath
import shutil
import tarfile
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from h9s._pb import api_pb2
from h9s.client.reporter import Reporter
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import CommandError, H9sError

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.client.connection.transport import Duplex

    Call = Duplex[api_pb2.ExecRequest, api_pb2.ExecResponse]
    Feed = Callable[[Call], Awaitable[None]]
    Extract = Callable[[tarfile.TarFile, tarfile.TarInfo], object]

T = TypeVar("T")
#: How many received chunks may wait for the thread that unpacks them.
_CHUNKS_AHEAD = 16
_READ_BYTES = 64 * 1024
_WRITE_BYTES = 256 * 1024
#: The permission bits that a copied file may keep. Only its owner may write it, and it has no special bits.
_ALLOWED_MODE = 0o755
#: The user who copies a file can always read and replace it.
_OWNER_MODE = 0o600
#: The exit codes for a program that does not exist.
_COMMAND_NOT_FOUND = (126, 127)


class NoProgramError(CommandError):
    """The container does not know the command."""


@dataclass(frozen=True)
class RemoteContainer:
    """The container to copy to or from."""

    client: Client
    namespace: str
    pod: str
    name: str

    async def upload(self, source: Path, destination: str, *, preserve: bool = True) -> None:
        """Copy a file or directory into the directory `destination`, or to that path if it is no directory.
        With `preserve`, owner and permissions are kept. Raises CommandError."""
        # A link is copied under its own name, with the content of its target.
        own_name = source.name
        source = await asyncio.to_thread(source.resolve)
        if not await asyncio.to_thread(source.exists):
            raise CommandError(f"there is no {source}")
        destination = _normalize_path(destination)
        if (await self._run("test", "-d", destination))[0] == 0:
            destination = posixpath.join(destination, source.name if own_name in ("", "..") else own_name)
        folder, name = posixpath.split(destination)
        tar_options = () if preserve else ("--no-same-permissions", "--no-same-owner")

        def pack(archive: tarfile.TarFile) -> None:
            archive.add(source, arcname=name)

        await self.send(("tar", "-xmf", "-", *tar_options, "-C", folder or "."), packing(pack))

    async def send(
        self, command: Sequence[str], feed: Feed, take: Callable[[bytes], Awaitable[None]] | None = None
    ) -> None:
        """Run a command that reads what `feed` writes to its call. `take` gets its output. Raises
        CommandError."""
        call = await self._start(*command, stdin=True)

        async def write() -> None:
            await feed(call)
            await call.write(api_pb2.ExecRequest(stdin_eof=True))

        async def end() -> tuple[int, str]:
            # A command that has failed reads no more, so `write` might never end. Raising here keeps
            # `_wait_for_both` from waiting for it. Only a success is returned, as the exit code 0.
            _raise_on_failure(*await _wait_for_exit(call, take or _discard))
            return 0, ""

        try:
            ending = asyncio.create_task(end())
            await _wait_for_both(asyncio.create_task(write()), ending)
            await ending
        finally:
            call.cancel()

    async def download(self, source: str, destination: Path, reporter: Reporter) -> None:
        """Copy a file or directory from the container. Raises CommandError."""
        folder, name = posixpath.split(_normalize_path(source))
        name = name or "."
        if await asyncio.to_thread(destination.is_dir):
            destination = destination / name
        command = "tar", "-cf", "-", "-C", folder or ".", f"./{name}"
        extract = partial(extract_member, name=name, destination=destination, reporter=reporter)
        await self.receive(command, extract)

    async def receive(
        self, command: Sequence[str], extract: Extract, count: Callable[[int], None] = lambda _: None
    ) -> None:
        """Run a command that writes an archive, and call `extract` for each member in a thread. `count`
        gets the size of each piece. Raises CommandError."""
        chunks: asyncio.Queue[bytes] = asyncio.Queue(_CHUNKS_AHEAD)
        call = await self._start(*command, stdin=False)
        try:
            ending = asyncio.create_task(_receive(call, chunks))
            loop = asyncio.get_running_loop()
            unpacking = asyncio.create_task(
                asyncio.to_thread(_unpack, _CallReader(chunks, loop, count), extract)
            )
            await _wait_for_both(unpacking, ending)
            code, stderr = await ending
        finally:
            call.cancel()
        _raise_on_failure(code, stderr)

    async def output(self, command: Sequence[str], take: Callable[[bytes], Awaitable[None]]) -> None:
        """Run a command, and pass its output to `take`. Raises CommandError."""
        call = await self._start(*command, stdin=False)
        try:
            _raise_on_failure(*await _wait_for_exit(call, take))
        finally:
            call.cancel()

    async def stream(self, command: Sequence[str]) -> AsyncGenerator[bytes, None]:
        """Run a command, and yield its output as the caller asks for it. Raises CommandError unless the
        command succeeds."""
        call = await self._start(*command, stdin=False)
        stderr = b""
        try:
            while (response := await call.read()) is not None:
                match response.WhichOneof("message"):
                    case "stdout":
                        yield response.stdout
                    case "stderr":
                        stderr += response.stderr
                    case "exit_code" if response.exit_code:
                        cause = stderr.decode(errors="replace").strip()
                        raise CommandError(cause or f"the transfer ended with code {response.exit_code}")
                    case "exit_code":
                        return
            raise CommandError("the connection to the container was lost")
        finally:
            call.cancel()

    async def _run(self, *command: str) -> tuple[int, str]:
        """Run a command; return its exit code and what it wrote to stderr."""
        call = await self._start(*command, stdin=False)
        try:
            return await _wait_for_exit(call, _discard)
        finally:
            call.cancel()

    async def _start(self, *command: str, stdin: bool) -> Call:
        start = api_pb2.ExecRequest.Start(
            namespace=self.namespace,
            pod=self.pod,
            container=self.name,
            command=command,
            stdin=stdin,
            # If the call ended while this side still writes, gRPC would drop the unread responses.
            keep_open=stdin,
        )
        return await self.client.exec(start)


def _normalize_path(text: str) -> str:
    """Normalize a path in the container. A path that begins with '-' must not look like an option."""
    path = posixpath.normpath(text)
    return f"./{path}" if path.startswith("-") else path


async def _wait_for_both(local: asyncio.Task[None], remote: asyncio.Task[tuple[int, str]]) -> None:
    """Wait for the local task and for the command in the container. Raises CommandError if the local task
    fails.

    A broken archive or connection is not reported if the command has failed too. The caller then reports the
    command's error, which says more.
    """
    try:
        await asyncio.wait([local, remote], return_when=asyncio.FIRST_EXCEPTION)
        failure = local.exception() if local.done() else None
        if isinstance(failure, OSError | CommandError):
            raise CommandError(f"cannot copy: {failure}")
        # A broken archive or connection may only be a consequence of a failed command, so wait for that
        # command. All other errors are raised at once.
        if failure is not None and not isinstance(failure, tarfile.TarError | H9sError):
            raise failure
        await asyncio.wait([remote])
        if remote.exception() is None and remote.result()[0] == 0:
            try:
                await local
            except tarfile.TarError as error:
                raise CommandError(
                    f"cannot copy: the container did not send a valid archive: {error}"
                ) from error
    finally:
        await cancel_and_wait(local, remote)


async def _wait_for_exit(call: Call, take: Callable[[bytes], Awaitable[None]]) -> tuple[int, str]:
    """Return the exit code and the stderr of a command; pass its output to `take`."""
    stderr = b""
    while (response := await call.read()) is not None:
        match response.WhichOneof("message"):
            case "stdout":
                await take(response.stdout)
            case "stderr":
                stderr += response.stderr
            case "exit_code":
                return response.exit_code, stderr.decode(errors="replace").strip()
    raise CommandError("the connection to the container was lost")


async def _discard(_: bytes) -> None:
    pass


def _raise_on_failure(code: int, stderr: str) -> None:
    if code:
        text = stderr or f"tar exited with code {code}"
        if code in _COMMAND_NOT_FOUND:
            raise NoProgramError(f"{text}; tar must be installed in the container")
        raise CommandError(text)


def packing(add: Callable[[tarfile.TarFile], None], count: Callable[[int], None] = lambda _: None) -> Feed:
    """Return the feed of the archive that `add` fills in a thread. `count` gets the size of each piece."""

    async def feed(call: Call) -> None:
        writer = _CallWriter(call, asyncio.get_running_loop(), count)

        def pack() -> None:
            with tarfile.open(fileobj=writer, mode="w|", bufsize=_WRITE_BYTES) as archive:
                add(archive)

        await asyncio.to_thread(pack)

    return feed


class _CallWriter(io.RawIOBase):
    """A file that sends what a thread writes to the call. It makes the thread wait if the call is slower."""

    def __init__(self, call: Call, loop: asyncio.AbstractEventLoop, count: Callable[[int], None]) -> None:
        self._count = count
        self._call = call
        self._loop = loop

    def write(self, data: Any) -> int:
        """Write, blocking the thread. Raises H9sError."""
        _run_in_loop(self._call.write(api_pb2.ExecRequest(stdin=bytes(data))), self._loop)
        self._count(len(data))
        return len(data)


class _CallReader(io.RawIOBase):
    """A file from which a thread reads what the call receives. An empty chunk is the end."""

    def __init__(
        self, chunks: asyncio.Queue[bytes], loop: asyncio.AbstractEventLoop, count: Callable[[int], None]
    ) -> None:
        self._count = count
        self._chunks = chunks
        self._loop = loop
        self._rest = b""
        self._has_ended = False

    def read(self, size: int = _READ_BYTES) -> bytes:
        """Read, blocking the thread."""
        while len(self._rest) < size and not self._has_ended:
            chunk = _run_in_loop(self._chunks.get(), self._loop)
            self._count(len(chunk))
            self._rest += chunk
            self._has_ended = not chunk
        piece = self._rest[:size]
        self._rest = self._rest[size:]
        return piece

    def read_to_the_end(self) -> None:
        """Read and discard everything. Blocks the thread."""
        while self.read():
            pass


def _run_in_loop(work: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> T:
    """Run `work` in the event loop from another thread, and block that thread until it returns."""
    return asyncio.run_coroutine_threadsafe(work, loop).result()


async def _receive(call: Call, chunks: asyncio.Queue[bytes]) -> tuple[int, str]:
    """Return the exit code and the stderr of a command, and pass its output to a thread through `chunks`. The
    thread's input is always ended."""
    try:
        result = await _wait_for_exit(call, chunks.put)
        await chunks.put(b"")
    except BaseException:
        # The queue may be full. Empty it, so that the end mark fits without waiting.
        while not chunks.empty():
            chunks.get_nowait()
        chunks.put_nowait(b"")
        raise
    return result


def _unpack(source: _CallReader, extract: Extract) -> None:
    """Call `extract` for each member of the archive. Raises OSError, and TarError after everything has been
    read."""
    try:
        with tarfile.open(fileobj=source, mode="r|", bufsize=_READ_BYTES) as archive:
            for member in archive:
                extract(archive, member)
    except tarfile.TarError:
        source.read_to_the_end()
        raise
    # There may be more data after the end of the archive; the call waits until it is read.
    source.read_to_the_end()


def extract_member(
    archive: tarfile.TarFile, member: tarfile.TarInfo, name: str, destination: Path, reporter: Reporter
) -> Path | None:
    """Extract a member below `name` to its place below `destination`, and return that place. A member that
    would be written elsewhere is skipped with a warning."""
    relative = _relative_path(name, member.name)
    if relative == "." and member.issym():
        raise CommandError(f"{name} is a link: specify its target, {member.linkname}, instead")
    if relative == "." and not member.isdir():
        content = archive.extractfile(member)
        if content is None:
            raise CommandError(f"{name} is neither a file nor a directory")
        with destination.open("wb") as file:
            shutil.copyfileobj(content, file)
        destination.chmod(member.mode & _ALLOWED_MODE)
        return destination
    destination.mkdir(parents=True, exist_ok=True)
    if relative == ".":
        return destination
    try:
        _extract(archive, member, destination / relative, name, destination)
    except _SkippedError as error:
        reporter.warn_of_skipped_file(member.name, str(error))
        return None
    return destination / relative


class _SkippedError(Exception):
    """A member of the archive is not extracted, for the reason in the message."""


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, path: Path, name: str, root: Path) -> None:
    """Extract one member to `path`. Raises _SkippedError if the path, or the target of a link, is not below
    `root`.

    The oldest Python that h9s supports has no filters for archives.
    """
    _require_below(root, path)
    path.parent.mkdir(parents=True, exist_ok=True)
    if member.isdir():
        path.mkdir(exist_ok=True)
        return
    if member.issym():
        if posixpath.isabs(member.linkname):
            raise _SkippedError(f"it is a link to the absolute path {member.linkname}")
        _require_below(root, path.parent / member.linkname)
        path.unlink(missing_ok=True)
        path.symlink_to(member.linkname)
    elif member.islnk():
        linked = root / _relative_path(name, member.linkname)
        if not linked.is_file():
            raise _SkippedError(f"{member.linkname} is not there")
        _require_below(root, linked)
        path.unlink(missing_ok=True)
        path.hardlink_to(linked)
    else:
        content = archive.extractfile(member) if member.isreg() else None
        if content is None:
            raise _SkippedError("it is neither a file, a directory nor a link")
        path.unlink(missing_ok=True)
        with path.open("wb") as file:
            shutil.copyfileobj(content, file)
        path.chmod(member.mode & _ALLOWED_MODE | _OWNER_MODE)
        os.utime(path, (member.mtime, member.mtime))


def _require_below(root: Path, path: Path) -> None:
    """Raise _SkippedError if a path leads outside `root`, also through links."""
    if not path.resolve().is_relative_to(root.resolve()):
        raise _SkippedError(f"it points to {path.resolve()}, which is outside the destination")


def _relative_path(name: str, path: str) -> str:
    """Return the `path` of a member relative to `name`, the file or directory that is being copied. For that
    file or directory itself, the result is "."."""
    return posixpath.relpath(posixpath.normpath(path), name)
