"""Refuses the images whose architecture the node cannot run.

Docker pulls an image that exists for only one architecture on any machine. Its containers would then end with
`exec format error`.
"""

from __future__ import annotations

from collections.abc import Sequence

from h9s.api.details import Fault
from h9s.api.workloads import pods
from h9s.kubelet.context import NodeContext
from h9s.kubelet.images.pinned import PinnedImages, digest_of
from h9s.kubelet.images.platforms import can_run
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import Image, ImagePullError
from h9s.syntax.image_names import parse_reference

#: A container that has run for this long has an image that the node can run, whatever the image says.
PROOF_SECONDS = 10.0


class RunnableImages:
    """Decides whether one node can run an image. Its coroutines raise RuntimeFailureError."""

    def __init__(self, context: NodeContext, images: PinnedImages) -> None:
        self._desired, self._clock = context.desired, context.clock
        self._images, self._puller = images, images.puller
        #: The platforms of other architectures of which an image has been seen to work here.
        self._proven: set[str] = set()
        #: By the id of an image of another architecture: the platforms that its registry offers it for.
        self._offered: dict[str, Sequence[str]] = {}

    def is_known_to_run(self, image: Image) -> bool:
        """Return whether the image passes `require` without any request."""
        return self._can_run([image.platform, *self._offered.get(image.id, ())])

    async def require(self, name: str, image: Image, logins: Sequence[Login]) -> None:
        """Raise ImagePullError with the fault WrongPlatform if the node cannot run the image that has this
        name. The error has another fault if its registry leaves that open."""
        if self.is_known_to_run(image) or await self._is_proven([image.platform]):
            return
        # Images that were cross-compiled often name the architecture of the machine that has built them. The
        # index in their registry knows better.
        if image.id not in self._offered:
            self._offered[image.id] = await self._ask_registry(name, image, logins)
        if not self.is_known_to_run(image):
            raise self._refusal(name, [image.platform])

    async def require_any(self, name: str, platforms: Sequence[str]) -> None:
        """Raise ImagePullError unless the node can run an image for one of these platforms."""
        if not self._can_run(platforms) and not await self._is_proven(platforms):
            raise self._refusal(name, platforms)

    def _can_run(self, platforms: Sequence[str]) -> bool:
        return any(each in self._proven or can_run(self._images.platform, each) for each in platforms)

    async def _is_proven(self, platforms: Sequence[str]) -> bool:
        """Return whether a ready pod has been running an image for one of these platforms. An emulator may be
        hidden from this process."""
        ready = [pod for pod in map(self._desired.get, self._desired.uids()) if pod and pods.is_ready(pod)]
        statuses = (each for pod in ready for each in pod.status.container_statuses if each.image_id)
        latest_start = self._clock.wall() - PROOF_SECONDS
        ids = {
            each.image_id for each in statuses if 0 < each.state.running.started_at.seconds <= latest_start
        }
        for image_id in sorted(ids):
            found = await self._puller.find(image_id)
            # An image that only names the wrong architecture proves nothing.
            if found is not None and found.platform in platforms and not self.is_known_to_run(found):
                self._proven.add(found.platform)
        return not self._proven.isdisjoint(platforms)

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
