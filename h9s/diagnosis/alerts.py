"""Decides which verdicts are worth a notification.

That is not the same as being unwell. A workload that is only starting is a problem if it stays so, and a Job
that retries is no problem.
"""

from __future__ import annotations

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import CronJob, Job
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.updates_pb2 import StackUpdate
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.volumes import replication
from h9s.api.workloads import pods
from h9s.diagnosis.ingresses import ingress_problem
from h9s.diagnosis.maintenance import of_maintenance
from h9s.diagnosis.network import of_secret
from h9s.diagnosis.nodes import FAULTS, of_node
from h9s.diagnosis.pods import of_pod, stale_ready_count, trouble_of
from h9s.diagnosis.refused_updates import failed_rehearsal
from h9s.diagnosis.rules import state_of
from h9s.diagnosis.snapshot import Snapshot, UnreadError
from h9s.diagnosis.syncs import origin_of
from h9s.diagnosis.verdict import State, Verdict, condition, is_deleted, look_closer, warning
from h9s.diagnosis.volumes import of_claim
from h9s.diagnosis.workloads import Replicated, counts_of, of_job, pods_of, readiness_text, telling_jobs


def problem_of(obj: ApiObject, snapshot: Snapshot) -> Verdict | None:
    """Return the problem, if any, of a node, a claim, a Secret, an Ingress, a Maintenance, a StackUpdate, or
    a workload that no other one controls.

    Raises only UnreadError.
    """
    try:
        problem = _judge(obj, snapshot)
        origin = origin_of(obj)
        # `origin` names the Git commit from which a sync deployed the object. It goes in front, because a
        # notification cuts off the end of a long cause.
        return (
            problem._replace(cause=f"last synced {origin}: {problem.cause}")
            if problem and origin
            else problem
        )
    except UnreadError:
        raise
    except Exception as error:  # noqa: BLE001 - one odd object must not end the messages about all others
        return warning(f"its diagnosis failed: {error!r}", look_closer(obj))


def _judge(obj: ApiObject, snapshot: Snapshot) -> Verdict | None:
    match obj:
        case Node() if not condition(obj, "Ready", "True"):
            return of_node(obj, snapshot)
        case Node() if faults := [
            each for each in obj.status.conditions if (each.type, each.status) in FAULTS
        ]:
            cause = "; ".join(each.message or each.type for each in faults)
            return of_node(obj, snapshot)._replace(cause=cause)
        # Only the claim of a replicated volume has this condition, which describes its copies.
        case PersistentVolumeClaim() if copies := condition(obj, replication.CONDITION):
            state = "" if copies.status == "True" else f"its volume is {copies.reason}"
            cause = ": ".join(filter(None, (state, copies.message)))
            return of_claim(obj, snapshot)._replace(cause=cause) if cause else None
        case Secret() if (verdict := of_secret(obj, snapshot)).is_unwell:
            return verdict._replace(is_final=True)
        case Maintenance() if (verdict := of_maintenance(obj, snapshot)).is_unwell:
            return verdict
        case _ if is_deleted(obj):
            return None
        case Pod() if (verdict := of_pod(obj, snapshot)).state not in (State.RUNNING, State.COMPLETED):
            return verdict._replace(cause=verdict.cause or "it is not ready", is_final=pods.is_terminal(obj))
        # Only the Ingress itself is judged, because the workloads behind it have notifications of their own.
        case Ingress() if (found := ingress_problem(obj, snapshot)) and found.is_unwell:
            return found
        case DaemonSet() if (verdict := state_of(obj, snapshot)).state is State.NO_NODES:
            return verdict
        case StackUpdate():
            return failed_rehearsal(obj)
        case Job():
            return _of_job(obj, snapshot)
        case CronJob():
            for job in telling_jobs(obj, snapshot):
                if problem := _of_job(job, snapshot):
                    return problem._replace(cause=f"Job {job.metadata.name}: {problem.cause}")
    return _of_replicas(obj, snapshot) if isinstance(obj, Replicated) else None


def _of_replicas(workload: Replicated, snapshot: Snapshot) -> Verdict | None:
    """Return a workload's problem, or None if the wanted pods are ready and all its active pods are well."""
    wanted, ready, updated, _ = counts_of(workload)
    own = pods_of(workload, snapshot)
    ready = max(ready - stale_ready_count(own, snapshot), 0)
    # A DaemonSet's pods on lost nodes are not counted as missing: they cannot move, and each lost node has a
    # notification of its own.
    lost_nodes = {
        pod.spec.node_name
        for pod in own
        if isinstance(workload, DaemonSet)
        and (pods.is_on_lost_node(pod) or snapshot.is_down(pod.spec.node_name))
    }
    active = [pod for pod in own if pods.is_active(pod) and pod.spec.node_name not in lost_nodes]
    if ready >= wanted - len(lost_nodes) and all(of_pod(pod, snapshot).level == "ok" for pod in active):
        return None
    verdict = (trouble_of(active, snapshot) if lost_nodes else None) or state_of(workload, snapshot)
    # `detail` is the cause without its opening words. For a starting workload, those would repeat the
    # numbers in the summary.
    cause = verdict.cause if verdict.detail is None else verdict.detail
    summary = readiness_text(ready, wanted - len(lost_nodes))
    if cause:
        summary += f"; {cause}"
    return verdict._replace(cause=summary, progress=updated)


def _of_job(job: Job, snapshot: Snapshot) -> Verdict | None:
    """Return a Job's problem: it has failed, cannot run its pods, or has none for a known cause. A Job that
    retries, or whose pod is not ready, may still complete."""
    verdict = of_job(job, snapshot)
    if condition(job, "Failed", "True"):
        return verdict._replace(cause=f"it has failed: {verdict.cause}", is_final=True)
    if verdict.state in (State.COMPLETED, State.SUSPENDED, State.RETRYING, State.NOT_READY):
        return None
    return verdict if verdict.is_unwell or (verdict.cause and not pods_of(job, snapshot)) else None
