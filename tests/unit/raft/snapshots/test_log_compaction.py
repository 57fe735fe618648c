"""When a replica takes a snapshot."""

from __future__ import annotations

import asyncio

from h9s.raft.settings import StoreSettings
from tests.unit.raft.cluster import Cluster, put
from tests.unit.raft.harness import virtual


@virtual
async def test_what_was_written_before_a_restart_counts_too():
    settings = StoreSettings(compaction_interval=0.1, snapshot_min_bytes=10_000)
    cluster = await Cluster(settings=settings, names=("r1",)).start_all()
    for life in range(3):
        for number in range(4):
            await cluster.leader.propose(put(f"{life}-{number}", bytes(1000)), timeout=1)
        await asyncio.sleep(1)
        assert (cluster.leader._housekeeping._snapshots.latest() is not None) == (life == 2)
        await cluster.crash("r1")
        await cluster.start("r1")
        await cluster.settle()
