"""Objects that have been deleted but are still there."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.core_pb2 import Namespace, Node, Pod
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.kinds import ApiObject, find_kind, kind_of
from h9s.api.volumes.storage import claim_names
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import State, Verdict, command, condition, listed
from h9s.syntax.durations import human_duration

#: A deletion that takes longer than this is reported as a warning.
_STUCK_SECONDS = 30
#: The kinds in which to look for what a namespace or an owner still has.
_CONTENT = (
    *("pods", "deploy", "rs", "sts", "ds", "rc", "hpa", "pdb", "jobs", "cronjobs", "services", "ingresses"),
    *("endpointslices", "netpol", "configmaps", "secrets", "sa", "quota", "pvc", "claimsnapshots"),
)


def of_deleted(obj: ApiObject, snapshot: Snapshot) -> Verdict:
    """Return the verdict on a deleted object, which says what the object waits for."""
    # A pod's timestamp is the end of its grace period.
    seconds = snapshot.now - obj.metadata.deletion_timestamp.seconds
    if seconds < _STUCK_SECONDS and isinstance(obj, Pod):
        return Verdict("busy", State.TERMINATING)
    cause, step = _obstacle(obj, snapshot)
    if seconds < _STUCK_SECONDS:
        return Verdict("busy", State.TERMINATING, cause, step)
    pending = f"its deletion has been pending for {human_duration(seconds)}"
    cause = f"{pending}, because {cause}" if cause else pending
    return Verdict("warning", State.TERMINATING, cause, step)


def _obstacle(obj: ApiObject, snapshot: Snapshot) -> tuple[str, str]:
    """Return what holds up the deletion, and the next step. Both are "" if nothing is known."""
    name, namespace, finalizers = obj.metadata.name, obj.metadata.namespace, obj.metadata.finalizers
    if isinstance(obj, PersistentVolumeClaim) and (
        users := [pod for pod in snapshot.find(Pod, namespace) if name in claim_names(pod)]
    ):
        return f"it is still used by {_named(users)}", "stop these pods if you want its data to be deleted"
    if isinstance(obj, PersistentVolume) and obj.status.phase == "Bound":
        return (
            f"the claim “{obj.spec.claim_ref.name}” still uses it",
            "delete the claim if you want its data to be deleted",
        )
    if isinstance(obj, Namespace) and (held := _content(snapshot, name)):
        return f"it still contains {_named(held)}", f"run {command('why', held[0])}"
    if "foregroundDeletion" in finalizers and (
        held := _content(snapshot, namespace, "owner", obj.metadata.uid)
    ):
        return f"it is waiting for {_named(held)} to be deleted", f"run {command('why', held[0])}"
    if finalizers:
        step = (
            "start the controller that handles the finalizer; if there is none, remove the finalizer: "
            f"{command('edit', obj)}"
        )
        noun = "finalizers" if len(finalizers) > 1 else "finalizer"
        return f"it is waiting for the {noun} {listed(finalizers)}", step
    if not isinstance(obj, Pod):
        return "", ""
    node = snapshot.get(Node, "", obj.spec.node_name)
    step = f"run `howbectl why node/{obj.spec.node_name}`"
    if node and not condition(node, "Ready", "True"):
        return f"its node {node.metadata.name} is not responding", step
    return "its containers have not stopped yet", step


def _content(snapshot: Snapshot, namespace: str, *by: str) -> list[ApiObject]:
    """Return the objects of the kinds in `_CONTENT` in a namespace. `by` narrows them as in
    `Snapshot.find`: with "owner" and a uid, to the objects of that owner."""
    classes = [find_kind(each).message for each in _CONTENT]
    # The result is not needed. This call has all the lists read together, instead of one after the other.
    snapshot.sees(*(Query(cls, namespace) for cls in classes))
    return [each for cls in classes for each in snapshot.find(cls, namespace, by)]


def _named(objects: Sequence[ApiObject]) -> str:
    return listed([f"{kind_of(each).kind} {each.metadata.name}" for each in objects])
