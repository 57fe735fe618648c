"""Gets the images of a pod that does not exist yet, or only checks that they could be had."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from h9s._pb.core_pb2 import Container, Pod
from h9s.api.details import Fault
from h9s.api.images.image_checks import Question
from h9s.api.images.image_pins import NEVER
from h9s.kubelet.images.garbage_collection import ImageGarbageCollector
from h9s.kubelet.images.pinned import PinnedImages
from h9s.kubelet.images.pins import ImagePins
from h9s.kubelet.images.runnable import RunnableImages
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import Image, ImagePullError, Runtime


class NextImages(Protocol):
    """The images of future pods. Its coroutines raise H9sError if such a pod could not start."""

    async def get(self, pod: Pod, container: Container, logins: Sequence[Login]) -> Image:
        """Return the image that the container would start with, and download it if need be."""
        ...

    async def check(self, question: Question, logins: Sequence[Login]) -> None:
        """Check that the image is here or in its registry, without downloading it."""
        ...

    def progress(self, image: str) -> tuple[int, int]:
        """Return how many bytes of the image have been downloaded, and how many are expected."""
        ...


class NextPrograms:
    """The `NextImages` of a runtime without images, which only has to know a program for each name."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    async def get(self, pod: Pod, container: Container, logins: Sequence[Login]) -> Image:
        del pod
        found = await self._runtime.ensure_image(
            container.image, container.image_pull_policy, has_command=bool(container.command), logins=logins
        )
        # The warning of such a runtime is about the pod, and not about a pull.
        return Image(found.id)

    async def check(self, question: Question, logins: Sequence[Login]) -> None:
        await self._runtime.ensure_image(
            question.image, question.pull_policy, has_command=question.has_command, logins=logins
        )

    def progress(self, image: str) -> tuple[int, int]:
        del image
        return 0, 0


class NextEngineImages:
    """The `NextImages` of a container engine."""

    def __init__(
        self,
        images: PinnedImages,
        runnable: RunnableImages,
        pins: ImagePins,
        collector: ImageGarbageCollector,
    ) -> None:
        self._runnable = runnable
        self._images, self._puller = images, images.puller
        self._pins, self._collector = pins, collector

    async def get(self, pod: Pod, container: Container, logins: Sequence[Login]) -> Image:
        image = await self._pins.get_ahead(pod, container, logins)
        await self._runnable.require_for_update(container.image, image, logins)
        if not await self._collector.has_room_to_start():
            message = f"image {container.image} cannot be started: the disk of the node's images is full"
            raise ImagePullError("ErrImagePull", message, Fault.NO_ROOM)
        return image

    async def check(self, question: Question, logins: Sequence[Login]) -> None:
        name = question.image
        found = await self._images.loaded(name) or await self._puller.find(name)
        if found is not None:
            await self._runnable.require_for_update(name, found, logins)
        elif question.pull_policy == NEVER:
            message = f"image {name} is not on this machine, and imagePullPolicy is Never"
            raise ImagePullError("ErrImageNeverPull", message)
        elif platforms := await self._puller.platforms_in_registry(name, logins):
            await self._runnable.require_any(name, platforms)

    def progress(self, image: str) -> tuple[int, int]:
        return self._puller.progress(image)
