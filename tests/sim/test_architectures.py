"""An image that lacks a node's architecture keeps pods and standbys off that node, in simulated clusters."""

from __future__ import annotations

import asyncio
import gzip
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.image_pins_pb2 import StandbyImageSet
from h9s._pb.images_pb2 import LoadedImage
from h9s.api.details import Fault
from h9s.api.images import loaded_images, unfit_images
from h9s.api.images.image_checks import Answer
from h9s.api.workloads import pods
from h9s.diagnosis.pods import of_pod
from h9s.diagnosis.reading import Reader
from h9s.stacks.updating.images import check_images
from h9s.stacks.updating.refusals import UpdateRefusedError
from tests.sim.engines import IMAGE, digest
from tests.sim.image_clusters import NodesWithEngines, app, next_image, pull, service, update_of
from tests.sim.image_clusters import play as play
from tests.sim.planning import NAMES

#: Docker pulls an image without an index on any machine, and refuses an index that lacks the machine's.
ONLY_AMD64 = [["amd64"], ["amd64", "s390x"]]


@pytest.fixture
def mixed(play, monkeypatch):
    """Runs a story on nodes without emulators, of which all but the last are arm64."""
    monkeypatch.setattr("h9s.kubelet.images.platforms._is_emulated", lambda *_: False)

    def run(story):
        async def whole(world):
            for name in NAMES[:-1]:
                world.engines[name].architecture = "arm64"
            await world.restart_howbelets()
            world.registry.architectures = ["amd64"]
            await story(world)

        play(whole, upgrade=False)

    return run


def listing(world: NodesWithEngines) -> set[str]:
    return {each.metadata.name for each in world.cluster.objects(Node) if unfit_images.listed_on(each)}


def running_on(world: NodesWithEngines) -> list[str]:
    assert all(map(pods.is_ready, world.pods()))
    return sorted(pod.spec.node_name for pod in world.pods())


async def why(world: NodesWithEngines):
    (pod,) = world.pods()
    return await Reader(world.admin).ask(of_pod, pod)


@pytest.mark.parametrize("architectures", ONLY_AMD64)
@pytest.mark.parametrize(("in_stack", "policy"), [(True, "IfNotPresent"), (False, "Always")])
def test_replicas_end_up_on_the_node_that_can_run_them(mixed, architectures, in_stack, policy):
    @mixed
    async def _(world):
        world.registry.architectures = architectures
        made = app(3, in_stack=in_stack, policy=policy)
        await world.run(made)
        await world.rest()
        assert running_on(world) == ["n3"] * 3
        assert not world.cluster.objects(StandbyImageSet)
        world.registry.asked.clear()
        await world.delete_pods()
        assert running_on(world) == ["n3"] * 3
        assert set(world.registry.asked) <= {"n3"}
        await world.admin.delete(type(made), "app", "default")
        await asyncio.sleep(60)
        assert not listing(world)


def test_a_standby_finds_out_before_a_failover_and_plans_and_why_say_so(mixed):
    @mixed
    async def _(world):
        for name in NAMES[:-1]:
            await world.cluster.edit(
                await world.admin.get(Node, name), lambda node: setattr(node.spec, "unschedulable", True)
            )
        made = app()
        await world.run(made)
        for name in NAMES[:-1]:
            await world.change(
                await world.admin.get(Node, name), lambda node: setattr(node.spec, "unschedulable", False)
            )
        assert (listing(world), world.cluster.objects(StandbyImageSet)) == ({"n1", "n2"}, [])
        assert f"n1: the image {IMAGE} is not built for its architecture" in await world.loss_of("n3")

        await world.change(
            await world.admin.get(Node, "n3"), lambda node: setattr(node.spec, "unschedulable", True)
        )
        await world.delete_pods()
        verdict = await why(world)
        assert f"2 nodes have the wrong architecture for the image {IMAGE}" in verdict.cause
        assert "uncordon n3" in verdict.next_step

        world.registry.version, world.registry.architectures = 2, None
        await world.annotate(made, restarted="now")
        await world.rest()
        assert world.versions() == [2]


def test_a_pod_that_no_node_can_run_stays_on_the_last_one_and_says_why(mixed):
    @mixed
    async def _(world):
        world.registry.architectures = ["s390x"]
        await world.run(app())
        await world.rest()
        (before,) = world.pods()
        await asyncio.sleep(120)
        assert [pod.metadata.uid for pod in world.pods()] == [before.metadata.uid]
        assert "is not built for the node's architecture" in (await why(world)).cause
        assert not any(engine.runtime.running() for engine in world.engines.values())


def test_an_image_that_only_names_the_wrong_architecture_runs(mixed):
    @mixed
    async def _(world):
        world.registry.architectures, world.registry.label = ["amd64", "arm64"], "amd64"
        await world.run(app(3))
        assert (running_on(world), listing(world)) == (list(NAMES), set())


def test_in_a_cluster_of_one_platform_every_image_gets_its_try(mixed):
    @mixed
    async def _(world):
        world.engines[NAMES[-1]].architecture = "arm64"
        await world.restart_howbelets()
        await world.run(app(3))
        assert (running_on(world), listing(world)) == (list(NAMES), set())


@pytest.mark.parametrize("running", ["arm64", "amd64"])
def test_in_a_cluster_of_one_platform_an_update_needs_a_known_architecture(mixed, running):
    @mixed
    async def _(world):
        world.engines[NAMES[-1]].architecture = "arm64"
        await world.restart_howbelets()
        world.registry.architectures = [running]
        await world.run(service())
        await world.rest()

        world.registry.version, world.registry.architectures = 2, ["amd64"]
        refused = pytest.raises(UpdateRefusedError, match="is built for linux/amd64")
        with refused if running == "arm64" else nullcontext():
            await pull(world, await update_of(world, next_image))
        assert world.versions() == [1]


def test_an_image_that_names_the_wrong_architecture_vouches_for_no_other(mixed):
    @mixed
    async def _(world):
        world.registry.architectures, world.registry.label = ["amd64", "arm64"], "amd64"
        made = app(3)
        await world.run(made)
        await world.restart_howbelets()
        world.registry.version, world.registry.architectures = 2, ["amd64"]
        await world.annotate(made, restarted="now")
        await world.rest()
        assert running_on(world) == ["n3"] * 3


def test_an_update_is_pulled_on_a_node_that_can_run_it_or_else_refused(mixed):
    @mixed
    async def _(world):
        world.registry.architectures = ["arm64"]
        made = service()
        await world.run(made)
        await world.rest()
        (old,) = running_on(world)
        assert old != "n3"

        world.registry.version, world.registry.architectures = 2, ["s390x", "riscv64"]
        with pytest.raises(UpdateRefusedError, match="no matching manifest"):
            await pull(world, await update_of(world, next_image))
        await asyncio.sleep(30)

        world.registry.version, world.registry.architectures = 3, ["amd64"]
        await pull(world, await update_of(world, next_image))
        assert running_on(world) == [old]
        await world.change(made, next_image)
        assert (running_on(world), world.versions()) == (["n3"], [3])


def test_a_loaded_image_keeps_pods_off_before_any_has_tried(mixed):
    @mixed
    async def _(world):
        image = LoadedImage()
        image.metadata.name = loaded_images.object_name(IMAGE)
        image.spec.image, image.spec.archive, image.spec.size_bytes = IMAGE, digest("archive"), 1
        image.spec.platforms.add(platform="linux/amd64", id=digest("amd64"))
        await world.run(image)
        await world.run(app(3))
        assert [pod.spec.node_name for pod in world.pods()] == ["n3"] * 3
        assert not set(world.registry.asked) - {"n3"}
        await world.change(image, lambda it: it.spec.platforms.add(platform="linux/arm64", id=digest("arm")))
        assert not listing(world)


def test_a_check_only_warns_if_the_node_that_it_asks_has_the_wrong_architecture(mixed):
    @mixed
    async def _(world):
        await world.run(service())
        await world.rest()
        answer = Answer("it is built for linux/arm64", Fault.WRONG_PLATFORM).written().encode()
        world.admin.inspect_node = AsyncMock(return_value=Mock(gzipped_body=gzip.compress(answer)))
        reporter = Mock()
        await check_images(world.admin, await update_of(world, next_image), reporter)
        assert "can only run on a node of another architecture" in reporter.warn.call_args.args[0]
