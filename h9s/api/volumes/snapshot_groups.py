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

from collections.abc import Collection, Iterable, Iterator

from h9s._pb.core_pb2 import Pod
from h9s._pb.snapshot_groups_pb2 import GroupRestore, GroupVolume, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_names import digest
from h9s.api.volumes import storage
from h9s.api.volumes.snapshots import FAILED, PENDING, READY, STOPPING, SUCCEEDED, UNPACKING
from h9s.api.workloads import pods
from h9s.syntax.names import MAX_SUBDOMAIN, joined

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

#: The label of a claim that keeps a volume which a GroupRestore has replaced: the restore's stack, or "".
KEPT_FOR = "h9s.io/kept-for"
#: The annotation of such a claim: the claim that had the volume before.
KEPT_FROM = "h9s.io/kept-from"


def kept_claim(claim: PersistentVolumeClaim, name: str, stack: str) -> PersistentVolumeClaim:
    """Return the claim that keeps the present volume of `claim` when a GroupRestore replaces it."""
    kept = PersistentVolumeClaim(spec=claim.spec)
    kept.metadata.namespace, kept.metadata.name = claim.metadata.namespace, name
    kept.metadata.labels[KEPT_FOR] = stack
    kept.metadata.annotations[KEPT_FROM] = claim.metadata.name
    # With this mark, the claim gets its volume even if that is smaller than it requests.
    kept.metadata.annotations[storage.BIND_COMPLETED] = "yes"
    kept.spec.storage_class_name = storage.class_of(claim) or ""
    return kept


def is_checkpoint(group: SnapshotGroup) -> bool:
    """Return whether the group was made for the update of a stack."""
    return bool(group.spec.checkpoint.stack)


def find_checkpoint(groups: Iterable[SnapshotGroup], name: str) -> SnapshotGroup | None:
    """Return the checkpoint that a revision names, or the one that has taken its place."""
    known = (each for each in groups if not each.spec.paused)
    return next(
        (it for it in known if name and name in (it.metadata.name, it.spec.checkpoint.first_name)), None
    )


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

    A checkpoint whose data goes back by itself needs all volumes, because the others would go back without
    that one.
    """
    return group.spec.checkpoint.rolls_back_data or policy_of(group, volume.claim_name) == REQUIRE


def lacks(group: SnapshotGroup) -> list[GroupVolume]:
    """Return the volumes that have dropped out although the group needs them."""
    return [each for each in group.status.volumes if has_dropped_out(each) and needs(group, each)]


def is_cheap_only(group: SnapshotGroup) -> bool:
    """Return whether nobody has asked for any of the group's volumes, so that it may not take long."""
    return all(each.policy == IF_CHEAP for each in group.spec.claims)


def volumes_on(group: SnapshotGroup, node_name: str) -> list[GroupVolume]:
    """Return the volumes for which the node still has work, in the order of their names."""
    if group.status.phase in (PENDING, READY, FAILED) or group.metadata.HasField("deletion_timestamp"):
        return []
    own = [each for each in remaining(group) if each.node_name == node_name and each.state != SAVED]
    return sorted(own, key=lambda each: each.volume_name)


def is_taken(group: SnapshotGroup) -> bool:
    """Return whether the pods may write again, because each volume has been taken or has dropped out."""
    if group.status.phase != FREEZING:
        return group.status.phase in (SAVING, READY)
    return not lacks(group) and all(each.state in (TAKEN, SAVED) for each in remaining(group))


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


def holds_update(obj: SnapshotGroup | GroupRestore) -> bool:
    """Return whether the new pods of a stack's update must wait for this checkpoint or restore. One that has
    failed holds them until it is deleted."""
    if obj.spec.paused or obj.metadata.HasField("deletion_timestamp"):
        return False
    if isinstance(obj, GroupRestore):
        return bool(obj.spec.stack) and obj.status.phase != SUCCEEDED
    return is_checkpoint(obj) and not is_taken(obj)


def member_name(owner: str, claim: str) -> str:
    """Return the name of the ClaimSnapshot or ClaimRestore that a group or its restore makes for a claim."""
    name = f"{owner}-{claim}"
    return name if len(name) <= MAX_SUBDOMAIN else joined(name, digest(name), limit=MAX_SUBDOMAIN)


def why_not_stoppable(users: Iterable[Pod], claims: Collection[str]) -> str:
    """Return why a restore of these claims would fail at one of the pods, or "". A pod that does not restart
    its containers would not come back after the stop."""
    for pod in filter(pods.is_active, users):
        mounted = sorted(set(storage.claim_names(pod)).intersection(claims))
        if mounted and pod.spec.restart_policy in ("Never", "OnFailure"):
            return f"pod {pod.metadata.name} uses volume {mounted[0]}, and would not start again after a stop"
    return ""


def keeps_archive(group: SnapshotGroup, node_name: str) -> bool:
    """Return whether one of the group's archives is meant to be on the node."""
    return any(node_name in (each.node_name, each.second_node_name) for each in remaining(group))
