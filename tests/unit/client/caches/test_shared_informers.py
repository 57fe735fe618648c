"""Informers that start from a checkpoint, and the file that it is in."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from h9s._pb import core_pb2
from h9s.client import Informer
from h9s.client.caches.shared_informers import CheckpointFile
from h9s.errors import UsageError
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import new_client, virtual


@virtual
async def test_the_first_list_replaces_restored_objects():
    api = FakeApi()
    api.objects.put(pod("same"))
    api.objects.put(pod("new"))
    changes: list[tuple[str, bool, bool]] = []

    def on_change(old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        obj = new or old
        assert obj is not None
        changes.append((obj.metadata.name, old is not None, new is not None))

    async with new_client(api) as client:
        informer = Informer(client, core_pb2.Pod)
        informer.add_handler(on_change)
        informer.restore([pod("same"), pod("deleted")])
        assert changes == [("same", False, True), ("deleted", False, True)]
        assert not informer.has_synced
        assert informer.revision == 0
        changes.clear()
        running = asyncio.create_task(informer.run())
        await informer.synced.wait()
        assert sorted(changes) == [("deleted", True, False), ("new", False, True), ("same", True, True)]
        informer.restore([pod("late")])
        assert informer.get("default", "late") is None
        running.cancel()
        await asyncio.wait([running])


def test_concurrent_saves_are_executed_in_order(tmp_path: Path):
    """A proxy that ends while it is saving saves once more, what is new by then."""
    checkpoint = CheckpointFile(tmp_path / "objects")
    has_begun, may_go_on = threading.Event(), threading.Event()

    def slowly() -> Iterator[core_pb2.Pod]:
        has_begun.set()
        may_go_on.wait()
        yield pod("old")

    with ThreadPoolExecutor() as threads:
        first = threads.submit(checkpoint.save, slowly())
        has_begun.wait()
        second = threads.submit(checkpoint.save, [pod("new"), pod("newer")])
        may_go_on.set()
        first.result()
        second.result()
    assert checkpoint.load() == [pod("new"), pod("newer")]


@virtual
async def test_a_damaged_checkpoint_is_read_up_to_the_damage(tmp_path: Path):
    checkpoint = CheckpointFile(tmp_path / "objects")
    checkpoint.save([pod("a"), pod("b"), pod("c")])
    whole = (tmp_path / "objects").read_bytes()
    assert checkpoint.load() == [pod("a"), pod("b"), pod("c")]
    (tmp_path / "objects").write_bytes(whole[:-3])
    assert checkpoint.load() == [pod("a"), pod("b")]
    (tmp_path / "objects").write_bytes(b"\xff" * 100)
    assert checkpoint.load() == []
    assert CheckpointFile(tmp_path / "missing").load() is None
    with pytest.raises(UsageError, match="cannot use the data directory"):
        CheckpointFile(tmp_path / "objects" / "below")
