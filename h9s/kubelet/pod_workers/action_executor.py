"""Executes the actions of a pod. It decides nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from typing import Any, TypeAlias

from h9s._pb import core_pb2
from h9s.api.details import Details, Fault
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import FILLS_FOR
from h9s.api.workloads import pods
from h9s.concurrency.tasks import cancel_and_wait
from h9s.kubelet import metrics
from h9s.kubelet.containers import container_roles
from h9s.kubelet.containers.annotated import value_of
from h9s.kubelet.containers.container_config import container_config, sandbox_config, size_of, spec_hash
from h9s.kubelet.containers.start_errors import discreet_reason
from h9s.kubelet.pod_workers.worker_context import WorkerContext
from h9s.kubelet.pods import readiness
from h9s.kubelet.pods.actions import (
    SANDBOX_DIED,
    Action,
    CreateSandbox,
    KillContainer,
    RemoveContainer,
    RemoveSandbox,
    ResizeContainer,
    RunContainer,
    RunPreStop,
    TerminateContainer,
)
from h9s.kubelet.pods.sizes import PodSizes
from h9s.kubelet.pods.sync_state import (
    HookKind,
    HookState,
    PodSyncState,
    StopState,
    after_failure,
    after_resize,
    after_sandbox_attempt,
    after_start,
)
from h9s.kubelet.probes.handlers import ProbedContainer
from h9s.kubelet.probes.manager import ProbeManager
from h9s.kubelet.runtime.configs import Login, SandboxConfig
from h9s.kubelet.runtime.interface import (
    GoneError,
    Image,
    RuntimeFailureError,
    RuntimeUnavailableError,
    StartContainerError,
)
from h9s.kubelet.runtime.observed import ObservedContainer
from h9s.kubelet.status.termination_messages import TerminationMessages
from h9s.kubelet.volumes import stack_volume_mounts
from h9s.syntax import quantity

#: An action always waits this long for an image, even if the pod changes meanwhile.
_IMAGE_SECONDS = 1.0
#: After that, it waits until the pod changes, but at most this long. Then the pod is reconciled again.
_LOOK_SECONDS = 10.0

#: How an action changes the pod's sync state.
Outcome: TypeAlias = Callable[[PodSyncState], PodSyncState]


class ActionExecutor:
    """Executes the actions of one pod; several of them may run at once."""

    def __init__(
        self,
        context: WorkerContext,
        probe_manager: ProbeManager,
        messages: TerminationMessages,
        *,
        news: asyncio.Event,
    ) -> None:
        """Create the executor. `news` is set when the pod should be looked at again."""
        self._context = context
        self._recorder = context.recorder
        self._probe_manager = probe_manager
        self._messages = messages
        self._news = news
        #: How many containers of the pod wait for their image.
        self._waiting = 0

    async def execute(self, pod: core_pb2.Pod | None, action: Action, sync_state: PodSyncState) -> Outcome:
        """Execute an action. `pod` is None if the API does not have it any more. Raises
        RuntimeFailureError where the runtime fails for a reason that is not the pod's configuration."""
        try:
            return await self._execute(pod, action, sync_state)
        except GoneError:
            # The container vanished before the action: the next observation shows what is left.
            return _unchanged

    async def _execute(self, pod: core_pb2.Pod | None, action: Action, sync_state: PodSyncState) -> Outcome:
        match action:
            case RunPreStop(container, why, address, is_crash):
                assert pod is not None, "only who knows the spec knows the hook"
                self._record_stop_event(pod, container, why, sync_state)
                return self._run_pre_stop(pod, container, address, is_crash)
            case TerminateContainer(container, why, is_crash):
                self._record_stop_event(pod, container, why, sync_state)
                return await self._terminate(container, sync_state, is_crash)
            case KillContainer(container):
                await self._context.runtime.kill_container(container.id)
                killed_at = self._context.clock.wall()
                before = sync_state.stops.get(container.id) or StopState(killed_at)
                stop = replace(before, killed_at=killed_at)
                return lambda sync_state: sync_state.with_stop(container.id, stop)
            case RemoveContainer(container_id):
                await self._context.runtime.remove_container(container_id)
            case RemoveSandbox(sandbox_id):
                await self._context.runtime.remove_sandbox(sandbox_id)
            case CreateSandbox(attempt):
                assert pod is not None, "only wanted pods get a sandbox"
                return await self._create_sandbox(pod, attempt)
            case RunContainer():
                assert pod is not None, "only wanted pods get containers"
                return await self._run_container(pod, action, sync_state.of(action.name).last)
            case ResizeContainer(container):
                assert pod is not None, "only wanted pods are resized"
                return await self._resize(pod, container, sync_state.sizes)
        return _unchanged

    async def _resize(self, pod: core_pb2.Pod, run: ObservedContainer, sizes: PodSizes) -> Outcome:
        container = container_roles.find(pod, run.name)
        assert container is not None, "only containers of the spec are resized"
        size, problem = size_of(container.resources), ""
        try:
            if size.memory_limit_bytes != size_of(sizes.runs[run.id].resources).memory_limit_bytes:
                await self._require_room(run, size.memory_limit_bytes)
            for caveat in await self._context.runtime.resize_container(run.id, size):
                self._recorder.record(pod, "Warning", "NotEnforced", f"container {run.name}: {caveat}")
        except (RuntimeUnavailableError, GoneError):
            raise
        except RuntimeFailureError as error:
            problem = f"container {run.name}: {error.message}"
            self._recorder.record(pod, "Warning", "ResizeError", problem)
        else:
            self._context.desired.note_resized(pod.metadata.uid, run)
        policy, now = self._context.settings.runtime_retry, self._context.clock.wall()
        return lambda sync_state: after_resize(
            sync_state, run.name, policy, now, problem=problem, spec_hash=spec_hash(container)
        )

    async def _require_room(self, run: ObservedContainer, limit_bytes: int) -> None:
        """Raise RuntimeFailureError if the container uses as much memory as the new limit, at which the
        kernel would kill it."""
        sample = (await self._context.runtime.sample([run.id])).get(run.id)
        if sample is not None and sample.memory_bytes >= limit_bytes:
            limit = quantity.format_bytes(limit_bytes)
            raise RuntimeFailureError(f"it uses more memory than its new limit, {limit}")

    def _record_stop_event(
        self, pod: core_pb2.Pod | None, container: ObservedContainer, why: str, sync_state: PodSyncState
    ) -> None:
        """Record one event for each stop, not for each signal."""
        if pod is not None and container.id not in sync_state.stops:
            name, spec = container.name, container_roles.find(pod, container.name)
            check = readiness.failed_check(pod, spec, container, sync_state) if spec else None
            if check:
                details = Details(container=name, check=check)
            elif why == SANDBOX_DIED:
                details = Details(container=name)
            else:
                details = Details(Fault.INTERRUPTED, container=name)
            self._recorder.record(pod, "Normal", "Killing", f"Stopping container {name}: {why}", details)

    def _run_pre_stop(
        self, pod: core_pb2.Pod, container: ObservedContainer, address: str, is_crash: bool
    ) -> Outcome:
        spec = container_roles.find(pod, container.name)
        assert spec is not None, "only containers of the spec have hooks"
        target = ProbedContainer(spec, container.id, address)
        self._probe_manager.start_hook(pod, target, HookKind.PRE_STOP)
        stop = StopState(self._context.clock.wall(), is_crash=is_crash)
        state = HookState.RUNNING
        return lambda sync_state: sync_state.with_stop(container.id, stop).with_hook(
            container.id, HookKind.PRE_STOP, state
        )

    async def _terminate(
        self, container: ObservedContainer, sync_state: PodSyncState, is_crash: bool
    ) -> Outcome:
        self._probe_manager.cancel_hook(container.id, HookKind.PRE_STOP)
        await self._context.runtime.terminate_container(container.id)
        asked_at = self._context.clock.wall()
        begun = sync_state.stops.get(container.id) or StopState(asked_at, is_crash=is_crash)
        asked = replace(begun, terminated_at=asked_at)
        return lambda sync_state: sync_state.with_stop(container.id, asked)

    async def _create_sandbox(self, pod: core_pb2.Pod, attempt: int) -> Outcome:
        policy = self._context.settings.runtime_retry
        try:
            await self._context.runtime.create_sandbox(self._sandbox_config(pod, attempt))
        except RuntimeUnavailableError:
            raise
        except RuntimeFailureError as error:
            failed_at, reason, message = self._context.clock.wall(), error.waiting_reason, error.message
            self._recorder.record(pod, "Warning", "FailedCreatePodSandBox", message, _details(error, ""))
            return lambda sync_state: after_sandbox_attempt(
                sync_state, policy, failed_at, reason=reason, message=message
            )
        # Without a message, the attempt counts as a success, and the time is not used.
        return lambda sync_state: after_sandbox_attempt(sync_state, policy, 0.0)

    async def _run_container(
        self, pod: core_pb2.Pod, action: RunContainer, last: ObservedContainer | None
    ) -> Outcome:
        """Get the image, then create and start the container. `last` is its newest known run, if any."""
        container = container_roles.find(pod, action.name)
        assert container is not None, "only containers of the spec are run"
        # `policy` is always the back-off that applies if the next step fails.
        policy = self._context.settings.runtime_retry
        try:
            policy = self._context.settings.pull
            image = await self._ensure_image(pod, container, last)
            if image is None:
                return _unchanged
            filler = container_roles.find(pod, value_of(pod, container, FILLS_FOR))
            fill_image = await self._ensure_image(pod, filler, None) if filler else image
            if fill_image is None:
                return _unchanged
            policy = self._context.settings.runtime_retry
            container_id = action.container_id or await self._create_container(
                pod, container, action, image, fill_image if filler else None
            )
            # The steps above can take long. If the pod was ended meanwhile, its replacement may run already,
            # so the container must not start.
            current = self._context.desired.get(pod.metadata.uid)
            if current is None or not pods.is_active(current):
                return _unchanged
            await self._start_container(pod, action, container_id)
            if container.lifecycle.HasField("post_start"):
                target = ProbedContainer(container, container_id, action.sandbox.address)
                self._probe_manager.start_hook(pod, target, HookKind.POST_START)
        except (RuntimeUnavailableError, GoneError):
            raise
        except StartContainerError:
            # The event is recorded already. The attempt counts as a run that has crashed.
            pass
        except RuntimeFailureError as error:
            failed_at, reason, message = self._context.clock.wall(), error.waiting_reason, error.message
            text = f"{reason}: {message}" if error.event_reason == "Failed" else message
            volume_paths = error.paths if isinstance(error, stack_volume_mounts.NeedsClaimError) else ()
            fault = error.fault
            self._recorder.record(
                pod,
                # Waiting for the claim is a planned step.
                "Normal" if volume_paths else "Warning",
                error.event_reason,
                text,
                _details(error, action.name),
            )
            return lambda sync_state: after_failure(
                sync_state,
                action.name,
                policy,
                failed_at,
                reason=reason,
                message=message,
                volume_paths=volume_paths,
                fault=fault,
                spec_hash=spec_hash(container),
            )
        started_at = self._context.clock.wall()
        if self._waiting:
            # The other containers may still wait for their images: reconcile this one now.
            self._news.set()
        if action.attempt > 0:
            metrics.CONTAINER_RESTARTS.inc()
        return lambda sync_state: after_start(
            sync_state, action.name, self._context.settings.restart, started_at
        )

    async def _ensure_image(
        self, pod: core_pb2.Pod, container: core_pb2.Container, last: ObservedContainer | None
    ) -> Image | None:
        logins, warnings = await self._context.run_options.pull_logins(pod)
        for warning in warnings:
            self._recorder.record(pod, "Warning", warning.reason, warning.message)
        image = await self._before_news(self._get_image(pod, container, logins, last))
        if image is None:
            return None
        if image.warning:
            self._recorder.record(pod, "Warning", "ImageNotPulled", image.warning)
        how = "was pulled" if image.pulled else "is on this machine already"
        self._recorder.record(pod, "Normal", "Pulled", f"Image {container.image} {how}")
        return image

    async def image_id(
        self, pod: core_pb2.Pod, container: core_pb2.Container, last: ObservedContainer | None, *, pull: bool
    ) -> str:
        """Return the id of the image that the container's image name stands for now. The image is pulled if
        its policy or `pull` says so."""
        logins, _ = await self._context.run_options.pull_logins(pod)
        if self._context.image_pins is not None:
            return (await self._context.image_pins.newest(pod, container, logins, last, pull)).id
        return (await self._get_image(pod, container, logins, last)).id

    async def _get_image(
        self,
        pod: core_pb2.Pod,
        container: core_pb2.Container,
        logins: Sequence[Login],
        last: ObservedContainer | None,
    ) -> Image:
        if self._context.image_pins is not None:
            return await self._context.image_pins.get(pod, container, logins, last)
        has_command = bool(container.command)
        if self._context.resolve_image is not None:
            # An image that was loaded into the cluster is in no registry, so it is never pulled.
            loaded = await self._context.resolve_image(container.image)
            if loaded:
                image = await self._context.runtime.ensure_image(loaded, "Never", has_command=has_command)
                return replace(image, by_id=True)
        return await self._context.runtime.ensure_image(
            container.image, container.image_pull_policy, has_command=has_command, logins=logins
        )

    async def _before_news(self, getting: Coroutine[Any, Any, Image]) -> Image | None:
        """Return the image, or None if the pull takes long and the pod should be reconciled first, since it
        may have been deleted.

        Cancelling `getting` ends only the wait: the runtime goes on pulling, and the next call joins that
        pull.
        """
        image = asyncio.create_task(getting)
        news = asyncio.create_task(self._news.wait())
        self._waiting += 1
        try:
            await asyncio.wait([image], timeout=_IMAGE_SECONDS)
            await asyncio.wait([image, news], timeout=_LOOK_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            return image.result() if image.done() else None
        finally:
            self._waiting -= 1
            await cancel_and_wait(news, image)

    async def _create_container(
        self,
        pod: core_pb2.Pod,
        container: core_pb2.Container,
        action: RunContainer,
        image: Image,
        fill_image: Image | None,
    ) -> str:
        """`fill_image` is that of its service if the container is a step of `pre_start`."""
        volumes = (fill_image or image).volumes
        # `mounting` is the container with further mounts, for the VOLUMEs of its image that a claim keeps.
        pod, mounting = stack_volume_mounts.with_image_volumes(pod, container, volumes)
        if STACK_LABEL in pod.metadata.labels and (
            paths := stack_volume_mounts.without_volume(mounting, volumes)
        ):
            text = f"what container {container.name} writes to {', '.join(paths)} ends with it: name a volume"
            self._recorder.record(pod, "Warning", "VolumeNotKept", text)
        options = await self._context.run_options.generate(pod, mounting, pod_ip=action.sandbox.address)
        for warning in options.warnings:
            self._recorder.record(pod, "Warning", warning.reason, warning.message)
        config = container_config(
            pod,
            container,
            attempt=action.attempt,
            sandbox_id=action.sandbox.id,
            target_id=action.target_id,
            image_id=image.id,
            image_user=image.user,
            env=options.env,
            devices=options.devices,
            mounts=(*options.mounts, *self._messages.mounts(container, action.attempt)),
            domain=self._context.run_options.domain,
        )
        fill_image_id = fill_image.id if fill_image else ""
        config = replace(config, by_id=image.by_id, fill_image_id=fill_image_id, resolver=options.resolver)
        container_id = await self._context.runtime.create_container(config)
        for caveat in self._context.runtime.unsupported(
            self._sandbox_config(pod, action.sandbox.attempt), config
        ):
            self._recorder.record(pod, "Warning", "NotEnforced", f"container {container.name}: {caveat}")
        self._recorder.record(pod, "Normal", "Created", f"Created container {container.name}")
        return container_id

    def _sandbox_config(self, pod: core_pb2.Pod, attempt: int) -> SandboxConfig:
        return sandbox_config(pod, attempt=attempt, domain=self._context.run_options.domain)

    async def _start_container(self, pod: core_pb2.Pod, action: RunContainer, container_id: str) -> None:
        try:
            await self._context.runtime.start_container(container_id)
        except StartContainerError as error:
            container = container_roles.find(pod, action.name)
            # The runtime's message is replaced if it could quote the value of a Secret.
            discreet = discreet_reason(container) if container else ""
            shown = StartContainerError(discreet) if discreet else error
            text = f"{shown.waiting_reason}: {shown.message}"
            self._recorder.record(pod, "Warning", "Failed", text, _details(shown, action.name))
            raise
        self._recorder.record(pod, "Normal", "Started", f"Started container {action.name}")


def _details(error: RuntimeFailureError, container: str) -> Details:
    return Details.of_error(error)._replace(container=container, waiting=error.waiting_reason)


def _unchanged(sync_state: PodSyncState) -> PodSyncState:
    return sync_state
