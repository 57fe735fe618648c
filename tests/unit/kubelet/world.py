"""One node in memory for tests of its workers: a clock that is moved by hand, pods, a fake runtime."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from cluster.slowness import scaled
from h9s._pb import config_pb2, core_pb2, services_pb2
from h9s.api.details import NO_DETAILS, Details
from h9s.api.workloads.pods import container_statuses
from h9s.errors import UnsupportedError
from h9s.kubelet.containers.environment import TokenSpec
from h9s.kubelet.pod_workers.pod_worker import PodWorker, SyncResult
from h9s.kubelet.pod_workers.run_options_generator import RunOptionsGenerator
from h9s.kubelet.pod_workers.worker_context import WorkerContext
from h9s.kubelet.pods.claim_holds import ClaimKey, Hold
from h9s.kubelet.pods.desired_pods import DesiredPods, PodCheckpoint
from h9s.kubelet.pods.sync_state import HookKind, HookState, ProbeResult
from h9s.kubelet.probes.desired_probes import DesiredProbe, ProbeKey
from h9s.kubelet.probes.handlers import ProbedContainer
from h9s.kubelet.probes.manager import ProbeManager
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod
from h9s.kubelet.runtime.timestamps import timestamp
from h9s.kubelet.settings.howbelet import WorkerSettings
from h9s.kubelet.status.termination_messages import TerminationMessages
from h9s.kubelet.volumes.volume_manager import VolumeManager
from h9s.testing.fake_runtime import FakeRuntime
from tests.builders.pods import container, pod

EPOCH = 1_700_000_000.0


class ManualClock:
    def __init__(self) -> None:
        self.now = EPOCH

    def monotonic(self) -> float:
        return self.now

    def wall(self) -> float:
        return self.now


def assigned_pod(
    *containers: core_pb2.Container,
    uid: str = "uid-1",
    name: str = "web",
    policy: str = "Always",
    **spec: Any,
) -> core_pb2.Pod:
    """Return a stored pod that is assigned to the node n1. `policy` is its restart policy."""
    spec["restart_policy"] = policy
    chosen = containers or [container(image="app:1")]
    return pod(name, node="n1", containers=chosen, spec=spec, uid=uid, resource_version="1")


def two_containers(**kwargs: Any) -> core_pb2.Pod:
    return assigned_pod(
        core_pb2.Container(name="main", image="app:1"),
        core_pb2.Container(name="side", image="side:1"),
        **kwargs,
    )


class FakeStatusReporter:
    """The API's memory of statuses; `deliver` makes pods carry them."""

    def __init__(self) -> None:
        self.reported: dict[str, core_pb2.PodStatus] = {}
        self.finished: list[str] = []
        self.history: list[core_pb2.PodStatus] = []

    def latest(self, pod: core_pb2.Pod) -> core_pb2.PodStatus:
        return self.reported.get(pod.metadata.uid, pod.status)

    def report(self, pod: core_pb2.Pod, status: core_pb2.PodStatus) -> None:
        if self.latest(pod) != status:
            self.reported[pod.metadata.uid] = status
            self.history.append(status)

    def finish(self, pod: core_pb2.Pod) -> None:
        self.finished.append(pod.metadata.uid)

    def forget(self, uid: str) -> None:
        self.reported.pop(uid, None)


class FakeRecorder:
    def __init__(self) -> None:
        self.events: list[tuple[str, str, str]] = []
        self.details: list[Details] = []

    def record(
        self,
        obj: object,
        type: str,  # noqa: A002
        reason: str,
        message: str,
        details: Details = NO_DETAILS,
    ) -> None:
        self.events.append((type, reason, message))
        self.details.append(details)

    def reasons(self) -> list[str]:
        return [reason for _, reason, _ in self.events]


class FakeObjects:
    """What pods refer to, by (class, namespace, name); see `ObjectReader`."""

    def __init__(self) -> None:
        self.objects: dict[tuple[type, str, str], Any] = {}
        self.users: set[str] = set()

    def put(self, obj: Any) -> None:
        self.objects[type(obj), obj.metadata.namespace, obj.metadata.name] = obj

    async def get(self, cls: Any, namespace: str, name: str, *, user: str, fresh: bool = False) -> Any:
        self.users.add(user)
        return self.objects.get((cls, namespace, name))

    def release(self, user: str) -> None:
        self.users.discard(user)


class FakeServices:
    def __init__(self) -> None:
        self.services: list[services_pb2.Service] = []

    async def for_pod(self, pod: core_pb2.Pod) -> list[services_pb2.Service]:
        return self.services


class FakeEndpointWithdrawals:
    """Tests say to which pods (by uid) traffic is led."""

    def __init__(self) -> None:
        self.led_to: set[str] = set()
        #: Seconds that were asked for, by uid.
        self.begun: dict[str, float] = {}

    def begin(self, pod: core_pb2.Pod, seconds: float) -> bool:
        self.begun[pod.metadata.uid] = seconds
        return pod.metadata.uid in self.led_to

    def is_over(self, uid: str) -> bool:
        return uid not in self.led_to

    def forget(self, uid: str) -> None:
        self.begun.pop(uid, None)


class FakeProbeManager(ProbeManager):
    """Asks nobody: tests say what the probes find, and when hooks end."""

    def __init__(self) -> None:
        super().__init__(None, clock=None, recorder=None, wake=None)  # type: ignore[arg-type]
        self.wanted: Mapping[ProbeKey, DesiredProbe] = {}
        #: (container's name, kind) of every hook, in the order in which they began.
        self.begun: list[tuple[str, HookKind]] = []
        #: Of hooks that were cut short.
        self.cut: list[tuple[str, HookKind]] = []

    def follow(self, pod: core_pb2.Pod, wanted: Mapping[ProbeKey, DesiredProbe]) -> None:
        self.wanted = wanted

    def start_hook(self, pod: core_pb2.Pod, target: ProbedContainer, kind: HookKind) -> None:
        self.hooks[target.container_id, kind] = HookState.RUNNING
        self.begun.append((target.container.name, kind))

    def cancel_hook(self, container_id: str, kind: HookKind) -> None:
        if self.hooks.get((container_id, kind)) is HookState.RUNNING:
            self.cut.append((container_id, kind))

    def asked(self) -> set[tuple[str, str]]:
        """(container's name, probe) of all that goes on."""
        return {(one.target.container.name, key.kind.value) for key, one in self.wanted.items()}


class NoTokens:
    """As with apiservers that issue none."""

    def root_ca(self, uid: str) -> config_pb2.ConfigMap:
        return config_pb2.ConfigMap(data={"ca.crt": "the CA"})

    async def get(self, pod: core_pb2.Pod, spec: TokenSpec, *, stored: Callable[[], bytes]) -> bytes:
        raise UnsupportedError("no tokens")

    def release(self, uid: str) -> None:
        pass


class NodeWithPod:
    """A node with one pod on it."""

    def __init__(self, pod: core_pb2.Pod | None = None) -> None:
        self.clock = ManualClock()
        self.runtime = FakeRuntime(clock=self.clock)
        self.reports = FakeStatusReporter()
        self.recorder = FakeRecorder()
        self.objects = FakeObjects()
        self.services = FakeServices()
        self.withdrawals = FakeEndpointWithdrawals()
        self._folder = tempfile.TemporaryDirectory(prefix="h9s-test-")
        self.desired = DesiredPods(
            PodCheckpoint(Path(self._folder.name) / "pods"), on_change=lambda uid: None
        )
        self.desired.complete = True
        self.uid = "uid-1"
        if pod is not None:
            self.uid = pod.metadata.uid
            self.desired.update(None, pod)
        self.volumes = VolumeManager(Path(self._folder.name), may_mount=False)
        self.run_options = RunOptionsGenerator(
            self.objects,
            self.volumes,
            services=self.services,
            tokens=NoTokens(),
            recorder=self.recorder,
            find=self.desired.get,
            host_ip="192.0.2.1",
        )
        self.holds: dict[ClaimKey, Hold] = {}
        self._loop = asyncio.new_event_loop()
        self.worker = self.new_worker()

    def close(self) -> None:
        self._loop.close()
        self._folder.cleanup()

    def reconcile(self) -> SyncResult:
        """One round of the worker."""
        return self._loop.run_until_complete(self.worker.reconcile())

    def new_worker(self) -> PodWorker:
        """As after a restart of the howbelet: nothing remembered but what the API has."""
        self.probe_manager = FakeProbeManager()
        context = WorkerContext(
            desired=self.desired,
            runtime=self.runtime,
            statuses=self.reports,
            recorder=self.recorder,
            run_options=self.run_options,
            clock=self.clock,
            withdrawals=self.withdrawals,
            settings=WorkerSettings(host_ip="192.0.2.1"),
            holds=self.holds,
        )
        messages = TerminationMessages(self.uid, self.runtime, Path(self._folder.name) / "messages")
        return PodWorker(self.uid, context, self.probe_manager, messages)

    @property
    def pod(self) -> core_pb2.Pod:
        pod = self.desired.get(self.uid)
        assert pod is not None
        return pod

    @property
    def there(self) -> ObservedPod:
        return self.runtime.everything(self.uid)

    @property
    def status(self) -> core_pb2.PodStatus:
        return self.reports.reported[self.uid]

    def container(self, name: str = "main") -> core_pb2.ContainerStatus:
        statuses = container_statuses(self.status)
        return next(one for one in statuses if one.name == name)

    def run_of(self, name: str = "main") -> ObservedContainer:
        found = self.there.newest(name)
        assert found is not None
        return found

    def find(self, name: str = "main", **verdicts: ProbeResult) -> None:
        """The probes of a container come to these verdicts."""
        run = self.run_of(name)
        self.probe_manager.health[run.id] = replace(self.probe_manager.health[run.id], **verdicts)

    def cancel_hook(self, kind: HookKind, name: str = "main", *, failed: bool = False) -> None:
        """A hook of a container ends."""
        state = HookState.FAILED if failed else HookState.DONE
        self.probe_manager.hooks[self.run_of(name).id, kind] = state

    def deliver(self) -> None:
        """The API has taken the status, and the informer has seen it."""
        self.change(lambda pod: None)

    def change(self, edit: Any) -> None:
        """Somebody changes the pod in the API."""
        changed = core_pb2.Pod()
        changed.CopyFrom(self.pod)
        if self.uid in self.reports.reported:
            changed.status.CopyFrom(self.reports.reported[self.uid])
        edit(changed)
        self.desired.update(self.pod, changed)

    def delete(self, grace: int = 30) -> None:
        """Somebody asks for the pod's deletion."""

        def edit(pod: core_pb2.Pod) -> None:
            pod.metadata.deletion_timestamp.CopyFrom(timestamp(self.clock.now + grace))
            pod.metadata.deletion_grace_period_seconds = grace

        self.change(edit)

    def forget(self) -> None:
        """The API has forgotten the pod."""
        self.desired.update(self.pod, None)

    def run_until(self, condition: Callable[[], bool]) -> None:
        """Let the worker run by itself until something holds."""

        async def run() -> None:
            async with asyncio.timeout(scaled(20)), asyncio.TaskGroup() as group:
                task = group.create_task(self.worker.run())
                while not condition():
                    await asyncio.sleep(0.001)
                task.cancel()

        self._loop.run_until_complete(run())

    def settle(self, *, rounds: int = 50) -> SyncResult:
        """Let the worker act until it waits."""
        for _ in range(rounds):
            result = self.reconcile()
            if not result.acted:
                return result
        raise AssertionError(f"it does not come to rest: {self.runtime.operations[-20:]}")

    def settle_for(self, seconds: float, *, limit: int = 500) -> SyncResult:
        """Let that much time pass, the worker waking whenever it asked to."""
        end = self.clock.now + seconds
        for _ in range(limit):
            result = self.settle()
            if result.finished or result.wake_in is None or self.clock.now + result.wake_in > end:
                self.clock.now = end
                return self.settle()
            self.clock.now += max(result.wake_in, 0.001)
        raise AssertionError(f"it never waits: {self.runtime.operations[-20:]}")
