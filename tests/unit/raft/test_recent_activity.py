"""What replicas remember for people who watch them: latencies and failovers."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from h9s._pb.cluster_pb2 import Failover
from h9s.raft.latency import KEPT_SECONDS, RecentLatency
from h9s.raft.leadership.failovers import KEPT, FailoverLog
from h9s.raft.settings import RaftSettings
from tests.unit.raft.cluster import Cluster, put
from tests.unit.raft.harness import virtual

#: The shortest one of `Cluster`.
ELECTION_TIMEOUT = 0.15


@dataclass
class SetClock:
    now: float = 1000.0

    def monotonic(self) -> float:
        return self.now

    def wall(self) -> float:
        return self.now


def rows(latency, seconds):
    return [
        (one.wall_second, one.count, one.total_seconds, one.longest_seconds)
        for one in latency.samples(seconds)
    ]


def failovers(store):
    return list(store.recent_activity(1).failovers)


def test_durations_are_summed_up_by_the_second():
    clock = SetClock()
    latency = RecentLatency(clock)
    latency.observe(0.5)
    latency.observe(0.25)
    clock.now = 1003.5
    latency.observe(0.125)
    assert rows(latency, 4) == [(1000, 2, 0.75, 0.5), (1003, 1, 0.125, 0.125)]
    assert rows(latency, 3) == [(1003, 1, 0.125, 0.125)]


def test_only_the_last_seconds_are_kept_and_none_from_the_future():
    clock = SetClock()
    latency = RecentLatency(clock)
    for _ in range(3 * KEPT_SECONDS):
        clock.now += 1
        latency.observe(1)
    assert len(rows(latency, 10_000)) == KEPT_SECONDS
    clock.now -= 3600
    assert rows(latency, 10_000) == []
    latency.observe(2)
    assert rows(latency, 10_000) == [(clock.now, 1, 2, 2)]


@virtual
async def test_all_replicas_measure_their_disk_and_the_leader_its_commits():
    cluster = await Cluster().start_all()
    await asyncio.sleep(20)
    for number in range(3):
        await cluster.leader.propose(put(f"k{number}"), timeout=1)
    await cluster.settle()
    (commits,) = cluster.leader.recent_activity(10).commits
    assert commits.count == 3
    assert 0 < commits.longest_seconds < commits.total_seconds
    assert all(store.recent_activity(10).syncs for store in cluster.stores.values())
    assert not any(store.recent_activity(10).commits for store in cluster.followers)


@virtual
async def test_a_killed_leader_is_remembered_by_those_that_stay():
    cluster = await Cluster().start_all()
    assert not any(map(failovers, cluster.stores.values()))
    before = cluster.leader.leadership()
    await cluster.crash(before.replica_id)
    await cluster.settle_without(before.replica_id)
    after = cluster.leader.leadership()
    await cluster.start(before.replica_id)
    await cluster.settle()
    assert failovers(cluster.stores.pop(before.replica_id)) == []
    for store in cluster.stores.values():
        (seen,) = failovers(store)
        assert (seen.previous_leader_id, seen.previous_term) == (before.replica_id, before.term)
        assert (seen.leader_id, seen.term, seen.cause) == (
            after.replica_id,
            after.term,
            Failover.CONNECTION_LOST,
        )
        assert 0 < seen.leaderless_seconds < ELECTION_TIMEOUT


@virtual
async def test_the_time_without_a_silent_leader_counts_from_its_last_message():
    cluster = await Cluster().start_all()
    old = cluster.leader.replica_id
    cluster.pause(old, seconds=5)
    await asyncio.sleep(10)
    (seen,) = failovers(cluster.leader)
    assert (seen.previous_leader_id, seen.cause) == (old, Failover.SILENCE)
    assert seen.leaderless_seconds > ELECTION_TIMEOUT


@virtual
async def test_a_transfer_is_told_from_a_loss():
    cluster = await Cluster().start_all()
    old, new = cluster.leader, cluster.followers[0]
    await old.administration.transfer(new.replica_id)
    await cluster.settle()
    assert [seen.cause for seen in failovers(new)] == [Failover.TRANSFER]
    assert [seen.cause for seen in failovers(old)] == [Failover.STEPPED_DOWN]


def test_a_connection_that_comes_back_is_no_part_of_a_later_failover():
    clock = SetClock()
    log = FailoverLog(replica_id="r2", clock=clock, settings=RaftSettings())
    log.leader("r1", 1)
    log.disconnected("r1", last_heard=clock.now)
    log.connected("r1")
    clock.now += 60
    log.no_leader(last_heard=clock.now)
    clock.now += 0.25
    log.leader("r3", 2)
    (seen,) = log.records
    assert (seen.lost_at_ms, seen.leaderless_seconds, seen.cause) == (1_060_000, 0.25, Failover.TRANSFER)


def test_a_leader_that_is_found_again_is_no_failover_and_few_are_kept():
    clock = SetClock()
    log = FailoverLog(replica_id="r2", clock=clock, settings=RaftSettings())
    for term in range(1, 2 * KEPT + 1):
        for _ in range(2):
            log.leader("r1", term)
            log.no_leader(last_heard=clock.now)
    assert [seen.term for seen in log.records] == list(range(KEPT + 1, 2 * KEPT + 1))


@virtual
async def test_a_replica_remembers_how_long_it_stood_still():
    cluster = await Cluster().start_all()
    late = cluster.followers[0]
    late.node.ticker._expected = late.node.core.monotonic() - 3
    late.node.ticker.detect_stall()
    assert [round(each.longest_seconds) for each in late.recent_activity(10).stalls] == [3]
    assert not cluster.leader.recent_activity(10).stalls
