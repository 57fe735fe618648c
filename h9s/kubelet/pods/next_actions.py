"""Decides what to do next for a pod: a pure function of the pod's spec and the observed containers, like the
kubelet's computePodActions.

Level-triggered: it depends on the current state alone, so missed events and repeated calls do no harm. A
container never runs twice at a time, and never against its restart policy.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from h9s._pb import core_pb2
from h9s.api.details import CHECK_NAMES, Check
from h9s.api.objects import controller_of
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods, resize
from h9s.kubelet.containers import container_roles
from h9s.kubelet.containers.container_config import grace_seconds, spec_hash
from h9s.kubelet.pods import node_shutdown, readiness
from h9s.kubelet.pods.actions import (
    SANDBOX_DIED,
    Action,
    CreateSandbox,
    PodActions,
    RemoveContainer,
    RemoveSandbox,
    ResizeContainer,
    RunContainer,
    Waiting,
    merge,
)
from h9s.kubelet.pods.restart_policy import deadline, is_finished, is_outdated, may_restart, restart_policy
from h9s.kubelet.pods.stopping import hook_address, stop, stop_all, teardown
from h9s.kubelet.pods.sync_state import EVICTED, PodSyncState
from h9s.kubelet.runtime.observed import CANNOT_RUN, ObservedContainer, ObservedPod, ObservedSandbox, State
from h9s.kubelet.settings.backoff import BackoffPolicy, retry_at

#: The grace period of containers whose sandbox has died: without a network they serve nobody.
_ORPHANED_GRACE_SECONDS = 0.5
#: How often a pod that is held back, or whose resize is deferred, asks again.
_HELD_BACK_SECONDS = 2.0


def compute_pod_actions(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, *, now: float, policy: BackoffPolicy
) -> PodActions:
    """Return the next actions for a pod that the API has. `sync_state` has been updated with `observed`."""
    is_deleted, is_shutdown = pod.metadata.HasField("deletion_timestamp"), sync_state.shutdown_at is not None
    if not is_deleted and (sync_state.eviction is not None or pod.status.reason == EVICTED):
        # Killed before they are removed, so that the status tells how the containers ended.
        kills = stop_all(pod, observed, sync_state, now, grace=0, why="the pod is evicted")
        return kills or replace(teardown(pod, observed, sync_state, now=now), finished=False)
    if is_deleted or is_shutdown:
        grace = node_shutdown.remaining_grace(pod, sync_state)
        if sync_state.gets_traffic(now) and observed.running and grace:
            return PodActions(wake_at=sync_state.traffic_until)
        if is_deleted:
            return teardown(pod, observed, sync_state, now=now, grace=grace)
        return _after_the_end(pod, observed, sync_state, now, why="the machine shuts down")
    if node_shutdown.was_terminated(pod):
        return _after_the_restart(pod, observed, sync_state, now)
    if is_finished(pod, sync_state, now):
        may_end = any(stack_labels.may_end(pod, each.name) for each in pod.spec.containers)
        if may_end and not observed.running and not pods.is_terminal(pod):
            # Until the API knows the end, only the sandbox tells that nobody has stopped the pod.
            return PodActions(wake_at=now + _HELD_BACK_SECONDS)
        return _after_the_end(pod, observed, sync_state, now, why="the pod is over")
    if sync_state.is_restoring:
        return _during_a_restore(pod, observed, sync_state, now)
    if sync_state.held_back is not None:
        waiting = {each.name: sync_state.held_back for each in pods.all_containers(pod)}
        return PodActions(wake_at=now + _HELD_BACK_SECONDS, waiting=waiting)
    computer = _ActionComputer(pod, observed, sync_state, now, policy)
    parts = [computer.pod_actions(), PodActions(wake_at=deadline(pod))]
    if sync_state.resize_pending is not None and sync_state.resize_pending.reason == resize.DEFERRED:
        parts.append(PodActions(wake_at=now + _HELD_BACK_SECONDS))
    return merge(parts)


def creating(pod: core_pb2.Pod) -> Waiting:
    """Return what a container waits for before its first start."""
    return Waiting("PodInitializing" if pod.spec.init_containers else "ContainerCreating")


def _after_the_end(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float, *, why: str
) -> PodActions:
    """Return the containers of a finished pod stay for their logs, but without a network."""
    grace = node_shutdown.remaining_grace(pod, sync_state)
    stops = stop_all(pod, observed, sync_state, now, grace=grace, why=why)
    return stops or PodActions(tuple(RemoveSandbox(box.id) for box in observed.sandboxes))


def _during_a_restore(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> PodActions:
    """Return the sandbox goes too, so that init containers run again on the restored content."""
    why = "one of its volumes is being restored"
    stops = _after_the_end(pod, observed, sync_state, now, why=why)
    names = (container.name for container in pod.spec.containers)
    return replace(stops, waiting=dict.fromkeys(names, Waiting(pods.RESTORING_VOLUME, why)))


def _after_the_restart(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> PodActions:
    """Return a pod that ended with the machine's last shutdown. Its owner has replaced it, so nothing of it
    stays; without an owner, the object tells what became of the pod."""
    removal = teardown(pod, observed, sync_state, now=now)
    return replace(removal, finished=removal.finished and controller_of(pod) is not None)


@dataclass(frozen=True)
class _ActionComputer:
    """Computes the actions of a pod that should run."""

    pod: core_pb2.Pod
    observed: ObservedPod
    sync_state: PodSyncState
    now: float
    policy: BackoffPolicy

    def pod_actions(self) -> PodActions:
        sandbox = self.observed.sandbox
        parts = [self._stop_unknown_containers()]
        for container in pods.all_containers(self.pod):
            running = [run for run in self.observed.running if run.name == container.name]
            parts += [self._keep_or_stop(container, run, sandbox) for run in running]
        parts += [self._starts(sandbox), self._remove_leftovers(sandbox)]
        pod_actions = merge(parts)
        if not any(isinstance(action, RunContainer) for action in pod_actions.actions):
            # Last, so that debugging never creates or replaces a sandbox.
            added = self.pod.spec.ephemeral_containers
            return merge([pod_actions, *(self._start_ephemeral(each, sandbox) for each in added)])
        if sandbox is None:
            return self._sandbox_first(pod_actions)
        if sandbox.is_outdated and not self._has_work_under_way():
            return self._replace(sandbox, pod_actions)
        return pod_actions

    def _has_work_under_way(self) -> bool:
        """Return whether a container runs that should end by itself. Stopped for a new sandbox, it would
        count as failed, or do its work twice."""
        running = {run.name for run in self.observed.running}
        return any(
            container.name in running and restart_policy(self.pod, container) != "Always"
            for container in pods.all_containers(self.pod)
        )

    def _replace(self, sandbox: ObservedSandbox, pod_actions: PodActions) -> PodActions:
        """Stop everything gracefully, then start the pod in a new sandbox."""
        names = [action.name for action in pod_actions.actions if isinstance(action, RunContainer)]
        waiting = {**dict.fromkeys(names, creating(self.pod)), **pod_actions.waiting}
        why = "the pod needs a new sandbox"
        end = stop_all(
            self.pod, self.observed, self.sync_state, self.now, grace=grace_seconds(self.pod), why=why
        ) or PodActions((RemoveSandbox(sandbox.id),))
        return PodActions(end.actions, end.wake_at, waiting)

    def _sandbox_first(self, pod_actions: PodActions) -> PodActions:
        """Containers need a sandbox. A new sandbox is created once the containers of the old one have
        ended."""
        others = tuple(action for action in pod_actions.actions if not isinstance(action, RunContainer))
        names = [action.name for action in pod_actions.actions if isinstance(action, RunContainer)]
        waiting = {**dict.fromkeys(names, creating(self.pod)), **pod_actions.waiting}
        failure = self.sync_state.sandbox_failure
        if self.observed.running:
            return PodActions(others, pod_actions.wake_at, waiting)
        if failure is not None and failure.retry_at > self.now:
            waiting.update(dict.fromkeys(names, Waiting(failure.reason, failure.message)))
            wake_at = min(pod_actions.wake_at or failure.retry_at, failure.retry_at)
            return PodActions(others, wake_at, waiting)
        create = CreateSandbox(self.sync_state.sandbox_attempt + 1)
        return PodActions((*others, create), pod_actions.wake_at, waiting)

    # -- starting

    def _starts(self, sandbox: ObservedSandbox | None) -> PodActions:
        """Start init containers one after the other: each must succeed, or as a sidecar have started,
        before the next. Then start all others. In a new sandbox, the init containers run again."""
        is_initialized = self._is_initialized(sandbox)
        parts: list[PodActions] = []
        for container in self.pod.spec.init_containers:
            if container.restart_policy == "Always":
                parts.append(self._start_unless_it_runs(container, sandbox))
                is_through = self._has_started(container, sandbox)
            elif is_initialized:
                continue
            else:
                is_through = self._has_succeeded(container, sandbox)
                if not is_through:
                    parts.append(self._start_unless_it_runs(container, sandbox))
            if not is_initialized and not is_through:
                return merge([*parts, self._wait_for_init_containers()])
        parts += [self._start_unless_it_runs(container, sandbox) for container in self.pod.spec.containers]
        return merge(parts)

    def _start_ephemeral(
        self, container: core_pb2.EphemeralContainer, sandbox: ObservedSandbox | None
    ) -> PodActions:
        """It waits for a sandbox and for its target, but not for init containers: it may debug one."""
        if sandbox is None or self.sync_state.of(container.name).last is not None:
            return PodActions()
        target = container.target_container_name
        target_id = next((run.id for run in self.observed.running if run.name == target), "")
        if target and not target_id:
            why = Waiting("ContainerCreating", f"its target container {target} is not running")
            return PodActions(waiting={container.name: why})
        start = self._start_unless_it_runs(pods.as_container(container), sandbox)
        actions = (
            replace(action, target_id=target_id) if isinstance(action, RunContainer) else action
            for action in start.actions
        )
        return replace(start, actions=tuple(actions))

    def _is_initialized(self, sandbox: ObservedSandbox | None) -> bool:
        """Return whether one of the pod's main containers was started in this sandbox."""
        names = {container.name for container in self.pod.spec.containers}
        return sandbox is not None and any(
            run.name in names and run.sandbox_id == sandbox.id and run.state is not State.CREATED
            for run in self.observed.containers
        )

    def _has_started(self, container: core_pb2.Container, sandbox: ObservedSandbox | None) -> bool:
        return sandbox is not None and any(
            run.sandbox_id == sandbox.id and readiness.has_started(container, run, self.sync_state)
            for run in self.observed.running
            if run.name == container.name
        )

    def _has_succeeded(self, container: core_pb2.Container, sandbox: ObservedSandbox | None) -> bool:
        last = self.sync_state.of(container.name).last
        if sandbox is None or last is None or last.state is not State.EXITED or last.exit_code != 0:
            return False
        # If only the API knows the run, it is assumed to have been in this sandbox.
        return last.sandbox_id in ("", sandbox.id)

    def _wait_for_init_containers(self) -> PodActions:
        names = [
            container.name
            for container in self.pod.spec.containers
            if (last := self.sync_state.of(container.name).last) is None
            or (last.state is State.EXITED and may_restart(self.pod, container, last))
        ]
        return PodActions(waiting=dict.fromkeys(names, creating(self.pod)))

    def _start_unless_it_runs(
        self, container: core_pb2.Container, sandbox: ObservedSandbox | None
    ) -> PodActions:
        if any(run.name == container.name for run in self.observed.running):
            return PodActions()
        last = self.sync_state.of(container.name).last
        if last is not None and last.state is State.EXITED and not self._may_run_again(container, last):
            return PodActions()
        not_before, why = self._wait(container, last)
        if not_before is not None and not_before > self.now:
            return PodActions(wake_at=not_before, waiting={container.name: why})
        return self._run(container, last, sandbox)

    def _may_run_again(self, container: core_pb2.Container, last: ObservedContainer) -> bool:
        """Return an init container that succeeded is only considered here if a new sandbox needs it again."""
        is_repeated = last.exit_code == 0 and container_roles.is_regular_init_container(
            self.pod, container.name
        )
        return is_repeated or may_restart(self.pod, container, last)

    def _wait(
        self, container: core_pb2.Container, last: ObservedContainer | None
    ) -> tuple[float | None, Waiting]:
        """Until when the container has to wait, if at all, and the reason for its status."""
        mine, wanted = self.sync_state.of(container.name), spec_hash(container)
        failure = mine.failure
        if failure is not None and failure.spec_hash == wanted and failure.retry_at > self.now:
            return failure.retry_at, _failure_waiting(failure.reason, failure.message, failure.count)
        if last is None or self.sync_state.is_no_crash(last) or is_outdated(container, last):
            return None, creating(self.pod)
        ended_at = last.finished_at if last.finished_at is not None else last.created_at
        not_before = retry_at(self.policy, mine.restart, ended_at)
        delay = mine.restart.delay if mine.restart is not None else 0.0
        text = (
            f"back-off {delay:.0f}s restarting failed container {container.name} of {self.observed.identity}"
        )
        if last.reason == CANNOT_RUN:
            return not_before, Waiting("RunContainerError", f"{last.message} ({text})")
        return not_before, Waiting("CrashLoopBackOff", text)

    def _run(
        self, container: core_pb2.Container, last: ObservedContainer | None, sandbox: ObservedSandbox | None
    ) -> PodActions:
        box = sandbox or ObservedSandbox("", -1, ready=False)
        attempt = last.attempt + 1 if last is not None else 0
        waiting = {container.name: creating(self.pod)} if last is None else {}
        made = self.observed.newest(container.name)
        if made is None or made.state is not State.CREATED:
            return PodActions((RunContainer(container.name, attempt, box),), waiting=waiting)
        is_current = made.sandbox_id == box.id and made.spec_hash == spec_hash(container)
        if is_current and not box.is_outdated:
            return PodActions((RunContainer(container.name, made.attempt, box, made.id),), waiting=waiting)
        # It never ran: the same attempt is created again, for the new sandbox or spec.
        return PodActions((RemoveContainer(made.id),), waiting=waiting)

    # -- stopping

    def _keep_or_stop(
        self, container: core_pb2.Container, running: ObservedContainer, sandbox: ObservedSandbox | None
    ) -> PodActions:
        newest = self.observed.newest_run(container.name)
        grace: float = grace_seconds(self.pod)
        is_crash = False
        if sandbox is None or running.sandbox_id != sandbox.id:
            why, grace = SANDBOX_DIED, min(grace, _ORPHANED_GRACE_SECONDS)
        elif newest is not None and running.attempt != newest.attempt:
            why = "a newer one took its place"
        elif is_outdated(container, running) and restart_policy(self.pod, container) != "Never":
            why = "its spec changed"
        else:
            check = readiness.failed_check(self.pod, container, running, self.sync_state)
            whose = "its image's" if check is Check.HEALTH else "its"
            why, is_crash = f"{whose} {CHECK_NAMES[check]} failed" if check else "", True
            asked = readiness.probe_grace(container, running, self.sync_state)
            grace = grace if asked is None else asked
        if not why:
            return self._resize(container, running)
        address = hook_address(self.pod, self.observed, container.name)
        return stop(
            running, self.sync_state, self.now, grace=grace, why=why, hook_address=address, is_crash=is_crash
        )

    def _resize(self, container: core_pb2.Container, running: ObservedContainer) -> PodActions:
        if not self.sync_state.sizes.is_behind(running):
            return PodActions()
        failure = self.sync_state.of(container.name).resize_failure
        if failure is not None and failure.spec_hash == spec_hash(container) and failure.retry_at > self.now:
            return PodActions(wake_at=failure.retry_at)
        return PodActions((ResizeContainer(running),))

    def _stop_unknown_containers(self) -> PodActions:
        """Remove containers that are not in the spec."""
        known = {container.name for container in pods.all_containers(self.pod)}
        grace, why = grace_seconds(self.pod), "the pod has no such container"
        parts: list[PodActions] = []
        for container in self.observed.containers:
            if container.name in known:
                continue
            if container.state is State.RUNNING:
                parts.append(stop(container, self.sync_state, self.now, grace=grace, why=why))
            else:
                parts.append(PodActions((RemoveContainer(container.id),)))
        return merge(parts)

    def _remove_leftovers(self, sandbox: ObservedSandbox | None) -> PodActions:
        """Keep each container's newest run, and the one before for `logs --previous`. Keep only the
        sandbox in use."""
        actions: list[Action] = []
        for container in pods.all_containers(self.pod):
            mine = [run for run in self.observed.containers if run.name == container.name]
            mine.sort(key=lambda run: run.attempt, reverse=True)
            actions += [RemoveContainer(run.id) for run in mine[2:] if run.state is not State.RUNNING]
        used = {container.sandbox_id for container in self.observed.running}
        actions += [
            RemoveSandbox(box.id)
            for box in self.observed.sandboxes
            if box.id not in used and (sandbox is None or box.id != sandbox.id)
        ]
        return PodActions(tuple(actions))


def _failure_waiting(reason: str, message: str, count: int) -> Waiting:
    """Kubernetes shows a failing pull as ErrImagePull first and then as ImagePullBackOff."""
    if reason == "ErrImagePull" and count > 1:
        return Waiting("ImagePullBackOff", f"back-off after {count} attempts: {message}")
    return Waiting(reason, message)
