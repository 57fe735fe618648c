"""What the Docker driver asks its engine, and what it does not have to ask."""

import asyncio

import pytest

from h9s.clock import SystemClock
from h9s.kubelet.docker.container_cache import ContainerCache
from h9s.kubelet.docker.images import Images
from h9s.kubelet.runtime.configs import ContainerConfig, SandboxConfig
from h9s.kubelet.runtime.interface import (
    GoneError,
    ImagePullError,
    RuntimeUnavailableError,
    StartContainerError,
)
from h9s.kubelet.runtime.observed import ObservedContainer, PodIdentity, State
from tests.unit.kubelet.docker_world import OWNER, EngineInMemory, Node

PODS = [PodIdentity(f"uid-{number}", "default", f"web-{number}") for number in range(5)]


@pytest.fixture
def node():
    return Node()


async def made(node, pod):
    """A pod with a container that has not been started."""
    box = await node.runtime.create_sandbox(SandboxConfig(pod, 0, pod.name))
    return await node.runtime.create_container(ContainerConfig(pod, "main", 0, box, "app", "i", ("x",)))


def states(observed):
    return [container.state for container in observed.containers]


def inspections_of(node) -> ContainerCache:
    cache: ContainerCache = node.runtime._cache
    return cache


async def test_concurrent_observations_share_one_list_request(node):
    await node.runtime.prepare()
    containers = [await made(node, pod) for pod in PODS]
    node.engine.operations.clear()
    seen = await asyncio.gather(*(node.runtime.observe(pod.uid) for pod in PODS))
    assert [[one.id for one in observed.containers] for observed in seen] == [[one] for one in containers]
    assert [len(observed.sandboxes) for observed in seen] == [1] * len(PODS)
    assert node.engine.operations.count("list") == 1


async def test_a_single_observation_lists_only_its_pod(node):
    await node.runtime.prepare()
    for pod in PODS:
        await made(node, pod)
    wanted = []
    listing = node.engine.containers

    def list_and_note(labels):
        wanted.append(labels)
        return listing(labels)

    node.engine.containers = list_and_note
    await node.runtime.observe(PODS[0].uid)
    assert wanted == [OWNER.pod_filters(PODS[0].uid)]


async def test_an_unavailable_engine_fails_all_observations(node):
    await node.runtime.prepare()
    node.engine.failures["list"] = RuntimeUnavailableError("away")
    seen = await asyncio.gather(*(node.runtime.observe(pod.uid) for pod in PODS), return_exceptions=True)
    assert [type(one) for one in seen] == [RuntimeUnavailableError] * len(PODS)
    assert (await node.runtime.observe(PODS[0].uid)).containers == ()


async def test_the_event_of_our_own_start_causes_no_inspection(node):
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    await node.runtime.start_container(container)
    for one in node.engine.there:
        assert not inspections_of(node).is_external_change(one, "start")
    node.engine.operations.clear()
    assert states(await node.runtime.observe(PODS[0].uid)) == [State.RUNNING]
    assert node.engine.operations == ["list"]


async def test_the_event_of_our_own_start_may_arrive_before_the_start_returns(node):
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    cache, start = inspections_of(node), node.engine.start
    heard = []

    def start_and_tell(container_id):
        start(container_id)
        heard.append(cache.is_external_change(container_id, "start"))

    node.engine.start = start_and_tell
    await node.runtime.start_container(container)
    assert heard == [False]
    assert cache.is_external_change(container, "start"), "another start is somebody else's"


@pytest.mark.parametrize(
    "events", [["start", "die"], ["start", "start"], ["die", "start"], ["oom"], ["destroy"]]
)
async def test_later_events_of_a_container_are_external_changes(node, events):
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    await node.runtime.start_container(container)
    *before, last = events
    for event in before:
        inspections_of(node).is_external_change(container, event)
    assert inspections_of(node).is_external_change(container, last)
    node.engine.there[container].status = "exited"
    assert states(await node.runtime.observe(PODS[0].uid)) == [State.EXITED]


async def test_the_event_of_a_start_that_timed_out_is_an_external_change(node):
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    node.engine.failures["start_container"] = RuntimeUnavailableError("timed out")
    with pytest.raises(RuntimeUnavailableError):
        await node.runtime.start_container(container)
    assert inspections_of(node).is_external_change(container, "start")


async def test_after_missed_events_every_event_is_an_external_change(node):
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    await node.runtime.start_container(container)
    inspections_of(node).invalidate_all()
    assert inspections_of(node).is_external_change(container, "start")


class SlowStart(EngineInMemory):
    """Holds starts of containers up, and meanwhile, like an engine, whoever asks about one of them."""

    def __init__(self):
        super().__init__()
        self.may_start = asyncio.Event()
        self.starting = asyncio.Event()

    async def call(self, operation, *request, **options):
        if operation == "start_container":
            self.starting.set()
            await self.may_start.wait()
        return await super().call(operation, *request, **options)


async def test_a_container_is_not_inspected_while_it_starts():
    engine = SlowStart()
    node = Node()
    node.engine = engine
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    start = asyncio.create_task(node.runtime.start_container(container))
    await engine.starting.wait()
    engine.operations.clear()
    everything = asyncio.create_task(node.runtime.observe_all())
    while "list" not in engine.operations:
        await asyncio.sleep(0)
    for _ in range(20):
        await asyncio.sleep(0)
    assert not everything.done()
    engine.may_start.set()
    await start
    assert states((await everything)[PODS[0].uid]) == [State.RUNNING]
    # Of the container once, by its start; of the sandbox once, by the look.
    assert engine.operations.count("inspect") <= 2


async def test_a_slow_start_does_not_hide_other_containers(monkeypatch):
    monkeypatch.setattr("h9s.kubelet.docker.container_cache._START_SECONDS", 0.0)
    engine = SlowStart()
    node = Node()
    node.engine = engine
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    await made(node, PODS[1])
    start = asyncio.create_task(node.runtime.start_container(container))
    await engine.starting.wait()
    everything = await node.runtime.observe_all()
    assert states(everything[PODS[0].uid]) == []
    assert states(everything[PODS[1].uid]) == [State.CREATED]
    engine.may_start.set()
    await start
    assert states(await node.runtime.observe(PODS[0].uid)) == [State.RUNNING]


async def test_observations_continue_after_a_failed_start():
    engine = SlowStart()
    node = Node()
    node.engine = engine
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    engine.failures["start_container"] = StartContainerError("no such program")
    start = asyncio.create_task(node.runtime.start_container(container))
    await engine.starting.wait()
    look = asyncio.create_task(node.runtime.observe(PODS[0].uid))
    await asyncio.sleep(0)
    engine.may_start.set()
    with pytest.raises(StartContainerError):
        await start
    assert states(await look) == [State.CREATED]


class Shelf:
    """An engine that only has images, and takes its time."""

    def __init__(self, *images):
        self.images = set(images)
        self.asked: list[str] = []

    async def call(self, _operation, _method, path):
        seen = set(self.images)
        await asyncio.sleep(0)
        image = path.removeprefix("/images/").removesuffix("/json")
        self.asked.append(image)
        if image not in seen:
            raise GoneError(f"No such image: {image}")
        return {"Id": f"id of {image}"}


async def test_concurrent_requests_for_an_image_share_one_inspection():
    shelf = Shelf("app", "db")
    images = Images(shelf, clock=SystemClock())  # type: ignore[arg-type]
    wanted = ["app", "app", "db", "app", "db"]
    found = await asyncio.gather(*(images.ensure(image, "Never") for image in wanted))
    assert [one.id for one in found] == [f"id of {image}" for image in wanted]
    assert sorted(shelf.asked) == ["app", "db"]


async def test_a_missing_image_fails_only_its_own_requests():
    shelf = Shelf("app")
    images = Images(shelf, clock=SystemClock())  # type: ignore[arg-type]
    found = await asyncio.gather(
        *(images.ensure(image, "Never") for image in ("app", "db")), return_exceptions=True
    )
    assert [type(one) for one in found][1] is ImagePullError
    assert not isinstance(found[0], Exception)


async def test_an_image_that_arrives_during_an_inspection_is_found_by_the_next():
    shelf = Shelf()
    images = Images(shelf, clock=SystemClock())  # type: ignore[arg-type]
    early = asyncio.create_task(images.ensure("app", "Never"))
    while not shelf.asked and not early.done():
        await asyncio.sleep(0)
        shelf.images.add("app")
        late = asyncio.create_task(images.ensure("app", "Never"))
    assert (await late).id == "id of app"
    await asyncio.wait([early])


async def test_a_container_that_failed_its_checks_before_containerd_left_is_unhealthy(node):
    await node.runtime.prepare()
    container = await made(node, PODS[0])
    await node.runtime.start_container(container)
    failed = {"ExitCode": 1, "Output": "", "Start": "2026-01-02T03:04:05Z"}
    timed_out = {**failed, "ExitCode": -1, "Output": "Health check exceeded timeout (5s)"}
    inspected = node.engine.inspect(container)
    inspected["State"]["Health"] = {
        "Status": "unhealthy",
        "FailingStreak": 4,
        "Log": [*[failed] * 3, timed_out],
    }
    node.engine.inspect, node.engine.misses_containerd = lambda _: inspected, True
    found = (await inspections_of(node).inspect(container)).found
    assert isinstance(found, ObservedContainer)
    assert found.health == "unhealthy"
