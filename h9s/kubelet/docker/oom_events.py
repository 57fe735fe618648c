"""Tells whether a container ran out of memory where the engine's `OOMKilled` flag does not.

containerd reports a container's exit and its OOM event independently. On a busy machine the exit can come
first. The engine then leaves the flag false, and only passes the event on. With cgroup v2, systemd may even
remove the cgroup before containerd has read it: then only the kernel's log knows.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from h9s.concurrency.time_limit import is_set_within

#: How long after the exit the event is awaited. At ten times more load than cores, it took up to 0.7 s.
_DELAY_SECONDS = 1.0
_KILLED = 128 + signal.SIGKILL
_KERNEL_LOG = Path("/dev/kmsg")
#: More than the longest record of that log.
_RECORD_BYTES = 8192


class OomEvents:
    """The OOM events of one node's containers. It belongs to one event loop."""

    def __init__(self, kernel_log: Path = _KERNEL_LOG) -> None:
        self._kernel_log = kernel_log
        self._recorded: set[str] = set()
        #: For each container, an event that is set once there is no OOM event to wait for.
        self._settled: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)

    def record(self, container_id: str) -> None:
        """Note that the engine has sent an OOM event for the container."""
        self._recorded.add(container_id)
        self._settled[container_id].set()

    def expect_none(self, container_id: str) -> None:
        """Note that no event is to be awaited, because the howbelet kills the container itself."""
        self._settled[container_id].set()

    def containers(self) -> set[str]:
        """Return the ids of the containers about which something is remembered."""
        return set(self._settled)

    def forget(self, container_ids: Iterable[str]) -> None:
        """Forget these containers, which are gone."""
        for container_id in container_ids:
            self._recorded.discard(container_id)
            self._settled.pop(container_id, None)

    async def is_oom_killed(self, inspected: Mapping[str, Any]) -> bool:
        """Return whether an inspected container ran out of memory. If the container was killed, but not by
        the howbelet, the first call waits for a late OOM event. It does so only if a memory limit applies:
        the container's own, or that of a parent cgroup."""
        container_id = inspected["Id"]
        state = inspected["State"]
        if state["OOMKilled"] or state["ExitCode"] != _KILLED:
            return bool(state["OOMKilled"])
        if inspected["HostConfig"].get("Memory") or inspected["HostConfig"].get("CgroupParent"):
            settled = self._settled[container_id]
            await is_set_within(settled, _DELAY_SECONDS)
            if not settled.is_set() and await asyncio.to_thread(_logs_kill, self._kernel_log, container_id):
                self._recorded.add(container_id)
            settled.set()
        return container_id in self._recorded


def _logs_kill(kernel_log: Path, container_id: str) -> bool:
    """Return whether the kernel's log has an OOM kill in the container's cgroup. Return False if the log may
    not be read."""
    try:
        descriptor = os.open(kernel_log, os.O_RDONLY | os.O_NONBLOCK)
    except (FileNotFoundError, PermissionError):
        return False
    try:
        while True:
            # EPIPE: the kernel has overwritten records meanwhile, and goes on with the oldest that it has.
            with suppress(BrokenPipeError):
                record = os.read(descriptor, _RECORD_BYTES)
                # The record of an OOM kill names the victim's cgroup after `task_memcg=`.
                if container_id.encode() in record.partition(b"task_memcg=")[2]:
                    return True
                if not record:
                    return False
    except BlockingIOError:
        return False
    finally:
        os.close(descriptor)
