"""The signals with which a daemon shows the stacks of its threads, or hangs on purpose."""

from __future__ import annotations

import asyncio
import faulthandler
import logging
import signal
import time
from pathlib import Path

from h9s.errors import UsageError

logger = logging.getLogger(__name__)

#: Makes a daemon write the stacks of all its threads to its log. It goes on running.
STACKS_SIGNAL = signal.SIGUSR2
#: How long a hung process gets to write its stacks before it is killed.
STACKS_SECONDS = 0.5
#: These real-time signals stop a daemon's event loop, and let it turn again. If both arrive together, Python
#: handles them in the order of their numbers, so the loop resumes.
HANG_SIGNAL = 40
RESUME_SIGNAL = 41

_STANDARD_ERROR = 2
_POLL_SECONDS = 0.1


def show_stacks_on_signal() -> None:
    """Answer `STACKS_SIGNAL`. This needs neither the event loop nor the interpreter's lock."""
    faulthandler.register(STACKS_SIGNAL, file=_STANDARD_ERROR, all_threads=True)


def hang_on_signal(loop: asyncio.AbstractEventLoop) -> None:
    """Block this loop from `HANG_SIGNAL` until `RESUME_SIGNAL`, as a deadlock would. Other threads go on."""
    is_wanted = False

    def stand_still() -> None:
        logger.warning("the event loop stands still, because a simulated hang was requested")
        while is_wanted:
            time.sleep(_POLL_SECONDS)
        logger.info("the simulated hang is over")

    def hang(*_: object) -> None:
        nonlocal is_wanted
        is_wanted = True
        loop.call_soon_threadsafe(stand_still)

    def resume(*_: object) -> None:
        nonlocal is_wanted
        is_wanted = False

    # These are not handlers of the event loop, because a blocked loop could not handle `RESUME_SIGNAL`.
    signal.signal(RESUME_SIGNAL, resume)
    signal.signal(HANG_SIGNAL, hang)


def require_hang_signal(name: str, pid: int) -> None:
    """Raise UsageError unless `HANG_SIGNAL` would make this process hang."""
    if not handles(pid, HANG_SIGNAL):
        raise UsageError(f"{name} cannot simulate a hang: it is still starting, or it runs an older version")


def handles(pid: int, number: int) -> bool:
    """Return whether a process has a handler for a signal. Without one, these signals would end it."""
    try:
        status = Path(f"/proc/{pid}/status").read_bytes()
    except (FileNotFoundError, ProcessLookupError):
        return False
    for line in status.splitlines():
        name, _, value = line.partition(b":")
        if name == b"SigCgt":
            # The lowest bit of this mask stands for signal 1.
            return bool(int(value, 16) & (1 << (number - 1)))
    return False
