"""Keeps one pod as specified: observe, compute the actions, execute them, repeat. One such round is a
reconciliation, and `compute_pod_actions` makes its decisions.

The worker never assumes that an action has worked, but asks the runtime again. What the runtime cannot tell,
such as the results of probes, is kept in the sync state (`PodSyncState`).
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass, replace

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.details import Check, Details
from h9s.api.workloads import pods, resize
from h9s.api.workloads.single_pods import runs_once
from h9s.concurrency.time_limit import is_set_within
from h9s.kubelet import metrics
from h9s.kubelet.containers.run_options import REFERENCE_FAILURES
from h9s.kubelet.pod_workers.action_executor import ActionExecutor, Outcome
from h9s.kubelet.pod_workers.endpoint_withdrawal import LONGEST_SECONDS
from h9s.kubelet.pod_workers.outage import LastKnown, PodOutage
from h9s.kubelet.pod_workers.port_conflicts import PortConflicts
from h9s.kubelet.pod_workers.worker_context import WorkerContext
from h9s.kubelet.pods import resizing
from h9s.kubelet.pods.actions import Action, PodActions, RemoveContainer, Waiting
from h9s.kubelet.pods.claim_holds import ClaimKey, Hold, claims_of, hold_on
from h9s.kubelet.pods.next_actions import compute_pod_actions
from h9s.kubelet.pods.node_shutdown import remaining_grace
from h9s.kubelet.pods.restart_policy import update_ending
from h9s.kubelet.pods.stopping import teardown
from h9s.kubelet.pods.sync_state import EVICTED, Eviction, PodSyncState, remember, without_failures
from h9s.kubelet.probes.desired_probes import desired_probes
from h9s.kubelet.probes.manager import ProbeManager
from h9s.kubelet.runtime.interface import RuntimeFailureError
from h9s.kubelet.runtime.observed import UNHEALTHY, ObservedPod, PodIdentity
from h9s.kubelet.status.pod_status import pod_status, set_foreign_containers
from h9s.kubelet.status.termination_messages import TerminationMessages

logger = logging.getLogger(__name__)

#: After this many reconciliations in a row with actions, the worker pauses, because its actions seem to have
#: no effect.
_ROUNDS_WITHOUT_REST = 30


@dataclass(frozen=True)
class SyncResult:
    """The result of one reconciliation. If it has `acted`, the next one follows at once. Otherwise it follows
    in `wake_in` seconds, or after a change if that is None."""

    acted: bool = False
    wake_in: float | None = None
    finished: bool = False


class PodWorker:
    """Works on one pod until nothing is left of it. `run` and `reconcile` must not run concurrently."""

    def __init__(
        self, uid: str, context: WorkerContext, probe_manager: ProbeManager, messages: TerminationMessages
    ) -> None:
        self._context = context
        self.uid = uid
        self._claims: frozenset[ClaimKey] = frozenset()
        #: Set at the end of the next reconciliation that begins.
        self._next_round = asyncio.Event()
        #: The last observation.
        self.observed = ObservedPod(PodIdentity(uid, "", ""))
        self._probe_manager = probe_manager
        self._messages = messages
        self._port_conflicts = PortConflicts(context.runtime, context.recorder)
        self._wakeup = asyncio.Event()
        self._executor = ActionExecutor(context, probe_manager, messages, news=self._wakeup)
        self._sync_state = PodSyncState()
        self._first_seen = context.clock.monotonic()
        #: Whether the time until the pod was first ready has gone into the metrics.
        self._start_measured = False
        #: By container and reason: the last attempt for which an event was recorded.
        self._announced: dict[tuple[str, str], int] = {}
        self._references_changed = False
        #: This is true from when a resize is granted until that is announced as done.
        self._is_resizing = False
        self._shutdown_at: float | None = None
        #: After `shut_down`: set when nothing of the pod runs any more.
        self.ended = asyncio.Event()
        self._eviction: Eviction | None = None
        #: After `evict`: set when the pod's containers and volumes are gone.
        self.cleared = asyncio.Event()
        self.outage = PodOutage(uid, context, probe_manager, messages, self._last_known)

    def _last_known(self) -> LastKnown:
        return LastKnown(self.observed, replace(self._sync_state, shutdown_at=self._shutdown_at))

    @property
    def is_evicted(self) -> bool:
        """Whether `evict` was called."""
        return self._eviction is not None

    def evict(self, pod: core_pb2.Pod, eviction: Eviction) -> None:
        """Kill the pod, and remove its containers and volumes. It fails, unless it has ended before."""
        if self._eviction is None:
            self._eviction = eviction
            self._context.recorder.record(pod, "Warning", EVICTED, eviction.message)
            self.wake()

    def shut_down(self, at: float) -> None:
        """End the pod, because the machine shuts down `at` this time (seconds since 1970)."""
        self._shutdown_at = at
        self.wake()

    def references_changed(self) -> None:
        """Retry at once instead of waiting for a back-off, because an object that the pod refers to has
        changed."""
        self._references_changed = True
        self.wake()

    def wake(self) -> None:
        """Reconcile again: something may have changed."""
        self._wakeup.set()

    @property
    def claims(self) -> frozenset[ClaimKey]:
        """The claims of the pod. Its containers may still use them when the API has dropped the pod."""
        if not self._claims and (pod := self._context.desired.get(self.uid)) is not None:
            self._claims = claims_of(pod)
        return self._claims

    async def image_id(self, pod: core_pb2.Pod, container: core_pb2.Container, *, pull: bool) -> str:
        """Return the id of the image that the container's image name stands for now; see
        `ActionExecutor.image_id`."""
        return await self._executor.image_id(
            pod, container, self._sync_state.of(container.name).last, pull=pull
        )

    async def next_round(self) -> None:
        """Wait until a reconciliation that begins after this call has ended, or the worker has."""
        self.wake()
        await self._next_round.wait()

    async def run(self) -> None:
        """Work until the pod is gone from the API and from the runtime."""
        async with self._probe_manager:
            await self._work()
        self._next_round.set()
        self.ended.set()
        self.cleared.set()

    async def _work(self) -> None:
        rounds = failures = 0
        while True:
            self._wakeup.clear()
            this_round, self._next_round = self._next_round, asyncio.Event()
            try:
                result = await self.reconcile()
                failures = 0
            except RuntimeFailureError as error:
                logger.warning("pod %s: %s; trying again", self.observed.identity, error.message)
                failures += 1
                result = SyncResult(wake_in=self._context.settings.runtime_retry.delay(failures))
            except Exception as error:  # noqa: BLE001  an error about one pod must not end the howbelet
                failures += 1
                result = SyncResult(wake_in=self._context.settings.runtime_retry.delay(failures))
                self._report_own_error(error)
            this_round.set()
            if result.finished:
                return
            if self._sync_state.shutdown_at is not None and not result.acted and not self.observed.running:
                self.ended.set()
            rounds = rounds + 1 if result.acted else 0
            if result.acted and rounds < _ROUNDS_WITHOUT_REST:
                continue
            await is_set_within(
                self._wakeup, self._context.settings.retry_seconds if result.acted else result.wake_in
            )

    def _report_own_error(self, error: Exception) -> None:
        logger.exception("pod %s: unexpected error; trying again", self.uid)
        pod = self._context.desired.get(self.uid)
        if pod is not None:
            self._context.recorder.record(pod, "Warning", "FailedSync", f"{type(error).__name__}: {error}")

    async def reconcile(self) -> SyncResult:
        """Observe the pod once, and execute the actions that it needs. Raises RuntimeFailureError where
        the runtime fails for a reason that is not the pod's configuration."""
        with self.outage.observing():
            self.observed = await self._context.runtime.observe(self.uid)
        self._context.on_observed(self.observed)
        now = self._context.clock.wall()
        self._consider_resize()
        pod = self._context.desired.get(self.uid)
        sizes = self._context.desired.sizes(self.uid)
        hold = hold_on(pod, self.claims, self._context.holds)
        # A pod is on hold while one of its claims is held, for example for a capture. FROZEN means that the
        # containers are paused, or that their volume hangs. So the probes stop, and nothing is done until the
        # end of the hold wakes the worker.
        if hold is Hold.FROZEN:
            self._probe_manager.follow(pod or core_pb2.Pod(), {})
            return SyncResult()
        self._sync_state = replace(
            self._sync_state, shutdown_at=self._shutdown_at, is_restoring=hold is Hold.STOPPED, sizes=sizes
        )
        if pod is not None and pod.spec.host_network:
            self.observed = self.observed.at_address(self._context.settings.host_ip)
        if pod is None:
            return await self._reconcile_unwanted(now)
        observed = sizes.applied_to(self.observed).with_messages(await self._messages.of(pod, self.observed))
        await self._port_conflicts.check(pod, observed)
        self._sync_state = self._remember(pod, observed, now)
        pod_actions = compute_pod_actions(
            pod, observed, self._sync_state, now=now, policy=self._context.settings.restart
        )
        if pod_actions.finished:
            self._report(pod, observed, pod_actions, now)
            self._messages.forget()
            self._context.withdrawals.forget(self.uid)
            await self._context.run_options.release(self.uid)
            self._context.statuses.finish(pod)
            return SyncResult(finished=True)
        if pods.is_terminal(pod) and not self.observed.running:
            await self._context.run_options.release(self.uid)
        self._report(pod, observed, pod_actions, now)
        has_to_end = pod.metadata.HasField("deletion_timestamp") or self._sync_state.shutdown_at is not None
        if has_to_end and not self.observed.running:
            # Other nodes wait for its replicated volumes, and removing sandboxes takes a while.
            await self._context.run_options.release_replicated(self.uid)
        if self._sync_state.eviction is not None and not self.observed.running:
            # Release the volumes without waiting until the API has stored the pod's end. An apiserver on this
            # machine may need the freed space before it can store anything.
            await self._context.run_options.release(self.uid)
            if self.observed.is_empty:
                self.cleared.set()
        self._probe_manager.follow(pod, desired_probes(pod, observed, self._sync_state))
        return await self._act(pod, pod_actions, now)

    def _consider_resize(self) -> None:
        """Grant the resize that the pod asks for, or store why it has to wait. This never awaits, so two
        workers cannot grant the same free CPU or memory of the node."""
        desired = self._context.desired
        pending = None
        was_pending = self._sync_state.resize_pending
        asked = desired.resize_request(self.uid)
        granted = desired.get(self.uid)
        if asked is not None and granted is not None and pods.is_active(asked):
            node = self._context.run_options.allocatable
            others = filter(None, map(desired.get, desired.uids() - {self.uid}))
            room = pods.Resources(node.cpu_millis, node.memory_bytes)
            pending = resizing.obstacle(asked, granted, others, room)
            if pending is None:
                sizes = desired.sizes(self.uid)
                observed = sizes.applied_to(self.observed)
                desired.set_sizes(self.uid, resizing.grant(sizes, asked, granted, observed))
                self._is_resizing = True
            elif was_pending is None or was_pending.reason != pending.reason:
                self._context.recorder.record(asked, "Warning", f"Resize{pending.reason}", pending.message)
        self._sync_state = replace(self._sync_state, resize_pending=pending)

    def _remember(self, pod: core_pb2.Pod, observed: ObservedPod, now: float) -> PodSyncState:
        """Return the sync state, updated with what was observed."""
        self._probe_manager.take_reported_results(pod, observed)
        sync_state = remember(
            self._sync_state, pod, observed, now, reported=self._context.statuses.latest(pod)
        )
        sync_state = sync_state.with_probe_results(self._probe_manager.health, self._probe_manager.hooks)
        if self._references_changed:
            self._references_changed = False
            sync_state = without_failures(sync_state, REFERENCE_FAILURES)
        held_back = self._hold_back(pod, observed, sync_state)
        sync_state = replace(sync_state, held_back=held_back, eviction=self._eviction)
        return self._await_endpoint_removal(pod, update_ending(pod, sync_state, now), now)

    def _hold_back(
        self, pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState
    ) -> Waiting | None:
        """Return why the pod must not start yet, or None if it may. Only two kinds of pods wait: new ones,
        and those that are known only from before the machine went down."""
        is_down = observed.sandbox is None and not observed.running
        # Until the apiservers have listed the node's pods (`complete`), a pod may be known only from the
        # checkpoint. If it must never run twice (`runs_once`), it has to wait, because its replacement may
        # run on another node.
        if is_down and not self._context.desired.complete and runs_once(pod):
            return Waiting("ContainerCreating", "no apiserver has confirmed that the pod was not replaced")
        has_run = any(known.last is not None for known in sync_state.containers.values())
        if has_run or not observed.is_empty or not pods.is_active(pod):
            return None
        return self._context.admit(pod, self._context.clock.monotonic() - self._first_seen)

    def _await_endpoint_removal(
        self, pod: core_pb2.Pod, sync_state: PodSyncState, now: float
    ) -> PodSyncState:
        """Return the sync state with the time until which the pod may get traffic. A pod that has to end
        keeps running until no traffic is sent to it any more."""
        if not pod.metadata.HasField("deletion_timestamp") and sync_state.shutdown_at is None:
            return sync_state
        if sync_state.traffic_until is None:
            grace = remaining_grace(pod, sync_state)
            seconds = min(grace, LONGEST_SECONDS) if self.observed.running else 0.0
            gets_traffic = seconds > 0 and self._context.withdrawals.begin(pod, seconds)
            return replace(sync_state, traffic_until=now + seconds if gets_traffic else now)
        if sync_state.gets_traffic(now) and self._context.withdrawals.is_over(self.uid):
            return replace(sync_state, traffic_until=now)
        return sync_state

    async def _reconcile_unwanted(self, now: float) -> SyncResult:
        """Remove a pod that the API does not have, but only once the apiservers have listed the node's
        pods."""
        if not self._context.desired.complete:
            return SyncResult()
        self._sync_state = self._sync_state.start_ending(now)
        pod_actions = teardown(None, self.observed, self._sync_state, now=now)
        if pod_actions.finished:
            self._messages.forget()
            self._context.withdrawals.forget(self.uid)
            await self._context.run_options.release(self.uid)
            self._context.statuses.forget(self.uid)
            self._context.desired.forget(self.uid)
            return SyncResult(finished=True)
        return await self._act(None, pod_actions, now)

    def _report(self, pod: core_pb2.Pod, observed: ObservedPod, pod_actions: PodActions, now: float) -> None:
        known = core_pb2.Pod()
        known.CopyFrom(pod)
        known.status.CopyFrom(self._context.statuses.latest(pod))
        if pods.is_terminal(known) and not known.status.container_statuses and observed.is_empty:
            # Its containers never ran, or an earlier version has stored only how it ended.
            return
        status = pod_status(
            known,
            observed,
            self._sync_state,
            pod_actions.waiting,
            host_ip=self._context.settings.host_ip,
            runtime_name=self._context.runtime.name,
            now=now,
        )
        if (foreign := self._context.foreign_containers(self.uid)) is not None:
            set_foreign_containers(status, foreign, now)
        self._context.statuses.report(pod, status)
        if self._is_resizing and conditions.get(status.conditions, resize.IN_PROGRESS) is None:
            self._is_resizing = False
            self._context.recorder.record(pod, "Normal", "ResizeCompleted", "Pod resize completed")
        if not self._start_measured and all(each.ready for each in status.container_statuses):
            self._start_measured = True
            metrics.POD_START_SECONDS.observe(self._context.clock.monotonic() - self._first_seen)
        self._announce_waits(pod, pod_actions)

    def _announce_waits(self, pod: core_pb2.Pod, pod_actions: PodActions) -> None:
        """Record an event for each back-off and failed health check, once per run of the container."""
        for run in self.observed.running:
            if run.health == UNHEALTHY and self._announced.get((run.name, UNHEALTHY)) != run.attempt:
                self._announced[run.name, UNHEALTHY] = run.attempt
                details = Details(container=run.name, check=Check.HEALTH, text=run.health_message)
                self._context.recorder.record(
                    pod, "Warning", "Unhealthy", f"Health check failed: {run.health_message}", details
                )
        for name, why in pod_actions.waiting.items():
            last = self._sync_state.of(name).last
            key = (name, why.reason)
            attempt = last.attempt if last is not None else -1
            if (
                why.reason in ("CrashLoopBackOff", "RunContainerError")
                and self._announced.get(key) != attempt
            ):
                self._announced[key] = attempt
                self._context.recorder.record(pod, "Warning", "BackOff", why.message)

    # -- acting

    async def _act(self, pod: core_pb2.Pod | None, pod_actions: PodActions, now: float) -> SyncResult:
        if not pod_actions.actions:
            wake_in = max(pod_actions.wake_at - now, 0.0) if pod_actions.wake_at is not None else None
            return SyncResult(wake_in=wake_in)
        taken = (self._execute(pod, action) for action in pod_actions.actions)
        results = await asyncio.gather(*taken, return_exceptions=True)
        failures: list[BaseException] = []
        for result in results:
            if isinstance(result, BaseException):
                failures.append(result)
            else:
                # The outcome of an action is a function that returns the updated sync state.
                self._sync_state = result(self._sync_state)
        # Report an error in h9s before one of the runtime.
        failures.sort(key=lambda failure: isinstance(failure, RuntimeFailureError))
        if failures:
            raise failures[0]
        return SyncResult(acted=True)

    async def _execute(self, pod: core_pb2.Pod | None, action: Action) -> Outcome:
        save_log = self._context.save_log
        known = self._context.desired.last_known(self.uid)
        if isinstance(action, RemoveContainer) and save_log is not None:
            run = next(each for each in self.observed.containers if each.id == action.container_id)
            stop = self._sync_state.stops.get(run.id)
            if known is None:
                # Without the pod, nobody could tell who may read the log.
                logger.warning(
                    "the log of container %s is not saved: its pod %s is unknown", run.name, self.uid
                )
            else:
                await save_log(known, replace(run, was_stopped=stop is not None and not stop.is_crash))
        return await self._executor.execute(pod, action, self._sync_state)
