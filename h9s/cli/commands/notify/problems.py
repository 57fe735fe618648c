"""What is wrong in a cluster, and why. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

from h9s._pb import apps_pb2, batch_pb2, config_pb2, core_pb2, meta_pb2, volumes_pb2
from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s.api import backups, components, conditions, pods, replication
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import controller_of
from h9s.cli.backup_status import ages
from h9s.cli.commands.cluster.certificates import Certificates
from h9s.errors import InvalidError
from h9s.monitoring.certificates import CertificateInfo, date_of

#: The kinds of subjects that are no objects.
CLUSTER, CERTIFICATE = "Cluster", "Certificate"

Workload: TypeAlias = (
    apps_pb2.Deployment
    | apps_pb2.ReplicaSet
    | apps_pb2.ReplicationController
    | apps_pb2.StatefulSet
    | apps_pb2.DaemonSet
    | batch_pb2.Job
    | batch_pb2.CronJob
    | core_pb2.Pod
)

#: A container that keeps crashing is ready in between. It counts as well once it has run twice as long as the
#: last time, within these limits in seconds.
_LEAST_STABLE, _MOST_STABLE = 60, 600
#: A certificate is reported in this part of its life, which is after the usual time to renew it...
_LAST_PART = 1 / 5
#: ...and at most this many seconds before its end.
_LAST_SECONDS = 14 * 86_400
#: The status in which a condition of a ready node is a problem.
_NODE_PROBLEMS = {
    **dict.fromkeys(("MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable"), "True"),
    **dict.fromkeys((components.SERVICE_PROXY_READY, components.INGRESS_CONTROLLER_READY), "False"),
}


class Subject(NamedTuple):
    """What a problem is about."""

    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}{'/' if self.namespace else ''}{self.name}"


@dataclass(frozen=True)
class Problem:
    """`is_final`: waiting does not mend it. `progress`: changes while a rollout gets on."""

    cause: str
    is_final: bool = False
    progress: int = 0


def subject_of(obj: ApiObject) -> Subject:
    """The subject of an object's problems."""
    return Subject(kind_of(type(obj)).kind, obj.metadata.namespace, obj.metadata.name)


def node_problems(nodes: Iterable[core_pb2.Node]) -> dict[Subject, Problem]:
    """The nodes that are not ready, are short of something, or have a component that fails."""
    found = {}
    for node in nodes:
        ready = conditions.get(node.status.conditions, components.READY)
        if ready is None or ready.status != "True":
            found[subject_of(node)] = Problem(ready.message or ready.reason if ready else "it never reported")
        elif problems := [
            one for one in node.status.conditions if _NODE_PROBLEMS.get(one.type) == one.status
        ]:
            found[subject_of(node)] = Problem("; ".join(one.message or one.type for one in problems))
    return found


def claim_problems(claims: Iterable[volumes_pb2.PersistentVolumeClaim]) -> dict[Subject, Problem]:
    """The replicated volumes that have one copy, are unavailable, have copies that differ, or cannot grow.
    Their claims say so, also to a user who sees only a namespace."""
    found = {}
    for claim in claims:
        condition = conditions.get(claim.status.conditions, replication.CONDITION)
        if condition is not None and (condition.status != "True" or condition.message):
            state = "" if condition.status == "True" else f"its volume is {condition.reason}"
            found[subject_of(claim)] = Problem(": ".join(filter(None, (state, condition.message))))
    return found


def backup_problems(targets: Iterable[BackupTarget], *, now: float) -> dict[Subject, Problem]:
    """The subjects are called TARGET/TOPIC, so that one problem of a target does not hide the next."""
    return {
        subject_of(target)._replace(name=f"{target.metadata.name}/{topic}"): Problem(
            f"{ages(target, now)}; {cause}", is_final=topic in ("complete", "proven")
        )
        for target in targets
        for topic, cause in backups.problems(target, now).items()
    }


def secret_problems(secrets: Iterable[config_pb2.Secret], *, now: float) -> dict[Subject, Problem]:
    """The TLS Secrets whose certificate nears its end. One without a certificate has no end."""
    found = {}
    for secret in secrets:
        try:
            info = CertificateInfo.of(secret.data.get("tls.crt", b""))
        except InvalidError:
            continue
        if info.not_after - now < min(_LAST_PART * (info.not_after - info.not_before), _LAST_SECONDS):
            verb = "ends" if now < info.not_after else "ended"
            cause = f"its certificate {verb} on {date_of(info.not_after)}"
            found[subject_of(secret)] = Problem(cause, is_final=True)
    return found


def certificate_problems(certificates: Certificates, *, now: float) -> dict[Subject, Problem]:
    """The cluster's own certificates that somebody must renew."""
    return {
        Subject(CERTIFICATE, "", each.holder): Problem(each.warning(now), is_final=True)
        for each in certificates.ending(now)
    }


def workload_problems(
    workloads: Sequence[Workload], *, events: Iterable[core_pb2.Event], now: float
) -> dict[Subject, Problem]:
    """The unwell ones of the workloads that no other one controls. `events`: warnings, which name causes."""
    uids = {each.metadata.uid for each in workloads}
    owned: dict[str, list[Workload]] = defaultdict(list)
    for each in workloads:
        owner = controller_of(each)
        owned[owner.uid if owner is not None and owner.uid in uids else ""].append(each)
    ordered = sorted(events, key=lambda event: event.last_timestamp.seconds)
    judge = _Judge(owned, {event.involved_object.uid: event.message for event in ordered}, now)
    judged = ((each, judge.problem_of(each)) for each in owned[""] if not _is_deleted(each))
    return {subject_of(each): problem for each, problem in judged if problem is not None}


@dataclass(frozen=True)
class _Judge:
    #: Both by uid: what an object controls, and its last warning.
    owned: Mapping[str, Sequence[Workload]]
    warnings: Mapping[str, str]
    now: float

    def problem_of(self, workload: Workload) -> Problem | None:
        if isinstance(workload, core_pb2.Pod):
            cause = self._problem(workload) or self._unready(workload)
            return Problem(cause, is_final=pods.is_terminal(workload)) if cause else None
        if isinstance(workload, batch_pb2.CronJob):
            return self._of_cron_job(workload)
        if isinstance(workload, batch_pb2.Job):
            return self._of_job(workload)
        return self._of_replicas(workload)

    def _of_replicas(self, workload: Workload) -> Problem | None:
        wanted, ready, updated = _counts(workload)
        active = [pod for pod in self._pods(workload) if pods.is_active(pod)]
        if isinstance(workload, apps_pb2.DaemonSet):
            # Its pods cannot move, and the lost node has a message of its own.
            lost = {pod.spec.node_name for pod in self._pods(workload) if pods.is_on_lost_node(pod)}
            wanted -= len(lost)
            active = [pod for pod in active if pod.spec.node_name not in lost]
        problems = [(pod, self._problem(pod)) for pod in active]
        unready = [(pod, self._unready(pod)) for pod in active]
        if ready >= wanted and not any(cause for _, cause in (*problems, *unready)):
            return None
        # A pod that cannot leave its lost node is the reason why its replacement is missing.
        stuck = [
            (pod, pods.why_lost(pod)) for pod in self._pods(workload) if pod.status.reason == pods.NODE_LOST
        ]
        cause = _first(problems) or _first(unready) or _first(stuck) or self._warning(workload)
        summary = f"{ready} of {wanted} pods are ready"
        return Problem(f"{summary}; {cause}" if cause else summary, progress=updated)

    def _of_job(self, job: batch_pb2.Job) -> Problem | None:
        own = list(self._pods(job))
        failed = _true(job.status.conditions, "Failed")
        if failed is not None:
            last = _first([(pod, self._problem(pod)) for pod in reversed(own)])
            cause = f"it has failed: {failed.message or failed.reason}"
            return Problem(f"{cause}; {last}" if last else cause, is_final=True)
        if _has_ended(job) or job.spec.suspend:
            return None
        cause = _first([(pod, self._problem(pod)) for pod in own if pods.is_active(pod)])
        cause = cause or ("" if own else self._warning(job))
        return Problem(cause) if cause else None

    def _of_cron_job(self, cron_job: batch_pb2.CronJob) -> Problem | None:
        """It is as well as the Jobs that run, and the last one that has ended."""
        jobs = [job for job in self._owned(cron_job) if isinstance(job, batch_pb2.Job)]
        ended = [job for job in jobs if _has_ended(job)][-1:]
        # The Job that succeeded afterwards may not be kept.
        success = cron_job.status.last_successful_time.seconds
        ended = [job for job in ended if job.metadata.creation_timestamp.seconds >= success]
        for job in (*ended, *(job for job in jobs if not _has_ended(job))):
            if (problem := self._of_job(job)) is not None:
                return Problem(f"Job {job.metadata.name}: {problem.cause}", problem.is_final)
        return None

    def _owned(self, owner: Workload) -> list[Workload]:
        """The oldest first."""
        found = self.owned.get(owner.metadata.uid, ())
        return sorted(found, key=lambda each: each.metadata.creation_timestamp.seconds)

    def _pods(self, owner: Workload) -> Iterator[core_pb2.Pod]:
        for each in self._owned(owner):
            if isinstance(each, core_pb2.Pod):
                yield each
            else:
                yield from self._pods(each)

    def _warning(self, owner: Workload) -> str:
        """The last warning about the workload or one of its ReplicaSets, the newest first."""
        sets = [each for each in self._owned(owner) if isinstance(each, apps_pb2.ReplicaSet)]
        found = (self.warnings.get(each.metadata.uid) for each in (owner, *reversed(sets)))
        return next(filter(None, found), "")

    def _problem(self, pod: core_pb2.Pod) -> str:
        """Why the pod does not run as it should; "" if it does, or only starts."""
        if pod.status.phase == "Succeeded":
            return ""
        if pods.is_on_lost_node(pod):
            return f"its node {pod.spec.node_name} is not ready"
        scheduled = conditions.get(pod.status.conditions, "PodScheduled")
        if scheduled is not None and scheduled.reason == "Unschedulable":
            return f"no node can take it: {scheduled.message}"
        if pod.status.phase == "Failed" and pod.status.message:
            return pod.status.message
        for status in pods.container_statuses(pod.status):
            if cause := _container_problem(status, now=self.now):
                return f"container {status.name} {cause}"
        return ""

    def _unready(self, pod: core_pb2.Pod) -> str:
        if pods.is_ready(pod) or pods.is_terminal(pod):
            return ""
        ready = conditions.get(pod.status.conditions, "Ready")
        return self.warnings.get(pod.metadata.uid) or (ready.message if ready else "") or "it is not ready"


def _container_problem(status: core_pb2.ContainerStatus, *, now: float) -> str:
    state, last = status.state, status.last_state.terminated
    if state.HasField("terminated"):
        return _ending(state.terminated) if state.terminated.exit_code else ""
    if state.waiting.reason == "CrashLoopBackOff":
        return f"{_ending(last)} (restarts: {status.restart_count})"
    if state.waiting.message:
        return f"cannot start: {state.waiting.message}"
    if state.HasField("running") and status.restart_count > 1:
        last_run = last.finished_at.seconds - last.started_at.seconds
        if now - state.running.started_at.seconds < min(max(2 * last_run, _LEAST_STABLE), _MOST_STABLE):
            return f"{_ending(last)} (restarts: {status.restart_count})" if last_run < _MOST_STABLE else ""
    return ""


def _ending(ended: core_pb2.ContainerStateTerminated) -> str:
    if ended.reason == "OOMKilled":
        return "ran out of memory"
    if ended.reason in ("ContainerCannotRun", "StartError"):
        return f"cannot start: {ended.message}"
    return f"exited with code {ended.exit_code}"


def _counts(workload: Workload) -> tuple[int, int, int]:
    """How many pods are wanted, ready, and of the newest template."""
    if isinstance(workload, apps_pb2.DaemonSet):
        status = workload.status
        return status.desired_number_scheduled, status.number_ready, status.updated_number_scheduled
    if isinstance(workload, apps_pb2.Deployment | apps_pb2.StatefulSet):
        return workload.spec.replicas, workload.status.ready_replicas, workload.status.updated_replicas
    assert isinstance(workload, apps_pb2.ReplicaSet | apps_pb2.ReplicationController)
    return workload.spec.replicas, workload.status.ready_replicas, 0


def _first(causes: Iterable[tuple[core_pb2.Pod, str]]) -> str:
    return next((f"pod {pod.metadata.name}: {cause}" for pod, cause in causes if cause), "")


def _true(found: Iterable[meta_pb2.Condition], name: str) -> meta_pb2.Condition | None:
    condition = conditions.get(found, name)
    return condition if condition is not None and condition.status == "True" else None


def _has_ended(job: batch_pb2.Job) -> bool:
    return any(conditions.is_true(job.status.conditions, name) for name in ("Complete", "Failed"))


def _is_deleted(workload: Workload) -> bool:
    return workload.metadata.HasField("deletion_timestamp")
