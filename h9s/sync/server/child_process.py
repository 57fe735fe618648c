"""Starts the child of one poll, and answers its messages.

- The child gets none of the server's environment variables except PATH.
- Its keys go through a pipe, so they are in no command line.
- However the poll ends, no process and no file of it stays behind.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import tempfile
from asyncio.subprocess import Process
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from subprocess import PIPE
from typing import IO

import h9s
from h9s.concurrency.time_limit import time_limit
from h9s.programs.runner import ProcessError, start_program
from h9s.sync import child
from h9s.sync.messages import Job
from h9s.sync.server.scratch_folders import scratch_folder

#: The longest that a poll may take with its run.
RUN_SECONDS = 3600
_LONGEST_MESSAGE_BYTES = 16 * 2**20
#: How much of the end of a dead child's error output is read.
_LAST_WORDS_BYTES = 500

Answer = Callable[[dict[str, str]], Awaitable[object]]


async def run_child(job: Job, answer: Answer) -> str:
    """Run a child to its end, and return the error that it reports, or "".

    Raises ProcessError if it dies or hangs, OSError if it cannot be started, and whatever `answer` raises.
    """
    async with scratch_folder() as scratch:
        with tempfile.TemporaryFile(dir=scratch.path) as error_output:
            process = await _start(scratch.path, error_output)
            first_message = {**job, "group": scratch.group, "modules": _module_folders()}
            try:
                async with time_limit(RUN_SECONDS):
                    error = await _converse(process, first_message, answer)
            except TimeoutError:
                raise ProcessError(f"the run did not finish within {RUN_SECONDS // 60} minutes") from None
            finally:
                await _stop(process)
            if error is None:
                raise _died(process, error_output)
            return error


async def _start(folder: Path, error_output: IO[bytes]) -> Process:
    # With these options, Python reads no settings, runs no code of installed packages, and writes no files.
    command = (sys.executable, "-I", "-S", "-B", child.__file__)
    return await start_program(
        *command,
        stdin=PIPE,
        stdout=PIPE,
        stderr=error_output,
        cwd=folder,
        env={
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": f"{folder}/home",
            "TMPDIR": str(folder),
            "LC_ALL": "C.UTF-8",
            # The child's forks never use gRPC, so gRPC need not stop its threads for a fork.
            "GRPC_ENABLE_FORK_SUPPORT": "0",
        },
        start_new_session=True,
        limit=_LONGEST_MESSAGE_BYTES,
    )


def _module_folders() -> list[str]:
    """Return where the child finds h9s and its libraries."""
    folders = [folder for folder in sys.path if os.path.isabs(folder)]
    return [*folders, str(Path(h9s.__file__).parents[1])]


async def _converse(process: Process, first_message: object, answer: Answer) -> str | None:
    """Exchange messages until the child sends its last one. Return its error, or None if it has died."""
    assert process.stdin is not None
    assert process.stdout is not None
    outgoing = first_message
    while not process.stdin.is_closing():
        process.stdin.write(json.dumps(outgoing).encode() + b"\n")
        line = await process.stdout.readline()
        if not line.endswith(b"\n"):
            break
        message = json.loads(line)
        if "end" in message:
            return str(message["end"])
        outgoing = await answer(message)
    return None


async def _stop(process: Process) -> None:
    """Give the child a moment to clean up, and then kill it with all that it has started."""
    assert process.stdin is not None
    process.stdin.close()
    try:
        with suppress(TimeoutError):
            async with time_limit(child.CLEANUP_SECONDS):
                await process.wait()
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


def _died(process: Process, error_output: IO[bytes]) -> ProcessError:
    """Return the error for a child that has ended without its last message."""
    size = error_output.seek(0, os.SEEK_END)
    error_output.seek(max(0, size - _LAST_WORDS_BYTES))
    last_line = error_output.read().decode(errors="replace").strip().rpartition("\n")[2]
    message = f"the sync's process exited with code {process.returncode}"
    return ProcessError(f"{message}: {last_line}" if last_line else message)
