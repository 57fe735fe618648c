"""Columns of ClaimSnapshots and ClaimRestores. Pure."""

from __future__ import annotations

from typing import Any

from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.volumes import snapshots
from h9s.presentation.columns.column import AGE, NAME, NONE, Column, joined


def size_of(snapshot: ClaimSnapshot) -> str:
    """Return the size of the archive, rounded up to MiB: `12Mi`."""
    size = snapshot.status.size_bytes
    return f"{-(-size // 2**20)}Mi" if size else NONE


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
