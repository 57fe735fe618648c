"""Timer slack for gRPC's threads, so that they wake an idle process less often.

After each event, each of gRPC's threads looks some ten times for more work, after longer and longer waits.
That is half of what an idle client does. The kernel lets such waits end together if they may be late. But new
work wakes a thread at once.
"""

from __future__ import annotations

import ctypes
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc.aio

#: See prctl(2). A thread inherits the value from the one that creates it, and 0 restores what that was.
_PR_SET_TIMERSLACK = 29
#: How late gRPC's timers may be: those of its deadlines, pings and reconnections too.
_SLACK_NANOSECONDS = 50_000_000


@asynccontextmanager
async def grpc_timer_slack() -> AsyncIterator[None]:
    """Let the timers of gRPC's threads be late within the block.

    Enter it before anything else uses gRPC, on the event loop that will.
    """
    libc = ctypes.CDLL(None)
    libc.prctl(_PR_SET_TIMERSLACK, ctypes.c_ulong(_SLACK_NANOSECONDS), 0, 0, 0)
    try:
        # The threads start with the first channel and end with the last. This one never connects.
        channel = grpc.aio.insecure_channel("127.0.0.1:1")
    finally:
        libc.prctl(_PR_SET_TIMERSLACK, ctypes.c_ulong(0), 0, 0, 0)
    try:
        yield
    finally:
        await channel.close()
