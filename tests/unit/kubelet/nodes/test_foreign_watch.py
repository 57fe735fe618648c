"""A howbelet follows the containers outside of h9s, and asks its engine only after their events."""

from __future__ import annotations

import asyncio
import os

from h9s.api.stacks.foreign_containers import ANNOTATION
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.kubelet.nodes.foreign_watch import ForeignWatch, with_real_sources
from h9s.kubelet.pods.desired_pods import DesiredPods, PodCheckpoint
from h9s.kubelet.runtime.interface import RuntimeUnavailableError
from tests.builders.foreign_containers import foreign_container
from tests.builders.pods import pod
from tests.waiting import until


class Engine:
    """Fails to answer the first time."""

    def __init__(self, *containers):
        self.present, self.lists, self.events = list(containers), 0, asyncio.Queue[None]()

    async def containers(self):
        self.lists += 1
        if self.lists == 1:
            raise RuntimeUnavailableError("it is starting")
        return self.present

    async def find_project(self, request):
        raise AssertionError("only a deploy asks for that")

    async def changes(self):
        while True:
            yield
            await self.events.get()


def pod_with(uid, *paths):
    made = pod(uid, uid=uid, labels={STACK_LABEL: "shop"})
    for index, path in enumerate(paths):
        made.spec.volumes.add(name=f"v{index}").host_path.path = path
        made.spec.containers[0].volume_mounts.add(name=f"v{index}", mount_path=f"/{index}")
    return made


async def test_new_pods_and_events_are_followed(tmp_path, monkeypatch):
    monkeypatch.setattr("h9s.kubelet.nodes.foreign_watch._PAUSE_SECONDS", 0)
    (tmp_path / "link").symlink_to("disk")
    engine, woken = Engine(foreign_container("old", f"{tmp_path}/link")), list[str]()
    desired = DesiredPods(PodCheckpoint(tmp_path / "pods"), on_change=lambda uid: watch.note_pod(uid))
    watch: ForeignWatch = ForeignWatch(engine, desired, wake=woken.append, on_annotation=lambda: None)
    assert watch.annotations == {}, "the stored annotation stays until the engine has answered"
    task = asyncio.create_task(watch.run())
    try:
        await until(lambda: "old" in watch.annotations.get(ANNOTATION, ""))
        desired.update(None, pod_with("db", f"{tmp_path}/disk/db", "/srv/\0"))
        desired.update(None, pod_with("clock", "/etc/localtime"))
        await until(lambda: woken == ["db"])
        assert [each.name for each in watch.of_pod("db") or ()] == ["old"]
        assert (watch.of_pod("clock"), engine.lists) == (None, 2)

        engine.present = []
        engine.events.put_nowait(None)
        await until(lambda: woken == ["db", "db"])
        assert (watch.of_pod("db"), watch.annotations) == ([], {ANNOTATION: ""})
    finally:
        task.cancel()
        await asyncio.wait([task])


def test_a_link_to_a_name_that_is_not_utf_8_stays_as_it_is_written(tmp_path):
    (tmp_path / "link").symlink_to(os.fsdecode(b"M\xfcsik"))
    (container,) = with_real_sources([foreign_container("player", f"{tmp_path}/link")])
    assert [(each.source, each.real_source) for each in container.mounts] == [(f"{tmp_path}/link", "")]


class OddEngine(Engine):
    """Its first list and its first event cannot be understood."""

    async def containers(self):
        self.lists += 1
        if self.lists == 1:
            self.events.put_nowait(None)
            raise KeyError("State")
        return self.present

    async def changes(self):
        yield
        await self.events.get()
        raise KeyError("Actor")


async def test_an_odd_container_or_event_does_not_end_the_watch(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr("h9s.kubelet.nodes.foreign_watch._PAUSE_SECONDS", 0)
    desired = DesiredPods(PodCheckpoint(tmp_path / "pods"), on_change=lambda _uid: None)
    engine = OddEngine(foreign_container("old", "/srv/old"))
    watch = ForeignWatch(engine, desired, wake=lambda _uid: None, on_annotation=lambda: None)
    task = asyncio.create_task(watch.run())
    try:
        await until(lambda: "old" in watch.annotations.get(ANNOTATION, ""))
        assert [record.exc_info[1].args for record in caplog.records if record.exc_info] == [
            ("State",),
            ("Actor",),
        ]
        caplog.clear()
    finally:
        task.cancel()
        await asyncio.wait([task])
