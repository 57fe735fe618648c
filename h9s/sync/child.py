"""The process of one poll. The server starts it by its path, and talks to it as `messages` describes.

- It gives up root before it does anything else. That is why h9s is imported inside of functions here.
- Nothing that it starts can gain rights, and no other process of the user nobody can read its memory.
- It ends, with all that it has started, when the server closes its input.
"""

from __future__ import annotations

import ctypes
import json
import os
import queue
import resource
import signal
import sys
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from h9s.sync.messages import Job

#: ssh needs a user that the system knows.
_NOBODY = 65534
#: See prctl(2).
_PR_SET_DUMPABLE, _PR_SET_NO_NEW_PRIVS = 4, 38
MEMORY_BYTES = 2 * 2**30
#: The time for deleting the pod of a transfer, which keeps services from their volume.
CLEANUP_SECONDS = 2.0


def main() -> None:
    """Poll the repository, and tell the server how that has ended."""
    job = json.loads(sys.stdin.readline())
    _give_up_rights(job["group"], job["modules"])
    try:
        from h9s.errors import H9sError
        from h9s.sync.unprivileged.reading.git import MAX_BYTES
    except (ImportError, PermissionError):
        sys.exit("the user nobody cannot read h9s on the server: run `chmod -R o+rX` on its installation")

    # This also limits what git downloads.
    resource.setrlimit(resource.RLIMIT_FSIZE, (MAX_BYTES, MAX_BYTES))
    server = _Server()
    try:
        _poll(job, server)
    except H9sError as error:
        server.ask(end=error.message)
    except OSError as error:
        server.ask(end=f"the repository cannot be checked out: {error.strerror or error}")
    else:
        server.ask(end="")


def _poll(job: Job, server: _Server) -> None:
    """Fetch and deploy the branch's commit, unless that is the known one."""
    from h9s.sync.unprivileged.reading.git import Repository

    repository = Repository(Path.cwd(), job["url"], job["branch"], job["keys"], job["timeout"])
    if job["known"] and repository.head() == job["known"]:
        return
    order = server.ask(commit=repository.fetch())
    # Most polls have ended by now, and have saved the time for this large import.
    from h9s.sync.unprivileged.orders import carry_out

    carry_out(order, repository, job["keys"], lambda status: server.ask(status=status))


class _Server:
    """The connection to the parent process."""

    def __init__(self) -> None:
        self._answers: queue.SimpleQueue[Any] = queue.SimpleQueue()
        signal.signal(signal.SIGINT, signal.default_int_handler)
        threading.Thread(target=self._listen, daemon=True).start()

    def ask(self, **message: str) -> Any:
        """Send a message, and return the answer."""
        print(json.dumps(message), flush=True)
        return self._answers.get()

    def _listen(self) -> None:
        """Pass on the answers. When the input closes, interrupt this process group, and then kill it."""
        try:
            # Not through sys.stdin, whose lock the interpreter needs when it ends.
            with open(0, "rb", closefd=False) as lines:
                for line in lines:
                    self._answers.put(json.loads(line))
        finally:
            os.killpg(0, signal.SIGINT)
            time.sleep(CLEANUP_SECONDS)
            os.killpg(0, signal.SIGKILL)


def _give_up_rights(group: int, modules: list[str]) -> None:
    """Become the user nobody with this group. `modules` are the folders in which imports are looked for."""
    is_root = os.geteuid() == 0
    os.umask(0o022)
    _give_up_priority()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    sys.path[:] = [folder for folder in modules if os.path.isdir(folder)]
    if sys.platform == "linux":
        _limit_memory()
        _lock_process()
        if is_root:
            _keep_modules_reachable()
    if is_root:
        os.setgroups([])
        os.setgid(group)
        os.setuid(_NOBODY)


def _give_up_priority() -> None:
    """The daemon may run with a raised priority, which a deploy must not inherit."""
    niceness = os.nice(0)
    if niceness < 0:
        os.nice(-niceness)


def _limit_memory() -> None:
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    # If the machine runs out of memory, the kernel ends this process first.
    Path("/proc/self/oom_score_adj").write_text("1000")


def _lock_process() -> None:
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot forbid new privileges")
    # Its memory has the credentials. Now only root can open that in /proc.
    if prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot protect the process's memory")


def _keep_modules_reachable() -> None:
    """Open the folders with modules while this is still root, and import through these descriptors.

    h9s may be installed below a folder that only root can enter, as pipx does it, and so may Python.
    """
    import h9s  # noqa: F401 - it must be among the packages

    # A package that is loaded already finds its submodules through a list of its own.
    of_packages = [each.__path__ for each in sys.modules.values() if "__path__" in vars(each)]
    for folders in (sys.path, *of_packages):
        folders[:] = [f"/proc/self/fd/{os.open(folder, os.O_PATH)}" for folder in folders]


if __name__ == "__main__":
    main()
