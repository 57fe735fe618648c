"""Restores a replica's state at its start: from its newest snapshot, and the entries after it that are
known to be committed.
"""

from __future__ import annotations

from h9s.raft.errors import JournalCorruptError
from h9s.raft.log.entries import STATE_MACHINE_COMMAND, decode_entry
from h9s.raft.log.journal import Journal
from h9s.raft.members.configuration import Configuration
from h9s.raft.members.membership import Membership
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.store.snapshot import decode
from h9s.store.state_machine import StateMachine


def load_state(
    machine: StateMachine, *, snapshots: SnapshotFiles, journal: Journal, membership: Membership
) -> int:
    """Restore the state and the members, and return the index of the last applied entry. The rest of the log
    is applied when a leader says that it is committed. Raises JournalCorruptError, SnapshotCorruptError."""
    _restore_snapshot(machine, snapshots=snapshots, journal=journal, membership=membership)
    return _apply_committed(machine, journal)


def _apply_committed(machine: StateMachine, journal: Journal) -> int:
    """Apply the entries that are known to be committed, and return the last applied index.

    This happens before the replica joins the others, because a replica that is busy applying old entries
    notices too late that the leader is gone.
    """
    if not journal:
        return 0
    first = journal[0].index
    applied = max(first, journal.commit_index)
    # The log's first entry only marks where the log begins, and counts as applied.
    for entry in journal[1 : applied - first + 1]:
        if entry.command[:1] == STATE_MACHINE_COMMAND:
            machine.apply(decode_entry(entry.command[1:], index=entry.index))
    return applied


def _restore_snapshot(
    machine: StateMachine, *, snapshots: SnapshotFiles, journal: Journal, membership: Membership
) -> None:
    latest = snapshots.latest()
    # The newest snapshot is checked when it is read below.
    snapshots.verify(but=latest)
    had_log = len(journal) > 0
    if had_log and journal[0].index > (latest.last_index if latest else 0) + 1:
        raise JournalCorruptError(
            f"the log begins at index {journal[0].index}, and there is no snapshot of what was before"
        )
    if latest is None:
        # Without a snapshot, the members follow from the initial configuration and the log.
        membership.reset_to_snapshot(0, None, journal)
        return
    content = snapshots.content(latest)
    encoded = snapshots.configuration_of(content, name=latest.name)
    configuration = Configuration.decode(encoded) if encoded else None
    if not had_log:
        # Load the snapshot's members first, because the check below asks whether this replica is one.
        membership.reset_to_snapshot(latest.last_index, configuration, ())
        # The log may be empty because the snapshot has everything. But then the journal still has a term that
        # is at least the snapshot's. An older term means that the journal was lost, and with it the votes.
        if membership.self_member is not None and journal.getCurrentTerm() < latest.last_term:
            raise JournalCorruptError(
                f"there is {latest.name}, and no log: what this replica had promised is not known any more"
            )
    machine.restore(decode(snapshots.parts_of(content, name=latest.name)))
    journal.begin_after_snapshot(latest.last_index, latest.last_term)
    membership.reset_to_snapshot(latest.last_index, configuration, journal)
