"""Adds up the CPU time of whole pods, since most pods have no cgroup of their own that would count it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.runtime.stats import ContainerStats


class PodCpuCounters:
    """Counters of the CPU time of whole pods, which never fall.

    A sum of the running containers would fall when one of them ends. Prometheus would take that for a counter
    reset, and count all the time of the remaining containers as new usage. So the last value of each ended
    container stays in the sum.
    """

    def __init__(self) -> None:
        #: By pod uid: the time of removed containers, and that of the others by id.
        self._pods: dict[str, tuple[int, dict[str, int]]] = {}

    def update(self, pods: Iterable[ObservedPod], stats: Mapping[str, ContainerStats]) -> dict[str, int]:
        """Take a new measurement, and return the nanoseconds by pod uid. `pods` must be all that there are.
        `stats` is by container id."""
        earlier, self._pods = self._pods, {}
        for pod in pods:
            removed, before = earlier.get(pod.identity.uid, (0, {}))
            current = {
                run.id: max(before.get(run.id, 0), stats[run.id].cpu_nanos if run.id in stats else 0)
                for run in pod.containers
            }
            removed += sum(nanos for container_id, nanos in before.items() if container_id not in current)
            self._pods[pod.identity.uid] = (removed, current)
        return {uid: removed + sum(current.values()) for uid, (removed, current) in self._pods.items()}
