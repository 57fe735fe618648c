"""ClaimSnapshots and ClaimRestores: their phases, and what controllers, howbelets and howbectl agree on.

A controller checks a new object and names the node that has to act. That node's howbelet does the work, and
moves the phase on. Each of these writes fails if the object has changed.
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
RESTORE_PHASES = (PENDING, UNPACKING, REPLACING, BINDING, SUCCEEDED, FAILED)

#: On a Node whose howbelet takes and restores snapshots. Earlier versions do not.
NODE_SUPPORT = "h9s.io/volume-snapshots"

Order: TypeAlias = ClaimSnapshot | ClaimRestore
S = TypeVar("S", ClaimSnapshot, ClaimRestore)


def is_over(obj: Order) -> bool:
    """Whether its phase is final."""
    return obj.status.phase in (READY, SUCCEEDED, FAILED)


def is_from_backup(obj: Order, revision: int) -> bool:
    """Whether it is unfinished, and was last written before a backup of the cluster was restored. It may
    have been carried out long ago, and must not be again. `revision`: the cluster's."""
    return not is_over(obj) and revision - int(obj.metadata.resource_version or revision) >= REVISION_GAP


def with_phase(obj: S, phase: str, message: str = "") -> S:
    """A copy in this phase."""
    changed = copy.deepcopy(obj)
    changed.status.phase, changed.status.message = phase, message
    return changed


def acting_node(obj: Order) -> str:
    """The node whose turn it is; "" if it is no node's."""
    if obj.status.phase == COPYING:
        return obj.spec.node_name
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
