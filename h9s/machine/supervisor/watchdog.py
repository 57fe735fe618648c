"""systemd's watchdog, which restarts a supervisor that hangs. See sd_notify(3).

The watchdog's timer cannot tell a hang from a machine that was frozen: it expires as soon as the machine runs
again. So the machine controller judges the supervisor by the same rules as any other process, and triggers
the watchdog if it hangs. The timer runs only while the machine controller cannot do that.

The unit has no `WatchdogSec`. A supervisor starts the timer itself, and stops it before another version takes
its place. So a version that knows nothing of the watchdog is never expected to answer.
"""

from __future__ import annotations

import logging
import os
import socket
import struct
from collections.abc import MutableMapping
from contextvars import ContextVar

logger = logging.getLogger(__name__)

TIMER_SECONDS = 45
#: Where systemd listens. It is the fallback for $NOTIFY_SOCKET, which a service that was started with the
#: unit of an earlier version does not get.
_SYSTEM_SOCKET = "/run/systemd/notify"


class Watchdog:
    """The watchdog of the service whose main process is `pid`."""

    def __init__(self, address: str, *, pid: int) -> None:
        # A leading @ stands for Linux's abstract namespace.
        self._address = f"\0{address[1:]}" if address.startswith("@") else address
        self._pid = pid
        self._is_timer_running = False
        self._problem = ""

    def restart_timer(self) -> None:
        """Have systemd restart the service unless this or `stop_timer` is called within `TIMER_SECONDS`."""
        self._send(f"WATCHDOG_USEC={TIMER_SECONDS * 1_000_000}")
        self._is_timer_running = True

    def stop_timer(self) -> None:
        """Stop the timer, if it runs. If systemd cannot be told now, the next call tries again."""
        if self._is_timer_running and self._send("WATCHDOG_USEC=0"):
            self._is_timer_running = False

    def trigger(self) -> bool:
        """Have systemd restart the service now, and return whether it was told. Another process of root may
        call this too."""
        return self._send("WATCHDOG=trigger")

    def _send(self, message: str) -> bool:
        # systemd listens only to the main process, so that a pod or a sync cannot restart h9s. So the message
        # names that process as its sender, which root may do from any process.
        sender = struct.pack("iII", self._pid, os.geteuid(), os.getegid())
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
                credentials = [(socket.SOL_SOCKET, socket.SCM_CREDENTIALS, sender)]
                connection.sendmsg([message.encode()], credentials, socket.MSG_DONTWAIT, self._address)
        except OSError as error:
            if str(error) != self._problem:
                logger.warning("cannot reach systemd's watchdog: %s", error)
            self._problem = str(error)
            return False
        self._problem = ""
        return True


#: The supervisor's watchdog, for the processes that it forks. None if systemd has not started it.
WATCHDOG = ContextVar[Watchdog | None]("watchdog", default=None)


def take_watchdog(environment: MutableMapping[str, str], *, pid: int) -> Watchdog | None:
    """Return the watchdog of this process, or None if it is not the main process of a service.

    Removes systemd's address from the environment, because other programs would report there too.
    """
    address = environment.pop("NOTIFY_SOCKET", _SYSTEM_SOCKET)
    if environment.get("SYSTEMD_EXEC_PID") != str(pid):
        return None
    return Watchdog(address, pid=pid)
