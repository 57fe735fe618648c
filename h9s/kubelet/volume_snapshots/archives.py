"""Packs directories into tar archives and unpacks them, with GNU tar.

A volume's content is untrusted. tar stores links and device nodes without following or opening them, and
unpacks only into a new directory. A link that could lead out of that directory is created only after all
other files, so that nothing is written through it.
"""

from __future__ import annotations

import asyncio
import errno
import hashlib
import os
import re
import shutil
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, closing
from pathlib import Path
from subprocess import DEVNULL, PIPE

from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.threads import in_thread
from h9s.errors import DiskFullError, RefusedError, UnsupportedError
from h9s.files.disk_space import reserve
from h9s.files.staging import LONGEST_PATH_BYTES
from h9s.programs.runner import running

#: ACLs are extended attributes too, and as such keep their numeric ids. Labels of SELinux belong to a node.
_FAITHFUL = ("--numeric-owner", "--xattrs", "--xattrs-include=*", "--xattrs-exclude=security.selinux")
_SPACE_CHECK_SECONDS = 0.02
_PIECE_BYTES = 2**20
#: How tar's listing writes one byte that is not printable.
_ESCAPE = re.compile(rb"\\([0-7]{3}|.)")


def require_space(directory: Path, size_bytes: int = 0) -> None:
    """Raise DiskFullError if writing `size_bytes` would leave less than the reserve free on the directory's
    disk."""
    usage = shutil.disk_usage(directory)
    if usage.free - size_bytes < reserve(usage.total):
        raise _disk_full()


def _disk_full() -> DiskFullError:
    return DiskFullError("the disk is full")


async def pack(directory: Path, archive: Path, label: str) -> None:
    """Write the archive. Sockets are left out. `tar --test-label` shows the label. Raises H9sError, also if a
    file changes meanwhile."""
    await _run(
        *("tar", "--create", "--format=posix", "--sparse", "--blocking-factor=512", *_FAITHFUL),
        *(
            "--warning=no-file-ignored",
            f"--label={label}",
            f"--file={archive}",
            f"--directory={directory}",
            ".",
        ),
        beside=archive,
    )


async def check_paths(archive: Path) -> int:
    """Return the number of the archive's entries. Raises RefusedError if it has a path too long to be
    unpacked."""
    index = archive.with_suffix(".index")
    await _run("tar", "--list", f"--file={archive}", f"--index-file={index}", beside=index)
    return await in_thread(_check_index, index)


def _check_index(index: Path) -> int:
    count = 0
    with index.open("rb") as lines:
        for line in lines:
            count += 1
            if len(_ESCAPE.sub(b"?", line.rstrip(b"/\n"))) > LONGEST_PATH_BYTES:
                start = line[:40].decode(errors="replace")
                raise RefusedError(f"the path {start}... is longer than {LONGEST_PATH_BYTES} bytes")
    return count


async def unpack(archive: Path, directory: Path, keeps_reserve: bool = True) -> None:
    """Make `directory`, which does not exist, from the archive, and write it to disk. Raises H9sError.
    `keeps_reserve` is false for a file system of its own, which may be filled."""
    beside = directory if keeps_reserve else None
    await in_thread(directory.mkdir, 0o700)
    await _run(
        *("tar", "--extract", "--same-owner", "--same-permissions", "--delay-directory-restore", *_FAITHFUL),
        *("--warning=no-timestamp", f"--file={archive}", f"--directory={directory}"),
        beside=beside,
    )
    await _run("sync", "--file-system", str(directory), beside=beside)


async def unpack_stream(archive: AsyncIterator[bytes], directory: Path, keeps_reserve: bool) -> None:
    """Unpack an archive of a user, as `unpack` does. This sets no extended attributes, and tar starts no
    program to decompress its input. Also raises what `archive` does."""
    beside = directory if keeps_reserve else None
    await in_thread(directory.mkdir, 0o700)
    await _run(
        *("tar", "--extract", "--numeric-owner", "--same-owner", "--same-permissions", "--ignore-zeros"),
        *("--delay-directory-restore", "--warning=no-timestamp", "--file=-", f"--directory={directory}"),
        beside=beside,
        pieces=archive,
    )
    await _run("sync", "--file-system", str(directory), beside=beside)


async def read(file: Path) -> AsyncGenerator[bytes, None]:
    """Yield the file's content, read in a thread. Raises OSError."""
    with file.open("rb") as opened:
        while piece := await in_thread(opened.read, _PIECE_BYTES):
            yield piece


async def sha256(file: Path) -> str:
    """Return the file's checksum. Raises OSError."""
    digest = hashlib.sha256()
    async with aclosing(read(file)) as pieces:
        async for piece in pieces:
            await in_thread(digest.update, piece)
    return digest.hexdigest()


async def _run(*command: str, beside: Path | None, pieces: AsyncIterator[bytes] | None = None) -> None:
    """Run a program with `pieces` as its input. It is stopped if the disk of the path `beside` runs low. Any
    message on stderr is a failure, because tar only warns of an attribute that it could not set. The program
    has ended when this returns or raises."""

    def check_space() -> None:
        if beside is not None:
            require_space(beside.parent)

    check_space()
    if shutil.which(command[0]) is None:
        raise UnsupportedError(f"snapshots need GNU {command[0]}, which is not installed")
    # tar runs without the user's TAR_OPTIONS, and with English messages.
    environment = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C"}
    stdin = DEVNULL if pieces is None else PIPE
    async with running(*command, stdin=stdin, stdout=DEVNULL, stderr=PIPE, env=environment) as process:
        assert process.stderr is not None
        # Only the first complaint is read, because a volume can cause one for each of its files.
        complaint = asyncio.create_task(process.stderr.readuntil(b"\n"))
        feeding = asyncio.create_task(_feed(process.stdin, pieces))
        try:
            while not (await asyncio.wait([complaint], timeout=_SPACE_CHECK_SECONDS))[0]:
                check_space()
            # Without an exception, a line was read. Otherwise stderr has ended, or its line was too long.
            if complaint.exception() is None:
                check_space()
                raise _failure(complaint.result().decode(errors="replace").strip())
            if isinstance(complaint.exception(), asyncio.LimitOverrunError):
                raise RefusedError(f"{command[0]} has failed at a path that is too long")
            if code := await process.wait():
                raise RefusedError(f"{command[0]} exited with code {code}")
            await feeding
        finally:
            await cancel_and_wait(complaint, feeding)


async def _feed(pipe: asyncio.StreamWriter | None, pieces: AsyncIterator[bytes] | None) -> None:
    if pipe is not None and pieces is not None:
        with closing(pipe):
            async for piece in pieces:
                pipe.write(piece)
                await pipe.drain()


def _failure(complaint: str) -> DiskFullError | RefusedError:
    if complaint.endswith(os.strerror(errno.ENOSPC)):
        return _disk_full()
    return RefusedError(complaint if len(complaint) < 300 else f"{complaint[:150]}...{complaint[-150:]}")
