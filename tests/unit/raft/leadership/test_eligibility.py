"""A replica with a full disk or another trouble does not lead where another can."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from h9s.errors import DiskFullError, H9sError, RefusedError
from h9s.raft.leadership.eligibility import IneligibleLeaderTransfer, LeaderEligibility
from tests.unit.raft.cluster import Cluster, put
from tests.unit.raft.harness import virtual


class RaftCore:
    """Three voters; r1 leads."""

    last_index = 5000

    def __init__(self) -> None:
        self.others = [SimpleNamespace(id="r2"), SimpleNamespace(id="r3")]
        self.matches = {"r2": 5000, "r3": 5000}

    def match_index(self, name):
        return self.matches[name]


def eligibility_of(core, *, connected=("r2", "r3"), levels=()):
    return LeaderEligibility(
        core=core,
        is_connected=lambda name: name in connected,
        level_of=lambda name: dict(levels).get(name, 3),
    )


def test_successors_are_the_eligible_replicas_with_the_newest_version_first():
    eligibility = eligibility_of(RaftCore(), levels={"r2": 2})
    assert eligibility.successors() == ["r3", "r2"]
    eligibility.update("r3", "its disk is nearly full")
    assert eligibility.successors() == ["r2"]
    eligibility.update("r2", "its disk is nearly full")
    assert (eligibility.successors(), eligibility.has_eligible_successor()) == (["r3", "r2"], False)
    eligibility.update("r3", "")
    assert eligibility.successors() == ["r3"]


def test_a_leader_with_a_full_disk_keeps_leading_without_an_up_to_date_successor():
    core = RaftCore()
    core.matches = {"r2": 10, "r3": 5000}
    assert eligibility_of(core).has_eligible_successor()
    assert not eligibility_of(core, connected=["r2"]).has_eligible_successor()


def test_a_failed_transfer_is_tried_again_later():
    now, begun = [0.0], []
    eligibility = eligibility_of(RaftCore())
    full_disk_transfer = IneligibleLeaderTransfer(
        eligibility=eligibility, transfer_leadership=lambda: begun.append(now[0]), monotonic=lambda: now[0]
    )
    full_disk_transfer.consider()
    eligibility.disk_trouble = "its disk is nearly full"
    for _ in range(25):
        full_disk_transfer.consider()
        now[0] += 1
    assert begun == [0.0, 10.0, 20.0]


async def write(cluster, key):
    """As clients do: ask again until it is done."""
    async with asyncio.timeout(10):
        while True:
            try:
                return await cluster.leader.propose(put(key), timeout=1.0)
            except DiskFullError:
                raise
            except (H9sError, ValueError):
                await asyncio.sleep(0.02)


@virtual
async def test_a_leader_with_a_full_disk_transfers_the_leadership_and_refuses_no_write():
    cluster = await Cluster().start_all()
    first = cluster.leader.replica_id
    cluster.fill_disk(first, full=True)
    for number in range(50):
        assert (await write(cluster, f"/core/Pod/a/{number}")).failure is None
        await asyncio.sleep(0.05)
    assert cluster.leader.replica_id != first


@virtual
async def test_the_leadership_is_not_transferred_to_a_replica_with_a_full_disk():
    cluster = await Cluster().start_all()
    full, fit = (store.replica_id for store in cluster.followers)
    cluster.fill_disk(full, full=True)
    await asyncio.sleep(3)
    with pytest.raises(RefusedError, match=f"replica {full} cannot lead now: its disk is nearly full"):
        await cluster.leader.administration.transfer(full)
    await cluster.leader.administration.transfer()
    await cluster.settle()
    assert cluster.leader.replica_id == fit


@virtual
async def test_where_all_disks_are_full_the_leader_stays_and_refuses():
    cluster = await Cluster().start_all()
    first = cluster.leader.replica_id
    for name in sorted(cluster.names, key=lambda name: name == first):
        cluster.fill_disk(name, full=True)
        await asyncio.sleep(2)
    assert cluster.leader.replica_id == first
    with pytest.raises(DiskFullError):
        await write(cluster, "/core/Pod/a/x")


@virtual
async def test_a_leader_that_stands_aside_is_replaced_and_does_not_win_the_next_election():
    cluster = await Cluster().start_all()
    first = cluster.leader
    first.stand_aside("its machine is shutting down")
    await asyncio.sleep(0.5)
    assert cluster.leader is not first
    terms_led = []
    first.on_leadership_change(lambda now: terms_led.append(now.term) if now.role == "leader" else None)
    for _ in range(6):
        name = cluster.leader.replica_id
        await cluster.crash(name)
        await asyncio.sleep(4)
        await cluster.start(name)
        await cluster.settle()
    assert not terms_led


@virtual
async def test_a_replica_that_stands_aside_leads_if_no_other_can():
    cluster = await Cluster().start_all()
    for store in [*cluster.followers, cluster.leader]:
        store.stand_aside("its node is lost")
        await asyncio.sleep(1)
    await cluster.crash(cluster.leader.replica_id)
    assert (await write(cluster, "/core/Pod/a/x")).failure is None
