"""Measures what pods use of memory, disk and pids."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from h9s._pb import core_pb2
from h9s.kubelet.eviction.decisions import PodDisk
from h9s.kubelet.runtime.interface import Runtime
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.settings.eviction import Signal
from h9s.kubelet.volumes.empty_dirs import EmptyDirs


class PodMeter:
    """Measures the pods of a node. It counts only what is removed with a pod, never its claims or host paths.
    Its methods raise RuntimeFailureError."""

    def __init__(self, runtime: Runtime, empty_dirs: EmptyDirs) -> None:
        self._runtime = runtime
        self._empty_dirs = empty_dirs

    async def amounts(
        self, signal: Signal, pods: Sequence[tuple[core_pb2.Pod, ObservedPod]], *, is_one_disk: bool
    ) -> list[int]:
        """Return what each pod uses of the signal's resource."""
        if signal not in (Signal.MEMORY, Signal.PIDS):
            return [(await self.disk(*each)).amount(signal, is_one_disk=is_one_disk) for each in pods]
        stats = await self._runtime.stats([run.id for _, observed in pods for run in observed.running])
        by_pod = [[stats[run.id] for run in observed.running if run.id in stats] for _, observed in pods]
        if signal is Signal.PIDS:
            return [sum(one.threads or 0 for one in found) for found in by_pod]
        # A tmpfs counts for the container that wrote it, but outlasts that container.
        return [
            max(sum(one.working_set_bytes for one in found), self._empty_dirs.memory_use(pod))
            for (pod, _), found in zip(pods, by_pod, strict=True)
        ]

    async def disk(self, pod: core_pb2.Pod, observed: ObservedPod) -> PodDisk:
        """Return what the pod has on disk."""
        runs = await self._runtime.disk_use(observed)
        newest = {run.name: run.id for run in sorted(observed.containers, key=lambda run: run.attempt)}
        # The empty key has what the runtime keeps for the pod as a whole.
        containers = {name: runs[run] for name, run in {**newest, "": ""}.items() if run in runs}
        return PodDisk(containers, await asyncio.to_thread(self._empty_dirs.disk_use, pod), (*runs.values(),))
