"""The file in which this machine remembers its imported projects, and how to bring them back.

It is on the machine and not in the cluster, because it is about this machine's containers, and must outlive
the stack. The format's version is in the file's name.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Any

from h9s.cli.stacks.importing.containers import Container
from h9s.errors import CommandError
from h9s.files.durable import replace_file, sync_paths
from h9s.stacks.members import Stack

FOLDER_VARIABLE = "H9S_IMPORTS"
_DEFAULT_FOLDER = "/var/lib/h9s-imports"
_FILE_NAME = "projects-v1.json"


class Phase(StrEnum):
    """How far a project is. Each phase is recorded before its first step."""

    #: Its containers are being stopped, and their changes copied. Docker's volumes have the current data.
    STOPPING = "stopping"
    #: The copies are complete, and the stack may be running on them.
    DEPLOYING = "deploying"
    MOVED = "moved"
    #: The stack is being removed, and the old containers are started again.
    GOING_BACK = "going-back"


@dataclass(frozen=True)
class OldContainer:
    """What a container was like before the import."""

    id: str
    name: str
    was_running: bool
    restart_policy: str
    trouble: str
    #: When it was last started. This is recorded once it has stopped, and tells whether it has run since.
    started_at: str


@dataclass(frozen=True)
class Record:
    """A project that an import has begun to stop."""

    project: str
    stack: str
    namespace: str
    phase: Phase
    #: The project's containers, each after those that it depends on.
    containers: Sequence[OldContainer]
    #: The projects of its group, including itself, in the order in which to start them.
    group: Sequence[str]
    #: The claims that get copies of its data.
    claims: Sequence[str]

    @property
    def deployed(self) -> Stack:
        return Stack(self.stack, self.namespace)

    def as_before(self, container: Container) -> Container:
        """Return the container as it was before the import has stopped it."""
        for old in self.containers:
            if old.id == container.id:
                return replace(
                    container,
                    is_running=old.was_running,
                    restart_policy=old.restart_policy,
                    trouble=old.trouble,
                )
        return container

    def has_run_since(self, containers: Iterable[Container]) -> bool:
        """Return whether one of the project's present containers has run since the last copy."""
        started_at = {old.id: old.started_at for old in self.containers}
        return any(each.is_running or each.started_at != started_at.get(each.id) for each in containers)


class Records:
    """The records by the names of their projects. Its methods raise CommandError."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._file = folder / _FILE_NAME
        self.by_project = self._read()

    def save(self, records: Iterable[Record]) -> None:
        """Add or replace these records, all in one step."""
        self._write(self.by_project | {each.project: each for each in records})

    def advance(self, projects: Iterable[str], phase: Phase) -> None:
        """Record that these projects are in another phase."""
        self.save([replace(self.by_project[name], phase=phase) for name in projects])

    def forget(self, project: str) -> None:
        """Remove a project that is Docker's again, also from its group."""
        others = {}
        for name, record in self.by_project.items():
            if name != project:
                others[name] = replace(record, group=[each for each in record.group if each != project])
        self._write(others)

    def _read(self) -> dict[str, Record]:
        try:
            return {each["project"]: _parse(each) for each in json.loads(self._file.read_bytes())}
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, TypeError, KeyError) as error:
            raise CommandError(f"cannot read what was imported earlier from {self._file}: {error}") from error

    def _write(self, by_project: dict[str, Record]) -> None:
        text = json.dumps([asdict(each) for each in by_project.values()], indent=2)
        try:
            replace_file(self._file, text.encode())
        except OSError as error:
            raise CommandError(f"cannot write {self._file}: {error.strerror}") from error
        self.by_project = by_project


def _parse(stored: dict[str, Any]) -> Record:
    containers = [OldContainer(**each) for each in stored["containers"]]
    phase = Phase(stored["phase"])
    return Record(
        stored["project"],
        stored["stack"],
        stored["namespace"],
        phase,
        containers,
        stored["group"],
        stored["claims"],
    )


@contextmanager
def locked_records() -> Iterator[Records]:
    """Yield this machine's records, while no other import can run. Raises CommandError."""
    # Other systems lack this module, and howbectl must load there too.
    import fcntl

    folder = Path(os.environ.get(FOLDER_VARIABLE) or _DEFAULT_FOLDER)
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        sync_paths(folder.parent)
        lock = os.open(folder, os.O_RDONLY)
    except OSError as error:
        raise CommandError(f"cannot use the folder {folder}: {error.strerror}") from error
    try:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise CommandError("another `howbectl stack import` is running on this machine") from None
        yield Records(folder)
    finally:
        os.close(lock)
