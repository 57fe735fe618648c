"""One machine of a replicated volume drops large frames, or a part of all frames, and is not repaired."""

from __future__ import annotations

import pytest

from cluster.sim.volumes.faults import inject
from cluster.sim.volumes.ports import LARGE_FRAMES, LOSS
from cluster.sim.volumes.simulation import Life
from cluster.sim.volumes.world import TICKS_PER_SECOND
from h9s.api.volumes.replication import current_nodes, peer_of

SEEDS = range(12)
MINUTE = 60 * TICKS_PER_SECOND


def settled(seed):
    """Return a cluster whose pod writes, and the nodes of its primary and of the second copy."""
    life = Life(seed)
    life.settle()
    record = life.world.records["v0"]
    peer = peer_of(record, record.status.primary)
    assert peer is not None
    return life, record.status.primary, peer.node_name


def longest_pause(life, ticks):
    """Let time pass. Return the most seconds in which no write was confirmed."""
    longest = pause = 0
    for _ in range(ticks):
        before = sum(len(each.confirmed) for each in life.cluster.volumes)
        life.world.advance()
        pause = pause + 1 if before == sum(len(each.confirmed) for each in life.cluster.volumes) else 0
        longest = max(longest, pause)
    return longest / TICKS_PER_SECOND


def harm(life, fault, name):
    inject(life.cluster, fault, life.cluster.nodes[name], 100 * MINUTE)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("fault", [LARGE_FRAMES, LOSS])
def test_the_second_copy_takes_over_from_a_bad_port_and_is_not_held_up_again(fault, seed):
    life, primary, peer = settled(seed)
    harm(life, fault, primary)
    longest_pause(life, 2 * MINUTE)
    assert {each.status.primary for each in life.world.records.values()} == {peer}
    assert longest_pause(life, 3 * MINUTE) < 15
    life.world.troubles.clear()
    life.settle()


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("fault", [LARGE_FRAMES, LOSS])
def test_the_primary_leaves_a_second_copy_with_a_bad_port_once(fault, seed):
    life, primary, peer = settled(seed)
    harm(life, fault, peer)
    assert longest_pause(life, MINUTE) < 30
    assert longest_pause(life, 3 * MINUTE) < 15
    for record in life.world.records.values():
        assert record.status.primary == primary
        assert peer not in current_nodes(record)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_primary_with_a_bad_port_and_the_only_current_copy_stays_in_service(seed):
    life, primary, peer = settled(seed)
    inject(life.cluster, "power", life.cluster.nodes[peer], 40)
    longest_pause(life, 35)
    harm(life, LARGE_FRAMES, primary)
    assert longest_pause(life, MINUTE) < 30
    assert longest_pause(life, 3 * MINUTE) < 15
    assert current_nodes(life.world.records["v0"]) == [primary]


def await_link(life, link):
    for _ in range(10 * MINUTE):
        if life.world.records["v0"].status.link == link:
            return
        life.world.advance()
    pytest.fail(f"the link does not become {link}")


@pytest.mark.parametrize("fault", [LOSS, LARGE_FRAMES])
def test_a_rebooted_primary_proves_itself_with_a_stale_peer_whose_port_is_bad(fault):
    for seed in SEEDS:
        life, _, _ = settled(seed)
        life.tell("power:1:60 30")
        # The peer returns, and has not caught up when the primary loses its power.
        await_link(life, "Closed")
        await_link(life, "Open")
        life.tell(f"power:0:60 {fault}:1:9000 70")
        assert life.writes()
