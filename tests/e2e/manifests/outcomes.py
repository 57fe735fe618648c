"""Whether an object has come to what its manifest is for. Pure: every check says what is still missing."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from tests.e2e.manifests.published import Outcome

Object = Mapping[str, Any]


def missing(obj: Object, outcome: Outcome | None, jobs: list[Object]) -> str:
    """What an object lacks, "" if nothing. `jobs`: those of its namespace."""
    kind, status = obj["kind"], obj.get("status", {})
    if kind == "Pod":
        return _POD_CHECKS[outcome](obj)
    if kind in ("Deployment", "ReplicaSet", "ReplicationController", "StatefulSet"):
        return _replicas(obj, status)
    if kind == "DaemonSet":
        wanted, ready = status.get("desiredNumberScheduled", 0), status.get("numberReady", 0)
        return "" if 0 < wanted == ready else f"{ready} of {wanted} pods are ready"
    if kind == "Job":
        is_over = _is_complete(obj) or (outcome is Outcome.DECIDED and _gave_up(status))
        return "" if is_over else f"not complete: {status}"
    if kind == "CronJob":
        done = [job for job in jobs if _owned_by(job, obj) and _is_complete(job)]
        return "" if done else "none of its jobs is complete"
    if kind in ("PersistentVolumeClaim", "PersistentVolume"):
        return "" if status.get("phase") == "Bound" else f"phase {status.get('phase')}"
    if kind == "HorizontalPodAutoscaler":
        return "" if status.get("currentMetrics") else f"nothing measured: {status}"
    return ""


def _is_complete(job: Object) -> bool:
    # A new Job has no status until its controller has seen it.
    return _has_condition(job.get("status", {}), "Complete")


def _gave_up(status: Object) -> bool:
    """Whether a Job with the default back-off limit ended since more pods failed than that allows."""
    reasons = {one["type"]: one["reason"] for one in status.get("conditions", [])}
    return reasons.get("Failed") == "BackoffLimitExceeded" and status["failed"] > 6


def _replicas(obj: Object, status: Object) -> str:
    wanted, ready = obj["spec"]["replicas"], status.get("readyReplicas", 0)
    is_current = status.get("observedGeneration", 0) >= obj["metadata"].get("generation", 0)
    return "" if wanted == ready and is_current else f"{ready} of {wanted} replicas are ready"


def _runs_or_ended_well(pod: Object) -> str:
    phase = pod["status"].get("phase")
    if pod["spec"]["restartPolicy"] == "Always" or _runs_for_ever(pod):
        return "" if _has_condition(pod["status"], "Ready") else f"not ready, {_states(pod)}"
    return "" if phase == "Succeeded" else f"phase {phase}, {_states(pod)}"


def _runs_for_ever(pod: Object) -> bool:
    words = [word for one in pod["spec"]["containers"] for word in one.get("args", [])]
    return any("while true" in word for word in words)


def _restarted(pod: Object) -> str:
    statuses = pod["status"].get("containerStatuses", [])
    return "" if any(one["restartCount"] for one in statuses) else "not restarted yet"


def _half_ended(pod: Object) -> str:
    states = [one["state"] for one in pod["status"].get("containerStatuses", [])]
    ended = [state["terminated"]["exitCode"] for state in states if "terminated" in state]
    running = [state for state in states if "running" in state]
    return "" if ended == [0] and len(running) == 1 else _states(pod)


def _outside(pod: Object) -> str:
    if _has_condition(pod["status"], "Ready"):
        return ""
    statuses = pod["status"].get("initContainerStatuses", [])
    ended = [one.get("lastState", {}).get("terminated") or one["state"].get("terminated") for one in statuses]
    return "" if any(end and end["exitCode"] for end in ended) else _states(pod)


_POD_CHECKS: Mapping[Outcome | None, Callable[[Object], str]] = {
    None: _runs_or_ended_well,
    Outcome.RESTARTED: _restarted,
    Outcome.HALF_ENDED: _half_ended,
    Outcome.OUTSIDE: _outside,
}


def _states(pod: Object) -> str:
    status = pod["status"]
    containers = [*status.get("initContainerStatuses", []), *status.get("containerStatuses", [])]
    unscheduled = [one for one in status.get("conditions", []) if one.get("reason") == "Unschedulable"]
    return f"{[(one['name'], one['state']) for one in containers] or unscheduled}"


def _has_condition(status: Object, kind: str) -> bool:
    return any(one["type"] == kind and one["status"] == "True" for one in status.get("conditions", []))


def _owned_by(obj: Object, owner: Object) -> bool:
    owners = obj["metadata"].get("ownerReferences", [])
    return any(one["uid"] == owner["metadata"]["uid"] for one in owners)
