"""Decides on one commit for a replicated volume: its record, and its volume, claim and pods. Pure.

The invariant: this controller deletes a pod without a grace period only if the volume has left its node, so
that it can confirm no write there any more. A commit that follows from the record fails if the record has
changed, so nothing is derived from one that is out of date.

A volume's *group* is the volume and its siblings: the other volumes that pods use together with it.
"""

from __future__ import annotations

import copy
import math
from collections.abc import Iterator
from dataclasses import replace

from h9s._pb import api_pb2, core_pb2, meta_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.rules.persistent_volumes import promotion_errors
from h9s.api.volumes import replication
from h9s.api.volumes.replication import CURRENT, PROVISIONER, UNAVAILABLE, current_nodes
from h9s.client import operations
from h9s.controllers.decision import Decision, EventNote, first_batch
from h9s.controllers.replication import copies, failover, placement, sizes
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.summary import growth_obstacle, seconds_until_advice, summary
from h9s.controllers.volumes import new_replicated_volumes
from h9s.controllers.volumes.changes import operations_to, without_finalizer
from h9s.placement.volume_matching import capacity
from h9s.syntax.quantity import format_bytes

#: If a pod was created more than this many seconds after its node lost the volume, it was not the scheduler
#: that sent it to that node.
_LATEST_SECONDS = 3


def decide(observed: ObservedVolume) -> Decision:
    """Return the next commit for the volume."""
    old = observed.record
    ending = _end(observed)
    if ending is not None:
        return Decision(ending)

    # Change the spec or else the copies, since the decision about the copies reads the spec.
    record = _with_spec(observed)
    if record.spec == old.spec:
        record = copy.deepcopy(copies.next_record(observed))

    # All the rest follows from the new record, and is written in the same commit.
    after = replace(observed, record=record)
    record.status.phase, record.status.message, record.status.cannot_fail_over = summary(after)
    record.status.cannot_grow = bool(growth_obstacle(after, record.status.phase))
    changes, notes = list(_volume_changes(after)), []
    # A record from a backup does not know where the volume is, so it changes no pod.
    if not record.status.restored:
        for pod in first_batch([pod for pod in observed.pods if _has_to_go(after, pod)]):
            message = f"the volume of claim {record.spec.claim_name} moves to node {_goal(after)}"
            changes += _evict(after, pod, message)
            notes.append(EventNote(pod, "Warning", "VolumeMoved", message))
        for pod in first_batch([pod for pod in observed.pods if _needs_toleration(after, pod)]):
            message = f"it tolerates disk pressure, to reach the volume of claim {record.spec.claim_name}"
            changes.append(operations.update(failover.tolerating_disk_pressure(pod)))
            notes.append(EventNote(pod, "Normal", "FollowsVolume", message))
    own_changes = operations_to(old, record)
    if changes and not own_changes:
        # This writes nothing, but makes the commit fail if the record has changed.
        own_changes = (operations.unchanged(old),)

    # Come back when time alone changes the decision.
    waits = [copies.seconds_until_replacement(observed), copies.seconds_until_promotion(observed)]
    if record.status.phase == UNAVAILABLE:
        waits.append(seconds_until_advice(after))
    # A wait of 0 is over, and this decision has taken it into account.
    requeue_after = min((wait for wait in waits if wait), default=None)
    return Decision((*own_changes, *changes), tuple(notes), requeue_after)


def _end(observed: ObservedVolume) -> tuple[api_pb2.Operation, ...] | None:
    """Return the writes that end a deleted volume, or None if the record still has work to do."""
    record, volume, status = observed.record, observed.volume, observed.record.status
    if volume is not None and awaits_release(volume):
        let_volume_go = operations_to(volume, without_finalizer(volume, PROVISIONER))
        if volume.spec.persistent_volume_reclaim_policy != "Delete":
            # Nodes remove only the copies that a record has retired, so these stay on their disks.
            return (*let_volume_go, *_forget(record))
        # `released` says that the data is no longer wanted, so that the nodes remove the copies.
        released = copy.deepcopy(record)
        released.spec.released = True
        return (*let_volume_go, *operations_to(record, released))
    if record.spec.released:
        # The record stays until the nodes have removed all copies.
        may_have_copies = status.copies or status.retired or status.restored
        return None if may_have_copies else _forget(record)
    if volume is None and record.metadata.HasField("deletion_timestamp"):
        return _forget(record)
    return None


def _forget(record: ReplicatedVolume) -> tuple[api_pb2.Operation, ...]:
    """Return the writes that make the record disappear."""
    writes = operations_to(record, without_finalizer(record, PROVISIONER))
    if record.metadata.HasField("deletion_timestamp"):
        return writes
    return (*writes, operations.delete(record))


def awaits_release(volume: volumes_pb2.PersistentVolume) -> bool:
    """Return whether only its copies keep the volume from being deleted. No pod can be using it any more."""
    return volume.metadata.HasField("deletion_timestamp") and volume.metadata.finalizers == [PROVISIONER]


def _with_spec(observed: ObservedVolume) -> ReplicatedVolume:
    """Return the record with the spec that its claim, its class and its group ask for."""
    record = copy.deepcopy(observed.record)
    spec = record.spec
    group = [each.record for each in observed.group]
    spec.group = min(each.metadata.name for each in group) if observed.siblings else ""
    spec.resync_bytes_per_second = replication.resync_rate(observed.storage_class)
    spec.promote_after_seconds = _promote_after_seconds(observed.storage_class)
    spec.size_bytes = sizes.next_size(observed).size_bytes
    if (claim := observed.claim) is not None:
        spec.claim_namespace, spec.claim_name = claim.metadata.namespace, claim.metadata.name
        spec.auto_grow = replication.grows_by_itself(claim)
    if observed.volume is not None:
        spec.mount_options[:] = observed.volume.spec.mount_options
    # End a move that is done or impossible. Left open, it could evict the pods unexpectedly much later.
    if spec.node_name and record.status.copies and _is_move_over(observed):
        spec.node_name = ""
    return record


def _promote_after_seconds(storage_class: volumes_pb2.StorageClass) -> int:
    """Return the delay of the class, or 0. An apiserver of 0.4.0 stores any text as the delay, and one that
    is not valid promotes nothing."""
    if promotion_errors(storage_class):
        return 0
    return math.ceil(replication.promote_after(storage_class))


def _is_move_over(observed: ObservedVolume) -> bool:
    """Return whether the whole group has arrived on the node that the spec names, or cannot get there."""
    name = observed.record.spec.node_name
    if all(each.record.status.primary == name for each in observed.group):
        return True
    has_copy_there = replication.copy_on(observed.record, name) is not None
    is_blocked = not has_copy_there and bool(placement.obstacle(observed, name))
    return is_blocked or not observed.is_ready(name)


def _goal(observed: ObservedVolume) -> str:
    """Return the node on which the volume's pods are to run next."""
    return _reachable_destination(observed) or observed.record.status.primary


def _reachable_destination(observed: ObservedVolume) -> str:
    """Return the destination of a move once all volumes of the group have a current copy there, or else
    ""."""
    name = observed.destination
    return name if all(name in current_nodes(each.record) for each in observed.group) else ""


def _volume_changes(observed: ObservedVolume) -> Iterator[api_pb2.Operation]:
    """Yield the writes that repeat the record's nodes and size in the volume, and its phase in the claim."""
    status = observed.record.status
    if observed.volume is not None and status.primary:
        volume = copy.deepcopy(observed.volume)
        destination = _reachable_destination(observed)
        nodes = current_nodes(observed.record) or [status.primary]
        if destination:
            nodes = [destination]
        new_replicated_volumes.place(volume, status.primary, nodes)
        if status.size_bytes > capacity(volume):
            volume.spec.capacity["storage"] = format_bytes(status.size_bytes)
        yield from operations_to(observed.volume, volume)
    if observed.claim is not None:
        claim = copy.deepcopy(observed.claim)
        condition = meta_pb2.Condition(
            type=replication.CONDITION,
            status=str(status.phase == replication.REPLICATED),
            reason=replication.shown_phase(observed.record),
            message=status.message,
        )
        conditions.set_condition(claim.status.conditions, condition, observed.now)
        yield from operations_to(observed.claim, claim)


def is_left_behind(observed: ObservedVolume, pod: core_pb2.Pod) -> bool:
    """Return whether the volume has left the pod's node.

    Such a pod can confirm no write any more, so it is replaced without waiting for that node.
    """
    status, name = observed.record.status, pod.spec.node_name
    if not name or not status.primary or name == status.primary:
        return False
    # A pod runs only with the volume mounted, so its node was the primary.
    if pod.status.phase == "Running":
        return True
    # A pod that has not started can wait for a handover to a current copy on its node.
    copy_on_node = next((each for each in (*status.copies, *status.retired) if each.node_name == name), None)
    if copy_on_node is not None and copy_on_node.state == CURRENT:
        return False
    # Otherwise it is replaced, unless it was created after the node lost the volume. The scheduler has not
    # chosen the node of such a pod, so its replacement would come to the same node.
    lost_at = (
        observed.record.metadata.creation_timestamp if copy_on_node is None else copy_on_node.stale_since
    )
    return pod.metadata.creation_timestamp.seconds <= lost_at.seconds + _LATEST_SECONDS


def _has_to_go(observed: ObservedVolume, pod: core_pb2.Pod) -> bool:
    """Return whether the pod has lost the volume, or keeps it from moving."""
    if is_left_behind(observed, pod):
        return True
    destination = _reachable_destination(observed)
    is_in_the_way = bool(destination) and pod.spec.node_name not in ("", destination)
    return is_in_the_way and not pod.metadata.HasField("deletion_timestamp")


def _needs_toleration(observed: ObservedVolume, pod: core_pb2.Pod) -> bool:
    return failover.is_kept_out_by_disk_pressure(observed, pod) and not _has_to_go(observed, pod)


def _evict(observed: ObservedVolume, pod: core_pb2.Pod, message: str) -> list[api_pb2.Operation]:
    """Return the writes that delete the pod. A condition shows, to Jobs for example, that it did not fail by
    itself."""
    marked = copy.deepcopy(pod)
    condition = meta_pb2.Condition(
        type="DisruptionTarget", status="True", reason="VolumeMoved", message=message
    )
    conditions.set_condition(marked.status.conditions, condition, observed.now)
    grace = 0 if is_left_behind(observed, pod) else None
    return [operations.update_status(marked), operations.delete(pod, grace_period_seconds=grace)]
