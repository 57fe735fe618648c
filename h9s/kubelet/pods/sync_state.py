"""What a pod's worker remembers between two reconciliations: what neither the API nor the runtime reports.

The state is immutable, and changed by pure functions alone. All of it may be lost when the howbelet restarts:
running containers are then taken over, and back-offs start again.
"""

from __future__ import annotations

import enum
from collections.abc import Container, Mapping
from dataclasses import dataclass, field, replace
from types import MappingProxyType

from h9s._pb import core_pb2
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.clock import seconds_of
from h9s.kubelet.pods.actions import Waiting
from h9s.kubelet.pods.sizes import PodSizes
from h9s.kubelet.runtime.observed import (
    ERROR,
    EXIT_KILLED,
    STATUS_UNKNOWN,
    ObservedContainer,
    ObservedPod,
    State,
)
from h9s.kubelet.settings.backoff import Backoff, BackoffPolicy, advance


class ProbeResult(enum.Enum):
    """The result of a probe, after as many successes or failures in a row as its thresholds require."""

    UNKNOWN = "unknown"
    SUCCESS = "success"
    FAILURE = "failure"


@dataclass(frozen=True)
class ContainerHealth:
    """The probe results of one run. A probe that the container does not have stays UNKNOWN."""

    startup: ProbeResult = ProbeResult.UNKNOWN
    liveness: ProbeResult = ProbeResult.UNKNOWN
    readiness: ProbeResult = ProbeResult.UNKNOWN


class HookKind(enum.Enum):
    """A lifecycle hook: after the container's start, or before its stop signal."""

    POST_START = "PostStart"
    PRE_STOP = "PreStop"


class HookState(enum.Enum):
    """The progress of a hook."""

    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


#: After this many kills from outside in a row, further ones count as crashes.
_MAX_KILLS_WITHOUT_BACKOFF = 5


@dataclass(frozen=True)
class Failure:
    """A failed action: how often it failed in a row, and when to retry it."""

    reason: str
    message: str
    count: int
    retry_at: float
    #: The hash of the container's spec that failed; another spec is tried at once.
    spec_hash: str = ""
    #: The VOLUMEs of the image, if the container cannot start until its pod has a claim for them.
    volume_paths: tuple[str, ...] = ()
    #: The code of the failure, if it has one.
    fault: str = ""


@dataclass(frozen=True)
class ContainerSyncState:
    """What a worker remembers of one container. `last` is the newest known run, RUNNING or EXITED. A run that
    vanished is kept as EXITED, with an unknown end."""

    last: ObservedContainer | None = None
    #: The back-off for restarts after crashes; None before the first such restart.
    restart: Backoff | None = None
    #: How often in a row it was killed from outside.
    kills: int = 0
    #: The last failure to start it, for example a failed pull.
    failure: Failure | None = None
    #: The last failure to give the running container its new size.
    resize_failure: Failure | None = None


@dataclass(frozen=True)
class StopState:
    """How far stopping a container has got: when it began, when the container got its stop signal, and when
    it was last killed, in seconds since 1970. With `is_crash`, the end counts as a crash."""

    begun_at: float
    terminated_at: float | None = None
    killed_at: float | None = None
    is_crash: bool = False


#: The status reason of a pod that its node has evicted.
EVICTED = "Evicted"


@dataclass(frozen=True)
class Eviction:
    """Why a pod is evicted. `is_disruption` says that the cause is the node's state, and not the pod's own
    limits."""

    message: str
    is_disruption: bool = False


@dataclass(frozen=True)
class PodSyncState:
    """What a worker remembers of its pod. `containers` is by name; `stops`, `health` and `hooks` are by
    container id."""

    containers: Mapping[str, ContainerSyncState] = field(default_factory=dict)
    #: The states of the containers that are being stopped.
    stops: Mapping[str, StopState] = field(default_factory=dict)
    #: What the probes have found.
    health: Mapping[str, ContainerHealth] = field(default_factory=dict)
    #: Only the hooks that this howbelet has started. A container that it has taken over has had its postStart
    #: hook.
    hooks: Mapping[tuple[str, HookKind], HookState] = field(default_factory=dict)
    sandbox_failure: Failure | None = None
    #: The ids of sandboxes that have ended. Whatever ended one, for example an engine that stopped, also
    #: ended its containers.
    ended_sandboxes: frozenset[str] = frozenset()
    #: The highest attempt of a sandbox that was seen, or -1 if none was.
    sandbox_attempt: int = -1
    #: Since when the whole pod has to end, or None if it does not have to.
    ending_since: float | None = None
    #: Until when a pod that has to end may still get traffic, at the latest, or None if that is not known
    #: yet.
    traffic_until: float | None = None
    #: By when the pod has to have ended, because the machine shuts down. It is None if the machine does not.
    shutdown_at: float | None = None
    #: Whether the pod has to stay stopped, because the content of one of its volumes is replaced.
    is_restoring: bool = False
    #: Why the pod is evicted, if it is. It then has to end at once, and leave nothing behind.
    eviction: Eviction | None = None
    #: Why the node does not start the new pod yet.
    held_back: Waiting | None = None
    #: The resources that are granted to the pod, and those that its runs have, copied from `DesiredPods`.
    sizes: PodSizes = field(default_factory=PodSizes)
    #: Why the node does not grant what the pod asks for.
    resize_pending: Waiting | None = None

    def of(self, name: str) -> ContainerSyncState:
        """Return the sync state of the container of that name."""
        return self.containers.get(name) or ContainerSyncState()

    def is_no_crash(self, run: ObservedContainer) -> bool:
        """Return whether the run's end needs no back-off: the howbelet stopped it, or it was removed or
        killed from outside. No program can end by SIGKILL by itself. But an out-of-memory kill that the
        runtime does not report looks the same, so only a few kills in a row are accepted."""
        if run.reason == STATUS_UNKNOWN:
            return True
        stop = self.stops.get(run.id)
        if stop is not None:
            return not stop.is_crash
        return self.was_killed(run) and self.of(run.name).kills < _MAX_KILLS_WITHOUT_BACKOFF

    def was_killed(self, run: ObservedContainer) -> bool:
        """Return whether the run was killed from outside, as far as that can be seen."""
        has_signal = run.exit_code == EXIT_KILLED and run.reason == ERROR
        return has_signal or run.sandbox_id in self.ended_sandboxes

    def with_container(self, name: str, sync_state: ContainerSyncState) -> PodSyncState:
        """Return a copy with this sync state for the container of that name."""
        return replace(self, containers=MappingProxyType({**self.containers, name: sync_state}))

    def with_hook(self, container_id: str, kind: HookKind, state: HookState) -> PodSyncState:
        """Return a copy with this state of a hook."""
        return replace(self, hooks=MappingProxyType({**self.hooks, (container_id, kind): state}))

    def with_probe_results(
        self, health: Mapping[str, ContainerHealth], hooks: Mapping[tuple[str, HookKind], HookState]
    ) -> PodSyncState:
        """Return a copy with the current results of probes and hooks."""
        return replace(self, health=MappingProxyType(dict(health)), hooks=MappingProxyType(dict(hooks)))

    def start_ending(self, now: float) -> PodSyncState:
        """Return a copy in which the whole pod has to end, from `now` on at the latest."""
        return self if self.ending_since is not None else replace(self, ending_since=now)

    def gets_traffic(self, now: float) -> bool:
        """Return whether the pod has to end, but may still get traffic."""
        return self.traffic_until is not None and self.traffic_until > now

    @property
    def seconds_with_traffic(self) -> float:
        """How long the pod has kept running for its traffic, although it had to end."""
        if self.traffic_until is None or self.ending_since is None:
            return 0.0
        return self.traffic_until - self.ending_since

    def with_stop(self, container_id: str, stop: StopState) -> PodSyncState:
        """Return a copy with this state of stopping the container of that id."""
        return replace(self, stops=MappingProxyType({**self.stops, container_id: stop}))


def remember(
    sync_state: PodSyncState,
    pod: core_pb2.Pod,
    observed: ObservedPod,
    now: float,
    *,
    reported: core_pb2.PodStatus,
) -> PodSyncState:
    """Update the state with what is observed now. `reported` is the last reported status, whether or not the
    API has it yet. A container that ran and has vanished is remembered as exited with code 137 and reason
    ContainerStatusUnknown."""
    by_name = {status.name: status for status in pods.container_statuses(reported)}
    for container in pods.all_containers(pod):
        known = sync_state.of(container.name)
        newest = observed.newest_run(container.name)
        last = known.last
        if last is None and container.name in by_name:
            last = as_reported(by_name[container.name])
        if newest is not None and (last is None or newest.attempt >= last.attempt):
            last = newest
        elif last is not None and last.state is State.RUNNING:
            last = _vanished(last, now)
        # A container that `may_end` is not restarted after a success. But exit code 0 is no success if the
        # container was told to stop, or has lost its sandbox. `was_stopped` records that.
        if last is not None and last.state is State.EXITED and stack_labels.may_end(pod, container.name):
            has_sandbox = observed.sandbox is not None and observed.sandbox.id == last.sandbox_id
            last = replace(last, was_stopped=last.id in sync_state.stops or not has_sandbox)
        sync_state = sync_state.with_container(container.name, replace(known, last=last))
    present = {container.id for container in observed.containers}
    attempts = [sandbox.attempt for sandbox in observed.sandboxes]
    # A driver may name sandboxes by their attempt. A new one must not get the name of one whose containers
    # still exist.
    attempts += [container.sandbox_attempt for container in observed.containers]
    return replace(
        sync_state,
        stops=MappingProxyType({id_: stop for id_, stop in sync_state.stops.items() if id_ in present}),
        ended_sandboxes=sync_state.ended_sandboxes | {box.id for box in observed.sandboxes if not box.ready},
        sandbox_attempt=max([sync_state.sandbox_attempt, *attempts]),
    )


def after_start(sync_state: PodSyncState, name: str, policy: BackoffPolicy, now: float) -> PodSyncState:
    """Return the state after a start of the container. If the previous run crashed, the next restart has to
    wait longer."""
    known = sync_state.of(name)
    last = known.last
    if last is None or last.state is not State.EXITED:
        return sync_state.with_container(name, replace(known, failure=None))
    ended_at = last.finished_at if last.finished_at is not None else now
    ran_long = last.started_at is not None and ended_at - last.started_at > policy.reset_after
    kills = 0
    if sync_state.was_killed(last):
        kills = 1 if ran_long else known.kills + 1
    restart = known.restart
    if not sync_state.is_no_crash(last):
        restart = advance(policy, known.restart, ended_at, now)
    return sync_state.with_container(name, replace(known, restart=restart, kills=kills, failure=None))


def after_failure(
    sync_state: PodSyncState,
    name: str,
    policy: BackoffPolicy,
    now: float,
    *,
    reason: str,
    message: str,
    spec_hash: str,
    volume_paths: tuple[str, ...] = (),
    fault: str = "",
) -> PodSyncState:
    """Return the sync state after the container could not be started."""
    known = sync_state.of(name)
    before = known.failure
    count = before.count + 1 if before is not None and before.spec_hash == spec_hash else 1
    failure = Failure(reason, message, count, now + policy.delay(count), spec_hash, volume_paths, fault)
    return sync_state.with_container(name, replace(known, failure=failure))


def after_resize(
    sync_state: PodSyncState, name: str, policy: BackoffPolicy, now: float, *, problem: str, spec_hash: str
) -> PodSyncState:
    """Return the sync state after an attempt to resize a container. `problem` says why it failed, if it
    did."""
    known = sync_state.of(name)
    before = known.resize_failure
    count = before.count + 1 if before is not None and before.spec_hash == spec_hash else 1
    failure = Failure("Error", problem, count, now + policy.delay(count), spec_hash) if problem else None
    return sync_state.with_container(name, replace(known, resize_failure=failure))


def without_failures(sync_state: PodSyncState, reasons: Container[str]) -> PodSyncState:
    """Return the sync state in which containers that wait for one of these reasons can be retried at once."""
    for name, known in sync_state.containers.items():
        if known.failure is not None and known.failure.reason in reasons:
            sync_state = sync_state.with_container(name, replace(known, failure=None))
    return sync_state


def after_sandbox_attempt(
    sync_state: PodSyncState, policy: BackoffPolicy, now: float, *, reason: str = "", message: str = ""
) -> PodSyncState:
    """Return the sync state after an attempt to create a sandbox. `message` says why it failed, if it did."""
    if not message:
        return replace(sync_state, sandbox_failure=None)
    count = sync_state.sandbox_failure.count + 1 if sync_state.sandbox_failure else 1
    return replace(sync_state, sandbox_failure=Failure(reason, message, count, now + policy.delay(count)))


def _vanished(container: ObservedContainer, now: float) -> ObservedContainer:
    return replace(
        container,
        state=State.EXITED,
        exit_code=EXIT_KILLED,
        reason=STATUS_UNKNOWN,
        message="the container was removed by somebody else; how it ended is unknown",
        finished_at=now,
    )


def as_reported(status: core_pb2.ContainerStatus) -> ObservedContainer | None:
    """Return the last run that the API knows, or None if there was none."""
    if status.state.HasField("terminated"):
        ended = status.state.terminated
    elif status.state.HasField("running"):
        return ObservedContainer(
            id=status.container_id.rpartition("/")[2],
            name=status.name,
            attempt=status.restart_count,
            state=State.RUNNING,
            image=status.image,
            image_id=status.image_id,
            started_at=seconds_of(status.state.running.started_at),
        )
    elif status.last_state.HasField("terminated"):
        ended = status.last_state.terminated
    else:
        return None
    return ObservedContainer(
        id=ended.container_id.rpartition("/")[2],
        name=status.name,
        attempt=status.restart_count,
        state=State.EXITED,
        image=status.image,
        image_id=status.image_id,
        started_at=seconds_of(ended.started_at) if ended.HasField("started_at") else None,
        finished_at=seconds_of(ended.finished_at),
        exit_code=ended.exit_code,
        signal=ended.signal,
        reason=ended.reason,
        message=ended.message,
    )
