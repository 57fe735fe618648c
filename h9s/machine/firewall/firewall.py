"""What h9s asks of a firewall, and how it runs the firewall's commands.

The "needs" are all the traffic that the firewall has to let through for h9s.
"""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Awaitable, Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from h9s.errors import H9sError
from h9s.machine.firewall.needs import Needs
from h9s.programs.runner import run_program

#: Runs a command and returns its output. Raises FirewallError.
Run = Callable[[Sequence[str]], Awaitable[str]]

#: Firewall commands are slow, especially a reload on a small, busy machine.
_COMMAND_SECONDS = 120.0


class FirewallError(H9sError):
    """A command of the firewall has failed. The message quotes the command's error."""


@dataclass(frozen=True)
class Difference:
    """The difference between a firewall and the needs, as rules in the firewall's own words. `overruled` are
    the administrator's rules that forbid exactly what is needed. `surplus` are rules of h9s that are no
    longer needed."""

    missing: tuple[str, ...] = ()
    surplus: tuple[str, ...] = ()
    overruled: tuple[str, ...] = ()


@dataclass(frozen=True)
class Applied:
    """What h9s allows, given the administrator's own rules, and what it has changed for that."""

    allowed: Needs
    changes: tuple[str, ...] = ()


class Firewall(Protocol):
    """A firewall that is installed. Its coroutines raise FirewallError."""

    name: str
    #: The command that lists the rules of h9s.
    listing: str

    def stamp(self) -> Hashable | None:
        """Return a value that changes with the firewall's saved rules, or None while it is off. This starts
        no program."""

    async def compare(self, needs: Needs) -> Difference:
        """Return what `apply` would change."""

    async def apply(self, needs: Needs) -> Applied:
        """Make the rules of h9s what is needed, now and after a reboot.

        One reading of the rules decides both what the administrator has restricted (`Needs.narrowed`) and
        what is missing. With two readings, a rule that the administrator deleted in between would be added
        again, and then stay.
        """

    async def withdraw(self) -> bool:
        """Remove all rules of h9s, also while the firewall is off. Return whether there were any."""


def find_program(name: str) -> str | None:
    """Return the path of a program; None if it is not installed."""
    return shutil.which(name, path=f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin:/usr/bin")


def change_times(paths: Iterable[Path]) -> tuple[int | None, ...]:
    """Return when each file was last written, or None for those that are missing."""

    def changed(path: Path) -> int | None:
        try:
            return path.stat().st_mtime_ns
        except FileNotFoundError:
            return None

    return tuple(map(changed, paths))


async def run_command(words: Sequence[str]) -> str:
    """Run a command of a firewall, and return its output. The program is never killed, because it could leave
    half of the rules."""
    command = (find_program(words[0]) or words[0], *words[1:])
    done = await run_program(command, seconds=_COMMAND_SECONDS, error=FirewallError, kill=False)
    return done.check(FirewallError, f"`{shlex.join(words)}` failed")
