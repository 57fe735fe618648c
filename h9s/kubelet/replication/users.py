"""What happens to the pods of a volume that is frozen or deposed."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from h9s.kubelet.context import NodeContext
from h9s.kubelet.pods.claim_holds import ClaimKey, Hold
from h9s.kubelet.pods.pod_worker import PodWorker
from h9s.kubelet.runtime import GoneError


class VolumeUsers:
    """Pods are named by their uids."""

    def __init__(self, context: NodeContext, workers: Mapping[str, PodWorker]) -> None:
        self._runtime, self._desired, self._workers = context.runtime, context.desired, workers
        #: Workers read this.
        self.holds: dict[ClaimKey, Hold] = {}

    def endpoints(self, uids: Collection[str]) -> list[str]:
        """The addresses of these pods; for one in the host's network, the ports that it declares."""
        found = []
        for uid in uids:
            if (pod := self._desired.get(uid)) is not None and pod.spec.host_network:
                found += [str(port.container_port) for each in pod.spec.containers for port in each.ports]
            elif uid in self._workers:
                found += [sandbox.address for sandbox in self._workers[uid].observed.sandboxes]
        return found

    def hold(self, claims: Collection[ClaimKey]) -> None:
        """From now on, exactly the pods of these claims are not probed: no restart would help them."""
        if changed := self.holds.keys() ^ claims:
            self.holds.clear()
            self.holds.update(dict.fromkeys(claims, Hold.FROZEN))
            for worker in self._workers.values():
                if changed & worker.claims:
                    worker.wake()

    def retry(self, uid: str) -> None:
        """A volume that the pod waits for has changed."""
        if uid in self._workers:
            self._workers[uid].references_changed()

    async def kill(self, uids: Collection[str]) -> None:
        """On return, no process of these pods runs another instruction. A thaw completes writes that only the
        deposed copy has, and nobody may confirm them. Raises RuntimeFailureError."""
        ids = [each.id for uid in uids for each in (await self._runtime.observe(uid)).running]
        if self._runtime.name == "docker":
            # The engine signals only the first process, and waits for its end, which waits for the thaw.
            await asyncio.to_thread(kill_control_groups, ids)
            return
        for container_id in ids:
            with suppress(GoneError):
                await self._runtime.kill_container(container_id)


def kill_control_groups(names: Collection[str], proc: Path = Path("/proc")) -> None:
    """Send SIGKILL to every process whose control group has one of these in its path."""
    seen: set[str] = set()
    has_killed = bool(names)
    # Again, for the children that were born meanwhile.
    while has_killed:
        has_killed = False
        for pid in set(filter(str.isdigit, os.listdir(proc))) - seen:
            seen.add(pid)
            with suppress(FileNotFoundError, ProcessLookupError):
                groups = (proc / pid / "cgroup").read_text(errors="replace")
                if any(name in groups for name in names):
                    has_killed = True
                    os.kill(int(pid), signal.SIGKILL)
