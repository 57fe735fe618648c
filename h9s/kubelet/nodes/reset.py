"""Removes all pods of a node without the control plane, before the node is removed from its cluster."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress

from h9s.clock import Clock
from h9s.kubelet.containers.run_options import VolumeError
from h9s.kubelet.runtime.interface import GoneError, Runtime
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.volumes.volume_manager import VolumeManager

logger = logging.getLogger(__name__)

_POLL_SECONDS = 0.05


async def remove_all_pods(runtime: Runtime, *, clock: Clock, longest_grace: float) -> int:
    """Stop and remove every pod that the runtime has of this node. Return how many there were.

    Containers get their own grace period, but no more than `longest_grace` seconds. Raises
    RuntimeFailureError.
    """
    everything = await runtime.observe_all()
    await asyncio.gather(*(_remove(runtime, pod, clock, longest_grace) for pod in everything.values()))
    # Observe once more, which makes the runtime drop what it has kept for the removed pods.
    await runtime.observe_all()
    return len(everything)


async def remove_all_volumes(volumes: VolumeManager) -> None:
    """Remove the directories that pods had on this node. Raises VolumeError if one cannot be removed."""
    for uid in volumes.uids():
        if not await volumes.remove(uid):
            raise VolumeError(f"the volumes of pod {uid} cannot be removed; see the log")


async def _remove(runtime: Runtime, pod: ObservedPod, clock: Clock, longest_grace: float) -> None:
    logger.info("removing pod %s", pod.identity)
    for container in pod.running:
        with suppress(GoneError):
            await runtime.terminate_container(container.id)
    graces = [min(container.grace_seconds, longest_grace) for container in pod.running]
    deadline = clock.monotonic() + max(graces, default=0.0)
    # This polls, because some runtimes only notice changes when asked.
    while clock.monotonic() < deadline and (await runtime.observe(pod.identity.uid)).running:  # noqa: ASYNC110
        await asyncio.sleep(_POLL_SECONDS)
    for container in pod.containers:
        await runtime.remove_container(container.id)
    for sandbox in pod.sandboxes:
        await runtime.remove_sandbox(sandbox.id)
