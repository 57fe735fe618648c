"""Finds the image that an entry of an ImagePin stands for in the engine, or gets it.

An *entry* (a PinnedImage) records which image a name such as `postgres:16` stands for in one revision of a
workload. The name may mean another image by now, so images are returned with `by_id`, to be run by their id.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

from h9s._pb.core_pb2 import Container
from h9s._pb.image_pins_pb2 import PinnedImage
from h9s.api.details import Fault
from h9s.api.images.image_pins import NEVER
from h9s.kubelet.containers.pull_credentials import matching
from h9s.kubelet.images.garbage_policy import usual_name
from h9s.kubelet.images.loaded_images import LoadedImages
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import Image, ImagePullError
from h9s.syntax.image_names import parse_reference


class ImagePuller(Protocol):
    """The images of a runtime. Its coroutines raise RuntimeFailureError, or ImagePullError if a pull
    fails."""

    async def find(self, image: str) -> Image | None:
        """Return the image with this name or id, if it is here."""
        ...

    async def ensure(
        self, image: str, pull_policy: str, logins: Sequence[Login] = (), *, fallback: Image | None = None
    ) -> Image:
        """Return the image as `Runtime.ensure_image` does. If the registry is down, return `fallback` without
        a long wait."""
        ...

    async def pull(self, image: str, logins: Sequence[Login]) -> Image:
        """Pull and return the image that the name stands for in its registry now."""
        ...

    async def platforms_in_registry(self, image: str, logins: Sequence[Login]) -> list[str]:
        """Return the platforms for which the registry has the image, as far as it tells. Nothing is
        downloaded."""
        ...

    def progress(self, image: str) -> tuple[int, int]:
        """Return the downloaded and the expected bytes of a pull in progress, or zeros."""
        ...


def digest_of(image: Image, name: str) -> str:
    """Return the digest under which the registry in `name` has the image, or "" if it is not from there."""
    repository, _, given = usual_name(name).partition("@")
    prefix = f"{repository if given else repository.rpartition(':')[0]}@"
    names = [usual_name(each) for each in image.digests]
    candidates = [given]
    candidates += [each.removeprefix(prefix) for each in names if each.startswith(prefix)]
    if image.id_is_digest:
        candidates.append(image.id)
    return next((each for each in candidates if each.startswith("sha256:")), "")


class PinnedImages:
    """Finds and provides the images that the entries of ImagePins stand for. Its coroutines raise
    RuntimeFailureError."""

    def __init__(self, puller: ImagePuller, loaded: LoadedImages) -> None:
        self.puller, self._loaded = puller, loaded

    @property
    def platform(self) -> str:
        """The node's platform, such as `linux/amd64`."""
        return self._loaded.platform

    async def loaded(self, name: str) -> Image | None:
        """Return the LoadedImage of this name, if there is one. Waits while the node fetches it."""
        found = await self._loaded.resolve(name)
        # With the policy Never, `ensure` only looks the image up, and notes that it is used.
        return None if found is None else replace(await self.puller.ensure(found, NEVER), by_id=True)

    def describe(self, container: Container, image: Image) -> PinnedImage:
        """Return the entry for a container that has this image."""
        entry = PinnedImage(image=container.image, pull_policy=container.image_pull_policy)
        entry.size_bytes = image.size_bytes
        entry.platforms.add(platform=self.platform, id=image.id, content=image.content)
        if platforms := self._loaded.platforms(container.image, image.id):
            entry.loaded = True
            for each in platforms:
                if each.id != image.id:
                    entry.platforms.add(platform=each.platform, id=each.id)
        else:
            entry.digest = digest_of(image, container.image)
        return entry

    async def find(self, entry: PinnedImage) -> Image | None:
        """Return the entry's image, if it is here."""
        names = [each.id for each in entry.platforms if each.platform == self.platform]
        if entry.digest:
            names.append(_by_digest(entry))
        for name in names:
            if found := await self.puller.find(name):
                return replace(found, by_id=True)
        return self._if_same(await self.puller.find(entry.image), entry)

    async def provide(self, entry: PinnedImage, logins: Sequence[Login]) -> Image:
        """Return the entry's image, which is pulled if it is not here. Raises ImagePullError.

        The fault is PinnedImageGone only if it is known that no registry has the image, because the remedy
        for that gives the pod's data to another version.
        """
        found = await self.find(entry) or self._if_same(await self.loaded(entry.image), entry)
        if found is not None:
            return replace(await self.puller.ensure(found.id, NEVER), by_id=True)
        # Messages show `sha256:` and the first 12 digits.
        version = (entry.digest or entry.platforms[0].id)[:19]
        missing_version = (
            f"this revision runs {entry.image} as it was ({version}), and this node does not have that "
            "version"
        )
        if entry.pull_policy == NEVER:
            raise ImagePullError("ErrImageNeverPull", f"{missing_version}, and imagePullPolicy is Never")
        if entry.digest:
            try:
                return replace(
                    await self.puller.ensure(_by_digest(entry), "IfNotPresent", logins), by_id=True
                )
            except ImagePullError as error:
                fault = Fault.PINNED_IMAGE_GONE if error.fault == Fault.IMAGE_NOT_FOUND else error.fault
                raise ImagePullError(
                    error.waiting_reason, f"{missing_version}: {error.message}", fault
                ) from error
        problem = ImagePullError(
            "ErrImagePull", f"{missing_version}, which did not come from a registry", Fault.PINNED_IMAGE_GONE
        )
        try:
            # The entry has no digest. But the node that wrote it may have got the image from an archive
            # although a registry has it too, so a pull by name is worth a try.
            found = None if entry.loaded else await self.puller.ensure(entry.image, "IfNotPresent", logins)
        except ImagePullError as error:
            # Registries deny strangers a repository that they do not have.
            is_denied_to_stranger = error.fault == Fault.PULL_DENIED and not matching(entry.image, logins)
            if error.fault == Fault.IMAGE_NOT_FOUND or is_denied_to_stranger:
                raise problem from error
            raise ImagePullError(
                "ErrImagePull", f"{problem.message}: {error.message}", error.fault
            ) from error
        if found := self._if_same(found, entry):
            return found
        raise problem

    def _if_same(self, image: Image | None, entry: PinnedImage) -> Image | None:
        """Return the image if it is the entry's, or else None. The checksums in `content` are compared too,
        because engines with containerd's image store have other ids for the same images."""
        if image is None:
            return None
        identifiers = {
            image.id,
            image.content,
            *(each.id for each in self._loaded.platforms(entry.image, image.id)),
        }
        own = (each for each in entry.platforms if each.platform == self.platform)
        is_same = any(
            each.id in identifiers or (each.content and each.content in identifiers) for each in own
        )
        return replace(image, by_id=True) if is_same else None


def _by_digest(entry: PinnedImage) -> str:
    return f"{parse_reference(entry.image)[1]}@{entry.digest}"
