"""Takes SnapshotGroups through their phases, and keeps their status true afterwards.

`api/volumes/snapshot_groups.py` describes the phases. Each decision first notes what has happened to each
volume, and then moves on if the phase is complete.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2
from h9s._pb.snapshot_groups_pb2 import CheckpointStatus, GroupVolume, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s.api.kinds import ApiObject
from h9s.api.objects import Key, controller_of, is_controlled_by, key_of, new_controller_ref
from h9s.api.stacks import updates
from h9s.api.volumes import snapshot_groups, snapshots, storage
from h9s.api.volumes.snapshot_groups import FREEZING, SAVED, SAVING, STAGED, STAGING, TAKEN
from h9s.api.volumes.snapshots import FAILED, PENDING, READY, STOPPING
from h9s.client import operations
from h9s.clock import now_timestamp, seconds_of
from h9s.controllers.cluster import Cluster, stack_keys
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.controllers.deployment import revisions
from h9s.controllers.stacks import holds, update_outcomes
from h9s.controllers.volumes.snapshots import Surroundings, started
from h9s.errors import RefusedError

#: A paused group or restore whose caller has not gone on for this long is deleted.
ABANDONED_SECONDS = 120.0
#: How long a group that nobody has asked for waits for another one that is taking the same claims.
_RIVAL_SECONDS = 120.0
#: After this long, pods that are still ending are frozen like the others.
STOPPING_SECONDS = 900.0
#: How long pods without a volume are waited for. They write through other services, which may be down by now.
_CLIENT_SECONDS = 15.0
#: How long the nodes may need to take their volumes if nobody has asked for any of them, and otherwise.
_CHEAP_FREEZING_SECONDS, _FREEZING_SECONDS = 30.0, 600.0


@dataclass(frozen=True)
class GroupState:
    """A group and all that it depends on, at one revision of the store."""

    group: SnapshotGroup
    #: By the name of each claim: its surroundings, and the ClaimSnapshot of its member's name if there is
    #: one.
    around: Mapping[str, Surroundings]
    members: Mapping[str, ClaimSnapshot]
    now: Timestamp
    #: Whether another group is taking one of the claims.
    has_rival: bool = False
    #: For a checkpoint: whether its update has yet to end pods with volumes, and pods without any.
    is_stopping: bool = False
    has_ending_clients: bool = False
    #: For a checkpoint: the versions before and after its update, which `checkpoints` needs to judge it.
    versions: CheckpointStatus = field(default_factory=CheckpointStatus)

    @property
    def phase_seconds(self) -> float:
        """For how long the group has been in its phase."""
        status, metadata = self.group.status, self.group.metadata
        since = status.phase_time if status.HasField("phase_time") else metadata.creation_timestamp
        return seconds_of(self.now) - seconds_of(since)


def decide(state: GroupState) -> Decision:
    """Return the next commit of a group."""
    group, phase = state.group, state.group.status.phase
    if group.spec.paused and phase in (STAGED, READY, FAILED) and _seconds_left(state) == 0:
        return Decision((operations.delete_unchanged(group),))
    changed = copy.deepcopy(group)
    writes: list[api_pb2.Operation] = []
    if snapshots.predates_cluster_restore(group, next(iter(state.around.values())).revision):
        _fail(changed, state, "it was unfinished when the cluster was restored, and will not be retried")
    elif phase == PENDING:
        # Nodes give up on cheap volumes by themselves, so such a group cannot wait for ever.
        if state.has_rival and _seconds_left(state) != 0:
            return Decision(requeue_after=_seconds_left(state))
        writes += _start(changed, state)
    elif phase != FAILED:
        for volume in snapshot_groups.remaining(changed):
            _observe(volume, changed, state)
        _advance(changed, state)
        writes += _delete_needless_members(changed, state)
    else:
        writes += _delete_needless_members(changed, state)

    if changed != group:
        writes.append(operations.update_status(changed))
    return Decision(
        tuple(writes),
        _events(group, changed),
        requeue_after=_seconds_left(state) if changed == group else None,
        if_refused=(lambda error: _refused(state, error.message)) if phase == PENDING else None,
    )


def _start(group: SnapshotGroup, state: GroupState) -> list[api_pb2.Operation]:
    """List the volumes in the status, in place, and return the operations that create their snapshots."""
    writes = []
    for claim in group.spec.claims:
        name = snapshot_groups.member_name(group.metadata.name, claim.name)
        volume = group.status.volumes.add(claim_name=claim.name, snapshot_name=name, state=STAGING)
        try:
            if claim.name in state.members:
                raise RefusedError(f"snapshot {name!r} exists already")
            member = _new_member(group, volume, state.around[claim.name])
        except RefusedError as error:
            volume.state, volume.message = FAILED, error.message
            continue
        volume.node_name, volume.volume_name = member.status.node_name, member.status.volume_name
        volume.second_node_name = member.spec.node_name
        writes += [operations.create(member), operations.update_status(member)]
    _enter(group, STAGING, state)
    return writes


def _new_member(group: SnapshotGroup, volume: GroupVolume, around: Surroundings) -> ClaimSnapshot:
    """Return the snapshot of one volume, in the phase Taking. Raises RefusedError."""
    member = ClaimSnapshot()
    member.metadata.namespace, member.metadata.name = group.metadata.namespace, volume.snapshot_name
    member.metadata.labels.update(group.metadata.labels)
    member.metadata.owner_references.append(new_controller_ref(group))
    member.spec.claim_name = volume.claim_name
    member = started(member, around)
    node = member.status.node_name
    if not updates.is_supported_by(around.nodes[node]):
        raise RefusedError(f"node {node!r} has not been upgraded yet")
    if group.spec.node_name:
        around.require_nodes(group.spec.node_name)
        member.spec.node_name = group.spec.node_name
    elif around.record is not None and snapshot_groups.is_checkpoint(group):
        others = [each.node_name for each in around.record.status.copies if each.node_name != node]
        member.spec.node_name = next(iter(others), "")
    return member


def _observe(volume: GroupVolume, group: SnapshotGroup, state: GroupState) -> None:
    """Note in place what has become of a volume's snapshot."""
    member, around = state.members.get(volume.claim_name), state.around[volume.claim_name]
    if member is None or not is_controlled_by(member, group):
        volume.state, volume.message = FAILED, "its snapshot was deleted"
    elif member.status.phase == FAILED:
        volume.state, volume.message = FAILED, member.status.message
    elif member.status.phase == READY:
        volume.state, volume.size_bytes = SAVED, member.status.size_bytes
        volume.message = _where_missing(member, group, around)
    elif volume.state == TAKEN:
        return
    elif around.claim is None or around.claim.spec.volume_name != volume.volume_name:
        volume.state, volume.message = FAILED, "its claim got another volume meanwhile"
    elif group.status.phase == FREEZING and _seconds_left(state) == 0:
        volume.state, volume.message = FAILED, f"node {volume.node_name!r} has not taken it in time"


def _where_missing(member: ClaimSnapshot, group: SnapshotGroup, around: Surroundings) -> str:
    """Return what is wrong with the archives of a snapshot that is ready, as the rest of a sentence about its
    volume; "" if nothing is."""
    nodes = snapshots.nodes_of(member)
    existing = [name for name in nodes if name in around.nodes]
    if not existing:
        return f"is lost with node {' and '.join(nodes)}"
    if all(map(around.node_problem, existing)):
        return f"cannot be read now: {'; '.join(map(around.node_problem, existing))}"
    if member.status.copy_failure:
        return f"is only on node {existing[0]}: {member.status.copy_failure}"
    should_have_two = member.status.replicated_bytes and snapshot_groups.is_checkpoint(group)
    return f"is only on node {existing[0]}" if should_have_two and len(existing) == 1 else ""


def _advance(group: SnapshotGroup, state: GroupState) -> None:
    """Go through the phases that are complete, in place. `state.group` is the group before this decision."""
    status = group.status
    # A checkpoint that was taken cannot hold its update back any more, and keeps what it has.
    may_fail = not (snapshot_groups.is_checkpoint(group) and snapshot_groups.is_taken(state.group))
    if status.phase != READY and may_fail and (missing := snapshot_groups.lacks(group)):
        _fail(group, state, f"volume {missing[0].claim_name}: {missing[0].message}")
        return
    states = {each.state for each in snapshot_groups.remaining(group)}
    if status.phase == STAGING and STAGING not in states:
        _enter(group, STAGED, state)
    if status.phase == STAGED and not group.spec.paused:
        _enter(group, STOPPING, state)
    if status.phase == STOPPING and not (states and _awaits_pods(state)):
        if snapshot_groups.is_checkpoint(group):
            status.checkpoint.MergeFrom(state.versions)
        _enter(group, FREEZING, state)
    if status.phase == FREEZING and states <= {TAKEN, SAVED}:
        # The instant was a little earlier: just after the phase began.
        status.taken_time.CopyFrom(status.phase_time)
        _enter(group, SAVING, state)
    if status.phase == SAVING and states <= {SAVED}:
        _enter(group, READY, state)


def _awaits_pods(state: GroupState) -> bool:
    """Return whether a checkpoint waits for the pods that its update ends."""
    if not (state.is_stopping or state.has_ending_clients):
        return False
    return state.group.status.phase != STOPPING or _seconds_left(state) != 0


def _enter(group: SnapshotGroup, phase: str, state: GroupState) -> None:
    group.status.phase = phase
    group.status.phase_time.CopyFrom(state.now)


def _fail(group: SnapshotGroup, state: GroupState, message: str) -> None:
    _enter(group, FAILED, state)
    group.status.message = message


def _refused(state: GroupState, message: str) -> Decision:
    """Return the decision for a group whose snapshots cannot be created, as because of a quota. All its
    volumes drop out, and the next decision says what that means for the group."""
    changed = copy.deepcopy(state.group)
    for claim in changed.spec.claims:
        changed.status.volumes.add(claim_name=claim.name, state=FAILED, message=message)
    _enter(changed, STAGING, state)
    return Decision((operations.update_status(changed),))


def _seconds_left(state: GroupState) -> float | None:
    """Return how long the group may stay in its phase, or None if that has no limit."""
    group = state.group
    if group.status.phase == PENDING and snapshot_groups.is_cheap_only(group):
        limit = _RIVAL_SECONDS
    elif group.status.phase == STOPPING:
        limit = STOPPING_SECONDS if state.is_stopping else _CLIENT_SECONDS
    elif group.status.phase == FREEZING:
        limit = _CHEAP_FREEZING_SECONDS if snapshot_groups.is_cheap_only(group) else _FREEZING_SECONDS
    elif group.spec.paused and group.status.phase in (STAGED, READY, FAILED):
        limit = ABANDONED_SECONDS
    else:
        return None
    return max(limit - state.phase_seconds, 0)


def _delete_needless_members(group: SnapshotGroup, state: GroupState) -> list[api_pb2.Operation]:
    """Return the deletions of the snapshots that are no part of the group's instant."""
    kept = (
        set() if group.status.phase == FAILED else {it.claim_name for it in snapshot_groups.remaining(group)}
    )
    return [
        operations.delete(member)
        for claim, member in state.members.items()
        if claim not in kept and is_controlled_by(member, group)
        if not member.metadata.HasField("deletion_timestamp")
    ]


def _events(before: SnapshotGroup, after: SnapshotGroup) -> tuple[EventNote, ...]:
    if after.status.phase == FAILED != before.status.phase:
        return (EventNote(after, "Warning", "Failed", after.status.message),)
    return ()


class SnapshotGroupController(Controller[Key]):
    """The controller of SnapshotGroups. Its keys are their namespaces and names."""

    name: ClassVar[str] = "snapshotgroup"
    workers: ClassVar[int] = 1

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._groups = cluster.snapshot_groups
        self._snapshots = cluster.cache.of(ClaimSnapshot)

    def watches(self) -> Sequence[Watch[Key]]:
        cluster, stopping = self._cluster, keys_of_old_and_new(self._stopping_checkpoints)
        return (
            watch_own(self._groups),
            Watch(self._groups, lambda _old, _new: self._pending()),
            Watch(self._snapshots, keys_of_old_and_new(_group_of)),
            Watch(cluster.nodes, lambda _old, _new: map(key_of, self._groups.items())),
            *(Watch(each, stopping) for each in (cluster.pods, cluster.deployments, cluster.replica_sets)),
        )

    async def decide(self, key: Key) -> Decision:
        cluster, group = self._cluster, self._groups.get(*key)
        if group is None or group.metadata.HasField("deletion_timestamp"):
            return NOTHING_TO_DO
        namespace, claims = key[0], [each.name for each in group.spec.claims]
        members = {}
        for claim in claims:
            if member := self._snapshots.get(namespace, snapshot_groups.member_name(key[1], claim)):
                members[claim] = member
        state = GroupState(
            group,
            {claim: Surroundings.of_claim(namespace, claim, cluster) for claim in claims},
            members,
            now_timestamp(self._clock),
            has_rival=group.status.phase == PENDING and self._has_rival(group),
        )
        if snapshot_groups.holds_update(group) and group.status.phase in (STAGING, STAGED, STOPPING):
            state = self._with_stack(state)
        return decide(state)

    def _has_rival(self, group: SnapshotGroup) -> bool:
        """Return whether another group has one of the claims first. Two groups that wait for each other's
        volumes on two nodes would never end."""
        claims = {each.name for each in group.spec.claims}
        for other in self._groups.items():
            is_older = int(other.metadata.resource_version) < int(group.metadata.resource_version)
            is_first = other.status.phase in (STAGING, STAGED, STOPPING, FREEZING) or (
                other.status.phase == PENDING and is_older
            )
            is_near = other.metadata.namespace == group.metadata.namespace
            if is_first and is_near and any(each.name in claims for each in other.spec.claims):
                return True
        return False

    def _with_stack(self, state: GroupState) -> GroupState:
        """Add what a checkpoint depends on until it freezes."""
        cluster = self._cluster
        [key] = stack_keys(state.group)
        stack = update_outcomes.updated_stack(cluster, state.group)
        versions = CheckpointStatus(template_hashes=update_outcomes.template_hashes(stack))
        for deployment in stack.deployments:
            replica_sets = cluster.replica_sets_by_controller.get(deployment.metadata.uid)
            if revisions.is_pending(deployment, replica_sets):
                last = max(replica_sets, key=revisions.revision_of, default=None)
                versions.previous_replica_sets[deployment.metadata.name] = last.metadata.name if last else ""
        ending = holds.ending_pods(cluster, key)
        has_ending_writers = any(any(storage.claim_names(pod)) for pod in ending)
        return replace(
            state,
            is_stopping=has_ending_writers or holds.has_yet_to_stop(cluster, key),
            has_ending_clients=bool(ending),
            versions=versions,
        )

    def _pending(self) -> list[Key]:
        return [key_of(each) for each in self._groups.items() if each.status.phase == PENDING]

    def _stopping_checkpoints(self, obj: ApiObject) -> list[Key]:
        groups = (each for stack in stack_keys(obj) for each in self._cluster.checkpoints_by_stack.get(stack))
        return [key_of(each) for each in groups if each.status.phase == STOPPING]


def _group_of(snapshot: ClaimSnapshot) -> Iterable[Key]:
    owner = controller_of(snapshot)
    return (
        ((snapshot.metadata.namespace, owner.name),) if owner and snapshot_groups.is_member(snapshot) else ()
    )
