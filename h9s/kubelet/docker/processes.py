"""Finds the processes of containers in the kernel's files, without the engine. The functions block."""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

#: The last id in the path of a cgroup counts, because the machine may be a container itself.
_CONTAINER_ID = re.compile(r".*\b([0-9a-f]{64})\b")


class Process(NamedTuple):
    """A process that has not ended."""

    pid: int
    parent: int
    container_id: str


def find_processes(
    container_ids: Collection[str], *, pod_uid: str = "", proc: Path = Path("/proc")
) -> Iterator[Process]:
    """Yield the processes of these containers. With `pod_uid`, also yield those of the pod's other
    containers, whose ids the caller does not know. They are recognized by the mount of their termination
    message, a file that is named after the pod."""
    for pid in filter(str.isdigit, os.listdir(proc)):
        try:
            groups = _read(proc, pid, "cgroup")
            container_id = next((each for each in container_ids if each in groups), "")
            if not container_id and pod_uid:
                other = _CONTAINER_ID.search(groups)
                if other and f"/messages/{pod_uid}." in _read(proc, pid, "mountinfo"):
                    container_id = other[1]
            if not container_id:
                continue
            status = dict(re.findall(r"^(\w+):\t(.*)", _read(proc, pid, "status"), re.MULTILINE))
        except (FileNotFoundError, ProcessLookupError):
            continue
        # Zombies are left out. But a process whose first thread has ended looks like one too, although its
        # other threads still run.
        if not status["State"].startswith(("Z", "X")) or int(status["Threads"]) > 1:
            yield Process(int(pid), int(status["PPid"]), container_id)


def _read(proc: Path, pid: str, name: str) -> str:
    try:
        return (proc / pid / name).read_text(errors="replace")
    except OSError as error:
        # The kernel gives this error for the mounts of a process that is ending.
        if error.errno == errno.EINVAL:
            return ""
        raise
