"""Carries out `stack_volumes.BROWSE` and `READ`: runs `file_reader` on what a helper pod has mounted.

A helper pod serves one such call. The node deletes it afterwards, because a caller that was killed or has
lost its rights cannot.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager

from h9s._pb.core_pb2 import Pod
from h9s.api.workloads import pods
from h9s.client.client import Client
from h9s.concurrency.tasks import cancel_and_wait, uninterrupted
from h9s.errors import H9sError, InvalidError, NotFoundError, OverloadedError
from h9s.kubelet.pods.desired_pods import DesiredPods
from h9s.kubelet.runtime.interface import ExecSession
from h9s.kubelet.volumes import file_reader
from h9s.kubelet.volumes.volume_manager import VolumeManager

logger = logging.getLogger(__name__)

#: How many readers may run on a node. They are not within the limits of any pod.
_MAX_READERS = 8
_POD_CHECK_SECONDS = 0.5


class FileReads:
    """The readers of one node."""

    def __init__(
        self,
        client: Client,
        desired: DesiredPods,
        volumes: VolumeManager,
        start_script: Callable[[Sequence[str]], Awaitable[ExecSession]],
    ) -> None:
        """`start_script` runs a Python file with its arguments on this machine."""
        self._start_script = start_script
        self._client = client
        self._desired = desired
        self._volumes = volumes
        self._readers = 0

    @asynccontextmanager
    async def session(self, pod: Pod, arguments: Sequence[str]) -> AsyncIterator[ExecSession]:
        """Yield the reader of the helper pod's volume, and delete the pod after the block. The caller closes
        the session. Raises OverloadedError and InvalidError."""
        if self._readers >= _MAX_READERS:
            node = pod.spec.node_name
            raise OverloadedError(f"node {node} is reading {_MAX_READERS} volumes already: try again later")
        volume = self._volumes.mounted_by_helper(pod.metadata.uid)
        if not volume:
            raise InvalidError(f"the node has restarted since pod {pod.metadata.name!r} began: try again")
        self._readers += 1
        try:
            reader = await self._start_script([file_reader.__file__, volume, *arguments])
            guard = asyncio.create_task(self._end_with_pod(reader, pod.metadata.uid))
            try:
                yield reader
            finally:
                await cancel_and_wait(guard)
        finally:
            self._readers -= 1
            await uninterrupted(self._delete(pod))

    async def _end_with_pod(self, reader: ExecSession, uid: str) -> None:
        """Kill the reader when its pod ends. Its open files would keep the volume from being unmounted."""
        while (pod := self._desired.get(uid)) is not None and pods.is_active(pod):  # noqa: ASYNC110
            await asyncio.sleep(_POD_CHECK_SECONDS)
        await reader.kill()

    async def _delete(self, pod: Pod) -> None:
        name, namespace = pod.metadata.name, pod.metadata.namespace
        try:
            await self._client.delete(Pod, name, namespace, uid=pod.metadata.uid, grace_period_seconds=0)
        except NotFoundError:
            logger.debug("the caller has deleted helper pod %s/%s already", namespace, name)
        except H9sError as error:
            logger.warning("helper pod %s/%s cannot be deleted: %s", namespace, name, error.message)
