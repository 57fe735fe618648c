"""Reports the end of processes that are not children of this one: the shims of any howbelet."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import Any

from h9s.kubelet.process import records
from h9s.kubelet.process.shim import pidfd_open


class ProcessWatcher:
    """Waits for the end of processes with pidfds. It belongs to one event loop."""

    def __init__(self) -> None:
        #: The pidfd of each watched process, by its pid and start time.
        self._watched: dict[tuple[int, int], int] = {}

    def watch(self, record: dict[str, Any], on_end: Callable[[], None]) -> bool:
        """Call `on_end` when the process in a shim's record ends. Return False if it has ended already. A
        repeated call does nothing."""
        key = (record["pid"], record["start_ticks"])
        if key in self._watched:
            return True
        try:
            descriptor = pidfd_open(record["pid"])
        except ProcessLookupError:
            return False
        # The pid may have been reused before it was opened.
        if not records.is_alive(record):
            os.close(descriptor)
            return False

        def ended() -> None:
            self._forget(key)
            on_end()

        self._watched[key] = descriptor
        asyncio.get_running_loop().add_reader(descriptor, ended)
        return True

    def close(self) -> None:
        """Stop watching."""
        for key in list(self._watched):
            self._forget(key)

    def _forget(self, key: tuple[int, int]) -> None:
        descriptor = self._watched.pop(key)
        asyncio.get_running_loop().remove_reader(descriptor)
        os.close(descriptor)
