"""Finds the processes of h9s on this machine, whoever started them.

A process that the supervisor has started replaces its command line with the word `TITLE` and the names of its
components.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from h9s.machine.supervisor.state import TITLE
from h9s.machine_parts.inventory import PROGRAMS
from h9s.machine_parts.layout import INGRESS, Layout

_PROGRAMS = {program.command for program in PROGRAMS.values() if program.command}
_SUPERVISORS = (("h9s", "server"), ("h9s", "agent"))
_PATH_OPTIONS = ("--config", "--client-config")
#: The settings of a local cluster, in its state directory (`h9s.local_cluster.layout`).
_LOCAL_SETTINGS = "cluster.yaml"


@dataclass(frozen=True)
class ProgramProcess:
    """A process of one of the programs that `h9s server` would run by itself. `config` is its configuration
    file, if the command line names it. `arguments` are all that follows the program's name."""

    program: str
    pid: int
    config: Path | None = None
    arguments: tuple[str, ...] = ()

    @property
    def local_cluster(self) -> Path | None:
        """The state directory of the local cluster that the process belongs to."""
        # Its configuration is in STATE/clients or STATE/r1.
        folder = self.config.parent.parent if self.config is not None else None
        # Other users' folders may be closed; pathlib would raise an error for these.
        return folder if folder is not None and os.path.exists(folder / _LOCAL_SETTINGS) else None


def find_processes(*, proc: Path = Path("/proc")) -> list[ProgramProcess]:
    """Return the processes of the programs of h9s, except the supervised ones, sorted by process id. Every
    user may see them."""
    return sorted(_find(proc), key=lambda process: process.pid)


def find_supervised(*, proc: Path = Path("/proc")) -> dict[str, int]:
    """Return the process ids of the components of `h9s server` or `h9s agent`, by name, for users who may not
    read the supervisor's own file."""
    titles = ((pid, words[1:]) for pid, words in _command_lines(proc) if words[0] == TITLE)
    return {name: pid for pid, names in titles for name in names if name in PROGRAMS}


def runs_supervisor(*, proc: Path = Path("/proc")) -> bool:
    """Return whether `h9s server` or `h9s agent` runs. Its state file follows some seconds after its
    start."""
    return any(_is_supervisor(arguments) for _, arguments in _command_lines(proc))


def is_of_ingress(pid: int, layout: Layout, *, proc: Path = Path("/proc")) -> bool:
    """Return whether the process may be this machine's howbe-ingress or its HAProxy. That is any process of
    the supervisor, and any that has the ingress' data directory in its command line."""
    arguments = dict(_command_lines(proc)).get(pid, [])
    is_supervised = bool(arguments) and arguments[0] == TITLE
    return is_supervised or any(str(layout.data(INGRESS)) in word for word in arguments)


def _is_supervisor(arguments: Sequence[str]) -> bool:
    """Return whether the command line is that of `h9s server` or `h9s agent`. An interpreter may come
    first."""
    words = [Path(word).name for word in arguments[:3]]
    return any(pair in _SUPERVISORS for pair in pairwise(words))


def _find(proc: Path) -> Iterator[ProgramProcess]:
    for pid, arguments in _command_lines(proc):
        # The first word may be the interpreter.
        names = [Path(word).name for word in arguments[:2]]
        program = next((name for name in names if name in _PROGRAMS), None)
        if program is not None and arguments[0] != TITLE:
            own = arguments[names.index(program) + 1 :]
            yield ProgramProcess(program, pid, _config(own), tuple(own))


def _command_lines(proc: Path) -> Iterator[tuple[int, list[str]]]:
    for process in proc.iterdir():
        if not process.name.isdecimal():
            continue
        try:
            content = (process / "cmdline").read_bytes()
        except (FileNotFoundError, ProcessLookupError):
            continue
        # A null byte ends each argument, so two at the end mean that the last argument is empty. More than
        # two are the padding of a command line that was replaced.
        text = content.decode(errors="replace")
        yield (
            int(process.name),
            (text.rstrip("\0") if text.endswith("\0\0\0") else text.removesuffix("\0")).split("\0"),
        )


def _config(arguments: Sequence[str]) -> Path | None:
    for option, value in pairwise(arguments):
        if option in _PATH_OPTIONS:
            return Path(value)
    return None
