"""Reads a replica's data without changing it, for `verify`, `recover` and `repair`.

Blocks, and needs memory for the whole state.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from h9s.errors import H9sError
from h9s.files import presence
from h9s.raft.errors import JournalCorruptError, JournalError
from h9s.raft.log.entries import CONFIGURATION_COMMAND, STATE_MACHINE_COMMAND, Entry, decode_entry
from h9s.raft.log.journal_recovery import Replayed, replay
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.configuration import Configuration
from h9s.raft.snapshots.files import SnapshotFiles, SnapshotInfo
from h9s.store.snapshot import decode
from h9s.store.state_machine import StateMachine

JOURNAL, SNAPSHOTS = "journal", "snapshots"


@dataclass
class DataReport:
    """What one data folder contains. Without problems, `machine` is the state after the whole log."""

    journal: Replayed = field(default_factory=Replayed)
    snapshots: list[SnapshotInfo] = field(default_factory=list)
    machine: StateMachine = field(default_factory=StateMachine)
    problems: list[str] = field(default_factory=list)
    #: The members. If neither the log nor a snapshot has them, this is None, and the settings name them.
    configuration: Configuration | None = None

    @property
    def last(self) -> tuple[int, int]:
        """The term and the index of the last entry. By Raft's rule, the log with the greater pair is more up
        to date."""
        ends = [(info.last_term, info.last_index) for info in self.snapshots]
        if self.journal.entries:
            entry = self.journal.entries[-1]
            ends.append((entry.term, entry.index))
        return max(ends, default=(0, 0))

    @property
    def commit_index(self) -> int:
        """The highest index that the replica knew to be committed. Later entries may be committed too."""
        known = [self.journal.commit_index, *(info.last_index for info in self.snapshots)]
        return max(known)


def inspect(data_dir: Path, *, cluster_id: str, replica_id: str) -> DataReport:
    """Read journal and snapshots, and rebuild the state. Damage becomes `problems`."""
    report = DataReport()
    try:
        if presence.is_dir(data_dir / JOURNAL):
            report.journal = replay(FileStorage(data_dir / JOURNAL), identity=f"{cluster_id}/{replica_id}")
    except JournalCorruptError as error:
        report.problems.append(error.message)
    if presence.is_dir(data_dir / SNAPSHOTS):
        _inspect_snapshots(report, data_dir / SNAPSHOTS, cluster_id)
    if not report.problems:
        try:
            _replay_log(report)
        except H9sError as error:
            report.problems.append(error.message)
    return report


def configuration_before_damage(data_dir: Path, *, cluster_id: str, replica_id: str) -> Configuration | None:
    """Return the members, from the newest snapshot and the log before its damage; None if these do not have
    them.

    Raises JournalCorruptError, SnapshotCorruptError if the snapshot is damaged.
    """
    found: Configuration | None = None
    start = 0
    if presence.is_dir(data_dir / SNAPSHOTS):
        files = SnapshotFiles(FileStorage(data_dir / SNAPSHOTS), identity=cluster_id, examine_only=True)
        if latest := files.latest():
            start = latest.last_index
            encoded = files.configuration_of(files.content(latest), name=latest.name)
            found = Configuration.decode(encoded) if encoded else None
    log = Replayed()
    if presence.is_dir(data_dir / JOURNAL):
        with suppress(JournalCorruptError):
            replay(FileStorage(data_dir / JOURNAL), identity=f"{cluster_id}/{replica_id}", found=log)
    for entry in log.entries:
        if entry.index > start and entry.command[:1] == CONFIGURATION_COMMAND:
            found = Configuration.decode(entry.command[1:])
    return found


def _inspect_snapshots(report: DataReport, folder: Path, cluster_id: str) -> None:
    files = SnapshotFiles(FileStorage(folder), identity=cluster_id, examine_only=True)
    report.snapshots = files.infos()
    for info in report.snapshots:
        try:
            content = files.content(info)
            snapshot = decode(files.parts_of(content, name=info.name))
            configuration = files.configuration_of(content, name=info.name)
        except H9sError as error:
            report.problems.append(error.message)
        else:
            report.machine.restore(snapshot)
            if configuration:
                report.configuration = Configuration.decode(configuration)


def _replay_log(report: DataReport) -> None:
    """Apply the entries after the newest snapshot. Raises JournalError if a part of the log is missing."""
    # These are the index and the term of the last entry that the snapshot covers.
    start, term = report.snapshots[-1] if report.snapshots else (0, 0)
    entries = report.journal.entries
    if any(entry.index == start and entry.term != term for entry in entries):
        # The snapshot came from another replica and contradicts this log: `Journal` drops the log then.
        return
    if report.snapshots and not entries and report.journal.term < term:
        raise JournalError(f"there is {report.snapshots[-1].name}, and no log")
    if entries and entries[0].index > start + 1:
        raise JournalError(
            f"the log begins at index {entries[0].index}, and there is no snapshot of what was before"
        )
    for entry in entries:
        if entry.index > start:
            _apply(report, entry)


def _apply(report: DataReport, entry: Entry) -> None:
    command = entry.command
    if command[:1] == STATE_MACHINE_COMMAND:
        report.machine.apply(decode_entry(command[1:], index=entry.index))
    elif command[:1] == CONFIGURATION_COMMAND:
        report.configuration = Configuration.decode(command[1:])
