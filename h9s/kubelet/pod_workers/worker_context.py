"""What the workers of all pods of a node share."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from h9s._pb import core_pb2
from h9s._pb.meta_pb2 import ForeignContainer
from h9s.clock import Clock
from h9s.kubelet.context import PodEventRecorder
from h9s.kubelet.images.pins import ImagePins
from h9s.kubelet.pod_workers.endpoint_withdrawal import EndpointWithdrawals
from h9s.kubelet.pod_workers.run_options_generator import RunOptionsGenerator
from h9s.kubelet.pods.actions import Waiting
from h9s.kubelet.pods.claim_holds import ClaimKey, Hold
from h9s.kubelet.pods.desired_pods import DesiredPods
from h9s.kubelet.runtime.interface import Runtime
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod
from h9s.kubelet.settings.howbelet import WorkerSettings


class StatusReporter(Protocol):
    """Takes the statuses of pods; implemented by `StatusManager`."""

    def latest(self, pod: core_pb2.Pod) -> core_pb2.PodStatus:
        """Return the latest known status of a pod."""
        ...

    def report(self, pod: core_pb2.Pod, status: core_pb2.PodStatus) -> None:
        """Write `status` to the API, unless it has it already."""
        ...

    def finish(self, pod: core_pb2.Pod) -> None:
        """Remove a deleted pod from the API, now that it has ended completely."""
        ...

    def forget(self, uid: str) -> None:
        """Forget a pod that the API does not have any more."""
        ...


@dataclass(frozen=True, kw_only=True)
class WorkerContext:
    """All that a worker knows of its node."""

    desired: DesiredPods
    runtime: Runtime
    statuses: StatusReporter
    recorder: PodEventRecorder
    run_options: RunOptionsGenerator
    withdrawals: EndpointWithdrawals
    clock: Clock
    settings: WorkerSettings
    #: The claims that are held, for example for a snapshot. Others keep this mapping up to date.
    holds: Mapping[ClaimKey, Hold]
    #: The runtime's id for the name of a loaded image, once the node has it; None for other images.
    resolve_image: Callable[[str], Awaitable[str | None]] | None = None
    #: Chooses the image that a container runs, whether pulled or loaded. None if the runtime uses no images.
    image_pins: ImagePins | None = None
    #: Called before a container is removed, and its log with it.
    save_log: Callable[[core_pb2.Pod, ObservedContainer], Awaitable[None]] | None = None
    #: Called with each observation of a pod.
    on_observed: Callable[[ObservedPod], None] = lambda _: None
    #: Returns the foreign containers on the folders of the pod with this uid, or None if they are unknown.
    foreign_containers: Callable[[str], Sequence[ForeignContainer] | None] = lambda _: None
    #: Returns why a new pod must not start yet, or None. It gets the seconds that the pod has waited.
    admit: Callable[[core_pb2.Pod, float], Waiting | None] = lambda *_: None
