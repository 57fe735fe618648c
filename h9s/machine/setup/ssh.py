"""Runs shell scripts as root on other machines, through the user's own `ssh`.

The user signs in once to each machine, and all scripts share that connection. A script is part of a command
line, which other users can see. So secrets and files go to its standard input.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from h9s.errors import CommandError
from h9s.programs.runner import Finished, run_blocking, run_program

#: The exit code with which ssh reports an error of its own.
_SSH_FAILED = 255
#: The exit code of a shell that does not find a program.
_NOT_FOUND = 127
#: A step may download Docker over a slow line. A dead connection is noticed much earlier.
_STEP_SECONDS = 3600.0
#: These options win over the user's configuration, which may be meant for interactive sessions.
_OPTIONS = (
    *("ControlMaster=auto", "ControlPersist=1h", "ConnectTimeout=20", "ServerAliveInterval=20"),
    *("RequestTTY=no", "RemoteCommand=none", "ClearAllForwardings=yes"),
)
#: What a script prints comes after this line. The start-up files of a shell may print anything before it.
_BEGIN = "h9s-setup-begins"
#: It runs the script in $0. Its output is collected on the machine, so a script runs to its end even if the
#: connection breaks: a package manager must not be interrupted. The lock makes a later run wait for it.
_WRAPPER = (
    "export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; umask 022; cd /; "
    'output=$(flock --close /run/h9s-setup.lock sh -ec "$0" 2>&1); code=$?; '
    f'echo {_BEGIN}; printf %s "$output"; exit $code'
)
_PASSWORD_ATTEMPTS = 3


@dataclass(frozen=True)
class Connection:
    """The way to one machine. `destination` is what the user would type after `ssh`."""

    destination: str
    socket: Path
    #: The command that runs another one as root. It is empty if the user is root.
    sudo: tuple[str, ...] = ()
    sudo_password: str | None = field(default=None, repr=False)

    def ssh(self, *options: str) -> list[str]:
        """Return the command line of ssh, up to the command for the machine."""
        settings = (f"-o{each}" for each in (f"ControlPath={self.socket}", *_OPTIONS))
        return ["ssh", *settings, *options, "--", self.destination]

    async def run(self, script: str, *, data: bytes = b"") -> Finished:
        """Run a script as root, with `data` as its input. Both of its streams are in the result's `output`.
        Raises CommandError if the script could not be run, or the connection was lost."""
        if self.sudo_password is not None:
            # sudo reads exactly one line, and leaves the rest to the script.
            data = f"{self.sudo_password}\n".encode() + data
        command = [*self.ssh("-oBatchMode=yes"), shlex.join([*self.sudo, "sh", "-c", _WRAPPER, script])]
        done = await run_program(command, seconds=_STEP_SECONDS, error=CommandError, data=data)
        _, began, output = done.output.partition(f"{_BEGIN}\n")
        if not began:
            raise CommandError(done.errors.strip() or "the connection was closed")
        return Finished(done.code, output, "")

    async def output(self, script: str, *, what: str, data: bytes = b"") -> str:
        """Return the output of `run`. If the script fails, raise CommandError with `what` and its output."""
        return (await self.run(script, data=data)).check(CommandError, what)


class Connections:
    """Opens connections, and remembers them so that they can be closed."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._opened: list[Connection] = []

    def open(self, destination: str) -> Connection:
        """Sign in to a machine, and find out how to become root there. ssh and this method may ask questions
        at the terminal, so open one connection at a time. Raises CommandError."""
        connection = Connection(destination, self._folder / str(len(self._opened)))
        self._opened.append(connection)
        done = run_blocking([*connection.ssh(), "id -u"], error=CommandError)
        user_id = done.check(CommandError, "ssh cannot sign in").split()[-1:]
        return connection if user_id == ["0"] else self._with_sudo(connection)

    def close(self) -> None:
        """Close all connections. One that has already ended is no error."""
        for connection in self._opened:
            if connection.socket.exists():
                run_blocking(connection.ssh("-Oexit"))

    def _with_sudo(self, connection: Connection) -> Connection:
        # With -k, sudo ignores that the user has recently entered the password. So it behaves the same at
        # every call, and a password never reaches a script.
        without_password = replace(connection, sudo=("sudo", "-k", "-n"))
        done = _try_sudo(without_password)
        if done.code == 0:
            return without_password
        if done.code == _NOT_FOUND:
            raise CommandError("this user is not root, and the machine has no sudo: sign in as root")
        if not sys.stdin.isatty():
            raise CommandError(
                f"sudo needs a password, and there is no terminal to ask for it ({done.errors.strip()}): "
                "sign in as root, or let this user run sudo without a password"
            )
        for password in self._passwords(connection.destination):
            with_password = replace(connection, sudo=("sudo", "-k", "-S", "-p", ""), sudo_password=password)
            done = _try_sudo(with_password)
            if done.code == 0:
                return with_password
        raise CommandError(f"this user cannot become root with sudo:\n{done.errors.strip()}")

    def _passwords(self, destination: str) -> Iterator[str]:
        for attempt in range(_PASSWORD_ATTEMPTS):
            again = "That did not work. " if attempt else ""
            yield click.prompt(f"{again}Password for sudo on {destination}", hide_input=True, err=True)


def _try_sudo(connection: Connection) -> Finished:
    """Run a shell as root that does nothing. Raises CommandError if the connection is lost."""
    command = [*connection.ssh(), shlex.join([*connection.sudo, "sh", "-c", "true"])]
    password = "" if connection.sudo_password is None else f"{connection.sudo_password}\n"
    done = run_blocking(command, error=CommandError, stdin=None, input=password)
    if done.code == _SSH_FAILED:
        done.check(CommandError, "the connection was lost")
    return done


@contextmanager
def connections() -> Iterator[Connections]:
    """Yield a way to open connections, all of which are closed when the block ends."""
    # The path of a socket must be short, which $TMPDIR need not be.
    with TemporaryDirectory(prefix="h9s-setup-", dir="/tmp") as folder:
        opened = Connections(Path(folder))
        try:
            yield opened
        finally:
            opened.close()
