"""Judges a rehearsal by its workloads and pods. Pure.

It has *passed* when all tasks have completed, and all other services have been up for `STEADY_SECONDS`
without a crash. It has *failed* if a Job fails, if a service keeps crashing or ends for good, or if the time
is up. If the cluster is the cause, because a pod was taken away or could not start, it is *disturbed* and has
no verdict.

The words here come only from exit codes and states. A message of a container could quote a password.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import ContainerStateTerminated, Pod
from h9s.api import conditions
from h9s.api.stacks import docker_view, stack_labels
from h9s.api.workloads import pods
from h9s.diagnosis.verdict import count, listed
from h9s.stacks.members import service_of
from h9s.stacks.updating.rehearsal.services import RehearsedService, containers_of, is_one_off
from h9s.syntax.durations import human_duration

STEADY_SECONDS = 15.0
_SETTLE_SECONDS = 3.0
#: So many crashes are a failure. Those that happen while a needed service is still starting do not count.
_MAX_CRASHES = 3
#: How long a pod may find no node, or be refused, before the rehearsal is given up.
_NO_ROOM_SECONDS = 30.0
#: A container that waits for one of these reasons would not start in the real update either.
_CANNOT_START = ("CreateContainerConfigError", "CreateContainerError", "RunContainerError")


class Limits(NamedTuple):
    """How many seconds the services may take to come up, and how many more they get while tasks run."""

    services: float
    tasks: float


class Failure(NamedTuple):
    """Why a rehearsal has not passed. Without `is_final`, it was disturbed."""

    service: str
    cause: str
    is_final: bool = True
    #: The pod and the container whose log may explain it.
    pod: str = ""
    container: str = ""


class Passed(NamedTuple):
    """The verdict on a good update. `remarks` say what has not been proven."""

    remarks: Sequence[str]


class _Crash(NamedTuple):
    pod: Pod
    container: str
    end: ContainerStateTerminated


@dataclass(frozen=True)
class ObservedService:
    """A service with the workload and the pods that it has in the rehearsal."""

    service: RehearsedService
    workload: Deployment | Job
    pods: Sequence[Pod]

    @property
    def name(self) -> str:
        return self.service.name

    @property
    def has_completed(self) -> bool:
        reported = self.workload.status.conditions
        return conditions.is_true(reported, "Complete") or bool(stack_labels.ended_pods(reported))

    @property
    def has_failed(self) -> bool:
        """Whether it is a Job that has given up."""
        return conditions.is_true(self.workload.status.conditions, "Failed")

    @property
    def runs(self) -> bool:
        return any(pod.status.phase == "Running" and pods.is_active(pod) for pod in self.pods)

    @property
    def is_up(self) -> bool:
        is_ready = any(pods.is_ready(pod) and pods.is_active(pod) for pod in self.pods)
        return self.has_completed or (is_ready and not self.service.is_task)

    @property
    def is_gated(self) -> bool:
        return any(stack_labels.dependencies(pod) for pod in self.pods)

    @property
    def crashes(self) -> int:
        """How often its containers have ended when they should not have."""
        statuses = [each for pod in self.pods for each in pods.container_statuses(pod.status)]
        # The last crash of a container is not among its restarts yet.
        last = [
            each
            for each in statuses
            if each.state.terminated.exit_code or each.state.waiting.reason == "CrashLoopBackOff"
        ]
        return sum(each.restart_count for each in statuses) + len(last)

    @property
    def last_crash(self) -> _Crash | None:
        found = []
        for pod in self.pods:
            for each in pods.container_statuses(pod.status):
                if each.state.terminated.exit_code:
                    found.append(_Crash(pod, each.name, each.state.terminated))
                elif each.last_state.HasField("terminated"):
                    found.append(_Crash(pod, each.name, each.last_state.terminated))
        return max(found, key=lambda each: each.end.finished_at.seconds, default=None)


def observe(
    services: Sequence[RehearsedService], workloads: Sequence[Deployment | Job], all_pods: Sequence[Pod]
) -> list[ObservedService]:
    """Return the services that have a workload in the rehearsal's namespace."""
    by_service = {service_of(each): each for each in workloads}
    return [
        ObservedService(
            each, by_service[each.name], [pod for pod in all_pods if service_of(pod) == each.name]
        )
        for each in services
        if each.name in by_service
    ]


def seconds_to_settle(up: Sequence[ObservedService]) -> float:
    """Return how long to wait before starting the services that need these. One without a health check counts
    as up at once, although a database first has to recover its copied files."""
    return STEADY_SECONDS if _without_health_check(up) else _SETTLE_SECONDS


class Judge:
    """Follows a rehearsal from the time `now`, when all its workloads exist. Times are monotonic seconds."""

    def __init__(self, limits: Limits, now: float) -> None:
        self._limits = limits
        self._last_time = now
        #: The time that counts toward each of the two limits.
        self._service_seconds = self._task_seconds = 0.0
        #: Since when everything is up, and the number of all crashes then.
        self._steady: tuple[float, int] | None = None
        #: For each service: its crashes that do not count.
        self._excused: dict[str, int] = {}
        #: Since when each service finds no room.
        self._without_room: dict[str, float] = {}
        #: The service of each pod that has been seen running, by the pod's uid.
        self._seen_running: dict[str, str] = {}

    def judge(self, observed: Sequence[ObservedService], now: float) -> Passed | Failure | None:
        """Return the outcome, or None if the rehearsal must go on."""
        self._count_time(observed, now)
        if failure := self._disturbance(observed, now) or self._early_failure(observed) or _ended(observed):
            return failure
        is_late = self._service_seconds > self._limits.services or self._task_seconds > self._limits.tasks
        # A one-off service that has not ended by now is taken for a server.
        awaited = [each for each in observed if not each.is_up and not (is_late and _may_be_server(each))]
        if awaited:
            self._steady = None
            return self._timeout(_cause_among(awaited)) if is_late else None
        crashes = sum(each.crashes for each in observed)
        if self._steady is None or self._steady[1] != crashes:
            self._steady = now, crashes
        is_all_done = all(each.has_completed for each in observed)
        return Passed(_remarks(observed)) if is_all_done or now - self._steady[0] >= STEADY_SECONDS else None

    def _count_time(self, observed: Sequence[ObservedService], now: float) -> None:
        passed, self._last_time = now - self._last_time, now
        tasks = (each for each in observed if each.service.is_task and not is_one_off(each.service.workload))
        if any(each.runs for each in tasks):
            self._task_seconds += passed
        else:
            self._service_seconds += passed

    def _disturbance(self, observed: Sequence[ObservedService], now: float) -> Failure | None:
        present = {pod.metadata.uid for each in observed for pod in each.pods}
        for each in observed:
            is_gone = any(
                name == each.name and uid not in present for uid, name in self._seen_running.items()
            )
            if is_gone and not each.has_completed:
                return Failure(each.name, "its pod was deleted or preempted", is_final=False)
            for pod in each.pods:
                if cause := _disruption(pod):
                    return Failure(each.name, cause, is_final=False)
                if pod.status.phase == "Running":
                    self._seen_running[pod.metadata.uid] = each.name
            if not (cause := _lack_of_room(each)):
                self._without_room.pop(each.name, None)
            elif now - self._without_room.setdefault(each.name, now) >= _NO_ROOM_SECONDS:
                return Failure(each.name, cause, is_final=False)
        return None

    def _early_failure(self, observed: Sequence[ObservedService]) -> Failure | None:
        starting = [each for each in observed if not (each.is_up or each.crashes or each.is_gated)]
        for each in observed:
            # It may need any service that does not need it, because a file need not say so.
            if any(other is not each and each.name not in other.service.needs for other in starting):
                self._excused[each.name] = each.crashes
        failing = [
            each
            for each in observed
            if each.has_failed or each.crashes - self._excused.get(each.name, 0) >= _MAX_CRASHES
        ]
        if not failing:
            return None
        needed = {name for each in failing for name in each.service.needs}
        suspects = [each for each in observed if each.name in needed and each.crashes and not each.is_up]
        return _crash_failure(_cause_among([*failing, *suspects]))

    def _timeout(self, late: ObservedService) -> Failure:
        if late.crashes:
            return _crash_failure(late)
        waited = human_duration(self._service_seconds + self._task_seconds)
        for pod in late.pods:
            for each in pods.container_statuses(pod.status):
                if each.state.waiting.reason in _CANNOT_START:
                    return Failure(late.name, f"its container cannot start: {each.state.waiting.reason}")
                if each.state.HasField("running") and (late.service.is_task or not each.ready):
                    state = "has not ended" if late.service.is_task else "has not become healthy"
                    return Failure(
                        late.name, f"it {state} within {waited}", True, pod.metadata.name, each.name
                    )
        statuses = (each for pod in late.pods for each in pods.container_statuses(pod.status))
        reason = next(
            (f": {each.state.waiting.reason}" for each in statuses if each.state.waiting.reason), ""
        )
        return Failure(late.name, f"its pod has not started within {waited}{reason}", is_final=False)


def _ended(observed: Sequence[ObservedService]) -> Failure | None:
    """Return the failure of a server that has exited with code 0. Without `restart`, it stays down then."""
    for each in observed:
        if each.service.is_serving and each.has_completed:
            cause = "it exited with code 0, although it keeps running in the real stack"
            if not each.pods:
                return Failure(each.name, cause)
            pod = each.pods[0]
            return Failure(each.name, cause, True, pod.metadata.name, pod.spec.containers[0].name)
    return None


def _may_be_server(observed: ObservedService) -> bool:
    return is_one_off(observed.service.workload) and observed.runs


def _cause_among(unwell: Sequence[ObservedService]) -> ObservedService:
    """Return the service that is most likely the cause: one that needs none of the others, that crashes, and
    that the update changes."""
    names = {each.name for each in unwell}

    def rank(each: ObservedService) -> tuple[bool, ...]:
        needs_another = not names.isdisjoint(each.service.needs)
        return each.is_gated, needs_another, not each.crashes, not each.service.is_renewed

    return min(unwell, key=rank)


def _disruption(pod: Pod) -> str:
    """Return how the cluster has ended or hindered the pod, or "" if it has not."""
    if pods.is_on_lost_node(pod):
        return f"its node {pod.spec.node_name} was lost"
    if conditions.is_true(pod.status.conditions, "DisruptionTarget") or pod.status.reason:
        return "its pod was preempted, evicted or turned away by its node"
    limited = {each.name for each in containers_of(pod.spec) if "memory" in each.resources.limits}
    for each in pods.container_statuses(pod.status):
        reasons = each.state.terminated.reason, each.last_state.terminated.reason
        if "ContainerStatusUnknown" in reasons:
            return f"node {pod.spec.node_name} has lost its container"
        if "OOMKilled" in reasons and each.name not in limited:
            return f"node {pod.spec.node_name} has run out of memory"
    return ""


def _lack_of_room(observed: ObservedService) -> str:
    """Return why the service has no pod on a node, or "" if it has one or waits for its turn."""
    for pod in filter(pods.is_unschedulable, observed.pods):
        return f"its pod finds no node: {pods.unscheduled_message(pod)}"
    if any(map(pods.is_active, observed.pods)) or observed.has_completed or observed.crashes:
        return ""
    refusal = conditions.get(observed.workload.status.conditions, "ReplicaFailure")
    return f"its pod was refused: {refusal.message}" if refusal else "it gets no pod: check the quota"


def _crash_failure(observed: ObservedService) -> Failure:
    crash = observed.last_crash
    if crash is None:
        return Failure(observed.name, "it has failed")
    ending = f"exited with code {crash.end.exit_code}"
    if crash.end.reason == "OOMKilled":
        ending = "exceeded its memory limit"
    cause = f"it {ending}"
    if observed.crashes > 1:
        cause = f"it ended {count(observed.crashes, 'time')}, and last {ending}"
    return Failure(observed.name, cause, True, crash.pod.metadata.name, crash.container)


def _remarks(observed: Sequence[ObservedService]) -> list[str]:
    running = [each for each in observed if not each.has_completed]
    remarks = []
    if unchecked := _without_health_check(observed):
        remarks.append(
            f"without a health check, the rehearsal only saw these run for {STEADY_SECONDS:.0f} s without"
            f" exiting: {listed(unchecked, limit=20)}"
        )
    if unfinished := [each.name for each in running if each.service.is_task]:
        remarks.append(
            f"these were still running at the end of the rehearsal: {listed(unfinished, limit=20)}"
        )
    return remarks


def _without_health_check(observed: Sequence[ObservedService]) -> list[str]:
    running = (each for each in observed if not each.has_completed)
    return [each.name for each in running if not any(map(_has_health_check, each.pods))]


def _has_health_check(pod: Pod) -> bool:
    if any(
        each.HasField("startup_probe") or each.HasField("readiness_probe") for each in pod.spec.containers
    ):
        return True
    # The check of an image shows only in what the node reports.
    reported = conditions.get(pod.status.conditions, docker_view.IMAGE_CONDITION)
    return reported is not None and any(each.health for each in conditions.details_of(reported).containers)
