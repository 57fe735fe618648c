"""Runs a program that may hang in the kernel, without holding up shared threads or the howbelet's end."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import threading
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from typing import NamedTuple

from h9s.concurrency.time_limit import time_limit

#: A process in an uninterruptible wait does not end even when it is killed.
_KILL_SECONDS = 1.0


class Finished(NamedTuple):
    """The exit code of a program, and what it has written to its two streams."""

    code: int
    output: str
    errors: str


async def run_program(command: Sequence[str], *, seconds: float) -> Finished:
    """Run a program to its end. After `seconds`, or if the caller is cancelled, it is killed with its
    children. Raises TimeoutError; another OSError if it cannot be started."""
    # Not through uvloop: it forks, after which each page that the howbelet writes costs a fault.
    process = subprocess.Popen(  # noqa: ASYNC220
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        # Callers look for English messages.
        env={**os.environ, "LC_ALL": "C.UTF-8", "LANGUAGE": ""},
        start_new_session=True,
    )
    streams: Future[tuple[bytes, bytes]] = Future()
    streams.set_running_or_notify_cancel()
    threading.Thread(target=lambda: streams.set_result(process.communicate()), daemon=True).start()
    try:
        async with time_limit(seconds):
            output, errors = await asyncio.wrap_future(streams)
    except (TimeoutError, asyncio.CancelledError):
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        with suppress(TimeoutError):
            async with time_limit(_KILL_SECONDS):
                await asyncio.wrap_future(streams)
        raise
    return Finished(process.returncode, output.decode(errors="replace"), errors.decode(errors="replace"))
