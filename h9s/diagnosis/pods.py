"""Judges a pod with its containers and probes, and a group of pods.

`snapshot` holds the objects that one user sees at one time. `verdict.through(obj)` turns a verdict on `obj`
into one on something that depends on `obj`, such as the pod's workload.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from h9s._pb.core_pb2 import Container, ContainerStateTerminated, ContainerStatus, Event, Node, Pod
from h9s.api import conditions
from h9s.api.cluster import components
from h9s.api.details import CHECK_NAMES, NO_DETAILS, Check, Details, Fault
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.diagnosis import messages
from h9s.diagnosis.deletion import of_deleted
from h9s.diagnosis.nodes import of_node
from h9s.diagnosis.pending import of_pending
from h9s.diagnosis.readiness import last_failure, why_not_ready
from h9s.diagnosis.snapshot import Query, Snapshot, identity_of
from h9s.diagnosis.verdict import (
    LEVELS,
    Log,
    State,
    Verdict,
    command,
    condition,
    count,
    is_deleted,
    one_line,
    quoted,
)
from h9s.diagnosis.volumes import claim_in_the_way, last_resort
from h9s.presentation.columns.events import event_time

_RUNNING = Verdict("ok", State.RUNNING)
_COMPLETED = Verdict("idle", State.COMPLETED)
_PULL_REASONS = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")
#: The reasons with which containers wait although nothing is wrong.
_STARTING_REASONS = ("", "ContainerCreating", "PodInitializing")
_EXIT_HINTS = {
    126: " (its command cannot be run)",
    127: " (a command was not found)",
    137: " (it was killed)",
}
#: A container that keeps crashing is ready in between. It counts as healthy once it has run twice as long as
#: the last time, but for at least this many seconds.
_LEAST_STABLE = 60
#: A container that has run for this many seconds counts as healthy in any case.
_MOST_STABLE = 600
#: A failing probe is not reported until its container has run for at least this long. A node also has this
#: long to report the containers of a new pod.
_START_SECONDS = 15
#: How long a pod that is to keep running may take to start: a Deployment's default deadline.
_LONGEST_START = 600
#: How long a node may take to get a pod's volumes and images, and to start a container.
_CREATING_SECONDS = 120
#: For each state, the verb phrase for one pod and that for several.
_VERBS: dict[State | None, tuple[str, str]] = {
    **dict.fromkeys((State.CRASHING, State.OUT_OF_MEMORY), ("crashes", "crash")),
    State.RESTARTING: ("keeps restarting", "keep restarting"),
    State.UNSCHEDULABLE: ("finds no node", "find no node"),
    State.NOT_READY: ("is not ready", "are not ready"),
    State.NOT_STARTED: ("still waits", "still wait"),
    State.NODE_LOST: ("is out of reach", "are out of reach"),
    State.TERMINATING: ("does not stop", "do not stop"),
    State.FAILED: ("has failed", "have failed"),
}


class _Container(NamedTuple):
    """A container of a pod, with its spec and its status."""

    spec: Container
    status: ContainerStatus
    #: False for a sidecar.
    is_init: bool

    def __str__(self) -> str:
        noun = "init container" if self.is_init else "container"
        return f"{noun} {self.status.name}"


def of_pod(pod: Pod, snapshot: Snapshot) -> Verdict:
    """Return the verdict on a pod of the snapshot."""
    if _runs_calmly(pod) and not snapshot.is_down(pod.spec.node_name):
        return _RUNNING
    return snapshot.remembered(identity_of(pod), lambda: _with_evidence(pod, snapshot))


def stale_ready_count(group: Sequence[Pod], snapshot: Snapshot) -> int:
    """Count the pods whose status still says that they are ready, although their node is not."""
    return sum(
        pods.is_active(pod) and pods.is_ready(pod) and snapshot.is_down(pod.spec.node_name) for pod in group
    )


def trouble_of(group: Sequence[Pod], snapshot: Snapshot) -> Verdict | None:
    """Return the verdict on the worst trouble among these pods, if there is any. Its cause reads like `2 of 3
    pods crash: container web exits with code 1`."""
    unwell = [(pod, verdict) for pod in group if (verdict := of_pod(pod, snapshot)).is_unwell]
    if not unwell:
        return None
    numbers = Counter(verdict.label for _, verdict in unwell)
    pod, worst = min(unwell, key=lambda each: (LEVELS.index(each[1].level), -numbers[each[1].label]))
    number = numbers.pop(worst.label)
    whole = count(len(group), "pod")
    subject = f"{number:,} of {whole}"
    if number == len(group):
        subject = {1: "its pod", 2: "both pods"}.get(number, f"all {whole}")
    singular, plural = _VERBS.get(worst.state, ("cannot start", "cannot start"))
    verb = plural if number > 1 else singular
    detail = worst.detail or worst.cause
    others = (f"{count(number, 'other pod')}: {label}" for label, number in numbers.items())
    return worst.through(pod, cause=f"{subject} {verb}: {detail}", evidence=(*worst.evidence, *others))


def delay_of(group: Sequence[Pod], snapshot: Snapshot) -> Verdict | None:
    """Return the verdict on the first pod that has a cause, even a harmless one."""
    return next((found.through(pod) for pod in group if (found := of_pod(pod, snapshot)).cause), None)


def _with_evidence(pod: Pod, snapshot: Snapshot) -> Verdict:
    verdict = _judge(pod, snapshot)
    if not verdict.cause:
        return verdict
    restarted = (each for each in pods.container_statuses(pod.status) if each.restart_count)
    facts = [
        why_not_ready(pod),
        *(f"container {each.name}: {count(each.restart_count, 'restart')}" for each in restarted),
    ]
    # If the verdict lists what each node lacks, the scheduler's events would add nothing.
    events = () if verdict.nodes else quoted(_warnings(pod, snapshot))
    own = (f"pod {pod.metadata.name}: {fact}" for fact in facts if fact)
    return verdict._replace(evidence=(*own, *events, *verdict.evidence))


def _warnings(pod: Pod, snapshot: Snapshot) -> list[Event]:
    """Return the pod's warnings, without those that are over or that its status repeats."""
    node = pod.spec.node_name
    skipped = {"FailedScheduling", "NodeNotReady"} if node else set()
    if node and not (pods.is_on_lost_node(pod) or snapshot.is_down(node)):
        # The node is back with its data, so this event's advice to restore a backup is outdated.
        skipped.add("VolumeInBackup")
    return [each for each in snapshot.warnings(pod) if each.reason not in skipped]


def _why_it_waits(pod: Pod, container: _Container, reason: str, snapshot: Snapshot) -> Details:
    """Return the details of the last failure to start the container or its sandbox, if that had this reason.
    ImagePullBackOff is the pause after an ErrImagePull, so it has the details of that."""
    for details in map(Details.of_event, snapshot.warnings(pod)):
        if details.waiting and details.container in ("", container.status.name):
            is_current = details.waiting == ("ErrImagePull" if reason == "ImagePullBackOff" else reason)
            return details if is_current else NO_DETAILS
    return NO_DETAILS


def _judge(pod: Pod, snapshot: Snapshot) -> Verdict:
    """Return the verdict on a pod, without evidence. Its phase comes first, then its node, then its
    containers."""
    status = pod.status
    if status.reason == pods.NODE_LOST and (is_deleted(pod) or not pods.is_terminal(pod)):
        return _stranded(pod, snapshot)
    if is_deleted(pod) and (pods.is_terminal(pod) or not pods.is_on_lost_node(pod)):
        leaving = of_deleted(pod, snapshot)
        return leaving if leaving.is_unwell else _disrupted(pod, leaving)
    if status.phase == "Succeeded":
        return _COMPLETED
    if status.phase == "Failed":
        return _failed(pod, snapshot)
    ready = condition(pod, "Ready")
    if not pod.spec.node_name and status.phase != "Running":
        return of_pending(pod, snapshot)
    if ready and ready.reason == components.NODE_SHUTDOWN:
        return _node_lost(pod, snapshot, f"the node {pod.spec.node_name} shuts down")._replace(
            level="warning"
        )
    if pods.is_on_lost_node(pod):
        return _node_lost(pod, snapshot, f"the node {pod.spec.node_name} is not ready")
    return _of_placed(pod, ready.reason if ready else "", snapshot)


def _of_placed(pod: Pod, ready_reason: str, snapshot: Snapshot) -> Verdict:
    """Judge a pod that should be running on its node. `ready_reason` is that of its condition Ready."""
    containers = list(_containers(pod))
    reasons = [ready_reason, *(each.status.state.waiting.reason for each in containers)]
    if components.RUNTIME_UNAVAILABLE in reasons:
        cause = f"it has failed, and the container runtime of the node {pod.spec.node_name} does not answer"
        return _node_lost(pod, snapshot, cause)._replace(label="Cannot start")
    if snapshot.is_down(pod.spec.node_name):
        return _node_lost(pod, snapshot, f"the node {pod.spec.node_name} is not ready")
    for each in containers:
        if obstacle := _obstacle(pod, each, snapshot):
            return obstacle
    for each in containers:
        if _keeps_restarting(each.status, snapshot) and not _was_interrupted(pod, each.status, snapshot):
            return _crash(pod, each, snapshot)._replace(level="warning", label=State.RESTARTING)
    return _RUNNING if pods.is_ready(pod) else _unready(pod, containers, snapshot)


def _runs_calmly(pod: Pod) -> bool:
    """Return whether the pod is ready and hardly restarts. That is true of most pods, and quick to tell."""
    status = pod.status
    if status.phase != "Running" or status.reason or is_deleted(pod):
        return False
    for each in status.container_statuses[:] + status.init_container_statuses[:]:
        if each.restart_count > 1 or not each.ready:
            return False
    return conditions.is_true(status.conditions, "Ready")


def _containers(pod: Pod) -> Iterator[_Container]:
    specs = {each.name: each for each in (*pod.spec.init_containers, *pod.spec.containers)}
    inits = {each.name for each in pod.spec.init_containers} - pods.sidecar_names(pod)
    for status in (*pod.status.init_container_statuses, *pod.status.container_statuses):
        yield _Container(specs.get(status.name, Container()), status, status.name in inits)


def _node_lost(pod: Pod, snapshot: Snapshot, cause: str) -> Verdict:
    """Return the error for a pod whose node does not work. The next step is the node's, if the user sees that
    the node is unwell."""
    name = pod.spec.node_name
    if (node := snapshot.get(Node, "", name)) and (verdict := of_node(node, snapshot)).is_unwell:
        # The node's own cause is not used. It counts the seconds, so the verdicts on all its pods would
        # change as often.
        return Verdict("error", State.NODE_LOST, cause, verdict.next_step, verdict.evidence).through(node)
    return Verdict("error", State.NODE_LOST, cause, f"ask an administrator to bring {name} back")


def _stranded(pod: Pod, snapshot: Snapshot) -> Verdict:
    """Return the verdict on a pod that cannot leave its lost node. The node's controller has worked out what
    can be done without losing data."""
    details = snapshot.details(pod, "NodeNotReady")
    verdict = _node_lost(pod, snapshot, details.text or pod.status.message)
    return verdict._replace(next_step=last_resort(pod, snapshot) or details.advice or verdict.next_step)


def _disrupted(pod: Pod, verdict: Verdict) -> Verdict:
    """Return the verdict. If a disruption such as an eviction has ended the pod, that becomes its cause."""
    if not (disruption := condition(pod, "DisruptionTarget", "True")):
        return verdict
    if disruption.reason != "PreemptionByScheduler":
        return verdict._replace(cause=pod.status.message or disruption.message or verdict.cause)
    step = "add room to the cluster, or give the pod a higher priorityClassName"
    cause = f"it had to make room for a pod with a priority above its own of {pod.spec.priority}"
    return Verdict(verdict.level, State.PREEMPTED, cause, step, (disruption.message,))


def _failed(pod: Pod, snapshot: Snapshot) -> Verdict:
    status = pod.status
    ended = next((each for each in _containers(pod) if each.status.state.terminated.exit_code), None)
    if ended and not status.message:
        ending = _ending(pod, ended, ended.status.state.terminated, snapshot, is_past=True)
        return _disrupted(pod, ending._replace(label=State.FAILED))
    crashed = next((each for each in _containers(pod) if each.status.last_state.terminated.exit_code), None)
    if crashed and status.reason == "DeadlineExceeded" and pod.spec.active_deadline_seconds == 1:
        # This is how a Job ends a pod whose containers have restarted too often.
        ending = _ending(pod, crashed, crashed.status.last_state.terminated, snapshot, is_past=True)
        log = Log(pod.metadata.name, crashed.status.name, bool(crashed.status.restart_count))
        return ending._replace(label=State.FAILED, log=log)
    is_evicted = status.reason == "Evicted"
    step = "request what the pod really uses" if is_evicted else "fix that"
    has_run = any(each.state.terminated.HasField("started_at") for each in status.container_statuses)
    own_log = Log(pod.metadata.name, pods.default_container(pod)) if is_evicted and has_run else None
    cause = status.message or status.reason or "it ended before its work was done"
    return _disrupted(
        pod,
        Verdict(
            "error", State.FAILED, cause, f"{step}, and replace it: {command('delete', pod)}", log=own_log
        ),
    )


def _ending(
    pod: Pod, container: _Container, end: ContainerStateTerminated, snapshot: Snapshot, *, is_past: bool
) -> Verdict:
    """Return the verdict on a container whose run has ended with `end`. `is_past` words it in the past
    tense."""
    status = container.status
    # If the container runs again, the log of the ended run is the previous one.
    log = Log(pod.metadata.name, status.name, status.state.HasField("running"))
    label = State.CRASHING
    # A waiting container may run again by the time that the user reads this, so ask for the previous log.
    option = " --previous" if status.restart_count and not status.state.HasField("terminated") else ""
    read_log = f"read its log: {command(f'logs -c {status.name}{option}', pod)}"
    step = read_log
    if end.reason == "OOMKilled":
        limit = container.spec.resources.limits.get("memory") or pod.spec.resources.limits.get("memory")
        most = f"its limit of {limit}" if limit else "the node has"
        how = f"{'needed' if is_past else 'needs'} more memory than {most}"
        label, step = (
            State.OUT_OF_MEMORY,
            f"raise its memory {'limit' if limit else 'request'}, or make it use less",
        )
    elif end.reason in ("ContainerCannotRun", "StartError"):
        why = messages.failed_start(end.message, _why_it_waits(pod, container, "RunContainerError", snapshot))
        how, step = f"cannot be run ({why})", "correct its command or image"
    elif not end.exit_code:
        how = "ends with code 0, but is expected to keep running"
        step = "keep its program in the foreground, or run it as a Job"
    else:
        how = f"{'exited' if is_past else 'exits'} with code {end.exit_code}"
        how += _EXIT_HINTS.get(end.exit_code, "")
        # With this policy the message may be the end of the log, which notifications must not pass on.
        if end.message and container.spec.termination_message_policy != "FallbackToLogsOnError":
            how += f": {end.message.strip()}"
    return Verdict("error", label, f"{container} {how}", step, log=log, suggests_log=step == read_log)


def _obstacle(pod: Pod, container: _Container, snapshot: Snapshot) -> Verdict | None:
    """Return what keeps a container from running, or None if it runs, has finished or is starting
    normally."""
    state, waiting = container.status.state, container.status.state.waiting
    may_end = (
        container.is_init
        or pod.spec.restart_policy in ("Never", "OnFailure")
        or stack_labels.may_end(pod, container.status.name)
    )
    if waiting.reason == pods.RESTORING_VOLUME:
        step = "wait until the restore or the transfer of files has ended"
        stopped = Verdict("busy", "Starting", f"it is stopped because {waiting.message}", step)
        return _unless_overdue(stopped, pod, snapshot)
    # After a stop by the howbelet, the status shows that end until the next run has started.
    may_restart = pod.spec.restart_policy != "Never"
    if state.HasField("terminated") and may_restart and _was_interrupted(pod, container.status, snapshot):
        return None
    # Between a container's end and its back-off, the status shows only the end.
    has_ended_badly = state.terminated.exit_code or (state.HasField("terminated") and not may_end)
    if has_ended_badly or waiting.reason == "CrashLoopBackOff":
        return _crash(pod, container, snapshot)
    if not waiting.message and waiting.reason in _STARTING_REASONS:
        return None
    details = _why_it_waits(pod, container, waiting.reason, snapshot)
    if details.fault == Fault.GETTING_VOLUME:
        cause, step = f"the claim “{details.name}” is getting a new volume", "wait for the restore or move"
        return _unless_overdue(Verdict("busy", "Starting", cause, step), pod, snapshot)
    if waiting.reason in _PULL_REASONS:
        return Verdict("error", "No image", *messages.failed_pull(container.spec.image, waiting, details))
    if waiting.reason in _STARTING_REASONS and (claim := claim_in_the_way(pod, snapshot)):
        return claim._replace(label="Cannot start")
    if missing := messages.missing(details):
        return missing
    detail = messages.failed_start(waiting.message, details) or waiting.reason
    step = f"correct that in the pod's spec or on the node {pod.spec.node_name}, which keeps trying"
    return Verdict("error", "Cannot start", f"{container} cannot start: {detail}", step, detail=detail)


def _keeps_restarting(status: ContainerStatus, snapshot: Snapshot) -> bool:
    """Return whether a running container has restarted more than once, and has not yet run long enough to
    count as healthy."""
    runs_again = status.state.HasField("running") and status.last_state.HasField("terminated")
    if status.restart_count <= 1 or not runs_again:
        return False
    last = status.last_state.terminated
    last_run = last.finished_at.seconds - last.started_at.seconds
    stable = min(max(2 * last_run, _LEAST_STABLE), _MOST_STABLE)
    return last_run < _MOST_STABLE and snapshot.is_recent(status.state.running.started_at, stable)


def _last_end(status: ContainerStatus) -> ContainerStateTerminated:
    return (status.state if status.state.HasField("terminated") else status.last_state).terminated


def _was_interrupted(pod: Pod, status: ContainerStatus, snapshot: Snapshot) -> bool:
    """Return whether the howbelet has stopped the container's last ended run although that had not failed."""
    for event in snapshot.events(pod, "reason=Killing"):
        if event.reason == "Killing" and (stop := Details.of_event(event)).container == status.name:
            began = _last_end(status).started_at
            return stop.fault == Fault.INTERRUPTED and event_time(event).seconds >= began.seconds
    return False


def _crash(pod: Pod, container: _Container, snapshot: Snapshot) -> Verdict:
    """Return the verdict on a container that has ended badly. If the howbelet stopped its last run because a
    probe or hook failed, that is the cause."""
    spec, status, _ = container
    end = _last_end(status)
    verdict = _ending(pod, container, end, snapshot, is_past=False)
    has_checks = (
        spec.HasField("liveness_probe") or spec.HasField("startup_probe") or spec.HasField("lifecycle")
    )
    if not (has_checks or stack_labels.health_check(pod, spec.name)):
        return verdict
    for event in snapshot.events(pod, "reason=Killing"):
        stop = Details.of_event(event)
        is_last_run = event_time(event).seconds >= end.started_at.seconds
        if is_last_run and stop.container == spec.name and (check := CHECK_NAMES.get(stop.check)):
            failure = _last_failure_text(pod, container, stop.check, snapshot)
            cause = f"{container} is restarted because its {check} fails{failure}"
            return verdict._replace(
                cause=cause, next_step=_mend_check(pod, container, check), suggests_log=True
            )
    return verdict


def _last_failure_text(pod: Pod, container: _Container, check: str, snapshot: Snapshot) -> str:
    """Return the last failure of a container's check, in parentheses."""
    said = last_failure(snapshot.warnings(pod), container.status.name, check)
    return f" ({one_line(said)})" if said else ""


def _mend_check(pod: Pod, container: _Container, check: str) -> str:
    logs = command(f"logs -c {container.status.name}", pod)
    return f"correct the {check} or give it more time; {logs} shows what the program does"


def _unready(pod: Pod, containers: Sequence[_Container], snapshot: Snapshot) -> Verdict:
    """Return why a pod is not ready although none of its containers has failed."""
    if (ready := condition(pod, "Ready")) and ready.reason == "ReadinessGatesNotReady":
        step = "look at the controller that sets this condition"
        return _unless_overdue(Verdict("busy", "Starting", ready.message, step), pod, snapshot)
    if not containers and not snapshot.is_recent(pod.metadata.creation_timestamp, _START_SECONDS):
        name = pod.spec.node_name
        node = snapshot.get(Node, "", name)
        if not node and snapshot.sees(Query(Node)):
            return Verdict("error", "Cannot start", f"the node {name} does not exist", "correct its nodeName")
        if node and not condition(node, "Ready", "True"):
            return _node_lost(pod, snapshot, f"the node {name} is not ready")
    for each in containers:
        spec, status, is_init = each
        if status.ready or not status.state.HasField("running"):
            continue
        if is_init:
            step = f"see what it does: {command(f'logs -c {spec.name}', pod)}"
            waiting = Verdict("busy", "Initializing", f"{each} has to finish first", step, suggests_log=True)
            return _unless_overdue(waiting, pod, snapshot)
        if failing := _failing_check(pod, each, snapshot):
            return failing
    if stalled := _stalled(pod, containers, snapshot):
        return stalled
    cause = pod.status.message or next((each.message for each in _warnings(pod, snapshot)), "")
    if not cause:
        return Verdict("busy", "Starting")
    step = f"wait, or read its log: {command('logs', pod)}"
    return Verdict("busy", "Starting", cause, step, suggests_log=True)


def _failing_check(pod: Pod, container: _Container, snapshot: Snapshot) -> Verdict | None:
    """Return a warning if a running container is not ready, and its check has had time to succeed."""
    spec, status, _ = container
    probe, has_probe = spec.readiness_probe, spec.HasField("readiness_probe")
    check = Check.READINESS if has_probe else Check.HEALTH
    tries_seconds = (probe.period_seconds or 10) * (probe.failure_threshold or 3)
    is_early = (spec.HasField("startup_probe") and not status.started) or snapshot.is_recent(
        status.state.running.started_at, probe.initial_delay_seconds + max(tries_seconds, _START_SECONDS)
    )
    # A readiness probe first runs after the startup probe has succeeded, and no status says when that was. So
    # only a recorded failure, or a very long time, shows that it fails.
    fails_without_event = has_probe and not (
        spec.HasField("startup_probe") and snapshot.is_recent(status.state.running.started_at, _LONGEST_START)
    )
    if is_early:
        return None
    failure = _last_failure_text(pod, container, check, snapshot)
    if not failure and not fails_without_event:
        return None
    name = CHECK_NAMES[check]
    cause = f"the {name} of {container} fails{failure}"
    return Verdict("warning", State.NOT_READY, cause, _mend_check(pod, container, name), suggests_log=True)


def _stalled(pod: Pod, containers: Sequence[_Container], snapshot: Snapshot) -> Verdict | None:
    """Return a verdict if the pod's node has not started it for too long. A node that hangs, or that comes
    and goes, reports no failure, so only the time tells."""
    states = [each.status.state for each in containers]
    is_starting = any(each.status.state.HasField("running") and not each.status.ready for each in containers)
    if is_starting or (states and not any(each.HasField("waiting") for each in states)):
        return None
    progress_times = [
        pod.metadata.creation_timestamp,
        *(each.last_transition_time for each in pod.status.conditions),
    ]
    progress_times += (
        time for each in states for time in (each.running.started_at, each.terminated.finished_at)
    )
    if snapshot.is_before(max(each.seconds for each in progress_times) + _CREATING_SECONDS):
        return None
    if claim := claim_in_the_way(pod, snapshot):
        return claim._replace(label="Cannot start")
    name, minutes = pod.spec.node_name, _CREATING_SECONDS // 60
    cause = f"the node {name} has not started it for more than {minutes} minutes"
    step = f"see whether it still pulls an image or waits for a volume: {command('describe', pod)}"
    return Verdict("warning", State.NOT_STARTED, cause, f"{step}; if not, run `h9s doctor` on {name}")


def _unless_overdue(waiting: Verdict, pod: Pod, snapshot: Snapshot) -> Verdict:
    """Return the verdict `waiting`, as a warning if the wait has taken too long. Nothing else ends the wait
    for an init container or a readiness gate."""
    ready = condition(pod, "Ready")
    # A pod that is meant to end, such as a Job's, has no limit for its start.
    may_end = pod.spec.restart_policy in ("Never", "OnFailure")
    if may_end or not ready or snapshot.is_recent(ready.last_transition_time, _LONGEST_START):
        return waiting
    return waiting._replace(level="warning", label=State.NOT_READY)
