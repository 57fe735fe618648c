"""Refuses the images whose architecture the node cannot run.

Docker pulls an image that exists for only one architecture on any machine. Its containers would then end with
`exec format error`. But an image may also name the wrong architecture, as cross-compiled ones often do, or an
emulator may be hidden from this process. So an image is refused only if a node of another platform could take
its pods. In a cluster with one platform, it gets its try, as under Docker. An update is checked there too,
because that try would cost the pods that run.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.core_pb2 import ContainerStatus, Node
from h9s.api.details import Fault
from h9s.api.images.loaded_images import platform_of
from h9s.api.workloads import pods
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.images.pinned import PinnedImages, digest_of
from h9s.kubelet.images.platforms import can_run
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import Image, ImagePullError
from h9s.syntax.image_names import parse_reference

#: A container that has run for this long has an image that the node can run, whatever the image says.
PROOF_SECONDS = 10.0
#: The start of a container must not wait long for the apiservers.
_LIST_SECONDS = 5.0


class RunnableImages:
    """Decides whether one node can run an image. Its coroutines raise RuntimeFailureError."""

    def __init__(self, context: NodeContext, images: PinnedImages) -> None:
        self._client, self._desired, self._clock = context.client, context.desired, context.clock
        self._images, self._puller = images, images.puller
        #: The ids of the images of other architectures that have passed `require` the last time.
        self._passed: set[str] = set()
        #: The ids of the images of other architectures that are known to work here.
        self._working: set[str] = set()

    def is_known_to_run(self, image: Image) -> bool:
        """Return whether the image is for this node, or has passed `require`."""
        return self._can_run([image.platform]) or image.id in self._passed

    async def require(self, name: str, image: Image, logins: Sequence[Login]) -> None:
        """Raise ImagePullError with the fault WrongPlatform if the node cannot run the image that has this
        name. The error has another fault if its registry or the cluster leaves that open."""
        if self._can_run([image.platform]) or image.id in self._working:
            return
        if self._runs_in_a_pod(image):
            self._working.add(image.id)
        elif await self._has_other_platforms():
            self._passed.discard(image.id)
            # The index in the registry knows better than an image that names the wrong architecture.
            if not self._can_run(await self._ask_registry(name, image, logins)):
                raise self._refusal(name, [image.platform])
            self._working.add(image.id)
        self._passed.add(image.id)

    async def require_for_update(self, name: str, image: Image, logins: Sequence[Login]) -> None:
        """Do the same as `require`, but also in a cluster with one platform."""
        await self.require(name, image, logins)
        if self._can_run([image.platform]) or image.id in self._working:
            return
        if await self._is_usual_here([image.platform]):
            return
        if not self._can_run(await self._ask_registry(name, image, logins)):
            raise self._refusal(name, [image.platform])

    async def require_any(self, name: str, platforms: Sequence[str]) -> None:
        """Raise ImagePullError unless the node can run an image for one of these platforms."""
        if not self._can_run(platforms) and not await self._is_usual_here(platforms):
            raise self._refusal(name, platforms)

    def _can_run(self, platforms: Sequence[str]) -> bool:
        return any(can_run(self._images.platform, each) for each in platforms)

    def _runs_in_a_pod(self, image: Image) -> bool:
        """Return whether a ready pod has been running the image for some time."""
        latest_start = self._clock.wall() - PROOF_SECONDS
        return any(
            each.image_id == image.id and 0 < each.state.running.started_at.seconds <= latest_start
            for each in self._containers_of_ready_pods()
        )

    async def _is_usual_here(self, platforms: Sequence[str]) -> bool:
        """Return whether the cluster has one platform, and a ready pod's image names one of these. Then an
        emulator is hidden, or the user's builds always name the wrong architecture."""
        for image_id in sorted({each.image_id for each in self._containers_of_ready_pods()} - {""}):
            found = await self._puller.find(image_id)
            if found is not None and found.platform in platforms:
                return not await self._has_other_platforms()
        return False

    def _containers_of_ready_pods(self) -> list[ContainerStatus]:
        ready = [pod for pod in map(self._desired.get, self._desired.uids()) if pod and pods.is_ready(pod)]
        return [each for pod in ready for each in pod.status.container_statuses]

    async def _has_other_platforms(self) -> bool:
        try:
            async with time_limit(_LIST_SECONDS):
                nodes = (await self._client.list(Node)).items
        except (H9sError, TimeoutError) as error:
            raise ImagePullError("ErrImagePull", "the cluster's nodes cannot be listed") from error
        known = [node for node in nodes if node.status.node_info.architecture]
        return any(platform_of(node) != self._images.platform for node in known)

    async def _ask_registry(self, name: str, image: Image, logins: Sequence[Login]) -> Sequence[str]:
        """Return the platforms of the image's index, or none if no registry has the image."""
        digest = digest_of(image, name)
        if not digest:
            return ()
        try:
            return await self._puller.platforms_in_registry(f"{parse_reference(name)[1]}@{digest}", logins)
        except ImagePullError as error:
            # With containerd's image store, an image that was built here has a digest too.
            if error.fault in (Fault.IMAGE_NOT_FOUND, Fault.PULL_DENIED):
                return ()
            raise

    def _refusal(self, name: str, platforms: Sequence[str]) -> ImagePullError:
        message = f"image {name} is built for {', '.join(platforms)}, and the node is {self._images.platform}"
        return ImagePullError("ErrImagePull", message, Fault.WRONG_PLATFORM)
