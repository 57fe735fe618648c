"""Columns of ClaimSnapshots, ClaimRestores and SnapshotGroups. Pure."""

from __future__ import annotations

from typing import Any

from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.presentation.columns.column import AGE, NAME, NONE, Column, joined
from h9s.presentation.snapshot_groups import archive_size, notes_on, state_of


def size_of(snapshot: ClaimSnapshot) -> str:
    """Return the size of the archive, rounded up to MiB: `12Mi`."""
    size = snapshot.status.size_bytes
    return archive_size(size) if size else NONE


def _source(restore: ClaimRestore) -> str:
    spec = restore.spec
    return {
        snapshots.FROM_SNAPSHOT: f"snapshot/{spec.snapshot_name}",
        snapshots.FROM_CLAIM: f"claim/{spec.source_claim_name}",
        snapshots.FROM_BACKUP: "backup",
        snapshots.MOVE: f"claim/{spec.claim_name}",
    }[snapshots.mode_of(restore)]


_CLAIM = Column("Claim", lambda obj: obj.spec.claim_name)
_STATUS = Column("Status", lambda obj: obj.status.phase or "Pending")
_MESSAGE = Column("Message", lambda obj: obj.status.message or NONE, wide=True)

COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    ClaimSnapshot: (
        NAME,
        _CLAIM,
        _STATUS,
        Column("Size", size_of),
        Column("Nodes", lambda snapshot: joined(snapshots.nodes_of(snapshot))),
        AGE,
        _MESSAGE,
    ),
    SnapshotGroup: (
        NAME,
        Column("Claims", lambda group: joined(each.claim_name for each in snapshot_groups.remaining(group))),
        Column("Status", state_of),
        Column("Size", lambda group: archive_size(snapshot_groups.size_of(group))),
        Column("Stack", lambda group: group.spec.checkpoint.stack or NONE),
        AGE,
        Column("Message", lambda group: "; ".join(notes_on(group)) or NONE, wide=True),
    ),
    ClaimRestore: (
        NAME,
        Column("Source", _source),
        _CLAIM,
        _STATUS,
        Column("Node", lambda restore: restore.status.node_name or NONE),
        AGE,
        Column("Mode", snapshots.mode_of, wide=True),
        _MESSAGE,
    ),
}
