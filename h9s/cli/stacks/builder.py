"""Builds the images of a stack, and loads them into the cluster.

The tag of an image is a hash of its content. So a changed build changes the pod template, and an unchanged
build does not.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from h9s._pb.cluster_pb2 import ResourceAccess
from h9s.cli.resources.images import load_and_wait
from h9s.cli.stacks.building import BuiltImage, build_image, saved_image
from h9s.errors import CommandError
from h9s.stacks.images import present_images
from h9s.stacks.members import Stack

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.compose import Build


class DockerBuilder:
    """The `Builder` of a deploy on a machine with Docker."""

    def __init__(self, client: Client, stack: Stack, *, quiet: bool) -> None:
        self._client, self._stack, self._quiet = client, stack, quiet
        self._built: list[BuiltImage] = []

    async def require_permission(self, builds: Sequence[Build]) -> None:
        """Raise CommandError before a long build if its result could not be handed out."""
        verbs = ("get", "list", "create")
        needed = [ResourceAccess(verb=verb, group="h9s.io", resource="loadedimages") for verb in verbs]
        review = await self._client.review_self([*needed, ResourceAccess(verb="list", resource="nodes")])
        if denial := next(filter(None, review.denials), ""):
            raise CommandError(
                f"service {builds[0].service} has `build`, and you may not load images: {denial}. Without"
                " that, give it an `image` and add --no-build"
            )

    async def build(self, builds: Sequence[Build]) -> dict[str, str]:
        """Build the images, and return their names in the cluster by service."""
        self._built = [await build_image(each, self._stack, quiet=self._quiet) for each in builds]
        return {image.service: image.name for image in self._built}

    async def load(self) -> None:
        """Hand the built images that no ready node has to all nodes."""
        present = await present_images(self._client, self._stack) if self._built else {}
        for image in self._built:
            if image.name in present:
                continue
            await load_and_wait(
                self._client,
                partial(saved_image, image),
                source=f"the image of {image.service}",
                name=image.name,
                quiet=self._quiet,
                outlook="The stack is unchanged",
            )
