"""Pods and loaded images, in a whole howbelet on virtual time."""

import json
from pathlib import Path

from h9s._pb.images_pb2 import LoadedImage
from h9s.api.images.loaded_images import object_name
from h9s.syntax.image_names import short_name
from tests.builders.images import Image
from tests.memory_engine import MemoryEngine
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.virtual_node import Node
from tests.unit.kubelet.world import assigned_pod

REFERENCE = assigned_pod().spec.containers[0].image
NAME, ID = short_name(REFERENCE), Image().id


def node_with_image(folder: Path) -> Node:
    """Its engine has the image from an earlier run, and no registry has."""
    node, engine = Node(folder), MemoryEngine()
    engine.ids, engine.names = {ID}, {NAME: ID}
    node.runtime.image_loader = engine
    node.runtime.missing_images.add(REFERENCE)
    (folder / "images").mkdir()
    (folder / "images" / f"{ID[7:]}.tar").touch()
    (folder / "images/engine.json").write_text(json.dumps({NAME: {"id": ID, "engine_id": ID, "tag": NAME}}))
    return node


def load(node: Node, platform: str) -> None:
    image = LoadedImage()
    image.metadata.name, image.metadata.generation = object_name(NAME), node.api.objects.revision + 1
    image.spec.image, image.spec.archive = NAME, ID
    image.spec.platforms.add(platform=platform, id=ID)
    node.api.objects.put(image)
    node.api.notify()


@virtual
async def test_a_pod_says_why_it_waits_and_starts_as_soon_as_its_image_is_loaded(tmp_path):
    node = node_with_image(tmp_path)
    load(node, "linux/s390x")
    async with node:
        node.put(assigned_pod())
        await until(lambda: "the image is for linux/s390x" in str(node.pod("web")))
        load(node, "linux/amd64")
        await until(lambda: node.phase("web") == "Running", seconds=2)
