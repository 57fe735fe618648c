"""Pauses the processes of a container with SIGSTOP. The functions block, so call them in a thread."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from h9s.kubelet.kernel.kill_session import session_members
from h9s.kubelet.process.records import is_alive, read_json

#: The command that resumes containers. Their directories are its arguments.
RESUME = (sys.executable, "-P", "-m", __name__)
#: A process stops only when its system call is over. So `pause` checks in rounds, for ten seconds in all.
_ROUNDS = 1000
_ROUND_SECONDS = 0.01
#: After vfork(2), a parent waits uninterruptibly (state D) for its child. If the child is stopped, the parent
#: goes on waiting, and never reaches the stopped state. So after this many rounds, state D counts as stopped.
_ROUNDS_FOR_WAITING = 100


def main_and_shim(directory: Path) -> tuple[int, int] | None:
    """Return the pids of a container's main process and shim, or None if the container with this directory
    does not run."""
    main = read_json(directory / "start.json")
    shim = read_json(directory / "shim.json")
    if main is None or shim is None or not is_alive(main):
        return None
    return int(main["pid"]), int(shim["pid"])


def pause(main: int, shim: int) -> bool:
    """Stop all processes, also those that start meanwhile. Return whether all have stopped."""
    stopped: set[int] = set()
    for number in range(_ROUNDS):
        members = _processes(main, shim)
        if members <= stopped:
            return True
        _signal(members - stopped, signal.SIGSTOP)
        time.sleep(_ROUND_SECONDS)
        # The states of proc(5): T and t are stopped, Z and X have ended, and D waits uninterruptibly.
        states = b"TtZX" if number < _ROUNDS_FOR_WAITING else b"TtZXD"
        stopped = {pid for pid in members if _is_in(pid, states)}
    return False


def kill(main: int, shim: int) -> None:
    """Kill all processes, even while the main one cannot end. They are stopped first, so that none forks."""
    stopped: set[int] = set()
    while new := _processes(main, shim) - stopped:
        # Without root, a setuid program cannot be signalled. The other processes must be killed all the same.
        _signal(new, signal.SIGSTOP, PermissionError)
        stopped |= new
    _signal(stopped, signal.SIGKILL, PermissionError)


def resume(main: int, shim: int) -> None:
    """Undo `pause`. The highest pids go first. These are usually the children, so no shell finds its children
    stopped."""
    _signal(sorted(_processes(main, shim), reverse=True), signal.SIGCONT)


def _processes(main: int, shim: int) -> set[int]:
    """Return the container's processes: the main one, its session and its descendants. If the container has a
    mount namespace of its own, add all processes in it, which includes daemons and the commands of `exec`."""
    pids = set(session_members(main))
    namespace = _mount_namespace(main)
    outside_namespaces = {_mount_namespace(pid) for pid in (shim, os.getpid())}
    if namespace and "" not in outside_namespaces and namespace not in outside_namespaces:
        everyone = (int(name) for name in os.listdir("/proc") if name.isdecimal())
        pids |= {pid for pid in everyone if _mount_namespace(pid) == namespace}
    return pids


def _mount_namespace(pid: int) -> str:
    """Return the name of a process's mount namespace, or "" if it has ended, or is another user's."""
    try:
        return os.readlink(f"/proc/{pid}/ns/mnt")
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return ""


def _signal(pids: Iterable[int], number: signal.Signals, *ignored: type[OSError]) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, *ignored):
            os.kill(pid, number)


def _is_in(pid: int, states: bytes) -> bool:
    """Return whether all threads of the process are in one of these states of proc(5)."""
    try:
        stats = [(task / "stat").read_bytes() for task in Path(f"/proc/{pid}/task").iterdir()]
    except (FileNotFoundError, ProcessLookupError):
        return False
    return all(stat.rpartition(b")")[2].split()[0] in states for stat in stats)


if __name__ == "__main__":
    for running in filter(None, map(main_and_shim, map(Path, sys.argv[1:]))):
        resume(*running)
