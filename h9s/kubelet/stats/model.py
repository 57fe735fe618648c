"""One measurement of a node and its pods. None always means that a figure is not known."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from h9s.kubelet.kernel.counters import FileSystem, Interface
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.runtime.stats import ContainerStats


class ClaimedVolume(NamedTuple):
    """The file system behind a pod's claim."""

    name: str
    claim: str
    file_system: FileSystem


@dataclass(frozen=True)
class NodeStats:
    """The whole machine, and the pods of one node. Times are seconds since 1970."""

    name: str
    at: float
    booted_at: float
    cpu_cores: float
    memory_capacity_bytes: int
    cpu_nanos: int
    working_set_bytes: int
    #: The interface of the default route.
    interface: Interface | None = None
    #: The file system of the howbelet's data.
    file_system: FileSystem | None = None
    pods: tuple[ObservedPod, ...] = ()
    #: By container id.
    containers: Mapping[str, ContainerStats] = field(default_factory=dict)
    #: By pod uid; includes containers that have ended.
    pod_cpu_nanos: Mapping[str, int] = field(default_factory=dict)
    #: By pod uid; only of pods with a network of their own.
    pod_interfaces: Mapping[str, tuple[Interface, ...]] = field(default_factory=dict)
