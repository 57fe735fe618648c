"""Loads the built images of a stack into the cluster.

The tag of an image is a hash of its content. So a changed build changes the pod template, and an unchanged
build does not.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

from h9s._pb.cluster_pb2 import ResourceAccess
from h9s._pb.core_pb2 import Node
from h9s.api.images.loaded_images import holders, ready_nodes
from h9s.cli.resources.images import load_and_wait
from h9s.cli.stacks.building import BuiltImage, saved_image
from h9s.errors import CommandError
from h9s.stacks.images import built_images
from h9s.stacks.members import Stack

if TYPE_CHECKING:
    from h9s.client.client import Client


async def require_permission_to_load(client: Client, service: str) -> None:
    """Raise CommandError before a long build if its result could not be handed out."""
    verbs = ("get", "list", "create")
    needed = [ResourceAccess(verb=verb, group="h9s.io", resource="loadedimages") for verb in verbs]
    review = await client.review_self([*needed, ResourceAccess(verb="list", resource="nodes")])
    if denial := next(filter(None, review.denials), ""):
        raise CommandError(
            f"service {service} has `build`, and you may not load images: {denial}. Without that, give it an"
            " `image` and add --no-build"
        )


async def missing_images(client: Client, stack: Stack, built: Iterable[BuiltImage]) -> list[BuiltImage]:
    """Return the built images that no ready node has. The cluster may list them all the same, as after a
    restore."""
    listed = await built_images(client, stack)
    ready = {node.metadata.name for node in ready_nodes((await client.list(Node)).items)}
    present = {name for name, image in listed.items() if ready.intersection(holders(image))}
    return [image for image in built if image.name not in present]


async def load_images(client: Client, images: Iterable[BuiltImage], *, quiet: bool) -> None:
    """Hand images to all nodes."""
    for image in images:
        source = f"the image of {image.service}"
        await load_and_wait(
            client,
            partial(saved_image, image),
            source=source,
            name=image.name,
            quiet=quiet,
            outlook="The stack is unchanged",
        )
