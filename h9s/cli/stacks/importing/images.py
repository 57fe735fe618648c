"""Sees to it that each service runs the very image that its container has run, on whichever node.

- An image that its registry hands out to anybody keeps its name. An ImagePin tells the nodes its digest, so a
  tag that has moved since does not count, and `stack pull` still finds a newer image.
- Any other image is loaded into the cluster under a name of the stack's own. It was built or tagged on this
  machine, needs a login that only this machine has, or is gone from its registry.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from h9s._pb.core_pb2 import Pod
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.images_pb2 import LoadedImage
from h9s.api.images import image_pins
from h9s.api.kinds import ApiObject
from h9s.api.objects import new_controller_ref
from h9s.api.stacks.stack_names import object_name
from h9s.cli.resources.images import load_and_wait, wait_and_report
from h9s.cli.stacks.building import content_tag
from h9s.cli.stacks.importing.engine import Engine
from h9s.client import operations
from h9s.client.images import name_images
from h9s.compose.project import Model
from h9s.stacks.images import image_prefix, imported_mark, present_images
from h9s.stacks.members import Stack, Workload, plain_name
from h9s.syntax.image_names import parse_reference, short_name

if TYPE_CHECKING:
    from h9s.client.client import Client

_UNCHANGED = "The old containers still run"


@dataclass(frozen=True)
class ServiceImage:
    """The image that a service has run, and how the cluster gets it."""

    service: str
    #: The answer of `docker image inspect`.
    inspected: Mapping[str, Any]
    #: The name that replaces the one in the files, or "" if that stays.
    name: str
    #: The digest under which its registry has it, or "" if it is loaded.
    digest: str

    @property
    def id(self) -> str:
        return str(self.inspected["Id"])


async def choose_image(
    engine: Engine, stack: Stack, name: str, service: Model, inspected: Mapping[str, Any]
) -> ServiceImage:
    """Decide how the cluster gets the image of the service `name`. This asks the image's registry."""
    own_name = f"{image_prefix(stack)}{plain_name(name)}:{content_tag(inspected)}"
    if "build" in service:
        # This is the name that the next deploy gives an unchanged build.
        return ServiceImage(name, inspected, own_name, "")
    written = service["image"]
    if service.get("pull_policy") != "never":
        for reference in _references(written, inspected):
            if await engine.is_public(reference):
                digest = reference.partition("@")[2]
                # A pod with this policy follows its tag, whatever a pin says.
                follows_tag = service.get("pull_policy") == "always" and "@" not in written
                return ServiceImage(name, inspected, f"{written}@{digest}" if follows_tag else "", digest)
    return ServiceImage(name, inspected, own_name + imported_mark(written), "")


def _references(written: str, inspected: Mapping[str, Any]) -> list[str]:
    """Return the names with a digest under which the image was pulled from the repository of `written`."""
    return [each for each in inspected.get("RepoDigests") or () if _repository(each) == _repository(written)]


def _repository(image: str) -> str:
    return short_name(parse_reference(image)[1])


class ImageLoader:
    """Loads images into the cluster. One that several services use is uploaded once."""

    def __init__(self, client: Client, engine: Engine) -> None:
        self._client, self._engine = client, engine
        self._uploaded: dict[str, LoadedImage] = {}

    async def load(self, stack: Stack, images: Iterable[ServiceImage]) -> None:
        """Hand those of a stack's images to the nodes that they cannot pull. Raises H9sError."""
        to_load = [each for each in images if not each.digest]
        present = await present_images(self._client, stack) if to_load else {}
        for image in to_load:
            if image.name in present:
                loaded = present[image.name]
                await wait_and_report(self._client, [loaded], quiet=True, outlook=_UNCHANGED)
            elif image.id in self._uploaded:
                spec = copy.deepcopy(self._uploaded[image.id].spec)
                spec.image = image.name
                [loaded] = await name_images(self._client, [spec])
                await wait_and_report(self._client, [loaded], quiet=False, outlook=_UNCHANGED)
            else:
                [loaded] = await load_and_wait(
                    self._client,
                    partial(self._engine.saved_image, image.id),
                    source=f"the image of {image.service}",
                    name=image.name,
                    outlook=_UNCHANGED,
                )
            self._uploaded[image.id] = loaded


async def write_pins(client: Client, objects: Sequence[ApiObject], images: Sequence[ServiceImage]) -> None:
    """Write the pins for these converted objects, before they are deployed."""
    for workload in objects:
        if not isinstance(workload, Workload):
            continue
        pin = first_pin(workload, images)
        earlier, _ = await client.look_up(ImagePin, pin.metadata.name, pin.metadata.namespace)
        if earlier is not None:
            await client.commit([operations.delete(earlier)])
        if pin.spec.images:
            await client.create(pin)


def first_pin(workload: Workload, images: Sequence[ServiceImage]) -> ImagePin:
    """Return a pin from which the workload's first pods inherit their images, as they do after a restore."""
    pod = Pod(metadata=workload.spec.template.metadata, spec=workload.spec.template.spec)
    pod.metadata.namespace = workload.metadata.namespace
    pod.metadata.owner_references.append(new_controller_ref(workload))
    pin = image_pins.new_pin(pod)
    pin.spec.restored = True
    by_container = {object_name(each.service): each for each in images if each.digest}
    for container in image_pins.containers(pod):
        image = by_container.get(container.name)
        if image is None or image_pins.entry_of(pin, container) is not None:
            continue
        entry = pin.spec.images.add(image=container.image, pull_policy=container.image_pull_policy)
        entry.digest, entry.size_bytes = image.digest, image.inspected["Size"]
        entry.platforms.add(
            platform=f"{image.inspected['Os']}/{image.inspected['Architecture']}", id=image.id
        )
    return pin
