"""What happens to the pods of a volume that is frozen or deposed.

A volume is *frozen* while DRBD holds back all its I/O. To *depose* a copy is to kill its pods and make all
its I/O fail.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress

from h9s._pb import core_pb2
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.context import NodeContext
from h9s.kubelet.pod_workers.pod_worker import PodWorker
from h9s.kubelet.pods.claim_holds import ClaimKey, Hold
from h9s.kubelet.runtime.interface import GoneError, RuntimeUnavailableError
from h9s.kubelet.runtime.observed import ObservedPod, PodIdentity
from h9s.kubelet.status.outage_status import last_seen

#: How long to wait for the engine's list of a pod's containers.
_OBSERVE_SECONDS = 1.0


class VolumeUsers:
    """Acts on the pods that use replicated volumes. Pods are named by their uids."""

    def __init__(self, context: NodeContext, workers: Mapping[str, PodWorker]) -> None:
        self._runtime, self._desired, self._workers = context.runtime, context.desired, workers
        #: The claims that are held. The worker of a pod that uses one starts no container.
        self.holds: dict[ClaimKey, Hold] = {}

    def endpoints(self, uids: Collection[str]) -> list[str]:
        """Return the addresses of these pods, and for one in the host's network the ports that it
        declares."""
        found = []
        for uid in uids:
            if (pod := self._desired.get(uid)) is not None and pod.spec.host_network:
                found += [str(port.container_port) for each in pod.spec.containers for port in each.ports]
            elif uid in self._workers:
                found += [sandbox.address for sandbox in self._workers[uid].observed.sandboxes]
        return found

    def hold(self, claims: Collection[ClaimKey]) -> None:
        """Hold exactly these claims from now on. Their pods are not probed, because no restart would help
        them."""
        if changed := self.holds.keys() ^ claims:
            self.holds.clear()
            self.holds.update(dict.fromkeys(claims, Hold.FROZEN))
            for worker in self._workers.values():
                if changed & worker.claims:
                    worker.wake()

    def retry(self, uid: str) -> None:
        """Have a pod try again at once, because a volume that it waits for has changed."""
        if uid in self._workers:
            self._workers[uid].references_changed()

    async def kill(self, uids: Collection[str]) -> None:
        """Kill the pods. On return, no process of these pods runs another instruction. That matters because
        the following thaw completes writes that only the deposed copy has, and no pod may report those as
        stored. Raises RuntimeFailureError."""
        for uid in uids:
            if (engine := self._runtime.engine) is not None:
                # `stop` signals all processes itself. Docker would signal only the first one and wait for it
                # to end, which it cannot do before the thaw.
                await engine.stop(uid, await self._container_ids(uid), kill=True)
                continue
            for run in (await self._runtime.observe(uid)).running:
                with suppress(GoneError):
                    await self._runtime.kill_container(run.id)

    async def _container_ids(self, uid: str) -> set[str]:
        """Return the ids of the pod's running containers, as far as they are known: the engine may be
        away."""
        observed = (
            self._workers[uid].observed if uid in self._workers else ObservedPod(PodIdentity(uid, "", ""))
        )
        with suppress(TimeoutError, RuntimeUnavailableError):
            async with time_limit(_OBSERVE_SECONDS):
                observed = await self._runtime.observe(uid)
        return {run.id for run in last_seen(self._desired.get(uid) or core_pb2.Pod(), observed).running}
