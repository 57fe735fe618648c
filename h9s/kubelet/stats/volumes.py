"""Measures the file systems behind the claims of running pods, for `local`, `hostPath` and replicated
volumes."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.volumes.replication import is_replicated
from h9s.api.workloads.pods import container_statuses
from h9s.client.client import Client
from h9s.errors import H9sError
from h9s.kubelet.kernel import counters
from h9s.kubelet.replication.files import CopyFiles
from h9s.kubelet.stats.model import ClaimedVolume
from h9s.kubelet.volumes.claims import claim_name

logger = logging.getLogger(__name__)

#: How long a scrape waits for the apiservers and the disks, in seconds.
_TIMEOUT = 2.0


def _pod_key(pod: core_pb2.Pod) -> tuple[str, ...]:
    """Return the key under which the paths of a pod's volumes are cached: its uid and its containers' ids.

    The uid alone is not enough, because a restore or a move gives a claim another volume while the pod may
    stay. Its containers are replaced then, so the key changes.
    """
    return (pod.metadata.uid, *(each.container_id for each in container_statuses(pod.status)))


class VolumeMeter:
    """Measures the volumes of claims. At most one measurement runs, so a file system that hangs takes one
    thread and fails no scrape."""

    def __init__(self, client: Client, copies: CopyFiles | None = None) -> None:
        self._copies = copies
        self._client = client
        #: The paths of volumes, by `_pod_key` and claim name. A path is "" for a kind that is not measured.
        self._paths: dict[tuple[tuple[str, ...], str], str] = {}
        self._measuring: asyncio.Task[dict[str, list[ClaimedVolume]]] | None = None

    async def measure(self, pods: Sequence[core_pb2.Pod]) -> dict[str, list[ClaimedVolume]]:
        """Return the volumes by pod uid, or none if they cannot be measured in time."""
        if self._measuring is None or self._measuring.done():
            self._measuring = asyncio.create_task(self._measure(pods), name="volume stats")
        done, _ = await asyncio.wait([self._measuring], timeout=_TIMEOUT)
        return done.pop().result() if done else {}

    async def _measure(self, pods: Sequence[core_pb2.Pod]) -> dict[str, list[ClaimedVolume]]:
        found: dict[str, list[ClaimedVolume]] = {}
        pod_keys = set(map(_pod_key, pods))
        self._paths = {key: path for key, path in self._paths.items() if key[0] in pod_keys}
        for pod in pods:
            for volume in pod.spec.volumes:
                claim = claim_name(pod, volume)
                path = await self._path(pod, claim) if claim else ""
                if path and (file_system := await asyncio.to_thread(counters.file_system, path)) is not None:
                    found.setdefault(pod.metadata.uid, []).append(
                        ClaimedVolume(volume.name, claim, file_system)
                    )
        return found

    async def _path(self, pod: core_pb2.Pod, name: str) -> str:
        key = (_pod_key(pod), name)
        if key not in self._paths:
            try:
                claim = await self._client.get(
                    volumes_pb2.PersistentVolumeClaim, name, namespace=pod.metadata.namespace
                )
                if not claim.spec.volume_name:
                    return ""
                volume = await self._client.get(volumes_pb2.PersistentVolume, claim.spec.volume_name)
            except H9sError as error:
                logger.warning("cannot measure claim %s/%s: %s", pod.metadata.namespace, name, error.message)
                return ""
            self._paths[key] = volume.spec.local.path or volume.spec.host_path.path
            if self._copies is not None and is_replicated(volume):
                self._paths[key] = str(self._copies.mount_point(volume.metadata.name))
        return self._paths[key]
