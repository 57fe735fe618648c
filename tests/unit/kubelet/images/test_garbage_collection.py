"""Which images go when the disk fills up, with the Docker driver's store on an engine in memory."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from h9s.clock import LoopClock
from h9s.errors import UsageError
from h9s.kubelet.__main__ import main
from h9s.kubelet.arguments import Arguments
from h9s.kubelet.docker.image_store import DockerImageStore
from h9s.kubelet.docker.images import Images
from h9s.kubelet.images.garbage_collection import ImageGarbageCollector
from h9s.kubelet.images.garbage_policy import DiskUsage
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError
from h9s.kubelet.settings.images import ImageGcPolicy
from tests.unit.client.virtual import virtual


class Engine:
    """Has a disk of 100 bytes, of which `others` are not images."""

    def __init__(self) -> None:
        self.images: dict[str, dict[str, Any]] = {}
        self.containers: list[str] = []
        self.others = 0
        self.locked = ""
        self.is_full = False

    def add(self, *tags: str, size: int = 4, parent: str = "") -> str:
        key = f"sha256:{tags[0]}"
        created = len(self.images)
        self.images[key] = {
            "Id": key,
            "RepoTags": [*tags],
            "Size": size,
            "Created": created,
            "ParentId": parent,
        }
        return key

    def tags(self) -> set[str]:
        return {tag for image in self.images.values() for tag in image["RepoTags"]}

    async def call(self, operation: str, method: str, path: str, query: Any = None) -> Any:
        if operation == "list_images":
            return list(self.images.values())
        if operation == "list":
            assert query == {"all": 1}
            return [{"ImageID": key} for key in self.containers]
        name = path.removeprefix("/images/").removesuffix("/json")
        image = next((one for one in self.images.values() if name in (one["Id"], *one["RepoTags"])), None)
        if image is None:
            raise GoneError(name)
        if method == "DELETE":
            assert not query, "never by force"
            if name == self.locked:
                raise RuntimeFailureError("a build uses it")
            image["RepoTags"] = [tag for tag in image["RepoTags"] if tag != name]
            if self.is_full and name != image["Id"]:
                raise RuntimeFailureError("write .tmp-repositories.json3775: no space left on device")
            if not image["RepoTags"]:
                del self.images[image["Id"]]
        return image


class Node:
    def __init__(self, tmp_path, monkeypatch, **policy):
        engine: Any = Engine()
        self.engine = engine
        self.clock = LoopClock(asyncio.get_running_loop())
        self.images = Images(self.engine, clock=self.clock)
        self.store = DockerImageStore(self.engine, self.images)
        self.pod_images: list[str] = []
        self.loaded: list[str] = []
        self.standby: list[str] = []
        self.events: list[tuple[str, str, str]] = []
        self.file = tmp_path / "images.json"
        self.policy = ImageGcPolicy(**{"only_pulled": False, **policy})

        async def disk_usage():
            used = self.engine.others + sum(image["Size"] for image in self.engine.images.values())
            return DiskUsage(used, 100 - used)

        async def pull(image, logins, *, timeout):
            if image not in self.engine.tags():
                self.engine.add(image)

        monkeypatch.setattr(self.store, "disk_usage", disk_usage)
        monkeypatch.setattr(self.images, "_pull", pull)
        self.restart()

    def restart(self):
        self.collector = ImageGarbageCollector(
            self.store,
            self.file,
            policy=self.policy,
            clock=self.clock,
            pod_images=lambda: self.pod_images,
            kept_ids=lambda: self.loaded,
            standby_ids=lambda: self.standby,
            record=lambda *event: self.events.append(event),
        )

    async def run(self, seconds):
        task = asyncio.create_task(self.collector.run())
        await asyncio.sleep(seconds)
        task.cancel()
        await asyncio.wait([task])


@virtual
async def test_the_longest_unused_go_from_85_down_to_80_percent(tmp_path, monkeypatch):
    node = Node(tmp_path, monkeypatch)
    node.engine.containers = [node.engine.add("a:1")]
    for tags in (["b:1"], ["c:1", "c:latest"], ["d:1"], ["e:1"]):
        node.engine.add(*tags)
    node.engine.others = 64
    await node.run(200)
    node.engine.containers = []
    await node.images.ensure("b:1", "IfNotPresent")
    await node.run(200)
    assert not node.events
    node.restart()
    node.engine.others = 65
    await node.run(1)
    assert node.engine.tags() == {"a:1", "b:1", "e:1"}
    message = "the image disk was 85% full, and is 77% full after removing the unused c:1, d:1"
    assert node.events == [("Normal", "ImagesRemoved", message)]


@virtual
async def test_images_go_from_a_disk_that_is_too_full_to_record_their_names(tmp_path, monkeypatch):
    node = Node(tmp_path, monkeypatch, minimum_age_seconds=0)
    node.engine.add("a:1", "a:2", size=20)
    node.engine.add("b:1", size=20)
    node.engine.others, node.engine.is_full = 60, True
    await node.run(1)
    assert [image["RepoTags"] for image in node.engine.images.values()] == [["b:1"]]
    assert [event[1] for event in node.events] == ["ImagesRemoved"]


@virtual
async def test_needed_and_young_images_stay_and_one_event_says_so(tmp_path, monkeypatch):
    node = Node(tmp_path, monkeypatch)
    engine = node.engine
    engine.containers = [engine.add("used:1", parent=engine.add("base:1"))]
    node.loaded = [engine.add("loaded:1")]
    node.pod_images = ["docker.io/library/awaited", "example.org:5000/shop/web:2", "Not an image"]
    for name in ("h9s/pause:1", "awaited:latest", "example.org:5000/shop/web:2", "locked:1"):
        engine.add(name)
    engine.images[engine.add("pinned:1")]["RepoDigests"] = ["pinned@sha256:12"]
    node.pod_images.append("docker.io/library/pinned:2@sha256:12")
    engine.locked = "locked:1"
    await node.run(200)
    kept = engine.tags()
    engine.add("young:1")
    engine.others = 62
    await node.run(100)
    assert engine.tags() == {*kept, "young:1"}
    await node.run(600)
    assert engine.tags() == kept
    assert [event[1] for event in node.events] == ["FreeDiskSpaceFailed", "ImagesRemoved"]
    assert "is 98% full" in node.events[0][2]
    assert "a build uses it" in node.events[0][2]


@virtual
async def test_on_a_developers_engine_only_what_the_node_has_brought_goes(tmp_path, monkeypatch):
    node = Node(tmp_path, monkeypatch, only_pulled=True)
    node.engine.add("theirs:1")
    node.engine.add("refreshed:1")
    for name in ("refreshed:1", "pulled:1", "tagged:1"):
        await node.images.ensure(name, "Always")
    node.engine.images["sha256:tagged:1"]["RepoTags"].append("mine:1")
    await node.run(200)
    node.restart()
    node.engine.others = 84
    await node.run(200)
    assert node.engine.tags() == {"theirs:1", "refreshed:1", "tagged:1", "mine:1"}
    assert "--image-gc-scope=pulled" in node.events[-1][2]


@virtual
async def test_a_high_threshold_of_100_turns_it_off(tmp_path, monkeypatch):
    node = Node(tmp_path, monkeypatch, high_percent=100)
    node.engine.add("a:1", size=100)
    await node.run(1000)
    assert (node.engine.tags(), node.events) == ({"a:1"}, [])


@virtual
async def test_a_damaged_record_makes_all_images_new(tmp_path, monkeypatch):
    (tmp_path / "images.json").write_text('{"sha256:a:1": [')
    node = Node(tmp_path, monkeypatch)
    node.engine.add("a:1", size=90)
    await node.run(100)
    assert node.engine.tags() == {"a:1"}
    await node.run(100)
    assert not node.engine.tags()


def policy_of(address, *words):
    return Arguments(**main.make_context("howbelet", list(words)).params).image_gc(address)


def test_a_node_on_loopback_leaves_the_images_of_the_machines_engine_alone(monkeypatch):
    monkeypatch.delenv("H9S_IMAGE_GC_SCOPE", raising=False)
    assert policy_of("192.0.2.1") == ImageGcPolicy(85, 80, 120, only_pulled=False)
    assert policy_of("127.0.0.1").only_pulled
    assert not policy_of("127.0.0.1", "--image-gc-scope=all").only_pulled
    assert not policy_of("127.0.0.1", "--docker-host=unix:///own.sock").only_pulled
    monkeypatch.setenv("H9S_IMAGE_GC_SCOPE", "pulled")
    assert policy_of("192.0.2.1").only_pulled


@pytest.mark.parametrize(
    ("word", "message"),
    [
        ("--image-gc-high-threshold=70", r"the low one \(80\) must be less than the high one \(70\)"),
        ("--image-gc-high-threshold=101", "from 0 to 100"),
        ("--minimum-image-ttl-duration=soon", "is not a duration"),
        ("--minimum-image-ttl-duration=-1m", "is negative"),
    ],
)
def test_bad_options_are_refused(word, message):
    with pytest.raises(UsageError, match=message):
        policy_of("192.0.2.1", word)


@pytest.mark.parametrize(("high", "left"), [(85, {"c:1"}), (100, {"a:1", "b:1", "c:1"})])
@virtual
async def test_disk_pressure_takes_as_many_images_as_it_needs_unless_none_may_go(
    tmp_path, monkeypatch, high, left
):
    node = Node(tmp_path, monkeypatch, minimum_age_seconds=0, high_percent=high)
    for tag in ("a:1", "b:1", "c:1"):
        node.engine.add(tag)
    await node.collector.reclaim(5)
    assert node.engine.tags() == left


@virtual
async def test_standby_images_go_last_and_only_from_a_disk_above_the_high_threshold(tmp_path, monkeypatch):
    node = Node(tmp_path, monkeypatch, minimum_age_seconds=0)
    node.standby = [node.engine.add("a:1"), node.engine.add("b:1")]
    node.engine.add("unused:1")
    node.engine.others = 76
    await node.run(1)
    assert node.engine.tags() == {"a:1", "b:1"}
    node.engine.others = 79
    await node.run(100)
    assert node.engine.tags() == {"b:1"}
    await node.collector.reclaim(1)
    assert not node.engine.tags()


@virtual
async def test_a_standby_image_takes_the_room_of_unused_images_only(tmp_path, monkeypatch):
    node = Node(tmp_path, monkeypatch, minimum_age_seconds=0)
    node.standby = [node.engine.add("a:1")]
    node.engine.add("unused:1")
    node.engine.others = 74
    assert (await node.collector.make_room(2), node.engine.tags()) == (True, {"a:1", "unused:1"})
    assert (await node.collector.make_room(6), node.engine.tags()) == (True, {"a:1"})
    assert (await node.collector.make_room(10), node.engine.tags()) == (False, {"a:1"})
