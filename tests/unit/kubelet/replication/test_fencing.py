"""The kernel's helper script and the handler, as real programs, with a store in memory."""

from __future__ import annotations

import asyncio
import random
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.replication import current_nodes
from h9s.api.volumes.replication_records import failed
from h9s.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.kubelet.replication import fencing, handler
from h9s.kubelet.replication.bad_paths import Deference
from h9s.kubelet.replication.observed import Device, Paths
from h9s.programs.runner import Finished, run_program
from h9s.testing.fake_api import FakeApi
from tests.waiting import TIMEOUT_SECONDS, until

FROZEN = Device("WFConnection", is_primary=True, disk="UpToDate", is_frozen=True)


class Node:
    def __init__(self, client: Client, folder: Path) -> None:
        self.client, self.folder = client, folder
        self.devices: dict[str, tuple[int, Device]] = {}
        self.server = fencing.FenceServer(fencing.Arbiter(client, "n1", lambda: self.devices), folder)
        script = fencing.helper_script(run=folder, earlier="echo", client_config=folder / "none", node="n1")
        (folder / "helper").write_text(script)

    async def add(self, name: str, *, primary: str = "n1", group: str = "", restored: bool = False) -> None:
        port = 17400 + len(self.devices)
        self.devices[name] = port, FROZEN
        new = ReplicatedVolume()
        new.metadata.name, new.spec.port, new.spec.group = name, port, group
        record = await self.client.create(new)
        record.status.primary, record.status.link, record.status.restored = primary, "Open", restored
        for each in ("n1", "n2"):
            record.status.copies.add(node_name=each, state="Current")
        await self.client.update_status(record)

    async def call(self, *words: str) -> Finished:
        return await run_program(["sh", str(self.folder / "helper"), *words], seconds=TIMEOUT_SECONDS)


@pytest.fixture
async def node() -> AsyncIterator[Node]:
    config = ClientConfig(servers=("a:1",), ca=b"", certificate=b"", key=b"")
    async with Client(config, clock=SystemClock(), rng=random.Random(1), transport=FakeApi()) as client:
        # The path of a socket must be short.
        with tempfile.TemporaryDirectory() as folder:
            made = Node(client, Path(folder))
            task = asyncio.create_task(made.server.run())
            await until((made.folder / handler.SOCKET).exists)
            yield made
            task.cancel()
            await asyncio.wait([task])


async def test_each_run_raises_the_epoch_and_one_commit_covers_the_volumes_of_a_pod(node):
    for name, group in (("a", "pod"), ("b", "pod"), ("c", "")):
        await node.add(name, group=group)
    assert (await node.call("fence-peer", "h9s-a")).code == handler.GRANTED
    a, b, c = (await node.client.list(ReplicatedVolume)).items
    assert list(map(current_nodes, (a, b, c))) == [["n1"], ["n1"], ["n1", "n2"]]
    assert a.metadata.resource_version == b.metadata.resource_version
    assert (await node.call("fence-peer", "h9s-a")).code == handler.GRANTED
    assert (await node.client.get(ReplicatedVolume, "a")).status.epoch == a.status.epoch + 1


async def test_the_handler_works_after_its_python_was_removed(node, monkeypatch):
    monkeypatch.setattr("sys.executable", str(node.folder / "removed"))
    script = fencing.helper_script(run=node.folder, earlier="echo", client_config=node.folder, node="n1")
    (node.folder / "helper").write_text(script)
    await node.add("a")
    assert (await node.call("fence-peer", "h9s-a")).code == handler.GRANTED


async def test_a_primary_that_was_rolled_back_does_not_fence_the_newer_copy(node):
    async def give_up():
        record = await node.client.get(ReplicatedVolume, "a")
        await node.client.update_status(
            failed(record, "n1", "rolled back", record.metadata.creation_timestamp)
        )

    await node.add("a")
    arbiter = fencing.Arbiter(node.client, "n1", lambda: node.devices, check_disk=give_up)
    assert await arbiter.attempt(["a"]) == {"a": handler.DENIED}
    assert current_nodes(await node.client.get(ReplicatedVolume, "a")) == ["n2"]


async def test_a_deposed_or_unknown_copy_stays_frozen(node):
    await node.add("a", primary="n2")
    assert [(await node.call("fence-peer", name)).code for name in ("h9s-a", "h9s-x")] == [handler.DENIED] * 2


async def test_a_record_from_a_backup_makes_its_handler_wait_but_no_other(node):
    await node.add("a", restored=True)
    await node.add("b")
    waiting = asyncio.create_task(node.call("fence-peer", "h9s-a"))
    await until(node.server.waiting_volumes)
    assert (await node.call("fence-peer", "h9s-b")).code == handler.GRANTED
    assert not waiting.done()
    node.devices["a"] = 17400, Device("Connected")
    assert (await waiting).code == handler.DENIED


async def test_the_resources_of_others_go_to_the_earlier_helper(node):
    (node.folder / "minor-17400").touch()
    assert await node.call("fence-peer", "r0") == (0, "fence-peer r0\n", "")
    assert await node.call("split-brain", "minor-0") == (0, "split-brain minor-0\n", "")
    assert await node.call("before-resync-target", "minor-17400") == (0, "", "")


async def test_a_leave_answers_for_its_own_volume_without_a_commit(node):
    for name in "ab":
        await node.add(name, primary="n2")
    before = (await node.client.list(ReplicatedVolume)).items
    fencing.leave_file("h9s-a", node.folder).touch()
    assert (await node.call("fence-peer", "h9s-a")).code == handler.GRANTED
    assert (await node.call("fence-peer", "h9s-b")).code == handler.DENIED
    assert (await node.call("before-resync-target", "h9s-a")).code == 0
    assert (await node.client.list(ReplicatedVolume)).items == before


async def test_the_trial_needs_no_record_and_ends_if_the_handler_cannot_start(node):
    assert (await node.call("fence-peer", f"h9s-{fencing.TRIAL}")).code == handler.GRANTED
    helper = node.folder / "helper"
    helper.write_text(helper.read_text().replace(handler.__file__, "/nowhere"))
    assert (await node.call("fence-peer", f"h9s-{fencing.TRIAL}")).code == handler.DENIED
    assert "/nowhere" in (node.folder / "handler.log").read_text()


async def test_a_primary_with_a_bad_network_leaves_its_peer_the_time_to_take_over(node, monkeypatch):
    monkeypatch.setattr(fencing, "_RETRY_SECONDS", 0)
    await node.add("a")
    paths = Paths(given_up=frozenset({"n1"}))
    arbiter = fencing.Arbiter(node.client, "n1", lambda: node.devices, paths=lambda: paths)
    assert await arbiter.attempt(["a"]) == {}
    assert current_nodes(await node.client.get(ReplicatedVolume, "a")) == ["n1", "n2"]
    paths = Paths(given_up=frozenset({"n2"}))
    assert await arbiter.attempt(["a"]) == {"a": handler.GRANTED}


@pytest.mark.parametrize(
    ("paths", "successor", "waits"),
    [
        (Paths(), "n2", False),
        (Paths(losing_seconds=2), "", True),
        (Paths(losing_seconds=60), "", False),
        (Paths(losing_seconds=60), "n2", True),
        (Paths(given_up=frozenset({"n1"})), "", True),
    ],
)
def test_it_waits_only_while_a_takeover_may_come_and_never_for_long(paths, successor, waits):
    record = ReplicatedVolume()
    record.status.primary, record.status.successor = "n1", successor
    for each in ("n1", "n2"):
        record.status.copies.add(node_name=each, state="Current")
    deference = Deference("n1")
    answers = [deference.must_wait(record, paths, now=second) for second in range(20)]
    assert answers == [waits] * 15 + [False] * 5
