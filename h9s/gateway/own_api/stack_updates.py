"""How the REST API shows what surrounds a stack's updates: refusals, checkpoints and restores. Pure."""

from __future__ import annotations

from h9s._pb.snapshot_groups_pb2 import GroupRestore, GroupVolume, SnapshotGroup
from h9s._pb.updates_pb2 import StackUpdate, UpdateRefusal
from h9s.api.kinds import M
from h9s.api.kubernetes.times import format_time
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import snapshot_groups
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import is_deleted
from h9s.gateway.own_api.answers import Document
from h9s.gateway.own_api.progress import TIMEOUT_ADVICE
from h9s.gateway.status import StatusError, timed_out
from h9s.presentation.snapshot_groups import notes_on, outcome_of, state_of, time_of
from h9s.stacks.members import Stack
from h9s.stacks.updating.data_rollback import DataRollback
from h9s.stacks.updating.refusals import UpdateRefusedError, UpdateTimeoutError
from h9s.stacks.updating.rehearsal import RehearsalFailedError


def describe_updates(stack: Stack, snapshot: Snapshot) -> Document:
    """Return the fields of a Stack's status that come from these kinds, as far as the user may list them."""
    # This call has the lists read together, instead of one after the other.
    snapshot.may_read(*(Query(cls, stack.namespace) for cls in (SnapshotGroup, GroupRestore, StackUpdate)))
    groups = _of_stack(SnapshotGroup, stack, snapshot)
    checkpoints = [each for each in groups if snapshot_groups.is_checkpoint(each) and not each.spec.paused]
    checkpoints.sort(key=lambda it: (it.metadata.creation_timestamp.seconds, it.spec.checkpoint.revision))
    fields: Document = {"checkpoints": [_checkpoint(each) for each in reversed(checkpoints)]}
    for restore in _of_stack(GroupRestore, stack, snapshot):
        if snapshot_groups.holds_update(restore):
            fields["restore"] = restore_document(restore)
    for update in _of_stack(StackUpdate, stack, snapshot):
        fields["rehearsing"] = update.spec.HasField("rehearsal")
        if update.spec.HasField("refusal"):
            fields["refusal"] = _stored_refusal(update)
    return fields


def _of_stack(cls: type[M], stack: Stack, snapshot: Snapshot) -> list[M]:
    if not snapshot.may_read(Query(cls, stack.namespace)):
        return []
    found = snapshot.find(cls, stack.namespace, ("label", STACK_LABEL, stack.name))
    return [each for each in found if not is_deleted(each)]


def _checkpoint(group: SnapshotGroup) -> Document:
    fields = {
        "name": group.metadata.name,
        "uid": group.metadata.uid,
        "revision": group.spec.checkpoint.revision,
        "state": state_of(group),
        "update": outcome_of(group),
        "holdsUpdate": snapshot_groups.holds_update(group),
        "size": snapshot_groups.size_of(group),
        "volumes": [_volume(each) for each in snapshot_groups.remaining(group)],
        "notes": notes_on(group),
    }
    return (fields | {"time": time_of(group)}) if time_of(group) else fields


def _volume(volume: GroupVolume) -> Document:
    return {"name": volume.claim_name, "size": volume.size_bytes}


def data_rollback_document(rollback: DataRollback) -> Document:
    """Return what a user must know before data goes back."""
    return {
        "checkpoint": rollback.checkpoint.metadata.name,
        "time": time_of(rollback.checkpoint),
        "volumes": [_volume(each) for each in rollback.restored],
        "staying": list(rollback.staying),
        "otherUsers": list(rollback.other_users),
        "knowsAllUsers": rollback.knows_all_users,
    }


def restore_document(restore: GroupRestore) -> Document:
    """Return the name and the state of a restore."""
    return {"name": restore.metadata.name, "phase": restore.status.phase, "message": restore.status.message}


def _stored_refusal(update: StackUpdate) -> Document:
    spec = update.spec
    origin = {
        "time": format_time(spec.refusal.time.seconds),
        "action": spec.action,
        "author": spec.author,
        "sync": spec.git.sync,
        "commit": spec.git.commit,
    }
    return _refusal(spec.refusal) | {name: value for name, value in origin.items() if value}


def _refusal(refusal: UpdateRefusal) -> Document:
    pod, _, container = refusal.log.partition("/")
    fields = {
        "step": refusal.step,
        "service": refusal.service,
        "cause": refusal.cause,
        "pod": pod,
        "container": container,
    }
    return {name: value for name, value in fields.items() if value}


def status_of_refusal(error: UpdateRefusedError) -> StatusError:
    """Return the answer to the request whose update was refused. Its details have the refusal."""
    if isinstance(error, UpdateTimeoutError):
        return timed_out(f"{error.message}. {TIMEOUT_ADVICE}")
    refusal = _refusal(error.refusal)
    if isinstance(error, RehearsalFailedError) and error.last_lines:
        refusal["lastLines"] = list(error.last_lines)
    return StatusError(400, "BadRequest", error.message, {"refusal": refusal})
