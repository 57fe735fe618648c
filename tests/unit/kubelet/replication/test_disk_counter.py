"""The counter by which a node finds out that its disk was rolled back."""

from __future__ import annotations

import random
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.replication_records import ROLLED_BACK
from h9s.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import ForbiddenError
from h9s.kubelet.replication.rollbacks import RollbackCounter
from h9s.testing.fake_api import FakeApi

#: The nodes of each volume's copies, and of its retired ones.
VOLUMES = {"pair": ("ab", ""), "only": ("a", ""), "retired": ("b", "a"), "foreign": ("bc", "")}


@pytest.fixture
async def node(tmp_path):
    clock = SystemClock()
    api = FakeApi(("s",))
    async with Client(
        ClientConfig(("s",), b"", b"", b""), clock=clock, rng=random.Random(1), transport=api
    ) as client:
        for name, nodes in VOLUMES.items():
            record = ReplicatedVolume()
            record.metadata.name = name
            record = await client.create(record)
            for copies, names in zip((record.status.copies, record.status.retired), nodes, strict=True):
                for each in names:
                    copies.add(node_name=each, public_key="key", state="Current")
            await client.update_status(record)
        (tmp_path / "replicated").mkdir()
        yield SimpleNamespace(
            client=client,
            clock=clock,
            data_dir=tmp_path,
            settings=SimpleNamespace(node_name="a"),
            recorder=Mock(),
            node=None,
            file=tmp_path / "replicated/counter.json",
        )


async def given_up(node: Any):
    return {
        (record.metadata.name, each.node_name)
        for record in (await node.client.list(ReplicatedVolume)).items
        for each in (*record.status.copies, *record.status.retired)
        if each.failure == ROLLED_BACK
    }


@pytest.mark.parametrize("with_memory", [False, True])
async def test_an_old_disk_gives_up_its_copies_once_but_never_a_last_one(node, with_memory):
    await (first := RollbackCounter(node)).advance()
    snapshot, before = node.file.read_bytes(), await node.client.get(ReplicatedVolume, "pair")
    await RollbackCounter(node).advance()
    node.file.write_bytes(snapshot)

    await (counter := first if with_memory else RollbackCounter(node)).check()
    assert await given_up(node) == {("pair", "a"), ("retired", "a")}
    assert counter.has_given_up(before)
    assert not counter.has_given_up(await node.client.get(ReplicatedVolume, "pair"))
    await RollbackCounter(node).check()
    assert node.recorder.record.call_count == 1


@pytest.mark.parametrize("event", ["restart", "new disk", "damaged file", "full disk"])
async def test_other_events_are_no_rollback(node, event, monkeypatch):
    counter = RollbackCounter(node)
    await counter.advance()
    with monkeypatch.context() as patch:
        if event == "full disk":
            patch.setattr("h9s.files.checkpoint.replace_file", Mock(side_effect=OSError("full")))
        await counter.advance()
        await counter.advance()
    if event == "new disk":
        node.file.unlink()
    elif event == "damaged file":
        node.file.write_text("{")
    for _ in range(2):
        await RollbackCounter(node).advance()
    assert not await given_up(node)


async def test_a_refused_counter_is_reported_once(node, monkeypatch):
    monkeypatch.setattr(node.client, "create", AsyncMock(side_effect=ForbiddenError("no Leases")))
    counter = RollbackCounter(node)
    await counter.advance()
    await counter.advance()
    (event,) = node.recorder.record.call_args_list
    assert event.args[-1].endswith("would not be noticed: no Leases")
