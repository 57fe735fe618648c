"""The names under which the container that reads a socket looks for itself in the view."""

from __future__ import annotations

from h9s._pb.core_pb2 import Pod
from h9s.api.workloads import pods
from h9s.kubelet.containers import etc_files
from h9s.kubelet.context import NodeContext


class Reader:
    """The container that reads a socket.

    Programs such as caddy-docker-proxy inspect their own container to learn their networks. They take its id
    from their control group, from the path of a mount, which names the pod's sandbox, or from their host
    name. The view has ids of its own, because it also shows other machines.
    """

    def __init__(self, context: NodeContext, pod: Pod, container: str) -> None:
        self._context, self._pod = context, pod
        self.pod_uid, self.container = pod.metadata.uid, container
        self._sandbox_ids: list[str] = []

    async def find_sandbox(self) -> None:
        """Ask the runtime for the pod's sandbox. Raises RuntimeFailureError."""
        observed = await self._context.runtime.observe(self.pod_uid)
        self._sandbox_ids = [each.id for each in observed.sandboxes]

    def is_called(self, name: str) -> bool:
        """Return whether this is the container's host name, or the runtime's id of it or of its sandbox."""
        pod = self._context.desired.get(self.pod_uid) or self._pod
        own = [each for each in pods.container_statuses(pod.status) if each.name == self.container]
        # A status has an id in the form `docker://ID`.
        container_ids = [each.container_id.partition("://")[2] for each in own]
        return bool(name) and name in (etc_files.hostname(pod), *self._sandbox_ids, *container_ids)
