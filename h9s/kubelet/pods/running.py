"""Decides what to do next for a pod that should run. Pure.

The containers that have to end are stopped, those that are due are started, and what is left over is removed.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from h9s._pb import core_pb2
from h9s.api.details import CHECK_NAMES, Check
from h9s.api.workloads import pods
from h9s.kubelet.containers import container_roles
from h9s.kubelet.containers.container_config import grace_seconds, spec_hash
from h9s.kubelet.pods import readiness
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
from h9s.kubelet.pods.restart_policy import is_outdated, may_restart, restart_policy
from h9s.kubelet.pods.stopping import hook_address, stop, stop_all
from h9s.kubelet.pods.sync_state import Failure, PodSyncState
from h9s.kubelet.runtime.observed import CANNOT_RUN, ObservedContainer, ObservedPod, ObservedSandbox, State
from h9s.kubelet.settings.backoff import BackoffPolicy, retry_at

#: The grace period of containers whose sandbox has died: without a network they serve nobody.
_ORPHANED_GRACE_SECONDS = 0.5


def keep_running(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float, policy: BackoffPolicy
) -> PodActions:
    """Return the actions that bring the pod's containers in line with its spec and its restart policy."""
    return _ActionComputer(pod, observed, sync_state, now, policy).pod_actions()


def creating(pod: core_pb2.Pod) -> Waiting:
    """Return what a container waits for before its first start."""
    return Waiting("PodInitializing" if pod.spec.init_containers else "ContainerCreating")


@dataclass(frozen=True)
class _End:
    """Why a container is stopped, and how many seconds it gets for that."""

    why: str
    grace: float
    #: Whether its restart has to wait, as after a crash.
    is_crash: bool = False


@dataclass(frozen=True)
class _ActionComputer:
    """The decision for one pod that should run."""

    pod: core_pb2.Pod
    observed: ObservedPod
    sync_state: PodSyncState
    now: float
    policy: BackoffPolicy

    def pod_actions(self) -> PodActions:
        """Return the actions of all containers, of which the starts wait until there is a sandbox for
        them."""
        sandbox = self.observed.sandbox
        parts = [self._stop_unknown_containers()]
        for container in pods.all_containers(self.pod):
            running = [run for run in self.observed.running if run.name == container.name]
            parts += [self._keep_or_stop(container, run, sandbox) for run in running]
        parts += [self._starts(sandbox), self._remove_leftovers(sandbox)]
        pod_actions = merge(parts)
        if not any(isinstance(action, RunContainer) for action in pod_actions.actions):
            # Ephemeral containers come last, so that debugging never creates or replaces a sandbox.
            added = self.pod.spec.ephemeral_containers
            return merge([pod_actions, *(self._start_ephemeral(each, sandbox) for each in added)])
        if sandbox is None:
            return self._sandbox_first(pod_actions)
        if sandbox.is_outdated and not self._has_work_under_way():
            return self._replace(sandbox, pod_actions)
        return pod_actions

    def _has_work_under_way(self) -> bool:
        """Return whether a container runs that should end by itself. If it were stopped for a new sandbox, it
        would count as failed, or do its work twice."""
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
        """Replace the starts with the creation of a sandbox, once the containers of the old one have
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
        """Start the init containers one after the other, and then all others.

        Each init container must succeed, or as a sidecar have started, before the next one starts. In a new
        sandbox, they all run again.
        """
        is_initialized = self._is_initialized(sandbox)
        parts: list[PodActions] = []
        for container in self.pod.spec.init_containers:
            is_sidecar = container.restart_policy == "Always"
            if is_sidecar:
                # A sidecar is restarted at any time, but holds the others up only before their first start.
                parts.append(self._start_unless_it_runs(container, sandbox))
                if not is_initialized and not self._has_started(container, sandbox):
                    return merge([*parts, self._wait_for_init_containers()])
            elif not is_initialized and not self._has_succeeded(container, sandbox):
                parts.append(self._start_unless_it_runs(container, sandbox))
                return merge([*parts, self._wait_for_init_containers()])
        parts += [self._start_unless_it_runs(container, sandbox) for container in self.pod.spec.containers]
        return merge(parts)

    def _start_ephemeral(
        self, container: core_pb2.EphemeralContainer, sandbox: ObservedSandbox | None
    ) -> PodActions:
        """Start an ephemeral container once. It waits for a sandbox and for the container that it debugs, but
        not for init containers: it may debug one."""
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
        names = []
        for container in self.pod.spec.containers:
            last = self.sync_state.of(container.name).last
            if last is None or (last.state is State.EXITED and may_restart(self.pod, container, last)):
                names.append(container.name)
        return PodActions(waiting=dict.fromkeys(names, creating(self.pod)))

    def _start_unless_it_runs(
        self, container: core_pb2.Container, sandbox: ObservedSandbox | None
    ) -> PodActions:
        """Start the container if it is not running, its restart policy allows that, and its back-off is
        over."""
        if any(run.name == container.name for run in self.observed.running):
            return PodActions()
        last = self.sync_state.of(container.name).last
        if last is not None and last.state is State.EXITED and not self._may_run_again(container, last):
            return PodActions()
        not_before, why = self._back_off(container, last)
        if not_before is not None and not_before > self.now:
            return PodActions(wake_at=not_before, waiting={container.name: why})
        return self._run(container, last, sandbox)

    def _may_run_again(self, container: core_pb2.Container, last: ObservedContainer) -> bool:
        """Return whether a container that has exited may start again.

        An init container that has succeeded may, because `_starts` gets here for it only if a new sandbox
        needs it again.
        """
        is_repeated = last.exit_code == 0 and container_roles.is_regular_init_container(
            self.pod, container.name
        )
        return is_repeated or may_restart(self.pod, container, last)

    def _back_off(
        self, container: core_pb2.Container, last: ObservedContainer | None
    ) -> tuple[float | None, Waiting]:
        """Return until when the container has to wait, if at all, and the reason for its status."""
        known = self.sync_state.of(container.name)
        wanted_hash = spec_hash(container)
        failure = known.failure
        if failure is not None and failure.spec_hash == wanted_hash and failure.retry_at > self.now:
            return failure.retry_at, _failure_waiting(failure)
        if last is None or self.sync_state.is_no_crash(last) or is_outdated(container, last):
            return None, creating(self.pod)
        ended_at = last.finished_at if last.finished_at is not None else last.created_at
        not_before = retry_at(self.policy, known.restart, ended_at)
        delay = known.restart.delay if known.restart is not None else 0.0
        text = (
            f"back-off {delay:.0f}s restarting failed container {container.name} of {self.observed.identity}"
        )
        if last.reason == CANNOT_RUN:
            return not_before, Waiting("RunContainerError", f"{last.message} ({text})")
        return not_before, Waiting("CrashLoopBackOff", text)

    def _run(
        self, container: core_pb2.Container, last: ObservedContainer | None, sandbox: ObservedSandbox | None
    ) -> PodActions:
        """Run the container's next attempt, in the container that was created for it if that is still
        right."""
        # Without a sandbox, the action is never carried out: `pod_actions` replaces it with CreateSandbox.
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
        """Stop a running container if it has to end, and otherwise bring its size up to date."""
        end = self._end_of(container, running, sandbox)
        if end is None:
            return self._resize(container, running)
        return stop(
            running,
            self.sync_state,
            self.now,
            grace=end.grace,
            why=end.why,
            hook_address=hook_address(self.pod, self.observed, container.name),
            is_crash=end.is_crash,
        )

    def _end_of(
        self, container: core_pb2.Container, running: ObservedContainer, sandbox: ObservedSandbox | None
    ) -> _End | None:
        """Return why a running container has to end, or None if it stays.

        A failed check comes last, because only it counts as a crash, and the other causes may explain it.
        """
        grace = grace_seconds(self.pod)
        if sandbox is None or running.sandbox_id != sandbox.id:
            return _End(SANDBOX_DIED, min(grace, _ORPHANED_GRACE_SECONDS))
        newest = self.observed.newest_run(container.name)
        if newest is not None and running.attempt != newest.attempt:
            return _End("a newer one took its place", grace)
        if is_outdated(container, running) and restart_policy(self.pod, container) != "Never":
            return _End("its spec changed", grace)
        check = readiness.failed_check(self.pod, container, running, self.sync_state)
        if not check:
            return None
        whose = "its image's" if check is Check.HEALTH else "its"
        asked = readiness.probe_grace(container, running, self.sync_state)
        return _End(f"{whose} {CHECK_NAMES[check]} failed", grace if asked is None else asked, is_crash=True)

    def _resize(self, container: core_pb2.Container, running: ObservedContainer) -> PodActions:
        if not self.sync_state.sizes.is_behind(running):
            return PodActions()
        failure = self.sync_state.of(container.name).resize_failure
        if failure is not None and failure.spec_hash == spec_hash(container) and failure.retry_at > self.now:
            return PodActions(wake_at=failure.retry_at)
        return PodActions((ResizeContainer(running),))

    def _stop_unknown_containers(self) -> PodActions:
        """Stop and remove the containers that are not in the spec."""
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
        """Remove old runs and unused sandboxes. Each container keeps its newest run, and the one before for
        `logs --previous`."""
        actions: list[Action] = []
        for container in pods.all_containers(self.pod):
            runs = [run for run in self.observed.containers if run.name == container.name]
            runs.sort(key=lambda run: run.attempt, reverse=True)
            actions += [RemoveContainer(run.id) for run in runs[2:] if run.state is not State.RUNNING]
        used = {container.sandbox_id for container in self.observed.running}
        actions += [
            RemoveSandbox(box.id)
            for box in self.observed.sandboxes
            if box.id not in used and (sandbox is None or box.id != sandbox.id)
        ]
        return PodActions(tuple(actions))


def _failure_waiting(failure: Failure) -> Waiting:
    """Return what the status says after a failed start. As in Kubernetes, ErrImagePull becomes
    ImagePullBackOff when it repeats."""
    if failure.reason == "ErrImagePull" and failure.count > 1:
        message = f"back-off after {failure.count} attempts: {failure.message}"
        return Waiting("ImagePullBackOff", message, fault=failure.fault)
    return Waiting(failure.reason, failure.message, failure.volume_paths, failure.fault)
