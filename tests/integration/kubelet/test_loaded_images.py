"""Loading images, from howbectl's code through an apiserver to the image parts of several howbelets. All run
in this process and speak gRPC; the engines are in memory."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, aclosing
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import core_pb2
from h9s._pb.images_pb2 import LoadedImage
from h9s.api.images.loaded_images import object_name
from h9s.apiserver.nodes.node_monitor import NodeMonitor
from h9s.cli.resources.images import load_and_wait
from h9s.client import Client
from h9s.client import images as client_images
from h9s.config import ClientConfig
from h9s.errors import CommandError, ForbiddenError, OverloadedError, RefusedError
from h9s.kubelet.images import fetch
from h9s.kubelet.images.loaded_images import LoadedImages
from h9s.kubelet.images.store import RESERVE_BYTES, ArchiveStore
from h9s.kubelet.runtime.interface import ImagePullError
from h9s.kubelet.server import images as images_server
from h9s.kubelet.server.server import serve
from tests.builders.images import Image, docker_archive, sha256, tar
from tests.integration.apiserver.serving import CA, CLOCK, PATIENT, Serving, serving
from tests.integration.ports import free_ports
from tests.memory_engine import MemoryEngine
from tests.waiting import TIMEOUT_SECONDS, until

ONE = Image(layers=[tar({"file": bytes(200_000)})])
TWO = replace(ONE, command=["two"])


class Node:
    def __init__(self, name: str, apiserver: Serving, admin: Client, folder: Path) -> None:
        self.name, self.folder, self._admin = name, folder, admin
        self.engine = MemoryEngine()
        self.free_bytes = 2 * RESERVE_BYTES
        own = pki.issue(
            CA, common_name=name, organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
        )
        self._config = ClientConfig((apiserver.address,), CA.certificate, own.certificate, own.key)
        self._running = AsyncExitStack()

    async def start(self, architecture: str = "amd64", *, has_engine: bool = True) -> None:
        self.client = await self._running.enter_async_context(
            Client(self._config, clock=CLOCK, rng=random.Random(), retry=PATIENT)
        )
        store = ArchiveStore(self.folder, clock=CLOCK, free_bytes=lambda _: self.free_bytes)
        engine = self.engine if has_engine else None
        self.images = LoadedImages(
            self.client, store, engine, node_name=self.name, away_seconds=scaled(60), on_loaded=Mock()
        )
        service = images_server.ImagesServer(store, on_upload=self.images.uploaded, is_secure=True)
        port = free_ports(1)[0]
        server = await serve(
            Mock(), Mock(), address=f"127.0.0.1:{port}", config=lambda: self._config, others=[service.add_to]
        )
        self._running.push_async_callback(server.stop, 0)
        task = asyncio.create_task(self.images.run(f"linux/{architecture}"))
        self._running.push_async_callback(asyncio.wait, [task])
        self._running.callback(task.cancel)
        node = core_pb2.Node()
        node.metadata.name = self.name
        node = (await self.client.look_up(core_pb2.Node, self.name))[0] or await self.client.create(node)
        node.ClearField("status")
        node.status.conditions.add(type="Ready", status="True")
        node.status.addresses.add(type="InternalIP", address="127.0.0.1")
        node.status.daemon_endpoints.kubelet_endpoint.port = port
        node.status.node_info.operating_system, node.status.node_info.architecture = "linux", architecture
        await self._admin.update_status(node)

    async def stop(self) -> None:
        await self._running.aclose()

    def files(self) -> list[str]:
        return sorted(each.suffix for each in self.folder.glob("*") if each.stem != "engine")


class Cluster:
    def __init__(self, apiserver: Serving, admin: Client, folder: Path) -> None:
        self.admin = admin
        self.nodes = [Node(name, apiserver, admin, folder / name) for name in ("n1", "n2", "n3")]

    async def start(self, count: int = 3) -> list[Node]:
        for node in self.nodes[:count]:
            await node.start()
        return self.nodes

    async def lose(self, node: Node) -> None:
        await node.stop()
        stored = await self.admin.get(core_pb2.Node, node.name)
        stored.status.ClearField("conditions")
        await self.admin.update_status(stored)

    async def load(
        self, *images: Image, midway: Callable[[], Awaitable[Any]] | None = None, **options: Any
    ) -> None:
        archive = docker_archive(*images)

        async def read() -> AsyncGenerator[bytes, None]:
            yield archive[:100_000]
            if midway is not None:
                await midway()
            yield archive[100_000:]

        await load_and_wait(self.admin, read, source="shop.tar", **{"timeout": TIMEOUT_SECONDS, **options})


@pytest.fixture
async def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Cluster]:
    monkeypatch.setattr(client_images, "_POLL_SECONDS", 0.01)
    monkeypatch.setattr(fetch, "_PAUSE_SECONDS", 0.01)
    # The tests say which nodes are ready.
    monkeypatch.setattr(NodeMonitor, "run", lambda _: asyncio.Event().wait())
    async with serving() as apiserver, apiserver.client() as admin:
        made = Cluster(apiserver, admin, tmp_path)
        try:
            yield made
        finally:
            for node in made.nodes:
                await node.stop()


async def test_an_image_is_loaded_replaced_and_removed_everywhere(cluster: Cluster, capsys):
    nodes = await cluster.start()
    await cluster.load(replace(ONE, names=["shop:1", "shop:latest"]))
    assert capsys.readouterr().out == "shop:1 loaded on 3 nodes\nshop:latest loaded on 3 nodes\n"
    assert [(node.files(), node.engine.loads) for node in nodes] == 3 * [([".tar"], 1)]
    await cluster.load(TWO)
    for node in nodes:
        assert node.engine.names == {"shop:1": TWO.id, "shop:latest": ONE.id}
        assert node.images.engine_ids() == {ONE.id, TWO.id}
        found = [await node.images.resolve(name) for name in ("docker.io/library/shop", "shop:1", "shop:2")]
        assert found == [ONE.id, TWO.id, None]
    await client_images.remove_images(cluster.admin, ["shop", "shop:1"])
    await until(lambda: not any(node.files() or node.engine.ids for node in nodes))


async def test_a_node_that_was_away_catches_up_and_its_pods_wait(cluster: Cluster, capsys):
    first, _, away = await cluster.start()
    await cluster.load(replace(ONE, names=["old:1"]))
    await cluster.lose(away)
    await client_images.remove_images(cluster.admin, ["old:1"])
    await cluster.load(TWO)
    assert "shop:1 will be loaded later on nodes that are not ready now: n3" in capsys.readouterr().err
    await cluster.lose(first)
    await away.start()
    assert await away.images.resolve("shop:1") == TWO.id
    await until(lambda: away.engine.names == {"shop:1": TWO.id} and away.files() == [".tar"])


async def test_a_restart_writes_nothing_and_a_pruned_image_comes_back(cluster: Cluster):
    node, *_ = await cluster.start(1)
    await cluster.load(ONE)
    before = await cluster.admin.get(LoadedImage, object_name("shop:1"))
    await node.stop()
    await node.start()
    assert await node.images.resolve("shop:1") == ONE.id
    assert await cluster.admin.get(LoadedImage, object_name("shop:1")) == before
    await node.engine.untag("shop:1")
    assert await node.images.resolve("shop:1") == ONE.id
    assert node.engine.loads == 2


async def test_the_machine_that_has_built_an_image_keeps_it(cluster: Cluster):
    node, *_ = await cluster.start(1)
    node.engine.ids, node.engine.names = {ONE.id}, {"shop:1": ONE.id}
    await cluster.load(ONE)
    await client_images.remove_images(cluster.admin, ["shop:1"])
    await until(lambda: not node.images.engine_ids())
    assert (node.engine.names, node.engine.loads) == ({"shop:1": ONE.id}, 0)


async def test_an_upload_outlasts_one_of_its_nodes(cluster: Cluster):
    first, *others = await cluster.start()
    await cluster.load(ONE, midway=lambda: cluster.lose(first))
    assert [node.engine.names for node in others] == 2 * [{"shop:1": ONE.id}]


async def test_a_broken_upload_is_repeated_if_the_archive_can_be_read_again(cluster: Cluster, monkeypatch):
    node, *_ = await cluster.start(1)
    calls, upload_image = [], cluster.admin.upload_image

    async def recorded() -> Any:
        calls.append(await upload_image())
        return calls[-1]

    async def break_the_first_two() -> None:
        if len(calls) <= 2:
            calls[-1].cancel()

    monkeypatch.setattr(cluster.admin, "upload_image", recorded)
    with pytest.raises(CommandError, match=r"apiserver was lost .* Nothing was loaded"):
        await cluster.load(ONE, midway=break_the_first_two, can_repeat=False)
    await cluster.load(ONE, midway=break_the_first_two)
    assert (len(calls), node.engine.names) == (3, {"shop:1": ONE.id})


async def test_an_interrupted_upload_leaves_nothing(cluster: Cluster):
    nodes = await cluster.start()
    loading = asyncio.create_task(cluster.load(ONE, midway=asyncio.Event().wait))
    await until(lambda: [node.files() for node in nodes] == [[".partial"], [".partial"], []])
    loading.cancel()
    await asyncio.wait([loading])
    await until(lambda: not any(node.files() for node in nodes))
    assert not (await cluster.admin.list(LoadedImage)).items


async def test_nodes_that_fail_are_named_and_try_again_with_the_next_load(cluster: Cluster):
    full, refusing, _ = await cluster.start()
    full.free_bytes, refusing.engine.refusal = 0, "no space left on device"
    with pytest.raises(CommandError, match=r"not on n1: its disk is too full.*not on n2: no space left"):
        await cluster.load(ONE)
    with pytest.raises(ImagePullError, match="shop:1 is not on this node: no space left"):
        await refusing.images.resolve("shop:1")
    full.free_bytes, refusing.engine.refusal = 2 * RESERVE_BYTES, ""
    await cluster.load(ONE)


async def test_refusals(cluster: Cluster):
    with pytest.raises(RefusedError, match="no node is ready"):
        await cluster.load(ONE)
    node, other, _ = await cluster.start(2)
    await cluster.lose(other)
    with pytest.raises(CommandError, match=r"cannot load shop\.tar: shop:1 is for linux/arm64"):
        await cluster.load(replace(ONE, architecture="arm64"))
    with pytest.raises(CommandError, match="no second node has shop:1"):
        await cluster.load(ONE)
    node.free_bytes = 0
    with pytest.raises(RefusedError, match=r"no node accepted the archive\. n1: its disk is too full"):
        await cluster.load(TWO)
    image = await cluster.admin.get(LoadedImage, object_name("shop:1"))
    image.status.nodes.add(name="n2", state="Loaded")
    with pytest.raises(ForbiddenError, match="what other nodes report"):
        await node.client.update_status(image)


async def test_nodes_that_cannot_run_an_image_keep_its_archive(cluster: Cluster, capsys):
    _, arm, plain = await cluster.start(1)
    await arm.start("arm64")
    await plain.start(has_engine=False)
    await cluster.load(ONE)
    printed = capsys.readouterr()
    assert printed.out == "shop:1 loaded on 1 node\n"
    assert "n2: the image is for linux/amd64, and the node is linux/arm64" in printed.err
    assert "n3: its runtime has no images" in printed.err
    assert arm.files() == plain.files() == [".tar"]
    with pytest.raises(ImagePullError, match="is for linux/amd64"):
        await arm.images.resolve("shop:1")


async def test_a_node_serves_one_other_at_a_time(cluster: Cluster, monkeypatch):
    holder, other, _ = await cluster.start(2)
    await cluster.load(ONE)
    digest = sha256(docker_archive(ONE))

    async def endless(_: object) -> AsyncGenerator[bytes, None]:
        yield b"first"
        await asyncio.Event().wait()

    monkeypatch.setattr(images_server, "steps_in_thread", endless)
    async with aclosing(fetch.download(other.client, holder.name, digest, 0)) as first:
        assert await anext(first) == b"first"
        with pytest.raises(OverloadedError):
            await anext(fetch.download(other.client, holder.name, digest, 0))
