"""The images that were built or imported for a stack, and loaded into the cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.images_pb2 import LoadedImage
from h9s.api.images.loaded_images import holders, ready_nodes
from h9s.api.stacks.stack_names import BUILT_PREFIX, digest
from h9s.api.workloads.pods import all_containers
from h9s.client.images import remove_images
from h9s.errors import ForbiddenError
from h9s.stacks.members import Stack, plain_name
from h9s.syntax.image_names import short_name

if TYPE_CHECKING:
    from h9s.client.client import Client


def image_prefix(stack: Stack) -> str:
    """Return how the names of a stack's built images begin. No registry outside is ever asked for them."""
    return f"{BUILT_PREFIX}{stack.namespace}/{plain_name(stack.name)}/"


def imported_mark(written: str) -> str:
    """Return how the name of an imported image ends, if it stands for this image of a Compose file."""
    return f"-imported-{digest(short_name(written))}"


async def built_images(client: Client, stack: Stack) -> dict[str, LoadedImage]:
    """Return the stack's images that the cluster lists, by their names."""
    try:
        loaded = (await client.list(LoadedImage)).items
    except ForbiddenError:  # such a user has built none
        return {}
    return {each.spec.image: each for each in loaded if each.spec.image.startswith(image_prefix(stack))}


async def present_images(client: Client, stack: Stack) -> dict[str, LoadedImage]:
    """Return those of `built_images` that a ready node has. After a restore, the cluster lists others too."""
    listed = await built_images(client, stack)
    ready = {node.metadata.name for node in ready_nodes((await client.list(Node)).items)}
    return {name: image for name, image in listed.items() if ready.intersection(holders(image))}


async def remove_unused_images(
    client: Client, stack: Stack, in_use: Iterable[Pod], warn: Callable[[str], None]
) -> None:
    """Remove the stack's built images that none of these pods runs."""
    needed = {container.image for pod in in_use for container in all_containers(pod)}
    unused = sorted((await built_images(client, stack)).keys() - needed)
    if unused:
        try:
            await remove_images(client, unused)
        except ForbiddenError:
            warn(f"these images stay, since you may not remove them: {', '.join(unused)}")
