"""Periodic work: compaction of the history, snapshots, the archive, and the feature level."""

from __future__ import annotations

import asyncio
import errno

import pytest

from h9s.errors import (
    CompactedError,
)
from h9s.raft.settings import HistorySettings, StoreSettings
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.store.model import ALL_KEYS
from tests.unit.raft.cluster import Cluster, put
from tests.unit.raft.harness import virtual


@virtual
async def test_the_leader_compacts_old_history_everywhere():
    settings = StoreSettings(history=HistorySettings(max_age=2.0), compaction_interval=0.5)
    cluster = await Cluster(settings=settings).start_all()
    for number in range(10):
        await cluster.leader.propose(put(f"k{number}"), timeout=1)
    await asyncio.sleep(5)
    assert {store.compact_revision for store in cluster.stores.values()} == {10}
    assert cluster.convergence.remaining_difference() == ""


@virtual
async def test_authors_are_stored_from_the_first_revision_on():
    cluster = Cluster()
    await cluster.start_all()
    transaction = put("k")
    transaction.author = "admin/alice"
    await cluster.leader.propose(transaction, timeout=1)
    await cluster.settle()
    for store in cluster.stores.values():
        past = await store.read_history(lambda past: past)
        assert [record.author for record in past.records(ALL_KEYS, after=0)] == ["admin/alice"]


@virtual
async def test_a_snapshot_without_enough_space_is_postponed(monkeypatch):
    settings = StoreSettings(compaction_interval=0.5, snapshot_min_entries=20)
    cluster = await Cluster(settings=settings).start_all()
    attempts = []

    def write(*_args: object, **_kwargs: object) -> None:
        attempts.append(cluster.loop.time())
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(SnapshotFiles, "write", write)
        for number in range(30):
            await cluster.leader.propose(put(f"k{number}"), timeout=1)
        await asyncio.sleep(5)
    assert len(attempts) == len(cluster.names)
    for number in range(30):
        await cluster.leader.propose(put(f"l{number}"), timeout=1)
    await asyncio.sleep(5)
    assert cluster.failures == []
    assert all(
        store.node.journal.size_bytes and store._housekeeping._snapshots.infos()
        for store in cluster.stores.values()
    )


@virtual
async def test_old_revisions_are_read_from_the_archive_even_after_a_restart():
    settings = StoreSettings(
        compaction_interval=0.5,
        snapshot_min_entries=20,
        history=HistorySettings(recent_max_bytes=0, batch_min_bytes=1, interval=0.2),
    )
    cluster = await Cluster(settings=settings).start_all()
    cluster.may_lose_archives = False
    for number in range(30):
        await cluster.leader.propose(put(f"k{number}"), timeout=1)
    await asyncio.sleep(3)
    for name in cluster.names:
        assert cluster.stores[name].oldest_recent_revision == 30
        await cluster.crash(name)
        await cluster.start(name)
        await cluster.settle()
    for number in range(30, 35):
        await cluster.leader.propose(put(f"k{number}"), timeout=1)
    await asyncio.sleep(1)
    for store in cluster.stores.values():
        past = await store.read_history(lambda past: past)
        assert past.first_revision == 0
        for revision in range(36):
            assert len(past.view(revision, ALL_KEYS).scan("/")) == revision
        with pytest.raises(CompactedError):
            store.view(5)
