"""Decides which probes run. The functions are pure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb import core_pb2, probes_pb2
from h9s.kubelet.containers import container_roles
from h9s.kubelet.pods import readiness
from h9s.kubelet.pods.sync_state import ContainerHealth, PodSyncState, ProbeResult
from h9s.kubelet.probes.handlers import ProbedContainer
from h9s.kubelet.probes.thresholds import ProbeKind
from h9s.kubelet.runtime.observed import ObservedPod


class ProbeKey(NamedTuple):
    """One probe of one run of a container."""

    container_id: str
    kind: ProbeKind


@dataclass(frozen=True)
class DesiredProbe:
    """A probe to run, the start of its container (seconds since 1970), and its last known result."""

    probe: probes_pb2.Probe
    target: ProbedContainer
    started_at: float
    result: ProbeResult
    #: The container is being stopped, so failures are not reported.
    is_stopping: bool = False


def desired_probes(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState
) -> dict[ProbeKey, DesiredProbe]:
    """Return the probes that should run now: the startup probe first, and the others once it has succeeded.
    For a container that is being stopped, only the readiness probe runs."""
    sandbox, wanted = observed.sandbox, {}
    if sandbox is None:
        return {}
    for run in observed.running:
        container = container_roles.find(pod, run.name)
        if container is None or not readiness.is_past_post_start(run, sync_state):
            continue
        health = readiness.health_of(run, sync_state)
        has_to_end = pod.metadata.HasField("deletion_timestamp") or sync_state.shutdown_at is not None
        is_stopping = has_to_end or run.id in sync_state.stops
        for kind, probe, result in _probes(container, health):
            has_started = readiness.has_started(container, run, sync_state)
            if kind is ProbeKind.STARTUP and has_started:
                continue
            if kind is not ProbeKind.STARTUP and not has_started:
                continue
            # The failure of a startup or liveness probe is final: the container will be stopped.
            if result is ProbeResult.FAILURE and kind is not ProbeKind.READINESS:
                continue
            if is_stopping and kind is not ProbeKind.READINESS:
                continue
            target = ProbedContainer(container, run.id, sandbox.address)
            began = run.started_at or run.created_at
            wanted[ProbeKey(run.id, kind)] = DesiredProbe(probe, target, began, result, is_stopping)
    return wanted


def _probes(
    container: core_pb2.Container, health: ContainerHealth
) -> Iterator[tuple[ProbeKind, probes_pb2.Probe, ProbeResult]]:
    if container.HasField("startup_probe"):
        yield ProbeKind.STARTUP, container.startup_probe, health.startup
    if container.HasField("liveness_probe"):
        yield ProbeKind.LIVENESS, container.liveness_probe, health.liveness
    if container.HasField("readiness_probe"):
        yield ProbeKind.READINESS, container.readiness_probe, health.readiness


def health_from_status(pod: core_pb2.Pod) -> dict[str, ContainerHealth]:
    """Return the results that a previous howbelet reported, by container id. So no pod becomes unready
    because its howbelet restarts."""
    found = {}
    for status in (*pod.status.init_container_statuses, *pod.status.container_statuses):
        if status.state.HasField("running") and status.started:
            ready = ProbeResult.SUCCESS if status.ready else ProbeResult.UNKNOWN
            health = ContainerHealth(startup=ProbeResult.SUCCESS, readiness=ready)
            found[status.container_id.rpartition("/")[2]] = health
    return found
