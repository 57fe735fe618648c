"""Runs other programs. Further keyword arguments of these functions are those of `subprocess.Popen`.

A program gets no input unless the caller gives it some. One that cannot be started raises OSError, and one
that exceeds its time limit TimeoutError, which is an OSError too. With `error`, both become the caller's own
type of error. Its message names the program but not the arguments, since those may contain a secret.
"""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import threading
from asyncio.subprocess import Process
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import asynccontextmanager, contextmanager, suppress
from subprocess import DEVNULL, PIPE
from typing import Any, NamedTuple

from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError

#: How long to wait for a killed process. One in an uninterruptible wait does not end even then.
_KILL_SECONDS = 1.0
_REASON_CHARACTERS = 4000

_ErrorType = Callable[[str], Exception]


class ProcessError(H9sError):
    """A process could not be started, has failed or has died; the message ends with what it said last."""


class Finished(NamedTuple):
    """The exit code of a program, and what it has written to its two streams."""

    code: int
    output: str
    errors: str

    def check(self, error: _ErrorType, what: str) -> str:
        """Return the output. If the program has failed, raise `error` with `what` and its last lines."""
        if self.code:
            reason = (self.errors or self.output).strip()[-_REASON_CHARACTERS:] or f"exit code {self.code}"
            raise error(f"{what}:\n{reason}" if "\n" in reason else f"{what}: {reason}")
        return self.output


async def run_program(
    command: Sequence[str],
    *,
    seconds: float,
    error: _ErrorType | None = None,
    data: bytes = b"",
    kill: bool = True,
) -> Finished:
    """Run a program to its end, with `data` as its input and with English messages.

    After `seconds`, or if the caller is cancelled, it is killed with its children, unless `kill` is false.
    A program that hangs in the kernel holds up neither shared threads nor the end of this process.
    """
    with _failing_as(error, command, seconds):
        # asyncio's subprocesses are avoided because uvloop starts them with a fork. After a fork, each memory
        # page that this process writes to costs a page fault.
        process = subprocess.Popen(  # noqa: ASYNC220
            command,
            stdin=PIPE if data else DEVNULL,
            stdout=PIPE,
            stderr=PIPE,
            env={**os.environ, "LC_ALL": "C.UTF-8", "LANGUAGE": ""},
            start_new_session=True,
        )
        streams: Future[tuple[bytes, bytes]] = Future()
        # A running future cannot be cancelled, so the thread can still set its result after a timeout.
        streams.set_running_or_notify_cancel()
        threading.Thread(target=lambda: streams.set_result(process.communicate(data)), daemon=True).start()
        try:
            async with time_limit(seconds):
                output, errors = await asyncio.wrap_future(streams)
        except (TimeoutError, asyncio.CancelledError):
            if kill:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                with suppress(TimeoutError):
                    async with time_limit(_KILL_SECONDS):
                        await asyncio.wrap_future(streams)
            raise
    return Finished(process.returncode, output.decode(errors="replace"), errors.decode(errors="replace"))


def run_blocking(
    command: Sequence[str], *, seconds: float | None = None, error: _ErrorType | None = None, **options: Any
) -> Finished:
    """Run a program to its end in this thread. It is killed after `seconds`, or by Ctrl-C."""
    options = {"stdin": DEVNULL, "stdout": PIPE, "stderr": PIPE, **options}
    with _failing_as(error, command, seconds):
        done = subprocess.run(command, timeout=seconds, text=True, errors="replace", check=False, **options)
    return Finished(done.returncode, done.stdout or "", done.stderr or "")


def run_to_end(
    command: Sequence[str], *, error: _ErrorType = ProcessError, what: str = "", **options: Any
) -> str:
    """Return the output of `run_blocking`, or raise `error`. `what` defaults to the whole failed command."""
    return run_blocking(command, error=error, **options).check(error, what or f"{' '.join(command)} failed")


async def start_program(*command: str, error: _ErrorType | None = None, **options: Any) -> Process:
    """Start a program that the caller stops in its own way. Prefer `running`."""
    with _failing_as(error, command, None):
        return await asyncio.create_subprocess_exec(*command, **{"stdin": DEVNULL, **options})


@asynccontextmanager
async def running(*command: str, **options: Any) -> AsyncIterator[Process]:
    """Start a program for the block. However the block ends, the program has ended afterwards."""
    process = await start_program(*command, **options)
    try:
        yield process
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                process.kill()
        # `wait` would hang while a pipe is full.
        await process.communicate()


@contextmanager
def _failing_as(error: _ErrorType | None, command: Sequence[str], seconds: float | None) -> Iterator[None]:
    try:
        yield
    except (TimeoutError, subprocess.TimeoutExpired):
        raise (error or TimeoutError)(f"{command[0]} did not finish within {seconds or 0:g} s") from None
    except OSError as failure:
        if error is None:
            raise
        raise error(f"{command[0]} cannot be started: {failure.strerror}") from failure
