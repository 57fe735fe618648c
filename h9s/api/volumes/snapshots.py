"""ClaimSnapshots and ClaimRestores: their phases, and what controllers, howbelets and howbectl agree on.

In each phase it is the turn of one program: a howbelet (`_NODE_TURNS`), or else the controller. Only that
program moves the phase on, along `TRANSITIONS`, but the controller can fail the object at any time. Each of
these writes fails if the object has changed. docs/architecture.md lists who writes which field.
"""

from __future__ import annotations

import copy
from operator import attrgetter
from typing import NamedTuple, TypeAlias, TypeVar

from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.revisions import REVISION_GAP
from h9s.api.stacks.rehearsals import original_of
from h9s.errors import RefusedError

PENDING, FAILED = "", "Failed"
TAKING, COPYING, READY = "Taking", "Copying", "Ready"
UNPACKING, REPLACING, BINDING, SUCCEEDED = "Unpacking", "Replacing", "Binding", "Succeeded"
MEASURING, PREPARING, STOPPING = "Measuring", "Preparing", "Stopping"
READING, SWITCHING = "Reading", "Switching"
FROM_SNAPSHOT, FROM_CLAIM, FROM_BACKUP, MOVE = "FromSnapshot", "FromClaim", "FromBackup", "Move"

Transitions: TypeAlias = dict[str, tuple[str, ...]]
_SNAPSHOT: Transitions = {PENDING: (TAKING,), TAKING: (READY, COPYING), COPYING: (READY,)}
_INTO_NEW_VOLUME: Transitions = {
    PENDING: (UNPACKING, PREPARING),  # Only a replicated volume has to be prepared.
    PREPARING: (UNPACKING,),
    UNPACKING: (BINDING,),
    BINDING: (SUCCEEDED, STOPPING),  # Pods that would keep the old volume are stopped first.
    STOPPING: (BINDING,),
}
#: A local volume that stays on its node has its content replaced instead.
_INTO_ANY_VOLUME: Transitions = {**_INTO_NEW_VOLUME, UNPACKING: (BINDING, REPLACING), REPLACING: (SUCCEEDED,)}
#: For each mode of a restore, the phases that can follow each phase, the usual one first. Failed always can.
TRANSITIONS: dict[str, Transitions] = {
    FROM_SNAPSHOT: _INTO_ANY_VOLUME,
    FROM_CLAIM: _INTO_ANY_VOLUME,
    FROM_BACKUP: _INTO_NEW_VOLUME,
    MOVE: {
        PENDING: (PREPARING, MEASURING, SWITCHING, SUCCEEDED),
        MEASURING: (PREPARING,),  # A local volume that becomes replicated needs a size.
        PREPARING: (STOPPING,),
        STOPPING: (READING,),
        READING: (UNPACKING,),
        UNPACKING: (BINDING,),
        BINDING: (SUCCEEDED,),
        SWITCHING: (SUCCEEDED,),  # A replicated volume that keeps its class only changes its primary.
    },
}


class _Turn(NamedTuple):
    """The node that acts in a phase, and the fields that it may write."""

    #: The field that names the node.
    node: str
    #: The fields of the status that it writes, besides the phase and the message.
    results: tuple[str, ...] = ()


_NODE_TURNS = {
    TAKING: _Turn("status.node_name", ("size_bytes", "sha256", "frozen_milliseconds", "files")),
    COPYING: _Turn("spec.node_name", ("copy_failure",)),
    MEASURING: _Turn("status.old_node_name", ("replicated_bytes",)),
    STOPPING: _Turn("status.old_node_name"),
    UNPACKING: _Turn("status.node_name", ("inode",)),
    REPLACING: _Turn("status.node_name", ("inode",)),
}

#: On a Node whose howbelet takes and restores snapshots.
NODE_SUPPORT = "h9s.io/volume-snapshots"
#: On a volume that its claim is about to leave: the uid of the restore. No container starts on it.
CLOSED_BY = "h9s.io/closed-by"
#: On the record of a replicated volume: the uid of the restore that has asked for another primary.
SWITCHED_BY = "h9s.io/switched-by"
#: On the record of a replicated volume that a restore has made, until it is bound: the revision of that time.
UNBOUND_SINCE = "h9s.io/unbound-since"

SnapshotOrRestore: TypeAlias = ClaimSnapshot | ClaimRestore
S = TypeVar("S", ClaimSnapshot, ClaimRestore)
_Either = TypeVar("_Either", bound=SnapshotOrRestore)


def mode_of(restore: ClaimRestore) -> str:
    """Return the restore's mode, which follows from the other fields of its spec.

    Use this instead of `spec.mode`, which is empty in a restore that 0.3.0 or earlier has stored.
    """
    spec = restore.spec
    if spec.backup_restore_uid:
        return FROM_BACKUP
    if spec.move:
        return MOVE
    return FROM_CLAIM if spec.source_claim_name else FROM_SNAPSHOT


def transitions_of(obj: SnapshotOrRestore) -> Transitions:
    """Return the table that this snapshot or restore follows."""
    return TRANSITIONS[mode_of(obj)] if isinstance(obj, ClaimRestore) else _SNAPSHOT


def is_over(obj: SnapshotOrRestore | SnapshotGroup | GroupRestore) -> bool:
    """Return whether the snapshot or restore is in a final phase."""
    return obj.status.phase in (READY, SUCCEEDED, FAILED)


def is_under_way(obj: SnapshotOrRestore) -> bool:
    """Return whether the snapshot or restore has started, and may still succeed."""
    return not (obj.status.phase == PENDING or is_over(obj) or obj.metadata.HasField("deletion_timestamp"))


def predates_cluster_restore(obj: SnapshotOrRestore | SnapshotGroup | GroupRestore, revision: int) -> bool:
    """Return whether the object is unfinished, and was last written before a backup of the cluster was
    restored.

    It may have been carried out long ago, and must not be again. `revision` is the cluster's present
    revision.
    """
    if is_over(obj):
        return False
    written_at = int(obj.metadata.resource_version or revision)
    # A restore of the cluster makes the revision jump by `REVISION_GAP`.
    return revision - written_at >= REVISION_GAP


def with_phase(obj: _Either, phase: str, message: str = "") -> _Either:
    """Return a copy of the snapshot or restore in this phase."""
    changed = copy.deepcopy(obj)
    changed.status.phase = phase
    changed.status.message = message
    return changed


def advanced(obj: S, phase: str = "") -> S:
    """Return a copy in this phase, or in the usual next one.

    Raises RefusedError if the table has no such step.
    """
    following: tuple[str, ...] = transitions_of(obj).get(obj.status.phase, ())
    if not following or phase not in ("", *following):
        raise RefusedError(f"phase {obj.status.phase or 'Pending'} does not lead to {phase or 'another one'}")
    return with_phase(obj, phase or following[0])


def outlasts_nodes(restore: ClaimRestore) -> bool:
    """Return whether the restore goes on if a node is lost.

    That holds for a restore from a backup once all its data has arrived and its pods have stopped. Other
    claims of the same BackupRestore may have their new volumes by then, so a failure would leave the claims
    with data of two different times.
    """
    return restore.status.phase == BINDING and restore.status.backup.stopped


def acting_node(obj: SnapshotOrRestore) -> str:
    """Return the node whose turn it is, or "" if it is no node's turn or the object is being deleted."""
    turn = _NODE_TURNS.get(obj.status.phase)
    return attrgetter(turn.node)(obj) if turn and is_under_way(obj) else ""


def node_fields(obj: SnapshotOrRestore) -> tuple[str, ...]:
    """Return the fields of the status that the acting node may write in this phase."""
    turn = _NODE_TURNS.get(obj.status.phase)
    return ("phase", "message", *turn.results) if turn else ()


def nodes_of(snapshot: ClaimSnapshot) -> list[str]:
    """Return the nodes that keep the snapshot once it is ready, the volume's own first."""
    if snapshot.status.phase in (PENDING, FAILED):
        return []
    if snapshot.status.copy_failure:
        return [snapshot.status.node_name]
    # The status names the volume's node, and the spec may name another node that keeps the snapshot too.
    return list(dict.fromkeys(filter(None, (snapshot.status.node_name, snapshot.spec.node_name))))


def snapshot_name_of(restore: ClaimRestore) -> str:
    """Return the name of the snapshot that is restored.

    A claim is copied by way of a snapshot that the restore owns.
    """
    return restore.spec.snapshot_name or f"copy-{restore.metadata.uid}"


def snapshot_namespace_of(restore: ClaimRestore) -> str:
    """Return the namespace of the snapshot that is restored. A rehearsal reads those of its original."""
    namespace = restore.metadata.namespace
    return original_of(namespace) if restore.spec.snapshot_name else namespace


def new_volume_name(restore: ClaimRestore) -> str:
    """Return the name of the volume that the restore makes, if it makes one."""
    return f"pvc-{restore.metadata.uid}"


def makes_volume(restore: ClaimRestore) -> bool:
    """Return whether the content goes into a new volume, and not into the one that the claim has."""
    return restore.status.volume_name == new_volume_name(restore)
