"""Gives the claims of a SnapshotGroup their content back, all together or none.

1. Unpacking: a ClaimRestore for each claim fills a new volume, while the pods run on the old ones.
2. Unpacked: the restore waits while it is paused.
3. Stopping: the services of its stack stop. Then the old volumes are closed, which stops their other pods.
4. One commit gives all claims their new volumes, and hands each old volume to a new claim that keeps it.

Until that commit no claim has changed. So if anything fails, the ClaimRestores are deleted, and
`restore_leftovers` opens the old volumes again.
"""

from __future__ import annotations

import copy
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2
from h9s._pb.meta_pb2 import ObjectReference
from h9s._pb.snapshot_groups_pb2 import GroupRestore, RestoredClaim, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.objects import Key, is_controlled_by, key_of, new_controller_ref
from h9s.api.volumes import host_folders, replication, snapshot_groups, snapshots, storage
from h9s.api.volumes.snapshot_groups import UNPACKED
from h9s.api.volumes.snapshots import BINDING, FAILED, PENDING, READY, STOPPING, SUCCEEDED, UNPACKING
from h9s.client import operations
from h9s.clock import now_timestamp, seconds_of
from h9s.controllers.cluster import Cluster, stack_keys
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.controllers.stacks import holds
from h9s.controllers.volumes import new_volumes, restores
from h9s.controllers.volumes.groups import ABANDONED_SECONDS, STOPPING_SECONDS
from h9s.controllers.volumes.new_volumes import RestoreState
from h9s.controllers.volumes.snapshots import unfinished
from h9s.errors import AdmissionError, ForbiddenError, RefusedError
from h9s.syntax.names import MAX_SUBDOMAIN, joined

#: How long a restore that is over stays, unless it holds the update of a stack.
_KEPT_SECONDS = 3600.0


@dataclass(frozen=True)
class GroupRestoreState:
    """A restore and all that it depends on, at one revision of the store."""

    restore: GroupRestore
    group: SnapshotGroup | None
    #: Those of the group's claims that exist, and the restore's own ClaimRestores, by the names of the
    #: claims.
    claims: Mapping[str, PersistentVolumeClaim]
    members: Mapping[str, RestoreState]
    now: Timestamp
    #: The cluster's current revision.
    revision: int = 0
    #: Whether services of its stack may still write.
    is_stack_running: bool = False
    #: Why the claims that would keep the old volumes could not be created, as because of a quota.
    kept_claims_refusal: str = ""


def decide(state: GroupRestoreState) -> Decision:
    """Return the next commit of a restore."""
    restore = state.restore
    seconds_left = _seconds_left(state)
    if seconds_left == 0 and restore.status.phase == STOPPING:
        return _failure(state, f"its pods have not stopped within {STOPPING_SECONDS / 60:g} minutes")
    if seconds_left == 0:
        return Decision((operations.delete_unchanged(restore),))
    if snapshots.is_over(restore):
        return Decision(_deletions_of_members(state), requeue_after=seconds_left)
    try:
        if snapshots.predates_cluster_restore(restore, state.revision):
            raise RefusedError("it was unfinished when the cluster was restored, and will not be retried")
        decision = _start(state) if restore.status.phase == PENDING else _go_on(state)
    except RefusedError as error:
        return _failure(state, error.message)
    return replace(
        decision, requeue_after=seconds_left, if_refused=lambda error: _failure(state, error.message)
    )


def _seconds_left(state: GroupRestoreState) -> float | None:
    """Return how long the restore may stay in its phase, or None if that has no limit."""
    restore = state.restore
    if restore.status.phase == STOPPING:
        limit = STOPPING_SECONDS
    elif restore.spec.paused and restore.status.phase in (UNPACKED, FAILED):
        limit = ABANDONED_SECONDS
    elif snapshots.is_over(restore) and not snapshot_groups.holds_update(restore):
        limit = _KEPT_SECONDS
    else:
        return None
    return max(seconds_of(restore.status.phase_time) + limit - seconds_of(state.now), 0)


def _start(state: GroupRestoreState) -> Decision:
    """Create the ClaimRestores, as soon as the group's archives are written."""
    restore, group = state.restore, state.group
    if group is None:
        raise RefusedError(f"there is no snapshot group {restore.spec.group_name!r}")
    if group.status.phase == FAILED:
        raise RefusedError(f"snapshot group {group.metadata.name!r} has failed: {group.status.message}")
    if group.status.phase != READY:
        return NOTHING_TO_DO
    if state.kept_claims_refusal:
        raise RefusedError(f"the volumes that it replaces could not be kept: {state.kept_claims_refusal}")
    changed = _in_phase(state, UNPACKING)
    stamp = time.strftime("%Y%m%d-%H%M%S", time.gmtime(state.now.seconds))
    creations = []
    for volume in snapshot_groups.remaining(group):
        claim = state.claims.get(volume.claim_name)
        if claim is not None and host_folders.is_tie(claim):
            # h9s never replaces a folder of a machine.
            continue
        member = ClaimRestore()
        member.metadata.namespace = restore.metadata.namespace
        member.metadata.name = snapshot_groups.member_name(restore.metadata.name, volume.claim_name)
        member.metadata.labels.update(restore.metadata.labels)
        member.metadata.owner_references.append(new_controller_ref(restore))
        member.spec.snapshot_name, member.spec.claim_name = volume.snapshot_name, volume.claim_name
        creations.append(operations.create(member))
        kept_name = joined(volume.claim_name, f"replaced-{stamp}", limit=MAX_SUBDOMAIN)
        changed.status.claims.add(
            name=volume.claim_name, restore_name=member.metadata.name, kept_name=kept_name
        )
    if not creations:
        raise RefusedError(f"snapshot group {group.metadata.name!r} has no volume that can be restored")
    return Decision((operations.update_status(changed), *creations))


def _go_on(state: GroupRestoreState) -> Decision:
    restore = state.restore
    members = [_living_member(state, claim) for claim in restore.status.claims]
    if restore.status.phase == UNPACKING:
        are_filled = all(each.restore.status.phase == BINDING for each in members)
        return _note_unpacked(state, members) if are_filled else NOTHING_TO_DO
    if restore.status.phase == UNPACKED:
        if restore.spec.paused:
            return NOTHING_TO_DO
        return Decision((operations.update_status(_in_phase(state, STOPPING)),))

    if state.is_stack_running or any(each.restore.status.phase != BINDING for each in members):
        return NOTHING_TO_DO
    nodes = [new_volumes.prepared_node(each) for each in members]
    if not all(nodes):
        return NOTHING_TO_DO
    if still_open := [each for each in members if _must_close(each)]:
        closings = [op for each in still_open for op in new_volumes.close_old_volume(each).operations]
        return Decision((operations.unchanged(restore), *closings))
    return _replace_all(state, members, nodes)


def _note_unpacked(state: GroupRestoreState, members: Sequence[RestoreState]) -> Decision:
    """A volume that lacks its second copy is only warned of. The stack may be down until it is restored, and
    the space for that copy may become free only when the replaced volume is deleted."""
    unpacked = _in_phase(state, UNPACKED)
    for claim, member in zip(unpacked.status.claims, members, strict=True):
        if member.new_record is not None and member.new_record.status.phase == replication.DEGRADED:
            cause = member.new_record.status.message
            claim.warning = f"the restored volume {claim.name} cannot fail over yet, because {cause}"
    return Decision((operations.update_status(unpacked),))


def _living_member(state: GroupRestoreState, claim: RestoredClaim) -> RestoreState:
    """Return the ClaimRestore of a claim. Raises RefusedError if it cannot succeed any more."""
    member = state.members.get(claim.name)
    try:
        if member is None or member.restore.metadata.HasField("deletion_timestamp"):
            raise RefusedError("its ClaimRestore was deleted")
        if member.restore.status.phase == FAILED:
            raise RefusedError(member.restore.status.message)
        if member.restore.status.phase == BINDING:
            restores.require_still_possible(member)
    except RefusedError as error:
        raise RefusedError(f"volume {claim.name}: {error.message}") from error
    return member


def _has_old_volume(member: RestoreState) -> bool:
    claim, volume = member.around.claim, member.around.volume
    return claim is not None and volume is not None and storage.refers_to(volume, claim)


def _must_close(member: RestoreState) -> bool:
    """Return whether pods could still write to the claim's old volume. Raises RefusedError if its node cannot
    stop them."""
    if not _has_old_volume(member) or member.restore.status.old_node_name:
        return False
    member.around.require_nodes(member.around.volume_node(member.restore.spec.claim_name))
    return True


def _replace_all(state: GroupRestoreState, members: Sequence[RestoreState], nodes: Sequence[str]) -> Decision:
    done = _in_phase(state, SUCCEEDED)
    writes: list[api_pb2.Operation] = []
    for claim, member, node in zip(done.status.claims, members, nodes, strict=True):
        writes += new_volumes.bind(member, node).operations
        if _has_old_volume(member):
            writes += _keep_old_volume(member, claim.kept_name, done.spec.stack)
        else:
            claim.kept_name = ""
    kept = ", ".join(each.kept_name for each in done.status.claims if each.kept_name) or "none"
    note = EventNote(done, "Normal", "Restored", f"The claims that keep the replaced volumes: {kept}")
    return Decision((*writes, operations.update_status(done)), (note,))


def _keep_old_volume(member: RestoreState, name: str, stack: str) -> list[api_pb2.Operation]:
    """Return the operations that hand a claim's old volume to a new claim of this name."""
    assert member.around.claim is not None
    assert member.around.volume is not None
    kept = snapshot_groups.kept_claim(member.around.claim, name, stack)
    volume = copy.deepcopy(member.around.volume)
    # A reference without a uid reserves the volume for the claim, and keeps it from being reclaimed.
    volume.spec.claim_ref.CopyFrom(
        ObjectReference(
            api_version="v1", kind="PersistentVolumeClaim", namespace=kept.metadata.namespace, name=name
        )
    )
    return [operations.create(kept), operations.update(volume)]


def _in_phase(state: GroupRestoreState, phase: str) -> GroupRestore:
    changed = copy.deepcopy(state.restore)
    changed.status.phase = phase
    changed.status.phase_time.CopyFrom(state.now)
    return changed


def _failure(state: GroupRestoreState, message: str) -> Decision:
    failed = _in_phase(state, FAILED)
    failed.status.message = message
    return Decision(
        (operations.update_status(failed), *_deletions_of_members(state)),
        (EventNote(failed, "Warning", "Failed", message),),
    )


def _deletions_of_members(state: GroupRestoreState) -> tuple[api_pb2.Operation, ...]:
    members = (each.restore for each in state.members.values())
    return tuple(operations.delete(it) for it in members if not it.metadata.HasField("deletion_timestamp"))


class GroupRestoreController(Controller[Key]):
    """The controller of GroupRestores. Its keys are their namespaces and names."""

    name: ClassVar[str] = "grouprestore"
    workers: ClassVar[int] = 1

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._restores = cluster.group_restores
        self._members = cluster.cache.of(ClaimRestore)

    def watches(self) -> Sequence[Watch[Key]]:
        cluster = self._cluster
        others = (self._members, cluster.snapshot_groups, cluster.nodes, cluster.replicated_volumes)
        of_stack = keys_of_old_and_new(self._restores_of_stack)
        return (
            watch_own(self._restores),
            *(Watch(each, lambda _old, _new: unfinished(self._restores)) for each in others),
            *(Watch(each, of_stack) for each in (cluster.pods, cluster.deployments, cluster.replica_sets)),
        )

    async def decide(self, key: Key) -> Decision:
        cluster, restore = self._cluster, self._restores.get(*key)
        if restore is None or restore.metadata.HasField("deletion_timestamp"):
            return NOTHING_TO_DO
        namespace = restore.metadata.namespace
        group = cluster.snapshot_groups.get(namespace, restore.spec.group_name)
        claims = (cluster.claims.get(namespace, each.name) for each in (group.spec.claims if group else ()))
        members = {}
        for claim in restore.status.claims:
            member = self._members.get(namespace, claim.restore_name)
            if member is not None and is_controlled_by(member, restore):
                members[claim.name] = restores.state_of(member, cluster)
        state = GroupRestoreState(
            restore,
            group,
            {each.metadata.name: each for each in claims if each is not None},
            members,
            now_timestamp(self._clock),
            cluster.cache.revision,
            is_stack_running=any(holds.is_running(cluster, stack) for stack in stack_keys(restore)),
        )
        if restore.status.phase == PENDING and group is not None and group.status.phase == READY:
            state = replace(state, kept_claims_refusal=await self._try_kept_claims(state, group))
        return decide(state)

    async def _try_kept_claims(self, state: GroupRestoreState, group: SnapshotGroup) -> str:
        """Return why the cluster would refuse the claims that keep the old volumes, or "". That must be known
        before any pod stops."""
        samples = []
        for volume in snapshot_groups.remaining(group):
            claim = state.claims.get(volume.claim_name)
            if claim is not None and not host_folders.is_tie(claim):
                samples.append(snapshot_groups.kept_claim(claim, "", state.restore.spec.stack))
                samples[-1].metadata.generate_name = "replaced-"
        try:
            if samples:
                await self._client.commit([operations.create(each) for each in samples], dry_run=True)
        except (ForbiddenError, AdmissionError) as error:
            return error.message
        return ""

    def _restores_of_stack(self, obj: ApiObject) -> Iterable[Key]:
        return [key_of(it) for stack in stack_keys(obj) for it in self._cluster.restores_by_stack.get(stack)]
