"""Watches the machine's resources, reports pressure, and has pods evicted before the kernel acts.

Eviction needs no apiserver, because the machine that runs short may be the one that has the apiserver.

A signal is one measured resource, such as memory or the inodes of a disk. It is short if less than its
threshold is available. A condition of the node, such as DiskPressure, covers one or more signals (`SIGNALS`).
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import NoReturn

from h9s._pb import core_pb2, meta_pb2
from h9s.api.cluster.components import DISK_PRESSURE, MEMORY_PRESSURE, PID_PRESSURE
from h9s.api.objects import controller_of
from h9s.api.volumes import replication
from h9s.api.workloads import pods
from h9s.concurrency.periods import until_beat
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import H9sError
from h9s.files.checkpoint import json_checkpoint
from h9s.kubelet import metrics
from h9s.kubelet.context import NodeContext
from h9s.kubelet.eviction import decisions
from h9s.kubelet.eviction.decisions import SIGNALS, Reading, Use
from h9s.kubelet.eviction.pod_meter import PodMeter
from h9s.kubelet.pod_workers.pod_worker import PodWorker
from h9s.kubelet.pods.actions import Waiting
from h9s.kubelet.pods.sync_state import Eviction
from h9s.kubelet.settings.backoff import BackoffPolicy
from h9s.kubelet.settings.eviction import RESOURCE_SIGNALS, Signal
from h9s.kubelet.volumes.empty_dirs import EmptyDirs
from h9s.placement import taints
from h9s.placement.pod_requirements import requirements_of
from h9s.syntax.durations import human_duration

logger = logging.getLogger(__name__)

#: Kubernetes' words in reasons: with pressure, and without.
_STATES = {
    MEMORY_PRESSURE: ("InsufficientMemory", "SufficientMemory"),
    DISK_PRESSURE: ("DiskPressure", "NoDiskPressure"),
    PID_PRESSURE: ("InsufficientPID", "SufficientPID"),
}
#: How often the disk limits of pods are checked. If no eviction can end a shortage, it is examined again
#: after the same time.
_AGAIN_SECONDS = 10.0
#: After the files of pods were counted, the pause is at least this many times as long as the counting took.
_REST_FACTOR = 20
#: How long the next eviction waits for a pod that does not go.
_END_SECONDS = 30.0
#: How long it then waits for what was freed to show. Some file systems free space in the background.
_SETTLE_SECONDS = {MEMORY_PRESSURE: 1.0, DISK_PRESSURE: 15.0, PID_PRESSURE: 1.0}
#: How long a new pod is held back before it is evicted: the time grows with each pod that its owner loses,
#: because the replacement may be sent to this node again.
_BACKOFF = BackoffPolicy(initial=10.0, maximum=300.0)
#: How long nothing must have been short before the condition says that it will end. A level that wavers
#: around its threshold must not rewrite the Node each time.
_EASED_SECONDS = 3.0
#: A goal that no disk reaches, so that everything is freed.
_ALL_BYTES = 1 << 62


class EvictionManager:
    """Evicts the pods of one node. Each condition has a task of its own, since counting files must not delay
    the others."""

    def __init__(
        self,
        context: NodeContext,
        read: Callable[[], Reading],
        empty_dirs: EmptyDirs,
        *,
        workers: Mapping[str, PodWorker],
        reclaim_logs: Callable[[frozenset[str]], Awaitable[bool]],
        reclaim_images: Callable[[int], Awaitable[None]] | None,
        on_change: Callable[[], None],
    ) -> None:
        """Create the manager.

        `read` measures the machine, and may block. `reclaim_logs` deletes the saved logs of all but the given
        pods, and returns whether there were any. `reclaim_images` frees the given number of bytes.
        `on_change` is called when the node's conditions or size have changed.
        """
        self._context = context
        self._read = read
        self._meter = PodMeter(context.runtime, empty_dirs)
        self._empty_dirs = empty_dirs
        #: Stores the admitted pods: those that were started by a version of h9s that evicts pods. Other pods
        #: are spared where possible.
        self._file = json_checkpoint(context.data_dir / "admitted-pods.json", set[str])
        self._policy = context.settings.eviction
        self._clock = context.clock
        self._workers = workers
        self._reclaim_logs = reclaim_logs
        self._reclaim_images = reclaim_images
        #: Removes the staging copies of volumes, and says whether there were any.
        self.reclaim_copies: Callable[[], Awaitable[bool]] | None = None
        self._on_change = on_change
        #: The last measurement.
        self.reading = Reading({})
        #: For the task of each condition: an event that is set after each round of `_watch`.
        self._has_read = {condition: asyncio.Event() for condition in SIGNALS}
        #: For each condition that holds: what was short at its start, and when something was last short.
        self._pressure: dict[str, tuple[str, float]] = {}
        #: The conditions that still hold although nothing is short any more.
        self._easing: set[str] = set()
        #: Whether the present shortage of memory has been found to be caused outside pods.
        self._is_outside_pods = False
        #: For each condition that holds: how many pods each owner has lost to it. The owner's next pods wait
        #: until the condition has ended.
        self._losses = {condition: Counter[str]() for condition in SIGNALS}
        #: By condition that holds: the UIDs of the pods that were evicted to relieve it.
        self._victims = {condition: set[str]() for condition in SIGNALS}
        #: By signal that is short: what each pod used at the start of the shortage, by the pod's uid.
        self._baselines: dict[Signal, dict[str, int]] = {}
        self._admitted: set[str] = self._file.load() or set()
        self._saved = set(self._admitted)
        #: The uids of the pods that exceed a disk limit, but only got a warning. They are not checked again.
        self._warned: set[str] = set()

    def conditions(self) -> list[meta_pb2.Condition]:
        """Return the node's pressure conditions."""
        found = []
        for condition, (bad, good) in _STATES.items():
            state = meta_pb2.Condition(type=condition, status="False", reason=f"KubeletHas{good}")
            if condition in self._pressure:
                state.status, state.reason = "True", f"KubeletHas{bad}"
                state.message, _ = self._pressure[condition]
            if condition == MEMORY_PRESSURE and self._is_outside_pods:
                state.message += "; most of the memory is used outside pods"
                state.details.outside_pods = True
            if condition in self._easing:
                delay = human_duration(self._policy.transition_seconds)
                state.message = f"enough is available again, and {condition} ends {delay} after the shortage"
                state.details.is_easing = True
            found.append(state)
        return found

    def admit(self, pod: core_pb2.Pod, waited: float) -> Waiting | None:
        """Return what a new pod has to wait for, or None if it may start. A pod that may start is subject to
        all limits from now on.

        A pod that has `waited` long enough is evicted, so that its owner can try another node. The pod of a
        DaemonSet, or one without an owner, goes on waiting. A pod that follows its replicated volume has no
        other node, so it starts instead.
        """
        uid, owner = pod.metadata.uid, controller_of(pod)
        for condition, (message, _) in self._pressure.items():
            losses = self._losses[condition][owner.uid] if owner is not None else 0
            taint = taints.untolerated(requirements_of(pod).tolerations, [taints.PRESSURE_TAINTS[condition]])
            # A critical pod always starts. Another one does if it tolerates the condition's taint, unless its
            # owner has lost a pod to this condition.
            if pods.is_critical(pod) or not (taint or losses):
                continue
            follows_volume = not taint and replication.FOLLOWS_VOLUME in pod.metadata.annotations
            if condition == DISK_PRESSURE and follows_volume:
                if waited >= _BACKOFF.delay(losses):
                    continue
                return Waiting(condition, f"The node has just evicted a pod like it. {message}.")
            why = Waiting(condition, f"The node had condition: [{condition}]. {message}.")
            if owner is not None and owner.kind != "DaemonSet" and waited >= _BACKOFF.delay(losses + 1):
                self._evict(self._workers[uid], pod, Eviction(why.message, is_disruption=True), condition)
            return why
        self._admitted.add(uid)
        return None

    async def prepare(self, *, cpu_millis: int) -> None:
        """Measure for the first time, and report a reserve that is too large. Raises OSError."""
        levels = (await self.measure()).levels
        sizes = {
            name: levels[signal].capacity for name, signal in RESOURCE_SIGNALS.items() if signal in levels
        }
        for name, capacity in {**sizes, "cpu": cpu_millis}.items():
            if self._policy.leaves_nothing(name, capacity):
                message = f"systemReserved would leave pods no {name} on this machine: the default is used"
                logger.warning("%s", message)
                self._context.recorder.record(self._context.node, "Warning", "InvalidReserve", message)

    async def measure(self) -> Reading:
        """Measure the machine now, and update the conditions. Raises OSError."""
        before = self.reading
        self.reading = await asyncio.to_thread(self._read)
        memory = self.reading.levels[Signal.MEMORY]
        if memory.capacity != before.levels.get(Signal.MEMORY, memory).capacity:
            self._on_change()
        for condition in SIGNALS:
            self._update(condition)
        return self.reading

    def _update(self, condition: str) -> None:
        """Begin the condition if one of its signals is short, and end it when none has been for a while."""
        now = self._clock.monotonic()
        pressure = self._pressure.get(condition)
        short = self.reading.short(condition)
        (bad, good) = _STATES[condition]
        if short:
            message = pressure[0] if pressure else decisions.shortage(short[0], self.reading.levels[short[0]])
            self._pressure[condition] = (message, now)
            if condition in self._easing:
                self._easing.remove(condition)
                self._on_change()
            if (
                condition == MEMORY_PRESSURE
                and self.reading.is_memory_outside_pods
                and not self._is_outside_pods
            ):
                self._is_outside_pods = True
                self._on_change()
            if not pressure:
                logger.warning("%s: %s", condition, message)
                self._context.recorder.record(self._context.node, "Warning", f"NodeHas{bad}", message)
                self._on_change()
        elif pressure and now - pressure[1] >= self._policy.transition_seconds:
            del self._pressure[condition]
            self._easing.discard(condition)
            if condition == MEMORY_PRESSURE:
                self._is_outside_pods = False
            self._losses[condition].clear()
            self._victims[condition].clear()
            logger.info("%s has ended", condition)
            self._context.recorder.record(
                self._context.node, "Normal", f"NodeHas{good}", f"{condition} has ended"
            )
            self._on_change()
        elif pressure and now - pressure[1] >= _EASED_SECONDS and condition not in self._easing:
            self._easing.add(condition)
            self._on_change()

    async def run(self) -> NoReturn:
        """Run until cancelled. Call `prepare` first."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch())
            group.create_task(self._enforce_limits())
            group.create_task(self._keep_admitted())
            for condition in SIGNALS:
                group.create_task(self._relieve(condition))
        raise AssertionError("watching does not end")

    async def _watch(self) -> NoReturn:
        before = self.reading
        measured_at = self._clock.monotonic()
        problem = ""
        while True:
            try:
                memory = (await self.measure()).levels[Signal.MEMORY]
                # Volumes in memory are not resized during a shortage, so that other pods keep the room that
                # they had.
                if not memory.is_short or self._empty_dirs.room is None:
                    known = filter(None, map(self._context.desired.get, self._workers))
                    # A tmpfs may grow until the available memory is down to half of the threshold.
                    room = max(memory.available, memory.threshold) - memory.threshold // 2
                    await self._empty_dirs.fit(known, room=room)
                problem = ""
            except OSError as error:
                if str(error) != problem:
                    problem = str(error)
                    logger.warning("the machine's resources cannot be watched: %s", problem)
            for event in self._has_read.values():
                event.set()
            seconds = decisions.pause(before, self.reading, self._clock.monotonic() - measured_at)
            before, measured_at = self.reading, self._clock.monotonic()
            await asyncio.sleep(until_beat(seconds, now=measured_at))

    async def _until(self, condition: str, holds: Callable[[], object], seconds: float | None) -> None:
        """Wait until `holds` returns true, which is checked after each measurement, but at most `seconds`
        unless that is None."""
        with suppress(TimeoutError):
            async with time_limit(seconds):
                while not holds():
                    self._has_read[condition].clear()
                    await self._has_read[condition].wait()

    # -- pressure

    async def _relieve(self, condition: str) -> NoReturn:
        """Evict one pod at a time for as long as the condition's resources are short."""
        while True:
            if not self.reading.short(condition):
                for signal in SIGNALS[condition]:
                    self._baselines.pop(signal, None)
            await self._until(condition, lambda: self.reading.short(condition), None)
            started = self._clock.monotonic()
            try:
                worker = await self._evict_one(condition)
            except (H9sError, OSError) as error:
                logger.warning("%s cannot be relieved: %s", condition, error)
                worker = None
            if worker is None:
                await self._until_changed(condition, self._rest(started))
                continue
            await is_set_within(worker.cleared, _END_SECONDS)
            await self._until(
                condition, lambda: not self.reading.short(condition), _SETTLE_SECONDS[condition]
            )

    async def _until_changed(self, condition: str, seconds: float) -> None:
        """Wait until the shortage has ended or become worse, but at most `seconds`. It is worse when the
        available amount has fallen by more than a tenth of the threshold."""
        known = self.reading.levels

        def has_changed() -> bool:
            now = {signal: self.reading.levels[signal] for signal in self.reading.short(condition)}
            return not now or any(
                known.get(signal, level).available - level.available > level.threshold // 10
                for signal, level in now.items()
            )

        await self._until(condition, has_changed, seconds)

    async def _free_saved_logs(self) -> None:
        """Delete the saved logs, if they are on the disk that is short: they are the first to go. The logs of
        the pods that this shortage has evicted stay, because they may explain it."""
        victims = frozenset(self._victims[DISK_PRESSURE])
        is_own_disk = any(each not in decisions.ON_IMAGE_DISK for each in self.reading.short(DISK_PRESSURE))
        if (is_own_disk or self.reading.is_one_disk) and await self._reclaim_logs(victims):
            await self.measure()

    async def _free_images(self) -> None:
        """Delete unused images, if they are on a disk that is short."""
        if self._reclaim_images is None:
            return
        goals = []
        for signal in self.reading.short(DISK_PRESSURE):
            if signal in decisions.ON_IMAGE_DISK or self.reading.is_one_disk:
                # It is not known how many inodes an image has. So if inodes are short, all unused images go.
                is_in_bytes = signal in (Signal.NODE_BYTES, Signal.IMAGE_BYTES)
                goals.append(self.reading.levels[signal].goal if is_in_bytes else _ALL_BYTES)
        if goals:
            await self._reclaim_images(max(goals))
            await self.measure()

    async def _evict_one(self, condition: str) -> PodWorker | None:
        """Free what can go without an eviction, and then evict one pod if needed. Return that pod's worker.

        A disk is freed of saved logs first, then of staging copies, and then of unused images.
        """
        if condition == DISK_PRESSURE:
            await self._free_saved_logs()
        if not self.reading.has_pods or not self.reading.short(condition):
            return None
        if condition == DISK_PRESSURE:
            if self.reclaim_copies is not None and await self.reclaim_copies():
                await self._until_changed(condition, _SETTLE_SECONDS[condition])
            await self._free_images()
        return await self._evict_victim(condition)

    async def _evict_victim(self, condition: str) -> PodWorker | None:
        """Evict the victim of the first signal that is short and has one, and return its worker."""
        for signal in self.reading.short(condition):
            uses = await self._uses(signal)
            # Measure again now: the kernel may have killed the largest user meanwhile, and the next in line
            # must not be evicted for it.
            if signal not in (await self.measure()).short(condition):
                continue
            level = self.reading.levels[signal]
            use = decisions.victim(signal, level, uses)
            if use is not None and (worker := self._workers.get(use.pod.metadata.uid)) is not None:
                message = decisions.eviction_message(signal, level, use)
                self._victims[condition].add(use.pod.metadata.uid)
                self._evict(worker, use.pod, Eviction(message, is_disruption=True), condition)
                return worker
        return None

    async def _uses(self, signal: Signal) -> list[Use]:
        """Return what each pod that is not evicted yet uses of the signal's resource."""
        known = []
        for uid, worker in self._workers.items():
            pod = self._context.desired.get(uid)
            if pod is not None and not worker.is_evicted:
                known.append((pod, worker.observed))
        amounts = await self._meter.amounts(signal, known, is_one_disk=self.reading.is_one_disk)
        by_uid = {pod.metadata.uid: amount for (pod, _), amount in zip(known, amounts, strict=True)}
        baseline = self._baselines.setdefault(signal, by_uid)
        return [
            Use(pod, amount, amount - baseline.get(uid, 0), is_inherited=uid not in self._admitted)
            for (pod, _), (uid, amount) in zip(known, by_uid.items(), strict=True)
        ]

    def _evict(self, worker: PodWorker, pod: core_pb2.Pod, eviction: Eviction, condition: str = "") -> None:
        """Evict the pod. `condition` is the node's condition that causes it, or "" if the pod has exceeded
        its own limit."""
        if worker.is_evicted:
            return
        logger.warning("evicting pod %s/%s: %s", pod.metadata.namespace, pod.metadata.name, eviction.message)
        metrics.EVICTIONS.labels(condition or "Limit").inc()
        owner = controller_of(pod)
        if condition and not pods.is_terminal(pod) and owner is not None:
            self._losses[condition][owner.uid] += 1
        worker.evict(pod, eviction)

    def _rest(self, started: float) -> float:
        """Return how long to pause after a measurement that began at `started`."""
        return max(_AGAIN_SECONDS, (self._clock.monotonic() - started) * _REST_FACTOR)

    # -- the limits of pods

    async def _enforce_limits(self) -> NoReturn:
        while True:
            started = self._clock.monotonic()
            for uid, worker in list(self._workers.items()):
                pod = self._context.desired.get(uid)
                if pod is None or not decisions.has_disk_limits(pod) or uid in self._warned:
                    continue
                try:
                    if not pods.is_terminal(pod) and not pods.is_critical(pod) and not worker.is_evicted:
                        await self._check(worker, pod)
                except H9sError as error:
                    logger.warning("cannot measure pod %s: %s", worker.observed.identity, error.message)
            self._warned.intersection_update(self._workers)
            await asyncio.sleep(self._rest(started))

    async def _check(self, worker: PodWorker, pod: core_pb2.Pod) -> None:
        """Evict the pod if it exceeds a disk limit. A pod that was never admitted only gets a warning."""
        message = decisions.exceeded_limit(pod, await self._meter.disk(pod, worker.observed))
        if message and worker.uid in self._admitted:
            self._evict(worker, pod, Eviction(message))
        elif message:
            self._warned.add(worker.uid)
            message += " It stays, since it ran before such limits were enforced; its successor would not."
            self._context.recorder.record(pod, "Warning", "EphemeralStorageExceeded", message)

    async def _keep_admitted(self) -> NoReturn:
        """Keep saving which pods were admitted. The file may be a little out of date. That does no harm:
        after a restart, a pod that is missing from it is only less likely to be evicted."""
        is_told = False
        while True:
            await asyncio.sleep(_AGAIN_SECONDS / 2)
            self._admitted = {
                uid for uid in self._admitted if uid in self._workers or self._context.desired.get(uid)
            }
            if self._admitted != self._saved:
                uids = set(self._admitted)
                try:
                    await asyncio.to_thread(self._file.save, sorted(uids))
                    self._saved, is_told = uids, False
                except OSError as error:
                    if not is_told:
                        logger.warning("cannot write %s: %s", self._file.path, error)
                    is_told = True
