"""Starts the process in which this machine does a step of its upgrade, and tells whether that still runs.

The process does not belong to the machine controller, because the upgrade restarts that. It can therefore
also report a new version that does not work at all.
"""

from __future__ import annotations

import fcntl
import subprocess
import sys
from typing import TextIO

from h9s.machine.launchers import own_version
from h9s.machine_parts.layout import Layout


class UpgradeProcess:
    """The one process that upgrades this machine. It holds a lock, which the kernel frees when it ends."""

    def __init__(self, layout: Layout) -> None:
        self._lock_file = layout.run / "upgrade.lock"
        self._child: subprocess.Popen[bytes] | None = None
        folder = own_version()
        #: The name of the installed version that the caller runs.
        self.running_version = folder.name if folder else ""

    def is_running(self) -> bool:
        """Return whether the process runs, also if an earlier machine controller has started it."""
        if self._child is not None and self._child.poll() is None:
            return True
        with self._open_lock() as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def start(self, *arguments: str) -> None:
        """Run `h9s` with these arguments. Raises OSError, also if the process runs already."""
        command = [sys.executable, "-m", "h9s.machine", *arguments]
        with self._open_lock() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            self._child = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, start_new_session=True, cwd="/", pass_fds=[lock.fileno()]
            )

    def _open_lock(self) -> TextIO:
        # Any user who could read the file could also lock it, and so block upgrades.
        self._lock_file.touch(mode=0o600)
        return self._lock_file.open(encoding="ascii")
