"""One commit for a replicated volume: its record, and what follows for its volume, claim and pods. Pure."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from dataclasses import replace

from h9s._pb import api_pb2, core_pb2, meta_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.volumes import replication
from h9s.api.volumes.replication import CURRENT, PROVISIONER, UNAVAILABLE, current_nodes
from h9s.client import operations
from h9s.controllers.decision import Decision, EventNote, first_batch
from h9s.controllers.replication import copies, placement, sizes
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.summary import seconds_until_advice, summary
from h9s.controllers.volumes import new_replicated_volumes
from h9s.controllers.volumes.changes import operations_to, without_finalizer
from h9s.placement.volume_matching import capacity
from h9s.syntax.quantity import format_bytes

#: A pod that was created longer after its node lost the volume names that node itself. So would the next.
_LATEST_SECONDS = 3


def decide(observed: ObservedVolume) -> Decision:
    """Return the commit fails if the record has changed."""
    old = observed.record
    if (ending := _end(observed)) is not None:
        return Decision(ending)
    record = _with_spec(observed)
    if record.spec == old.spec:
        record = copy.deepcopy(copies.next_record(observed))
    after = replace(observed, record=record)
    record.status.phase, record.status.message = summary(after)
    changes, notes = [*_volume_changes(after)], []
    if not record.status.restored:
        for pod in first_batch([pod for pod in observed.pods if _has_to_go(after, pod)]):
            message = f"the volume of claim {record.spec.claim_name} moves to node {_goal(after)}"
            changes += _evict(after, pod, message)
            notes.append(EventNote(pod, "Warning", "VolumeMoved", message))
    own = operations_to(old, record) or ((operations.unchanged(old),) if changes else ())
    waits = [copies.seconds_until_replacement(observed)]
    if record.status.phase == UNAVAILABLE:
        waits.append(seconds_until_advice(after))
    return Decision((*own, *changes), tuple(notes), min(filter(None, waits), default=None))


def _end(observed: ObservedVolume) -> tuple[api_pb2.Operation, ...] | None:
    """Release the copies of a deleted volume, and delete a record that is not needed any more. The copies of
    a volume with the policy Retain stay on their disks."""
    record, volume = observed.record, observed.volume
    is_deleted = record.metadata.HasField("deletion_timestamp")
    forget = operations_to(record, without_finalizer(record, PROVISIONER))
    forget += () if is_deleted else (operations.delete(record),)
    if volume is not None and awaits_release(volume):
        done = operations_to(volume, without_finalizer(volume, PROVISIONER))
        if volume.spec.persistent_volume_reclaim_policy != "Delete":
            return (*done, *forget)
        released = copy.deepcopy(record)
        released.spec.released = True
        return (*done, *operations_to(record, released))
    status = record.status
    if record.spec.released:
        return None if status.copies or status.retired or status.restored else forget
    return forget if is_deleted and volume is None else None


def awaits_release(volume: volumes_pb2.PersistentVolume) -> bool:
    """Return whether only its copies keep the volume from being deleted. No pod can be using it any more."""
    return volume.metadata.HasField("deletion_timestamp") and volume.metadata.finalizers == [PROVISIONER]


def _with_spec(observed: ObservedVolume) -> ReplicatedVolume:
    record = copy.deepcopy(observed.record)
    spec, group = record.spec, [each.record for each in observed.group]
    spec.group = min(each.metadata.name for each in group) if observed.siblings else ""
    spec.resync_bytes_per_second = replication.resync_rate(observed.storage_class)
    spec.size_bytes = sizes.next_size(observed).size_bytes
    if (claim := observed.claim) is not None:
        spec.claim_namespace, spec.claim_name = claim.metadata.namespace, claim.metadata.name
        spec.auto_grow = replication.grows_by_itself(claim)
    if observed.volume is not None:
        spec.mount_options[:] = observed.volume.spec.mount_options
    if spec.node_name and record.status.copies:
        has_arrived = all(each.status.primary == spec.node_name for each in group)
        there = replication.copy_on(record, spec.node_name)
        is_blocked = there is None and placement.obstacle(observed, spec.node_name)
        # A move that is left open would stop the pods at some later day.
        if has_arrived or is_blocked or not observed.is_ready(spec.node_name):
            spec.node_name = ""
    return record


def _goal(observed: ObservedVolume) -> str:
    return _reachable_destination(observed) or observed.record.status.primary


def _reachable_destination(observed: ObservedVolume) -> str:
    """Return the destination of a move, once all volumes of the group have a current copy there."""
    name = observed.destination
    return name if all(name in current_nodes(each.record) for each in observed.group) else ""


def _volume_changes(observed: ObservedVolume) -> Iterator[api_pb2.Operation]:
    status = observed.record.status
    if observed.volume is not None and status.primary:
        volume, destination = copy.deepcopy(observed.volume), _reachable_destination(observed)
        nodes = [destination] if destination else current_nodes(observed.record) or [status.primary]
        new_replicated_volumes.place(volume, status.primary, nodes)
        if status.size_bytes > capacity(volume):
            volume.spec.capacity["storage"] = format_bytes(status.size_bytes)
        yield from operations_to(observed.volume, volume)
    if observed.claim is not None:
        claim = copy.deepcopy(observed.claim)
        condition = meta_pb2.Condition(
            type=replication.CONDITION,
            status=str(status.phase == replication.REPLICATED),
            reason=status.phase,
            message=status.message,
        )
        conditions.set_condition(claim.status.conditions, condition, observed.now)
        yield from operations_to(observed.claim, claim)


def is_left_behind(observed: ObservedVolume, pod: core_pb2.Pod) -> bool:
    """Return whether the volume has left the pod's node. Then the pod can confirm no write there any more, so
    it is replaced without waiting for that node."""
    status, name = observed.record.status, pod.spec.node_name
    if name in ("", status.primary) or not status.primary:
        return False
    if pod.status.phase == "Running":
        return True
    there = next((each for each in (*status.copies, *status.retired) if each.node_name == name), None)
    if there is not None and there.state == CURRENT:
        return False
    since = observed.record.metadata.creation_timestamp if there is None else there.stale_since
    return pod.metadata.creation_timestamp.seconds <= since.seconds + _LATEST_SECONDS


def _has_to_go(observed: ObservedVolume, pod: core_pb2.Pod) -> bool:
    if is_left_behind(observed, pod):
        return True
    destination = _reachable_destination(observed)
    is_in_the_way = bool(destination) and pod.spec.node_name not in ("", destination)
    return is_in_the_way and not pod.metadata.HasField("deletion_timestamp")


def _evict(observed: ObservedVolume, pod: core_pb2.Pod, message: str) -> list[api_pb2.Operation]:
    """Return the condition shows, to Jobs for example, that the pod did not fail by itself."""
    marked = copy.deepcopy(pod)
    target = meta_pb2.Condition(type="DisruptionTarget", status="True", reason="VolumeMoved", message=message)
    conditions.set_condition(marked.status.conditions, target, observed.now)
    grace = 0 if is_left_behind(observed, pod) else None
    return [operations.update_status(marked), operations.delete(pod, grace_period_seconds=grace)]
