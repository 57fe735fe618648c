"""Autoscalers, disruption budgets and quotas."""

from __future__ import annotations

from h9s._pb.autoscaling_pb2 import HorizontalPodAutoscaler
from h9s._pb.config_pb2 import ResourceQuota
from h9s._pb.policy_pb2 import PodDisruptionBudget
from h9s.api.details import Fault
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.verdict import State, Verdict, command, condition, count, listed
from h9s.syntax import quantity

#: For this long, missing measurements cause no warning, because new pods have none for a while.
_METRICS_SECONDS = 90


def of_autoscaler(autoscaler: HorizontalPodAutoscaler, snapshot: Snapshot) -> Verdict:
    """Judge an autoscaler by its conditions."""
    spec, status, edit = autoscaler.spec, autoscaler.status, command("edit", autoscaler)
    workload = f"the {spec.scale_target_ref.kind} “{spec.scale_target_ref.name}”"
    if unable := condition(autoscaler, "AbleToScale", "False"):
        if snapshot.details(autoscaler, unable.reason).fault == Fault.NOT_FOUND:
            return Verdict(
                "error", "No target", f"{workload} does not exist", f"correct scaleTargetRef: {edit}"
            )
        return Verdict("error", "Cannot scale", unable.message)
    if not (active := condition(autoscaler, "ScalingActive")):
        return Verdict("busy", "Starting")
    if active.reason == "ScalingDisabled":
        return Verdict("idle", "Off", f"{workload} is scaled to zero")
    if active.status == "False":
        cause = f"it cannot measure the load: {active.message}"
        if snapshot.details(autoscaler, active.reason).fault == Fault.REQUEST_MISSING:
            return Verdict(
                "warning",
                State.NO_METRICS,
                cause,
                f"set that resource request on each container of {workload}",
            )
        is_early = snapshot.is_recent(active.last_transition_time, _METRICS_SECONDS)
        return Verdict("busy" if is_early else "warning", State.NO_METRICS, cause)
    if (limited := condition(autoscaler, "ScalingLimited", "True")) and limited.reason == "TooManyReplicas":
        cause = f"the load requires more than its maximum of {count(spec.max_replicas, 'pod')}"
        return Verdict("warning", "At maximum", cause, f"raise maxReplicas: {edit}")
    return (
        Verdict("ok", "Active")
        if status.current_replicas == status.desired_replicas
        else Verdict("busy", State.SCALING)
    )


def of_budget(budget: PodDisruptionBudget, _: Snapshot) -> Verdict:
    """Judge a disruption budget by whether it has the healthy pods that it requires."""
    status = budget.status
    if not status.expected_pods:
        return Verdict("idle", "No pods")
    if status.current_healthy >= status.desired_healthy:
        return Verdict("ok", "Met")
    cause = f"it requires {count(status.desired_healthy, 'healthy pod')}, but has {status.current_healthy}"
    return Verdict("warning", "Not met", cause, "fix or scale up the workload whose pods it selects")


def of_quota(quota: ResourceQuota, _: Snapshot) -> Verdict:
    """Judge a quota by whether it is used up. A limit of zero is a ban, and never counts as used up."""
    used_up = [
        f"{name} ({limit})"
        for name, limit in sorted(quota.status.hard.items())
        if 0 < quantity.parse(limit) <= quantity.parse(quota.status.used.get(name) or "0")
    ]
    if not used_up:
        return Verdict("ok", "Within limits")
    step = f"delete what you do not need, or increase the quota: {command('edit', quota)}"
    return Verdict("warning", "Used up", f"its limit is reached for {listed(used_up)}", step)
