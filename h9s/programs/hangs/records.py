"""The last hang of each process on a machine, in a folder that does not survive a reboot."""

from __future__ import annotations

import json
import logging
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from h9s.files.durable import ORDINARY, replacing
from h9s.programs.hangs.standstill import Trouble

logger = logging.getLogger(__name__)

#: A hang is still reported for this long after the restart of its process, so that the notifier sees it.
REPORTED_SECONDS = 120.0


@dataclass(frozen=True)
class Hang:
    """A process that stands still now, or that was restarted because it hung."""

    process: str
    #: HUNG means that the process was restarted. With STALLED and BLOCKED, it still stands still.
    trouble: Trouble
    #: When this was found, in seconds since 1970.
    time: float
    #: The components in the process, if there are several.
    components: Sequence[str] = ()

    def is_current(self, now: float) -> bool:
        """Return whether the hang goes on, or has ended only a short time ago."""
        return self.trouble is not Trouble.HUNG or 0 <= now - self.time < REPORTED_SECONDS

    def __str__(self) -> str:
        name = f"the process {self.process}"
        if self.components:
            name += f" ({', '.join(self.components)})"
        if self.trouble is Trouble.BLOCKED:
            return f"{name} is blocked, waiting for a disk or a file server"
        if self.trouble is Trouble.STALLED:
            return f"{name} hangs"
        return f"{name} hung, and was restarted"


class HangRecords:
    """The folder of the records. Each process has one file, which only its watcher writes.

    No method raises an error of the file system, because a watcher must restart a hung process all the same.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def save(self, hang: Hang) -> None:
        """Replace the record of a process."""
        try:
            self._folder.mkdir(exist_ok=True)
            with replacing(self._path(hang.process), sync="nothing", mode=ORDINARY) as file:
                file.write(json.dumps(asdict(hang)).encode() + b"\n")
        except OSError as error:
            logger.error("cannot record that %s: %s", hang, error)

    def withdraw(self, process: str) -> None:
        """Remove a record which says that this process stands still. The record of a restart is kept."""
        if self.stands_still(process):
            try:
                self._path(process).unlink(missing_ok=True)
            except OSError as error:
                logger.error("cannot remove the record of a hang: %s", error)

    def stands_still(self, process: str) -> bool:
        """Return whether a record says that this process stands still now."""
        return any(hang.process == process and hang.trouble is not Trouble.HUNG for hang in self.load())

    def load(self) -> list[Hang]:
        """Return all records, the newest first."""
        hangs = []
        for path in self._folder.glob("*.json"):
            try:
                fields = json.loads(path.read_bytes())
                trouble = Trouble(fields["trouble"])
                components = tuple(fields["components"])
                hangs.append(Hang(fields["process"], trouble, fields["time"], components))
            except FileNotFoundError:
                # The process has just recovered.
                continue
            except (OSError, ValueError, KeyError, TypeError) as error:
                logger.warning("cannot read %s: %s", path, error)
        return sorted(hangs, key=lambda hang: hang.time, reverse=True)

    def current(self, now: float) -> list[Hang]:
        """Return the hangs that are to be reported now, the newest first."""
        return [hang for hang in self.load() if hang.is_current(now)]

    def _path(self, process: str) -> Path:
        return self._folder / f"{process}.json"
