"""Kills a command with all processes that it has started.

A command in a container is the leader of a session. Its children belong to that session or descend from its
members. The functions block, so call them in a thread.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import NamedTuple

#: Killed processes take a moment to end, and may have started others just before. So killing is repeated this
#: many times, for five seconds in all.
_ROUNDS = 500
_ROUND_SECONDS = 0.01


class _Process(NamedTuple):
    """The ids of a process's parent and of its session."""

    parent: int
    session: int


def kill_session(leader: int, *, is_meant: Callable[[int], bool]) -> bool:
    """Kill the whole session, wait until it has ended, and return whether it has.

    `leader` is the process that the session is named after; it may have ended. `is_meant` returns whether a
    process may be killed. Raises PermissionError.
    """
    killed: set[int] = set()
    for number in range(_ROUNDS):
        members = [pid for pid in session_members(leader, killed) if is_meant(pid)]
        if not members:
            return True
        # A process with a session of its own may start a child before it is killed, and leave an orphan in
        # that session. A session's id is its leader's pid, so later rounds search `killed` as sessions too.
        killed.update(members)
        # First kill the leader's descendants, so that it can still reap them: a container's main process
        # often does not.
        others = [pid for pid in members if pid != leader]
        victims = others if others and number == 0 else members
        for pid in victims:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        time.sleep(_ROUND_SECONDS)
    return False


def session_members(leader: int, other_sessions: Collection[int] = ()) -> list[int]:
    """Return the running processes of these sessions, and their descendants in other sessions."""
    processes = {
        int(name): found for name in os.listdir("/proc") if name.isdecimal() and (found := _read(name))
    }
    sessions = {leader, *other_sessions}
    members = {pid for pid, process in processes.items() if pid == leader or process.session in sessions}
    while more := {pid for pid, process in processes.items() if process.parent in members} - members:
        members |= more
    return sorted(members)


def _read(name: str) -> _Process | None:
    """Return the parent and session of a process, or None if it has ended."""
    try:
        # After the program's name, which may have blanks and brackets in it: state, parent, group, session.
        fields = Path(f"/proc/{name}/stat").read_bytes().rpartition(b")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] in (b"Z", b"X") else _Process(int(fields[1]), int(fields[3]))
