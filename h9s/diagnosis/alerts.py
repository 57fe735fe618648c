"""Which verdicts are worth a message to somebody who is not looking.

That is not the same as being unwell: a workload that only starts is a problem if it stays so, and a Job that
tries again is none.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import CronJob, Job
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import pods, replication
from h9s.api.kinds import ApiObject
from h9s.diagnosis.ingresses import ingress_problem
from h9s.diagnosis.network import of_secret
from h9s.diagnosis.nodes import FAULTS, of_node
from h9s.diagnosis.pods import of_pod, trouble_of
from h9s.diagnosis.rules import diagnose
from h9s.diagnosis.snapshot import Snapshot, UnreadError
from h9s.diagnosis.storage import of_claim
from h9s.diagnosis.verdict import State, Verdict, condition, is_deleted, look_closer
from h9s.diagnosis.workloads import Replicated, counts_of, of_job, pods_of, telling_jobs


@dataclass(frozen=True)
class Problem:
    """`is_final`: waiting does not mend it. `progress`: changes while a rollout gets on."""

    cause: str
    is_final: bool = False
    progress: int = 0
    next_step: str = ""
    evidence: tuple[str, ...] = ()


def problem_of(obj: ApiObject, snapshot: Snapshot) -> Problem | None:
    """Of a node, a claim, a Secret, an Ingress, or a workload that no other one controls.

    Raises only UnreadError."""
    try:
        return _judge(obj, snapshot)
    except UnreadError:
        raise
    except Exception as error:  # noqa: BLE001 - one odd object must not end the messages about all others
        return Problem(f"its diagnosis failed: {error!r}", next_step=look_closer(obj))


def _judge(obj: ApiObject, snapshot: Snapshot) -> Problem | None:
    match obj:
        case Node() if not condition(obj, "Ready", "True"):
            return _problem(of_node(obj, snapshot))
        case Node() if faults := [
            each for each in obj.status.conditions if (each.type, each.status) in FAULTS
        ]:
            return _problem(of_node(obj, snapshot), "; ".join(each.message or each.type for each in faults))
        case PersistentVolumeClaim() if copies := condition(obj, replication.CONDITION):
            state = "" if copies.status == "True" else f"its volume is {copies.reason}"
            cause = ": ".join(filter(None, (state, copies.message)))
            return _problem(of_claim(obj, snapshot), cause) if cause else None
        case Secret() if (verdict := of_secret(obj, snapshot)).is_unwell:
            return _problem(verdict, is_final=True)
        case _ if is_deleted(obj):
            return None
        case Pod() if (verdict := of_pod(obj, snapshot)).state not in (State.RUNNING, State.COMPLETED):
            return _problem(verdict, verdict.cause or "it is not ready", is_final=pods.is_terminal(obj))
        # The workloads behind an Ingress have messages of their own.
        case Ingress() if (found := ingress_problem(obj, snapshot)) and found.is_unwell:
            return _problem(found)
        case DaemonSet() if (verdict := diagnose(obj, snapshot)).state is State.NO_NODES:
            return _problem(verdict)
        case Job():
            return _of_job(obj, snapshot)
        case CronJob():
            for job in telling_jobs(obj, snapshot):
                if problem := _of_job(job, snapshot):
                    return replace(problem, cause=f"Job {job.metadata.name}: {problem.cause}")
    return _of_replicas(obj, snapshot) if isinstance(obj, Replicated) else None


def _problem(verdict: Verdict, cause: str = "", *, is_final: bool = False, progress: int = 0) -> Problem:
    return Problem(cause or verdict.cause, is_final, progress, verdict.next_step, verdict.evidence)


def _of_replicas(workload: Replicated, snapshot: Snapshot) -> Problem | None:
    wanted, ready, updated, _ = counts_of(workload)
    own = pods_of(workload, snapshot)
    ready = max(ready - sum(pods.is_ready(pod) and snapshot.is_down(pod.spec.node_name) for pod in own), 0)
    # A DaemonSet's pods cannot move, and the lost node has a message of its own.
    lost = {
        pod.spec.node_name
        for pod in own
        if isinstance(workload, DaemonSet)
        and (pods.is_on_lost_node(pod) or snapshot.is_down(pod.spec.node_name))
    }
    active = [pod for pod in own if pods.is_active(pod) and pod.spec.node_name not in lost]
    if ready >= wanted - len(lost) and all(of_pod(pod, snapshot).level == "ok" for pod in active):
        return None
    verdict = (trouble_of(active, snapshot) if lost else None) or diagnose(workload, snapshot)
    # The cause of a workload that starts begins with the same numbers.
    cause = verdict.cause if verdict.detail is None else verdict.detail
    summary = f"{ready} of {wanted - len(lost)} pods are ready{cause and '; '}{cause}"
    return _problem(verdict, summary, progress=updated)


def _of_job(job: Job, snapshot: Snapshot) -> Problem | None:
    verdict = of_job(job, snapshot)
    if condition(job, "Failed", "True"):
        return _problem(verdict, f"it has failed: {verdict.cause}", is_final=True)
    if verdict.state in (State.COMPLETED, State.SUSPENDED, State.RETRYING, State.NOT_READY):
        return None
    return _problem(verdict) if verdict.is_unwell or (verdict.cause and not pods_of(job, snapshot)) else None
