"""ClaimSnapshots and ClaimRestores: their phases, and what controllers, howbelets and howbectl agree on.

A controller checks a new object and names the node that has to act. That node's howbelet does the work, and
moves the phase on. Each of these writes fails if the object has changed.

A restore passes these phases. Those in brackets are only for a new volume that is replicated.

    into the local volume that the claim has   Unpacking, Replacing
    into a new volume, also from a backup      (Preparing), Unpacking, Binding, (Stopping, Binding)
    a move that copies the files               (Measuring), Preparing, Stopping, Reading, Unpacking, Binding
    a move of a replicated volume's primary    Switching
"""

from __future__ import annotations

import copy
from typing import TypeAlias, TypeVar

from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.revisions import REVISION_GAP

PENDING, FAILED = "", "Failed"
TAKING, COPYING, READY = "Taking", "Copying", "Ready"
UNPACKING, REPLACING, BINDING, SUCCEEDED = "Unpacking", "Replacing", "Binding", "Succeeded"
SNAPSHOT_PHASES = (PENDING, TAKING, COPYING, READY, FAILED)
MEASURING, PREPARING, STOPPING = "Measuring", "Preparing", "Stopping"
READING, SWITCHING = "Reading", "Switching"
RESTORE_PHASES = (
    *(PENDING, MEASURING, PREPARING, STOPPING, READING, SWITCHING),
    *(UNPACKING, REPLACING, BINDING, SUCCEEDED, FAILED),
)

#: On a Node whose howbelet takes and restores snapshots. Earlier versions do not.
NODE_SUPPORT = "h9s.io/volume-snapshots"
#: On a volume that its claim is about to leave: the uid of the restore. No container starts on it.
CLOSED_BY = "h9s.io/closed-by"
#: On the record of a replicated volume: the uid of the restore that has asked for another primary.
SWITCHED_BY = "h9s.io/switched-by"
#: On the record of a replicated volume that a restore has made, until it is bound: the revision of that time.
UNBOUND_SINCE = "h9s.io/unbound-since"

Order: TypeAlias = ClaimSnapshot | ClaimRestore
S = TypeVar("S", ClaimSnapshot, ClaimRestore)


def is_over(obj: Order) -> bool:
    """Whether its phase is final."""
    return obj.status.phase in (READY, SUCCEEDED, FAILED)


def is_under_way(obj: Order) -> bool:
    """Whether it has started, and may still succeed."""
    return not (obj.status.phase == PENDING or is_over(obj) or obj.metadata.HasField("deletion_timestamp"))


def is_from_backup(obj: Order, revision: int) -> bool:
    """Whether it is unfinished, and was last written before a backup of the cluster was restored. It may
    have been carried out long ago, and must not be again. `revision`: the cluster's."""
    return not is_over(obj) and revision - int(obj.metadata.resource_version or revision) >= REVISION_GAP


def with_phase(obj: S, phase: str, message: str = "") -> S:
    """A copy in this phase."""
    changed = copy.deepcopy(obj)
    changed.status.phase, changed.status.message = phase, message
    return changed


def outlasts_nodes(restore: ClaimRestore) -> bool:
    """Whether it goes on if a node is lost. It has all its data and no pods, and other claims of the same
    BackupRestore may have their new volumes already: to fail would leave them with data of two times."""
    return restore.status.phase == BINDING and restore.status.backup.stopped


def acting_node(obj: Order) -> str:
    """The node whose turn it is; "" if it is no node's."""
    if obj.status.phase == COPYING:
        return obj.spec.node_name
    if isinstance(obj, ClaimRestore) and obj.status.phase in (MEASURING, STOPPING):
        return obj.status.old_node_name
    return obj.status.node_name if obj.status.phase in (TAKING, UNPACKING, REPLACING) else ""


def nodes_of(snapshot: ClaimSnapshot) -> list[str]:
    """The nodes that keep the snapshot once it is ready, the volume's own first."""
    if snapshot.status.phase in (PENDING, FAILED):
        return []
    return list(dict.fromkeys(filter(None, (snapshot.status.node_name, snapshot.spec.node_name))))


def snapshot_name_of(restore: ClaimRestore) -> str:
    """The snapshot that is restored. A claim is copied by way of a snapshot that the restore owns."""
    return restore.spec.snapshot_name or f"copy-{restore.metadata.uid}"


def new_volume_name(restore: ClaimRestore) -> str:
    """The name of the volume that the restore makes, if it makes one."""
    return f"pvc-{restore.metadata.uid}"


def makes_volume(restore: ClaimRestore) -> bool:
    """Whether the content goes into a new volume, and not into the one that the claim has."""
    return restore.status.volume_name == new_volume_name(restore)
