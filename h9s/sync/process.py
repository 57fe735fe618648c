"""Starts the process of one poll, answers it, and leaves nothing of it behind."""

from __future__ import annotations

import asyncio
import grp
import json
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from subprocess import PIPE
from typing import Any

import h9s
from h9s.api.stacks import syncs
from h9s.concurrency.time_limit import time_limit
from h9s.programs.runner import ProcessError, start_program
from h9s.sync import child

RUN_SECONDS = 3600
#: Neither Debian nor systemd hands out these ids, and the user namespaces of containers have them.
_GROUPS = range(60800, 61184)
_PREFIX = "h9s-sync-"
_LONGEST_LINE_BYTES = 16 * 2**20


async def run_child(job: Mapping[str, Any], answer: Callable[[dict[str, str]], Awaitable[object]]) -> str:
    """Return the child's error, or "". Raises ProcessError if it dies or hangs, OSError, and what `answer`
    raises."""
    async with _scratch_folder() as (folder, group):
        with tempfile.TemporaryFile(dir=folder) as errors:
            process = await start_program(
                *(sys.executable, "-I", "-S", "-B", child.__file__),
                stdin=PIPE,
                stdout=PIPE,
                stderr=errors,
                cwd=folder,
                env={
                    "PATH": os.environ.get("PATH", os.defpath),
                    "HOME": f"{folder}/home",
                    "TMPDIR": str(folder),
                    "LC_ALL": "C.UTF-8",
                    # Its copies never use gRPC, so gRPC need not stop its threads for a fork.
                    "GRPC_ENABLE_FORK_SUPPORT": "0",
                },
                start_new_session=True,
                limit=_LONGEST_LINE_BYTES,
            )
            assert process.stdin is not None
            assert process.stdout is not None
            modules = [*filter(os.path.isabs, sys.path), str(Path(h9s.__file__).parents[1])]
            reply: object = {**job, "group": group, "modules": modules}
            try:
                async with time_limit(RUN_SECONDS):
                    while not process.stdin.is_closing():
                        process.stdin.write(json.dumps(reply).encode() + b"\n")
                        if not (line := await process.stdout.readline()).endswith(b"\n"):
                            break
                        if "end" in (message := json.loads(line)):
                            return str(message["end"])
                        reply = await answer(message)
            except TimeoutError:
                raise ProcessError(f"the run did not finish within {RUN_SECONDS // 60} minutes") from None
            finally:
                process.stdin.close()
                try:
                    with suppress(TimeoutError):
                        async with time_limit(child.CLEANUP_SECONDS):
                            await process.wait()
                finally:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
            errors.seek(max(0, errors.seek(0, os.SEEK_END) - 500))
            last = errors.read().decode(errors="replace").strip().rpartition("\n")[2]
            raise ProcessError(
                f"the sync's process exited with code {process.returncode}{last and ': '}{last}"
            )


def missing_programs(url: str, *, with_sops: bool) -> str:
    """Return the programs that this server lacks for a repository, each with where to get it."""
    needed = {"git": "apt-get install git"}
    needed |= {"ssh": "apt-get install openssh-client"} if syncs.remote_of(url).is_ssh else {}
    needed |= {"sops": "its release, or conda-forge's go-sops, in /usr/local/bin"} if with_sops else {}
    return " and ".join(f"{name} ({source})" for name, source in needed.items() if not shutil.which(name))


def remove_leftovers() -> None:
    """Remove the folders of coordinators that were killed, with the keys in them."""
    for folder in _memory().glob(f"{_PREFIX}*-*"):
        with suppress(ValueError, PermissionError, FileNotFoundError):
            try:
                os.kill(int(folder.name.split("-")[2]), 0)
            except ProcessLookupError:
                if folder.lstat().st_uid == os.geteuid():
                    shutil.rmtree(folder)


def _memory() -> Path:
    return Path("/dev/shm" if os.access("/dev/shm", os.W_OK) else tempfile.gettempdir())


@asynccontextmanager
async def _scratch_folder() -> AsyncIterator[tuple[Path, int]]:
    folder, group = _new_folder()
    try:
        yield folder, group
    finally:
        await asyncio.to_thread(shutil.rmtree, folder)


def _new_folder() -> tuple[Path, int]:
    """All children are `nobody`, so each gets a group of its own. Without that group, a process can neither
    enter the folder nor read the child's memory."""
    taken = {each.gr_gid for each in grp.getgrall()}
    for other in _memory().glob(f"{_PREFIX}*"):
        with suppress(FileNotFoundError):
            taken.add(other.lstat().st_gid)
    if not (group := next((each for each in _GROUPS if each not in taken), 0)):
        raise ProcessError(f"all group ids from {_GROUPS[0]} to {_GROUPS[-1]} are in use")
    folder = Path(tempfile.mkdtemp(prefix=f"{_PREFIX}{os.getpid()}-", dir=_memory()))
    if os.geteuid() == 0:
        os.chown(folder, 0, group)
        folder.chmod(0o770)
    return folder, group
