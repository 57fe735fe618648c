"""Whether a container's current run has started, and whether it is ready. The functions are pure."""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.api.details import Check
from h9s.api.stacks import stack_labels
from h9s.kubelet.pods.sync_state import ContainerHealth, HookKind, HookState, PodSyncState, ProbeResult
from h9s.kubelet.runtime.observed import STARTING, UNHEALTHY, ObservedContainer, State

_HEALTHY_SO_FAR = ContainerHealth()


def health_of(run: ObservedContainer, sync_state: PodSyncState) -> ContainerHealth:
    """Return the probe results of a run."""
    return sync_state.health.get(run.id, _HEALTHY_SO_FAR)


def is_past_post_start(run: ObservedContainer, sync_state: PodSyncState) -> bool:
    """Return whether the run's postStart hook, if it has one, has succeeded."""
    # Only hooks that this howbelet has started have a state. Any other run has no hook, or has had it before.
    return sync_state.hooks.get((run.id, HookKind.POST_START), HookState.DONE) is HookState.DONE


def has_started(container: core_pb2.Container, run: ObservedContainer, sync_state: PodSyncState) -> bool:
    """Return whether the container runs, and its postStart hook and startup probe have succeeded."""
    if run.state is not State.RUNNING or not is_past_post_start(run, sync_state):
        return False
    return (
        not container.HasField("startup_probe") or health_of(run, sync_state).startup is ProbeResult.SUCCESS
    )


def is_ready(container: core_pb2.Container, run: ObservedContainer, sync_state: PodSyncState) -> bool:
    """Return whether the container has started, and its readiness probe and its image's health check
    succeed."""
    if not has_started(container, run, sync_state) or run.health in (STARTING, UNHEALTHY):
        return False
    return (
        not container.HasField("readiness_probe")
        or health_of(run, sync_state).readiness is ProbeResult.SUCCESS
    )


def failed_check(
    pod: core_pb2.Pod, container: core_pb2.Container, run: ObservedContainer, sync_state: PodSyncState
) -> Check | None:
    """Return the failed check for which the container has to be stopped, if there is one."""
    health = health_of(run, sync_state)
    if sync_state.hooks.get((run.id, HookKind.POST_START)) is HookState.FAILED:
        return Check.POST_START
    if container.HasField("startup_probe") and health.startup is ProbeResult.FAILURE:
        return Check.STARTUP
    if container.HasField("liveness_probe") and health.liveness is ProbeResult.FAILURE:
        return Check.LIVENESS
    # The image's health check stops a container only if the pod's annotation has the setting `restart`.
    if run.health == UNHEALTHY and (stack_labels.health_check(pod, container.name) or {}).get("restart"):
        return Check.HEALTH
    return None


def probe_grace(
    container: core_pb2.Container, run: ObservedContainer, sync_state: PodSyncState
) -> int | None:
    """Return the terminationGracePeriodSeconds of the failed probe, or None if the pod's own applies."""
    health = health_of(run, sync_state)
    if health.startup is ProbeResult.FAILURE:
        failed = container.startup_probe
    elif health.liveness is ProbeResult.FAILURE:
        failed = container.liveness_probe
    else:
        return None
    if not failed.HasField("termination_grace_period_seconds"):
        return None
    return failed.termination_grace_period_seconds
