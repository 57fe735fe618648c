"""The sockets through which this node's containers read the Docker view.

Each socket has a `ViewFollower`, which gets the view from the apiservers and saves it on disk. The files of
both are removed with the volumes of their pods.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from pathlib import Path
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Container, Pod
from h9s.api.stacks.docker_view import DOCKER_SOCKET
from h9s.api.workloads import pods
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import H9sError
from h9s.kubelet.containers.annotated import value_of
from h9s.kubelet.containers.run_options import ContainerConfigError, VolumeError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.docker_view import socket_file
from h9s.kubelet.runtime.configs import Mount
from h9s.kubelet.volumes.volume_manager import VolumeManager

if TYPE_CHECKING:
    from h9s.kubelet.docker_view.follower import ViewFollower

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 10.0


class DockerSockets:
    """The Docker sockets of this node's containers. Call `resume` before any other method. The modules that
    serve a socket are imported only on nodes that have one."""

    def __init__(self, context: NodeContext, volumes: VolumeManager) -> None:
        self._context, self._volumes = context, volumes
        #: By the uid of the pod and the name of the container.
        self._tasks: dict[tuple[str, str], asyncio.Task[None]] = {}

    async def resume(self, group: asyncio.TaskGroup) -> None:
        """Serve the containers that an earlier howbelet has started. All sockets end with `group`."""
        self._group, desired = group, self._context.desired
        for pod in filter(None, map(desired.get, list(desired.uids()))):
            for container in (it for it in pods.all_containers(pod) if value_of(pod, it, DOCKER_SOCKET)):
                try:
                    folder = self._folder(pod, container)
                    if (folder / socket_file.NAME).exists():
                        follower = self._follower(pod, container, folder)
                        await follower.restore()
                        self._serve(
                            pod, container, await asyncio.to_thread(socket_file.take_over, folder), follower
                        )
                except OSError as error:
                    text = f"its docker.sock does not answer until the pod is replaced: {error}"
                    self._context.recorder.record(pod, "Warning", VolumeError.event_reason, text)

    async def mounts(self, pod: Pod, container: Container) -> tuple[Mount, ...]:
        """Serve a container that is about to be created, if it asks for a socket. The container must not
        start without a view, so the call fails if none can be had. Raises VolumeError,
        ContainerConfigError."""
        if not (target := value_of(pod, container, DOCKER_SOCKET)):
            return ()
        if not target.startswith("/"):
            raise ContainerConfigError(
                f"annotation {DOCKER_SOCKET}: expected a path such as /var/run/docker.sock"
            )
        if not self._volumes.may_mount:
            raise VolumeError(f"{target}: the howbelet needs root to serve a docker.sock")
        await self.release(pod.metadata.uid, container.name)
        try:
            folder = self._folder(pod, container)
            follower = self._follower(pod, container, folder)
            # Use the view that is saved on disk. If there is none, ask an apiserver.
            if not await follower.restore():
                await follower.update()
            self._serve(pod, container, await asyncio.to_thread(socket_file.create, folder), follower)
        except (OSError, H9sError) as error:
            raise VolumeError(f"{target}: {error}") from error
        return (
            Mount(str(folder / socket_file.NAME), target, read_only=True, propagation="rslave", is_ours=True),
        )

    async def release(self, uid: str, container: str = "") -> None:
        """Stop serving one container of a pod, or all of them if `container` is ""."""
        for key in [each for each in self._tasks if each[0] == uid and container in ("", each[1])]:
            await cancel_and_wait(self._tasks.pop(key))

    def _folder(self, pod: Pod, container: Container) -> Path:
        return self._volumes.file(pod.metadata.uid, f"docker-socket-{container.name}")

    def _follower(self, pod: Pod, container: Container, folder: Path) -> ViewFollower:
        from h9s.kubelet.docker_view.follower import ViewFollower

        return ViewFollower(self._context, pod, container.name, folder.with_suffix(".view-v1"))

    def _serve(self, pod: Pod, container: Container, listener: socket.socket, follower: ViewFollower) -> None:
        from h9s.kubelet.docker_view.server import serve

        async def run() -> None:
            while True:
                try:
                    await follower.identify_reader()
                    # The saved view may be outdated, so try to update it before serving it.
                    await follower.confirm()
                    async with asyncio.TaskGroup() as both:
                        both.create_task(serve(listener, follower.api))
                        both.create_task(follower.run())
                except* Exception as errors:
                    # An error in one pod's socket must not stop the howbelet.
                    logger.exception("the docker.sock of pod %s has failed", pod.metadata.name)
                    text = f"its docker.sock has failed, and starts again: {errors.exceptions[0]}"
                    self._context.recorder.record(pod, "Warning", VolumeError.event_reason, text)
                await asyncio.sleep(_RETRY_SECONDS)

        task = self._group.create_task(run(), name="docker.sock")
        task.add_done_callback(lambda _: listener.close())
        self._tasks[pod.metadata.uid, container.name] = task
