"""Diagnoses workloads with replicas, Jobs and CronJobs.

Throughout, `own` is all pods of the workload, the newest first, and `active` is those that have not ended and
are not being deleted.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import NamedTuple, TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment, ReplicaSet, ReplicationController, StatefulSet
from h9s._pb.batch_pb2 import CronJob, Job
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.cluster.components import CONTROL_PLANE_LABEL
from h9s.api.details import Details
from h9s.api.kinds import ApiObject
from h9s.api.labels import Selector
from h9s.api.nodes import device_files
from h9s.api.objects import is_controlled_by
from h9s.api.stacks.stack_labels import (
    PROXIED,
    PROXY,
    ROLLBACK,
    ROLLBACK_LOG,
    ROLLED_BACK,
    ROUTING_LABEL,
    SERVER_LABEL,
    STACK_LABEL,
)
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.stacks.updates import UPDATE_FAILED, UPDATE_HELD
from h9s.api.workloads import pods
from h9s.api.workloads.single_pods import is_kept_apart
from h9s.diagnosis import messages
from h9s.diagnosis.pending import PATIENCE_SECONDS
from h9s.diagnosis.pods import delay_of, of_pod, trouble_of
from h9s.diagnosis.rollouts import as_clause
from h9s.diagnosis.snapshot import Query, Snapshot
from h9s.diagnosis.verdict import (
    Log,
    State,
    Verdict,
    command,
    condition,
    count,
    is_deleted,
    look_closer,
    worst,
)
from h9s.diagnosis.volumes import volumes_on_its_node
from h9s.diagnosis.writers import of_scaled_writer
from h9s.presentation.columns.events import event_time
from h9s.syntax.durations import human_duration

Replicated: TypeAlias = Deployment | StatefulSet | DaemonSet | ReplicaSet | ReplicationController
REPLICATED: tuple[type[Replicated], ...] = (
    Deployment,
    StatefulSet,
    DaemonSet,
    ReplicaSet,
    ReplicationController,
)
_CONTROL_PLANE = {CONTROL_PLANE_LABEL, "node-role.kubernetes.io/master"}


class Counts(NamedTuple):
    """The numbers of a workload's pods. `updated` counts those of the current template, and `old` those of
    earlier ones."""

    wanted: int
    ready: int
    updated: int = 0
    old: int = 0


def counts_of(workload: Replicated) -> Counts:
    """Return the numbers of pods in the workload's status."""
    if isinstance(workload, DaemonSet):
        status, updated = workload.status, workload.status.updated_number_scheduled
        old = max(status.current_number_scheduled - updated, 0)
        return Counts(status.desired_number_scheduled, status.number_ready, updated, old)
    counts = Counts(workload.spec.replicas, workload.status.ready_replicas)
    if isinstance(workload, Deployment | StatefulSet):
        updated = workload.status.updated_replicas
        return counts._replace(updated=updated, old=max(workload.status.replicas - updated, 0))
    return counts


def pods_of(workload: Replicated | Job, snapshot: Snapshot) -> list[Pod]:
    """Return the pods of a workload, the newest first."""
    labels = str(Selector.from_spec(workload.spec.selector))
    return [pod for owner in _creators(workload, snapshot) for pod in snapshot.owned(Pod, owner, labels)]


def _creators(workload: ApiObject, snapshot: Snapshot) -> Sequence[ApiObject]:
    """Return the direct owners of a workload's pods: a Deployment's ReplicaSets, or else the workload
    itself."""
    return snapshot.owned(ReplicaSet, workload) if isinstance(workload, Deployment) else [workload]


def of_workload(workload: Replicated, snapshot: Snapshot) -> Verdict:
    """Judge a workload: first by the trouble of its pods, then by what keeps pods from being made, and then
    by its rollout. Each of these would explain the later ones."""
    own = pods_of(workload, snapshot)
    if is_stopped(workload):
        return _stopped(workload, own)
    counts = _counts_with_pods(workload, own)
    active = list(filter(pods.is_active, own))
    trouble = _trouble_of_pods(workload, own, active, counts, snapshot) or _refusal_of_pods(
        workload, active, counts, snapshot
    )
    if trouble and counts.ready:
        trouble = _as_warning(trouble, workload, active, counts, snapshot)
    verdict = trouble or of_scaled_writer(workload) or _of_rollout(workload, counts, snapshot)
    if verdict.level in ("ok", "idle"):
        return verdict
    return _with_counts(_with_next_step(verdict, workload, active, counts, snapshot), counts)


def _trouble_of_pods(
    workload: Replicated, own: Sequence[Pod], active: Sequence[Pod], counts: Counts, snapshot: Snapshot
) -> Verdict | None:
    """Return the trouble of the active pods, or that of an old pod which holds up its replacement."""
    suspects = active
    # A pod that cannot leave its lost node is the reason why its replacement is missing, or finds no node.
    if len(active) < len(own):
        stranded = [pod for pod in own if _is_stranded(pod, workload)]
        placed = [pod for pod in active if pod.spec.node_name]
        if stranded and len(placed) < counts.wanted:
            suspects = stranded + placed
    verdict = trouble_of(suspects, snapshot)
    if not verdict and len(active) < counts.wanted and _waits_for_old_pods(workload):
        verdict = trouble_of([*active, *filter(is_deleted, own)], snapshot)
    if verdict and verdict.state is State.NODE_LOST and not active:
        return _with_wait_of_recreate(verdict, workload, own, snapshot)
    return verdict


def _refusal_of_pods(
    workload: Replicated, active: Sequence[Pod], counts: Counts, snapshot: Snapshot
) -> Verdict | None:
    """Return why the workload's missing pods cannot be created, if the apiserver refuses them."""
    missing = counts.wanted - len(active)
    if missing <= 0 and not condition(workload, "ReplicaFailure", "True"):
        return None
    what = f"{missing:,} of {count(counts.wanted, 'pod')}" if active and missing > 0 else "its pods"
    return _refused(workload, active, what, snapshot)


def _as_warning(
    trouble: Verdict, workload: Replicated, active: Sequence[Pod], counts: Counts, snapshot: Snapshot
) -> Verdict:
    """Lower the trouble to a warning, since some pods are ready. If a rollout is stuck, the label says so."""
    # A rollback cannot help if there are no old pods, or if the trouble is a lost node.
    if not counts.old or trouble.state is State.NODE_LOST:
        return trouble._replace(level="warning")
    is_stuck = trouble.state is State.BLOCKED or trouble_of(
        _updated_pods(workload, active, snapshot), snapshot
    )
    if not is_stuck:
        return trouble._replace(level="warning")
    # A new pod finds no node. The old pods may be all that is in its way.
    if trouble.nodes and isinstance(workload, Deployment) and counts.ready >= counts.wanted:
        # This is imported here, because most commands end sooner without it.
        from h9s.diagnosis.scheduling import room_for_rollout

        step = room_for_rollout(active, snapshot.scheduler())
        trouble = trouble._replace(next_step=step or trouble.next_step)
    return trouble._replace(level="warning", label=State.ROLLOUT_STUCK)


def _with_next_step(
    verdict: Verdict, workload: Replicated, active: Sequence[Pod], counts: Counts, snapshot: Snapshot
) -> Verdict:
    """Return the verdict with a next step. If it has none, that of a waiting pod or of the last warning is
    used. A stuck rollout also gets the advice to roll back."""
    if not verdict.next_step and (delay := delay_of(active, snapshot) or _last_warning(workload, snapshot)):
        cause = "; ".join(filter(None, (verdict.cause, delay.cause)))
        detail = None if verdict.detail is None else delay.cause
        verdict = delay._replace(level=verdict.level, label=verdict.label, cause=cause, detail=detail)
    if verdict.state is State.ROLLOUT_STUCK and counts.old:
        undo = f"roll back with {command('rollout undo', workload)}"
        verdict = verdict._replace(next_step="; or ".join(filter(None, (verdict.next_step, undo))))
    return verdict


def _with_counts(verdict: Verdict, counts: Counts) -> Verdict:
    """Return the verdict with the numbers of pods as its first evidence."""
    text = f"pods: {counts.wanted:,} desired, {counts.ready:,} ready"
    if counts.old:
        text += f", {counts.updated:,} of the new version, {counts.old:,} of an old one"
    return verdict._replace(evidence=(text, *verdict.evidence))


def _stopped(workload: ApiObject, own: Sequence[Pod]) -> Verdict:
    if any(not (pods.is_terminal(pod) or pods.is_on_lost_node(pod)) for pod in own):
        return Verdict("busy", State.TERMINATING, "it was stopped, and its pods are shutting down")
    stack, namespace = workload.metadata.labels.get(STACK_LABEL, "STACK"), workload.metadata.namespace
    return Verdict(
        "idle", State.STOPPED, "it was stopped", f"run `howbectl stack start {stack} -n {namespace}`"
    )


def _counts_with_pods(workload: Replicated, own: Sequence[Pod]) -> Counts:
    """Return the numbers of the status, corrected by the pods. A StatefulSet's status counts every ending pod
    as old, so those that have the current revision are taken out of `old`."""
    counts = counts_of(workload)
    if not (isinstance(workload, StatefulSet) and counts.old):
        return counts
    # This is imported here, because most commands end sooner without it.
    from h9s.api.workloads.pod_templates import REVISION_LABEL

    revisions = [pod.metadata.labels.get(REVISION_LABEL) for pod in own if not pods.is_active(pod)]
    return counts._replace(old=max(counts.old - revisions.count(workload.status.update_revision), 0))


def _waits_for_old_pods(workload: Replicated) -> bool:
    """Return whether the workload replaces a pod only after that has ended."""
    if isinstance(workload, Deployment):
        return workload.spec.strategy.type == "Recreate"
    return isinstance(workload, StatefulSet | DaemonSet)


def _with_wait_of_recreate(
    verdict: Verdict, workload: Replicated, own: Sequence[Pod], snapshot: Snapshot
) -> Verdict:
    """Add to the verdict that the new version waits for an old pod on a lost node, if it does. The pod's
    status does not know that."""
    if not (isinstance(workload, Deployment) and _waits_for_old_pods(workload)):
        return verdict
    labels = workload.spec.template.metadata.labels
    awaited = [pod for pod in own if not pods.is_terminal(pod) and not is_kept_apart(pod, labels)]
    updated = _updated_pods(workload, awaited, snapshot)
    # A pod with a local volume could not be replaced with any strategy, and its own verdict says so.
    nodes = [
        pod.spec.node_name for pod in awaited if pod not in updated and not volumes_on_its_node(pod, snapshot)
    ]
    if not (node := next(filter(snapshot.is_down, nodes), "")):
        return verdict
    return verdict._replace(
        cause="with the strategy Recreate, the new version starts only when all old pods have stopped,"
        f" and the node {node} cannot confirm that because it is not ready",
        next_step=f"start {node} again; if it is permanently lost, see docs/operating/machine-failure.md",
    )


def _updated_pods(workload: Replicated, active: Sequence[Pod], snapshot: Snapshot) -> Sequence[Pod]:
    """Return the pods of the current template. For kinds other than Deployment, these are taken to be the
    newest ones, as many as the status counts as updated."""
    if not isinstance(workload, Deployment):
        return active[: counts_of(workload).updated]
    # This is imported here, because most commands end sooner without it.
    from h9s.api.workloads.pod_templates import REVISION_ANNOTATION

    revision = workload.metadata.annotations.get(REVISION_ANNOTATION)
    return [
        pod
        for each in _creators(workload, snapshot)
        if each.metadata.annotations.get(REVISION_ANNOTATION) == revision
        for pod in active
        if is_controlled_by(pod, each)
    ]


def _is_stranded(pod: Pod, workload: Replicated) -> bool:
    """Return whether a pod on a lost node holds up its replacement, which needs its name, its node or its
    claim."""
    return pod.status.reason == pods.NODE_LOST and (
        isinstance(workload, StatefulSet | DaemonSet)
        or any(each.HasField("persistent_volume_claim") for each in pod.spec.volumes)
    )


def readiness_text(ready: int, wanted: int) -> str:
    """Say how many pods are ready, such as `0 of 1 pod is ready` or `2 of 3 pods are ready`."""
    return f"{ready:,} of {count(wanted, 'pod')} {'is' if 1 in (ready, wanted) else 'are'} ready"


def of_held_rollout(workload: Replicated | Job) -> Verdict | None:
    """Return what a Deployment's rollout waits for before it begins, or why that has failed."""
    if (
        not isinstance(workload, Deployment)
        or workload.status.observed_generation < workload.metadata.generation
    ):
        return None
    progressing = condition(workload, "Progressing")
    if progressing is None:
        return None
    cause = as_clause(progressing.message)
    if progressing.reason == UPDATE_HELD:
        return Verdict("busy", "Preparing update", cause)
    if progressing.reason == UPDATE_FAILED:
        return Verdict("warning", "Update held", cause, "fix that, or deploy the stack again")
    return None


def _of_rollout(workload: Replicated, counts: Counts, snapshot: Snapshot) -> Verdict:
    wanted, ready, updated, old = counts
    progress = (
        f"{updated:,} of {count(wanted, 'pod')} {'has' if 1 in (updated, wanted) else 'have'} the new version"
    )
    if held := of_held_rollout(workload):
        return held
    if overdue := condition(workload, "Progressing", "False"):
        # If the rollout has not even begun, the message says what it waits for.
        evidence = (as_clause(overdue.message),) if old and not updated and overdue.message else ()
        return Verdict(
            "warning",
            State.ROLLOUT_STUCK,
            f"the rollout has made no progress within its deadline: {progress}",
            evidence=evidence,
        )
    if isinstance(workload, Deployment) and workload.spec.paused:
        cause, step = "changes are not rolled out until it is resumed", command("rollout resume", workload)
        if ready < wanted:
            return Verdict("busy", State.PAUSED, cause, f"run {step}")
        return Verdict("ok" if wanted else "idle", State.PAUSED, cause, f"run {step}")
    if workload.status.observed_generation < workload.metadata.generation:
        if not (
            workload.status.observed_generation
            or snapshot.is_recent(workload.metadata.creation_timestamp, PATIENCE_SECONDS)
        ):
            step = "check that a controller manager is running: `howbectl cluster status`"
            said = _last_warning(workload, snapshot) or Verdict(
                "busy", "", "no controller has processed it yet", step
            )
            return said._replace(level="warning", label="Not started")
        return Verdict("busy", "Updating" if workload.metadata.generation > 1 else "Starting")
    if old and not _keeps_old_pods(workload, counts):
        return Verdict("busy", "Rolling out", progress)
    if ready < wanted:
        return Verdict(
            "busy",
            "Starting",
            readiness_text(ready, wanted),
            # The cause has only the numbers, so there is no detail to quote.
            detail="",
        )
    if ready > wanted:
        return Verdict("busy", State.SCALING_DOWN)
    if not wanted and isinstance(workload, DaemonSet):
        return _without_nodes(workload, snapshot)
    return Verdict("ok", "Ready") if wanted else Verdict("idle", "Scaled to zero")


def rolled_back(workload: Replicated | Job) -> Verdict | None:
    """Return a warning if the last update of a stack's service was rolled back."""
    said = workload.metadata.annotations.get(ROLLBACK, "")
    if not said.startswith(ROLLED_BACK):
        return None
    cause = f"the update was rolled back: {said.removeprefix(ROLLED_BACK)}"
    step = "fix that in the Compose file, and deploy again"
    pod, _, container = workload.metadata.annotations.get(ROLLBACK_LOG, "").partition("/")
    if not container:
        return Verdict("warning", "Rolled back", cause, step)
    step += f"; {command(f'logs -c {shlex.quote(container)}', workload, pod)} shows the failed pod's log"
    return Verdict("warning", "Rolled back", cause, step, log=Log(pod, container), suggests_log=True)


def missing_proxy(workload: ApiObject, snapshot: Snapshot) -> Verdict | None:
    """Return a warning about a service whose Traefik was removed or stopped. One that fails has its own
    verdict."""
    if workload.metadata.labels.get(ROUTING_LABEL) != PROXIED:
        return None
    queries = [Query(cls, labels=f"{ROUTING_LABEL}={PROXY}") for cls in (Deployment, DaemonSet, Job)]
    if not snapshot.may_read(*queries):
        return None
    found = (it for each in queries for it in snapshot.find(each.cls, by=(PROXY,), labels=each.labels))
    if any(each.spec.replicas if isinstance(each, Deployment) else not is_stopped(each) for each in found):
        return None
    return Verdict(
        "warning",
        "No proxy",
        "it relies on Traefik to read its labels, but no Traefik is running",
        "deploy Traefik's stack with --docker-socket cluster, or this stack with --routing ingress",
    )


def _without_nodes(daemon_set: DaemonSet, snapshot: Snapshot) -> Verdict:
    # This is imported here, because most commands end sooner without it.
    from h9s.diagnosis.scheduling import mismatches

    spec, cause = daemon_set.spec.template.spec, "no node matches it"
    step = f"label a node, or fix its nodeSelector, affinity or tolerations: {command('edit', daemon_set)}"
    if STACK_LABEL in daemon_set.metadata.labels:
        step = "label a node, or fix the service's constraints in the Compose file and deploy again"
    if devices := device_files.needed_by(daemon_set.spec.template.metadata.annotations):
        step = f"plug in {' and '.join(devices)}; or {step}"
    terms = (
        spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution.node_selector_terms
    )
    if _CONTROL_PLANE & {
        *spec.node_selector,
        *(each.key for term in terms for each in term.match_expressions),
    }:
        step += (
            f"; the servers of h9s have the label {SERVER_LABEL}, and {CONTROL_PLANE_LABEL}=true "
            "unless `howbectl describe node` shows that it is withheld"
        )
    summary, nodes = mismatches(daemon_set.spec.template, snapshot.find(Node))
    return Verdict("warning", State.NO_NODES, f"{cause}: {summary}" if nodes else cause, step, nodes=nodes)


def _keeps_old_pods(workload: Replicated, counts: Counts) -> bool:
    """Return whether the strategy leaves the old pods alone."""
    if isinstance(workload, StatefulSet) and (kept := workload.spec.update_strategy.rolling_update.partition):
        return counts.updated >= counts.wanted - kept
    return isinstance(workload, StatefulSet | DaemonSet) and workload.spec.update_strategy.type == "OnDelete"


def _refused(owner: ApiObject, made: Sequence[ApiObject], what: str, snapshot: Snapshot) -> Verdict | None:
    """Return why the owner's controller cannot create `what`, if it was refused. An event about a refusal is
    ignored if one of the objects in `made` was created after it."""
    if isinstance(owner, Replicated) and (failure := condition(owner, "ReplicaFailure", "True")):
        sources = (each for each in _creators(owner, snapshot) if condition(each, "ReplicaFailure", "True"))
        message, details = failure.message, snapshot.details(next(sources, owner), "FailedCreate")
    else:
        event = next((each for each in snapshot.warnings(owner) if each.reason == "FailedCreate"), None)
        if not event or any(
            each.metadata.creation_timestamp.seconds > event_time(event).seconds for each in made
        ):
            return None
        message, details = event.message, Details.of_event(event)
    cause, step = messages.refusal(message, details, owner)
    return Verdict("error", State.BLOCKED, f"{what} cannot be created: {cause}", step, (message,))


def _last_warning(workload: ApiObject, snapshot: Snapshot) -> Verdict | None:
    """Return what the workload's controller has complained of last."""
    events = (
        each for owner in (workload, *_creators(workload, snapshot)) for each in snapshot.warnings(owner)
    )
    # A rollback is about an earlier update.
    event = next((each for each in events if each.reason != "RolledBack"), None)
    return Verdict("busy", "Starting", event.message, look_closer(workload)) if event else None


def of_job(job: Job, snapshot: Snapshot) -> Verdict:
    """Judge a Job. If it fails, the verdict has the cause of its last failed pod."""
    if condition(job, "Complete", "True"):
        return Verdict("ok", State.COMPLETED)
    own, failed = pods_of(job, snapshot), job.status.failed
    if failure := condition(job, "Failed", "True") or condition(job, "FailureTarget", "True"):
        cause = failure.message or failure.reason
        if failure.reason == "DeadlineExceeded":
            cause = (
                f"it did not finish within its deadline of {human_duration(job.spec.active_deadline_seconds)}"
            )
            return Verdict(
                "error", State.FAILED, cause, "increase activeDeadlineSeconds, and create the Job again"
            )
        if failure.reason == "BackoffLimitExceeded":
            is_in_place = job.spec.template.spec.restart_policy == "OnFailure"
            tries = "too many restarts" if is_in_place else count(failed or 1, "failed attempt")
            cause = f"it gave up after {tries}"
        return _with_last_failure(Verdict("error", State.FAILED, cause, look_closer(job)), own, snapshot)
    if is_stopped(job):
        return _stopped(job, own)
    if job.spec.suspend:
        return Verdict("idle", State.SUSPENDED, "it starts no pods until it is resumed", _resume(job))
    active = list(filter(pods.is_active, own))
    trouble = trouble_of(active, snapshot) if active else _refused(job, own, "its pods", snapshot)
    if trouble:
        return trouble
    if failed:
        cause = f"{count(failed, 'attempt has', 'attempts have')} failed"
        return _with_last_failure(Verdict("warning", State.RETRYING, cause), own, snapshot)
    runs = any(pod.status.phase == "Running" for pod in active) if active else job.status.active
    label = State.RUNNING if runs else "Starting"
    delay = delay_of(active, snapshot) if own else _last_warning(job, snapshot)
    return delay._replace(level="busy", label=label) if delay else Verdict("busy", label)


def _with_last_failure(verdict: Verdict, own: Sequence[Pod], snapshot: Snapshot) -> Verdict:
    for pod in own:
        if pod.status.phase == "Failed" and not is_deleted(pod):
            last = of_pod(pod, snapshot)
            return last.through(
                pod, level=verdict.level, label=verdict.label, cause=f"{verdict.cause}: {last.cause}"
            )
    return verdict


def telling_jobs(cron_job: CronJob, snapshot: Snapshot) -> list[Job]:
    """Return the Jobs that show how a CronJob is doing: the last one that has ended, and those that run."""
    ended = list[Job]()
    running = list[Job]()
    for job in snapshot.owned(Job, cron_job):
        has_ended = condition(job, "Complete", "True") or condition(job, "Failed", "True")
        if has_ended:
            ended.append(job)
        else:
            running.append(job)
    # An ended Job is left out if there was a success after its creation, because a later Job that succeeded
    # may have been deleted already.
    success = cron_job.status.last_successful_time.seconds
    if ended and ended[0].metadata.creation_timestamp.seconds >= success:
        return [ended[0], *running]
    return running


def of_cron_job(cron_job: CronJob, snapshot: Snapshot) -> Verdict:
    """Judge a CronJob by the worst of its `telling_jobs`."""
    if cron_job.spec.suspend:
        return Verdict("idle", State.SUSPENDED, "it starts no Jobs until it is resumed", _resume(cron_job))
    if refused := _refused(cron_job, snapshot.owned(Job, cron_job), "its Job", snapshot):
        return refused
    if warnings := snapshot.warnings(cron_job):
        last = warnings[0]
        if (
            last.reason == "UnparseableSchedule"
            and event_time(last).seconds > cron_job.status.last_schedule_time.seconds
        ):
            return Verdict("error", "Bad schedule", last.message, f"fix it: {command('edit', cron_job)}")
    verdicts = (of_job(job, snapshot).through(job) for job in telling_jobs(cron_job, snapshot))
    found = worst([Verdict("ok", "Scheduled"), *verdicts])
    return found._replace(level="warning", label="Last run failed") if found.state is State.FAILED else found


def _resume(obj: ApiObject) -> str:
    return f"set spec.suspend to false: {command('edit', obj)}"
