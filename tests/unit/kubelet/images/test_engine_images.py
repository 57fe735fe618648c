"""Loaded images in an engine that its user, and other nodes, use too."""

from collections.abc import AsyncIterable, AsyncIterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, MagicMock

import pytest

from h9s.api.images.loaded_images import fallback_tag
from h9s.kubelet.docker.image_loader import DockerImageLoader
from h9s.kubelet.images.engine_images import EngineImages
from h9s.kubelet.runtime.interface import RuntimeFailureError
from tests.builders.images import Image, docker_archive, sha256
from tests.memory_engine import MemoryEngine

NAME = "shop:1"
ONE = Image()
TWO = replace(ONE, command=["two"])
OWN = sha256(b"what the user has built")


class ContainerdEngine(MemoryEngine):
    """An image's id is that of a manifest, so a loaded image never has the id of the one that was saved."""

    async def load(self, archive: AsyncIterable[bytes]) -> str:
        self.ids.remove(config := await super().load(archive))
        self.ids.add(image_id := sha256(config.encode()))
        return image_id


def build(engine: MemoryEngine, image_id: str = OWN) -> None:
    engine.ids.add(image_id)
    engine.names[NAME] = image_id


async def load(node: EngineImages, image: Image, folder: Path) -> None:
    (folder / "shop.tar").write_bytes(docker_archive(image))
    await node.load(NAME, image.id, folder / "shop.tar")
    assert await node.has(NAME, image.id)


@pytest.mark.parametrize("kind", [MemoryEngine, ContainerdEngine])
async def test_an_image_that_has_the_name_already_keeps_it(tmp_path, kind):
    build(engine := kind())
    node = EngineImages(engine, tmp_path / "engine.json")
    for image in (ONE, TWO):
        await load(node, image, tmp_path)
        loaded = await node.find(NAME, image.id)
        assert (engine.names, engine.ids) == ({NAME: OWN, fallback_tag(NAME): loaded}, {OWN, loaded})
    await node.remove(NAME)
    assert (engine.names, engine.ids) == ({NAME: OWN}, {OWN})


async def test_a_newer_build_keeps_the_name_when_a_pruned_image_is_loaded_again(tmp_path):
    node = EngineImages(engine := MemoryEngine(), tmp_path / "engine.json")
    await load(node, ONE, tmp_path)
    build(engine)
    await engine.remove_if_unused(ONE.id)
    await load(node, ONE, tmp_path)
    await node.remove(NAME)
    assert (engine.names, engine.ids) == ({NAME: OWN}, {OWN})


async def test_a_node_that_has_lost_its_records_still_removes_the_fallback_tag(tmp_path):
    build(engine := MemoryEngine())
    await load(EngineImages(engine, tmp_path / "lost.json"), ONE, tmp_path)
    await load(node := EngineImages(engine, tmp_path / "engine.json"), ONE, tmp_path)
    await node.remove(NAME)
    assert (engine.names, engine.ids) == ({NAME: OWN}, {OWN})


async def test_earlier_builds_stay_when_they_are_replaced(tmp_path):
    node = EngineImages(engine := MemoryEngine(), tmp_path / "engine.json")
    for image in (ONE, TWO):
        build(engine, image.id)
        await load(node, image, tmp_path)
    await load(node, ONE, tmp_path)
    await node.remove(NAME)
    assert (engine.names, engine.ids, engine.loads) == ({NAME: TWO.id}, {ONE.id, TWO.id}, 0)


async def test_nodes_that_share_an_engine_leave_nothing_in_it(tmp_path):
    engine = MemoryEngine()
    nodes = [EngineImages(engine, tmp_path / name) for name in ("n1", "n2")]
    for image in (ONE, TWO, ONE):
        for node in nodes:
            await load(node, image, tmp_path)
        assert (engine.names[NAME], engine.ids) == (image.id, {image.id})
        nodes.reverse()
    for node in nodes:
        await node.remove(NAME)
    assert (engine.names, engine.ids) == ({}, set())


async def test_an_image_that_containerd_cannot_unpack_is_not_loaded():
    async def lines() -> AsyncIterator[dict[str, str]]:
        yield {"stream": f"Loaded image ID: {OWN}\n"}
        yield {"stream": f"Error unpacking image {OWN}: no space left on device\n"}

    client = MagicMock(call=AsyncMock(return_value={"Id": OWN, "RepoTags": []}))
    client.stream.return_value.__aenter__.return_value.json_lines = lines
    with pytest.raises(RuntimeFailureError, match=r"cannot unpack it: no space left on device$"):
        await DockerImageLoader(client).load(MagicMock())
    client.call.assert_awaited_with("remove_image", "DELETE", f"/images/{OWN}")


@pytest.mark.parametrize("kind", [MemoryEngine, ContainerdEngine])
async def test_an_image_that_a_revision_needs_stays_when_its_name_is_loaded_again(tmp_path, kind):
    node = EngineImages(engine := kind(), tmp_path / "engine.json")
    await load(node, ONE, tmp_path)
    old = await node.find(NAME, ONE.id)
    (archive := tmp_path / "two.tar").write_bytes(docker_archive(TWO))
    await node.load(NAME, TWO.id, archive, keep_old=True)
    new = await node.find(NAME, TWO.id)
    assert (engine.names, engine.ids) == ({NAME: new}, {old, new})
