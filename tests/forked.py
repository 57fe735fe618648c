"""Starts h9s' programs without importing them each time, which takes most of a short run.

A launcher imports a program once, and forks a process for each run. That process has its own arguments,
environment, directory and standard files, and ends as any other.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import functools
import gc
import importlib
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import IO

#: What each program's launcher imports. The first module has its `main`.
_MODULES = {
    "howbectl": (
        *(
            "h9s.cli.__main__",
            "h9s.cli.root",
            "h9s.client.client",
            "h9s.client.connection.grpc_transport",
            "yaml",
        ),
        *("h9s.cli.commands.apply", "h9s.cli.commands.get", "h9s.cli.commands.stack"),
    ),
    "howbe-apiserver": ("h9s.apiserver.__main__", "h9s.apiserver.server"),
    "howbelet": ("h9s.kubelet.__main__",),
}
_LONGEST_MESSAGE = 1 << 20


class Forked:
    """A running program, with the methods of asyncio's `Process`. Always wait for it."""

    def __init__(self, reports: socket.socket, pid: int) -> None:
        self._reports, self.pid = reports, pid
        self._code: int | None = None

    @property
    def returncode(self) -> int | None:
        if self._code is None:
            with contextlib.suppress(BlockingIOError):
                self._code = int(self._reports.recv(_LONGEST_MESSAGE))
                self._reports.close()
        return self._code

    async def wait(self) -> int:
        while (code := self.returncode) is None:
            await asyncio.sleep(0.02)
        return code

    def send_signal(self, number: int) -> None:
        if self.returncode is not None:
            raise ProcessLookupError(f"it has ended with {self.returncode}")
        os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


async def start_forked(
    program: str, *arguments: str, files: Sequence[IO[bytes]], env: Mapping[str, str], family: str = ""
) -> Forked:
    """Start a program. `files`: its standard input, output and errors. Processes of one `family` have the
    same seed for hashes."""
    request = json.dumps([arguments, dict(env), os.getcwd()]).encode()
    reports, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    reports.setblocking(False)
    try:
        with theirs:
            socket.send_fds(
                _launcher(program, family), [request], [theirs.fileno(), *(one.fileno() for one in files)]
            )
        pid = await asyncio.get_running_loop().sock_recv(reports, _LONGEST_MESSAGE)
        assert pid, f"the launcher of {program} has ended; its errors are in the output of the first test"
    except BaseException:
        reports.close()
        raise
    return Forked(reports, int(pid))


@functools.cache
def _launcher(program: str, _family: str) -> socket.socket:
    requests, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    # Python remembers whether its standard files can seek: /dev/null can, as the files of each run.
    with theirs:
        command = [sys.executable, "-P", __file__, program, str(theirs.fileno())]
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, pass_fds=[theirs.fileno()]
        )
    atexit.register(process.wait)
    atexit.register(requests.close)
    return requests


def _fork_for_requests(requests: socket.socket) -> tuple[bytes, list[int]]:
    """Return each request in a new process. Exit when the tests have ended."""
    # The kernel reaps the children.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    # After Ctrl-C, fixtures still run programs to clean up.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    while True:
        request, descriptors, _, _ = socket.recv_fds(requests, _LONGEST_MESSAGE, 4)
        if not request:
            sys.exit()
        if os.fork() == 0:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            return request, descriptors
        for descriptor in descriptors:
            os.close(descriptor)


def _fork_and_report(reports: socket.socket) -> None:
    """Return in a new process. This one reports that one's id and exit code, and exits."""
    if pid := os.fork():
        reports.send(b"%d" % pid)
        reports.send(b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        os._exit(0)
    signal.signal(signal.SIGINT, signal.default_int_handler)


def _launch(program: str, descriptor: str) -> None:
    inherited = set(os.environ)
    first, *_ = map(importlib.import_module, _MODULES[program])
    set_by_imports = {name: os.environ[name] for name in os.environ.keys() - inherited}
    gc.freeze()
    with socket.socket(fileno=int(descriptor)) as requests:
        request, (reporting, *files) = _fork_for_requests(requests)
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    with socket.socket(fileno=reporting) as reports:
        _fork_and_report(reports)
    arguments, environment, directory = json.loads(request)
    sys.argv = [program, *arguments]
    os.environ.clear()
    os.environ.update(set_by_imports | environment)
    os.chdir(directory)
    first.main()


if __name__ == "__main__":
    _launch(*sys.argv[1:])
