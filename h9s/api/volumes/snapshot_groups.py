"""SnapshotGroups and GroupRestores: their phases, and what the programs that use them agree on. Pure.

The controller writes a group's phase. Each node writes the states of its own volumes:

    phase      state of a volume
    Staging    Staging -> Staged    its node copies the files while the pods run
    Staged                          the group is paused
    Stopping                        the pods that an update replaces are ending
    Freezing   Staged -> Frozen     its node has frozen the pods
               Frozen -> Taken      no volume is Staged any more, so its node has taken it and thawed the pods
    Saving     Taken -> Saved       its ClaimSnapshot is ready

A node takes its volumes only when the pods of all volumes have been frozen, and it keeps its own frozen until
then. So there is one instant at which each volume had the content that is saved, and no clocks are involved.

A volume can drop out in any phase. It is then LeftOut if that is because of its size, and otherwise Failed.
The others go on, unless the group needs it (`needs`).
"""

from __future__ import annotations

from collections.abc import Iterator

from h9s._pb.snapshot_groups_pb2 import GroupRestore, GroupVolume, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.objects import controller_of
from h9s.api.volumes.snapshots import FAILED, PENDING, READY, STOPPING, SUCCEEDED, UNPACKING

STAGING, STAGED, FREEZING, SAVING = "Staging", "Staged", "Freezing", "Saving"
GROUP_PHASES = (PENDING, STAGING, STAGED, STOPPING, FREEZING, SAVING, READY, FAILED)
FROZEN, TAKEN, SAVED, LEFT_OUT = "Frozen", "Taken", "Saved", "LeftOut"
VOLUME_STATES = (STAGING, STAGED, FROZEN, TAKEN, SAVED, LEFT_OUT, FAILED)
UNPACKED = "Unpacked"
RESTORE_PHASES = (PENDING, UNPACKING, UNPACKED, STOPPING, SUCCEEDED, FAILED)

#: The policies of a claim in a group. `EXCLUDE` is only in a stack's UpdatePolicy.
IF_CHEAP, INCLUDE, REQUIRE, EXCLUDE = "IfCheap", "Include", "Require", "Exclude"
#: A volume with more than this is not cheap.
CHEAP_BYTES, CHEAP_FILES = 5 * 2**30, 100_000
#: The most claims of one group. Its restore gives all their volumes in one transaction.
MAX_CLAIMS = 100

#: The outcomes of the update that a checkpoint was taken for.
UP, NOT_UP, ROLLED_BACK, UNKNOWN = "Up", "NotUp", "RolledBack", "Unknown"

#: The label of a claim that keeps a volume which a GroupRestore has replaced: the name of that restore.
KEPT_BY = "h9s.io/kept-by"
#: The annotation of such a claim: the claim that had the volume before.
KEPT_FROM = "h9s.io/kept-from"


def is_checkpoint(group: SnapshotGroup) -> bool:
    """Return whether the group was made for the update of a stack."""
    return bool(group.spec.checkpoint.stack)


def is_over(obj: SnapshotGroup | GroupRestore) -> bool:
    """Return whether the group or restore is in a final phase."""
    return obj.status.phase in (READY, SUCCEEDED, FAILED)


def is_member(obj: ClaimSnapshot | ClaimRestore) -> bool:
    """Return whether a SnapshotGroup or a GroupRestore has made the snapshot or restore, and so decides when
    it acts."""
    owner = controller_of(obj)
    return owner is not None and owner.kind in (SnapshotGroup.__name__, GroupRestore.__name__)


def has_dropped_out(volume: GroupVolume) -> bool:
    """Return whether the volume is no longer a part of its group."""
    return volume.state in (LEFT_OUT, FAILED)


def remaining(group: SnapshotGroup) -> list[GroupVolume]:
    """Return the volumes that have not dropped out."""
    return [each for each in group.status.volumes if not has_dropped_out(each)]


def policy_of(group: SnapshotGroup, claim_name: str) -> str:
    """Return the policy of one of the group's claims."""
    return next(each.policy for each in group.spec.claims if each.name == claim_name)


def needs(group: SnapshotGroup, volume: GroupVolume) -> bool:
    """Return whether the group must fail if it cannot take this volume.

    A checkpoint whose data goes back by itself needs all volumes that are not too large, because the others
    would go back without that one.
    """
    return group.spec.checkpoint.rolls_back_data or policy_of(group, volume.claim_name) == REQUIRE


def is_taken(group: SnapshotGroup) -> bool:
    """Return whether the pods may write again, because each volume has been taken or has dropped out."""
    if group.status.phase != FREEZING:
        return group.status.phase in (SAVING, READY)
    if any(each.state == FAILED and needs(group, each) for each in group.status.volumes):
        return False
    return all(each.state in (TAKEN, SAVED) for each in remaining(group))


def is_expendable(group: SnapshotGroup) -> bool:
    """Return whether a node may remove the group's archives when its disk runs low."""
    return group.status.checkpoint.outcome == UP and group.status.phase == READY


def size_of(group: SnapshotGroup) -> int:
    """Return the bytes of the group's archives, each counted once."""
    return sum(each.size_bytes for each in remaining(group))


def omissions(group: SnapshotGroup) -> Iterator[str]:
    """Yield what the group does not have, each with the reason."""
    for each in group.status.volumes:
        if has_dropped_out(each):
            yield f"volume {each.claim_name}: {each.message}"
    yield from group.spec.left_out


def faults(group: SnapshotGroup) -> Iterator[str]:
    """Yield what has gone wrong with the volumes that the group should have."""
    for each in group.status.volumes:
        if each.state == FAILED:
            yield f"volume {each.claim_name} is missing: {each.message}"
        elif each.state == SAVED and each.message:
            yield f"volume {each.claim_name} {each.message}"
