"""How far the services of a stack are, and why one is not up."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api import conditions
from h9s.api.images import image_pins, image_pulls
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_labels import MODE, SERVICE_LABEL, STACK_LABEL, ended_pods
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.api.workloads import pods
from h9s.diagnosis import foreign_containers, rollouts
from h9s.diagnosis.pods import delay_of, stale_ready_count
from h9s.diagnosis.refused_updates import refusal_of
from h9s.diagnosis.rules import diagnose, listed_objects
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.syncs import origin_of
from h9s.diagnosis.verdict import State, Subject, Verdict, listed, look_closer, subject_of, worst
from h9s.diagnosis.workloads import of_held_rollout, rolled_back
from h9s.errors import NotFoundError, RefusedError

Workload: TypeAlias = Deployment | StatefulSet | DaemonSet | Job
STACK = "Stack"
_KINDS = ("Deployment", "StatefulSet", "DaemonSet", "Job", "PersistentVolumeClaim", "Service", "Ingress")


@dataclass(frozen=True)
class ServiceState:
    """The state of one service of a stack. If it `has_failed`, waiting will not help."""

    name: str
    #: The ready and the wanted pods, as in `2/3`.
    replicas: str
    is_up: bool
    has_failed: bool = False
    problem: Verdict | None = None
    restarts: int = 0


def of_stack(stack: Subject, snapshot: Snapshot) -> Verdict:
    """Judge a stack by the worst object with its label, and by its last update. Raises NotFoundError."""
    verdict = snapshot.remembered(stack, lambda: _with_refusal(_of_members(stack, snapshot), stack, snapshot))
    # No object has the stack's label, and no list was forbidden.
    if verdict.state is State.UNKNOWN and not verdict.unseen:
        raise NotFoundError(f"there is no stack {stack.name} in namespace {stack.namespace}")
    return verdict


def of_service(workload: Workload, snapshot: Snapshot) -> Verdict:
    """Return the verdict on a workload as a service of its stack."""
    verdict = diagnose(workload, snapshot)
    if verdict.is_unwell or is_stopped(workload):
        return verdict
    # A one-off service is a Job. If it runs a server, it never completes, and would always look busy.
    is_serving = verdict.level == "busy" and is_up(workload, snapshot)
    return rolled_back(workload) or (verdict._replace(level="ok") if is_serving else verdict)


def _with_refusal(verdict: Verdict, stack: Subject, snapshot: Snapshot) -> Verdict:
    """Add that the last update was refused. A problem of what runs is more urgent, so it stays the cause."""
    refusal = refusal_of(stack, snapshot)
    if refusal is None:
        return verdict
    if verdict.is_unwell:
        return verdict._replace(evidence=(*verdict.evidence, refusal.cause))
    return refusal._replace(evidence=verdict.evidence)


def _of_members(stack: Subject, snapshot: Snapshot) -> Verdict:
    verdicts, states, workloads = [], [], []
    for obj in listed_objects(stack.namespace, snapshot, _KINDS):
        if obj.metadata.labels.get(STACK_LABEL) != stack.name:
            continue
        verdict = diagnose(obj, snapshot)
        title = f"{type(obj).__name__} {obj.metadata.name}"
        if isinstance(obj, Workload):
            title = f"service {_service_of(obj)}"
            origin = origin_of(obj)
            state = f"{title}: {replicas_of(obj, snapshot)}, {verdict.label}"
            states.append(f"{state}, {origin}" if origin else state)
            verdict = of_service(obj, snapshot)
            workloads.append(obj)
        verdicts.append(verdict.through(obj, cause=f"{title}: {verdict.cause or verdict.label.lower()}"))
    if not verdicts:
        return Verdict("idle", State.UNKNOWN, "you see none of its objects")
    # A service that only waits for another one comes last, because that other one is the cause.
    first = worst([Verdict("ok", "Up"), *sorted(verdicts, key=lambda each: each.is_dependent)])
    if first.level == "ok":
        first = _at_rest(stack, workloads, snapshot) or first
    # Only the first verdict keeps its evidence, but the foreign containers of all services are to be named.
    others = (each for each in workloads if subject_of(each) not in first.chain)
    own = [pod for each in others for pod in _own_pods(each, snapshot)]
    remarks = map(str, foreign_containers.of_pods(own, snapshot))
    return first._replace(evidence=(*states, *first.evidence, *remarks))


def _at_rest(stack: Subject, workloads: Sequence[Workload], snapshot: Snapshot) -> Verdict | None:
    """Return the verdict on a stack in which nothing is wrong, if services were stopped or removed."""
    if not workloads and snapshot.may_read(Query(Deployment, stack.namespace)):
        return Verdict("idle", "Removed", "it has no services; its volumes are kept for the next deploy")
    stopped = [each for each in workloads if is_stopped(each)]
    if not stopped:
        return None
    step = f"run `howbectl stack start {stack.name} -n {stack.namespace}`"
    others = (each for each in workloads if not is_stopped(each))
    if all(diagnose(each, snapshot).state is State.COMPLETED for each in others):
        return Verdict("idle", State.STOPPED, "its services were stopped", step)
    names = listed(sorted(map(_service_of, stopped)))
    return Verdict("idle", "Partly stopped", f"these services were stopped: {names}", step)


def mode_of(workload: Workload) -> str:
    """Return `replicated`, `global`, `replicated-job` or `one-off`."""
    return workload.metadata.annotations.get(MODE) or "replicated"


def replicas_of(workload: Workload, snapshot: Snapshot) -> str:
    """Return the ready and the wanted pods, as in `2/3`. For a Job, completed pods count in place of ready
    ones. A pod whose node is down does not count as ready, although its stale status may say so."""
    stale = stale_ready_count(_own_pods(workload, snapshot), snapshot)
    if isinstance(workload, Job) and workload.status.active and mode_of(workload) == "one-off":
        return f"{max(workload.status.ready - stale, 0)}/{workload.spec.completions or 1}"
    if isinstance(workload, Job):
        return f"{workload.status.succeeded}/{workload.spec.completions or 1} completed"
    if isinstance(workload, DaemonSet):
        return f"{max(workload.status.number_ready - stale, 0)}/{workload.status.desired_number_scheduled}"
    ended, wanted = len(ended_pods(workload.status.conditions)), workload.spec.replicas
    ready = max(workload.status.ready_replicas - ended - stale, 0)
    if ended:
        return f"{ready}/{wanted}, {ended} completed" if ready else f"{ended}/{wanted} completed"
    return f"{ready}/{wanted}"


def is_up(workload: Workload, snapshot: Snapshot) -> bool:
    """Return whether a service runs as it was deployed, or has completed."""
    return _outcome(workload, snapshot)[0] and not (_runs_nowhere(workload) or is_stopped(workload))


def _runs_nowhere(workload: Workload) -> bool:
    return isinstance(workload, DaemonSet) and not workload.status.desired_number_scheduled


def service_state(workload: Workload, snapshot: Snapshot) -> ServiceState:
    """Judge a service that is being deployed, for which a rollback is a failure."""
    own = _own_pods(workload, snapshot)
    own.sort(key=lambda pod: -pod.metadata.creation_timestamp.seconds)
    runs, failure = _outcome(workload, snapshot)
    if problem := rolled_back(workload):
        runs, failure = False, problem.cause
    elif problem := of_held_rollout(workload):
        runs = False
        if failure and not _is_held_by_failure(workload, snapshot):
            # The update was just tried again, and the Deployment's condition is about the attempt before.
            failure, problem = "", None
    elif runs and _runs_nowhere(workload):
        # As in Swarm, the deploy does not wait for a machine that matches.
        problem = diagnose(workload, snapshot)
    elif not runs and not (problem := delay_of(own, snapshot)):
        if (verdict := diagnose(workload, snapshot)).next_step:
            problem = verdict
        elif failure:
            problem = Verdict("error", "Failed", failure, look_closer(workload))
    restarts = sum(each.restart_count for pod in own for each in pod.status.container_statuses)
    return ServiceState(
        _service_of(workload), replicas_of(workload, snapshot), runs, bool(failure), problem, restarts
    )


def _is_held_by_failure(workload: Workload, snapshot: Snapshot) -> bool:
    """Return whether a pull, a checkpoint or a restore of the workload's stack has failed, or may have."""
    namespace, name = workload.metadata.namespace, workload.metadata.labels.get(STACK_LABEL, "")
    if not snapshot.may_read(*(Query(cls, namespace) for cls in (ImagePull, SnapshotGroup, GroupRestore))):
        return True
    holders: list[SnapshotGroup | GroupRestore] = [
        *snapshot.find(SnapshotGroup, namespace),
        *snapshot.find(GroupRestore, namespace),
    ]
    for each in holders:
        is_own = each.metadata.labels.get(STACK_LABEL) == name
        if is_own and snapshot_groups.holds_update(each) and each.status.phase == snapshots.FAILED:
            return True
    pulls = snapshot.find(ImagePull, namespace)
    return any(image_pulls.standing_of(each)[0] == image_pins.FAILED for each in pulls)


def _service_of(obj: ApiObject) -> str:
    return obj.metadata.labels.get(SERVICE_LABEL, "")


def _own_pods(workload: Workload, snapshot: Snapshot) -> list[Pod]:
    namespace, name = workload.metadata.namespace, workload.metadata.labels.get(STACK_LABEL, "")
    found = snapshot.find(Pod, namespace, ("label", STACK_LABEL, name), labels=f"{STACK_LABEL}={name}")
    return [pod for pod in found if _runs_for(pod, workload)]


def _runs_for(pod: Pod, workload: Workload) -> bool:
    """Return whether a pod of the stack counts for this service. A deleted pod counts only while it is stuck
    on a lost node, and never for a Job."""
    if _service_of(pod) != _service_of(workload):
        return False
    if pod.metadata.HasField("deletion_timestamp"):
        return pods.is_on_lost_node(pod) and not isinstance(workload, Job)
    if isinstance(workload, Job):  # not the pods of the Job that it has replaced
        return any(owner.uid == workload.metadata.uid for owner in pod.metadata.owner_references)
    return not pods.is_terminal(pod)


def _outcome(workload: Workload, snapshot: Snapshot) -> tuple[bool, str]:
    """Return whether the service is up, and the reason if it never will be."""
    own = _own_pods(workload, snapshot)
    stale = stale_ready_count(own, snapshot)
    if isinstance(workload, Job):
        failed = conditions.get(workload.status.conditions, "Failed")
        failure = ""
        if failed is not None and failed.status == "True":
            failure = failed.message or failed.reason
        # A one-off may be a server, which never completes.
        runs = mode_of(workload) == "one-off" and not failure and sum(map(pods.is_ready, own)) > stale
        return runs or conditions.is_true(workload.status.conditions, "Complete"), failure
    # The status of a workload lags behind that of its pods.
    are_ready = not stale and all(pods.is_ready(pod) or pods.is_on_lost_node(pod) for pod in own)
    try:
        is_rolled_out = rollouts.progress(workload).done
    except RefusedError as error:
        return False, error.message
    return are_ready and (is_rolled_out or _is_on_all_ready_nodes(workload, own)), ""


def _is_on_all_ready_nodes(workload: Workload, own: Sequence[Pod]) -> bool:
    """Return whether a global service lacks only the pods of lost nodes."""
    if (
        not isinstance(workload, DaemonSet)
        or workload.metadata.generation > workload.status.observed_generation
    ):
        return False
    status = workload.status
    lost = [pod for pod in own if pods.is_on_lost_node(pod)]
    outdated = sum(pod.metadata.HasField("deletion_timestamp") for pod in lost)
    wanted = status.desired_number_scheduled
    are_updated = status.updated_number_scheduled >= wanted - outdated
    return are_updated and status.number_available >= wanted - len(lost)
