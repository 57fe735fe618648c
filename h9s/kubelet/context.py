"""What the parts of one howbelet share, and how they record events."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from h9s._pb import core_pb2, meta_pb2
from h9s.api.details import NO_DETAILS, Details
from h9s.client.client import Client
from h9s.client.events import EventRecorder, EventSeverity
from h9s.clock import Clock
from h9s.kubelet.pods.desired_pods import DesiredPods
from h9s.kubelet.runtime.interface import Runtime
from h9s.kubelet.settings.howbelet import HowbeletSettings


class PodEventRecorder(Protocol):
    """Records events; implemented by `h9s.client.events.EventRecorder`."""

    def record(
        self,
        obj: core_pb2.Pod,
        type: EventSeverity,  # noqa: A002
        reason: str,
        message: str,
        details: Details = NO_DETAILS,
    ) -> None:
        """Record an event for the pod."""
        ...


@dataclass(frozen=True)
class NodeContext:
    """The client, runtime, settings and pods of one howbelet. A part that needs several of these gets all of
    them."""

    client: Client
    runtime: Runtime
    clock: Clock
    data_dir: Path
    settings: HowbeletSettings
    recorder: EventRecorder
    desired: DesiredPods

    @property
    def node(self) -> core_pb2.Node:
        """The node as events name it."""
        return core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=self.settings.node_name))
