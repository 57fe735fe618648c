"""Reads what the threads of processes are doing, from /proc."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

#: The indexes of these fields in a `stat` file, counted after the program's name; see proc_pid_stat(5).
_STATE = 0
_USER_TICKS = 11
_SYSTEM_TICKS = 12


@dataclass(frozen=True)
class Activity:
    """What some processes are doing at one moment."""

    #: The main thread, which has the event loop, runs or waits for a CPU.
    is_loop_runnable: bool = False
    #: Any thread runs or waits for a CPU.
    is_runnable: bool = False
    #: A thread sleeps in the kernel and cannot be interrupted. It waits for a disk, for swap, or for a file
    #: server.
    is_blocked: bool = False
    #: The CPU time that the main thread has used so far.
    loop_cpu_seconds: float = 0.0


def read_activity(pids: Iterable[int], *, proc: Path = Path("/proc")) -> Activity:
    """Return what the threads of these processes are doing. Those that have ended are left out."""
    states = set()
    loop_states = set()
    loop_ticks = 0
    for pid in pids:
        for thread, fields in _read_threads(proc / str(pid) / "task").items():
            states.add(fields[_STATE])
            if thread == pid:
                loop_states.add(fields[_STATE])
                loop_ticks += int(fields[_USER_TICKS]) + int(fields[_SYSTEM_TICKS])
    return Activity(
        is_loop_runnable=b"R" in loop_states,
        is_runnable=b"R" in states,
        is_blocked=b"D" in states,
        loop_cpu_seconds=loop_ticks / os.sysconf("SC_CLK_TCK"),
    )


def _read_threads(folder: Path) -> dict[int, list[bytes]]:
    """Return the fields of each thread's `stat` file that follow the program's name, by thread id."""
    try:
        threads = list(folder.iterdir())
    except (FileNotFoundError, ProcessLookupError):
        return {}
    found = {}
    for thread in threads:
        try:
            stat = (thread / "stat").read_bytes()
        except (FileNotFoundError, ProcessLookupError):
            continue
        # The program's name is in parentheses, and may contain anything.
        found[int(thread.name)] = stat.rpartition(b")")[2].split()
    return found
