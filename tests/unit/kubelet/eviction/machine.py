"""A node in memory whose memory and disk a test can fill."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from h9s._pb import core_pb2
from h9s.kubelet.eviction.decisions import Level, Reading
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.runtime.interface import ContainerSample
from h9s.kubelet.settings.eviction import GI, MI, Signal
from tests.unit.client.virtual import until
from tests.unit.kubelet.virtual_node import Node
from tests.unit.kubelet.world import assigned_pod


class Machine(Node):
    """Has 1 GiB of memory and 20 of disk for pods and `foreign` files."""

    def __init__(self, tmp_path: Path) -> None:
        super().__init__(tmp_path)
        self.foreign = self.foreign_memory = 0
        self.read_gauges = self._read

    def _read(self) -> Reading:
        memory = sum(
            self.runtime.samples[run].memory_bytes for run in self.running() & {*self.runtime.samples}
        )
        disk = sum(use.bytes for run, use in self.runtime.disk.items() if self.has(run.split("-")[1]))
        return Reading(
            {
                Signal.MEMORY: Level(GI, GI - memory - self.foreign_memory, 100 * MI),
                Signal.NODE_BYTES: Level(20 * GI, 20 * GI - disk - self.foreign, 2 * GI),
            },
            pods_memory=memory,
        )

    def has(self, name: str) -> bool:
        return not self.runtime.everything(name).is_empty

    async def run(self, name: str, *, memory: int = 0, disk: int = 0, limit: str = "", **spec: Any) -> None:
        pod = assigned_pod(uid=name, name=name, **spec)
        pod.spec.containers[0].resources.limits.update({"ephemeral-storage": limit} if limit else {})
        self.put(pod)
        await until(lambda: self.phase(name) == "Running", seconds=3)
        self.runtime.samples[f"main-{name}-0"] = ContainerSample(0, memory)
        self.runtime.disk[f"main-{name}-0"] = DiskUse(disk, 1)

    def status(self, name: str) -> core_pb2.PodStatus:
        pod = self.pod(name)
        assert pod is not None
        return pod.status

    def pressure(self) -> list[str]:
        return [each.type for each in self.node().status.conditions if each.status == "True"]

    def events(self, reason: str) -> list[str]:
        stored = (each.value.value for key, each in self.api.objects.objects.items() if key[1] == "Event")
        return [each.message for each in map(core_pb2.Event.FromString, stored) if each.reason == reason]
