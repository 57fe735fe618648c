"""What a cluster of several versions agrees upon."""

from __future__ import annotations

import asyncio

from h9s.api.cluster.releases import HOW_TO_GO_ON, PREVIOUS_LEVEL
from h9s.raft.members.feature_levels import FEATURE_LEVEL, FeatureLevels, PeerHello
from tests.unit.raft.cluster import Cluster
from tests.unit.raft.harness import virtual

MEMBERS = ("r1", "r2", "r3")


class Levels(FeatureLevels):
    def __init__(self, *, recorded=1):
        self.recorded = recorded
        super().__init__(replica_id="r1", agreed=lambda: self.recorded)


def test_the_oldest_version_decides_the_feature_level():
    levels = Levels()
    levels.update("r2", FEATURE_LEVEL)
    levels.update("r3", PREVIOUS_LEVEL)
    assert levels.common(MEMBERS) == PREVIOUS_LEVEL
    levels.update("r3", FEATURE_LEVEL)
    assert levels.common(MEMBERS) == FEATURE_LEVEL


def test_a_member_that_never_connected_counts_as_the_previous_release():
    levels = Levels()
    levels.update("r2", FEATURE_LEVEL)
    assert levels.common(MEMBERS) == PREVIOUS_LEVEL
    assert levels.common(("r1", "r2")) == FEATURE_LEVEL


def test_the_level_in_the_log_holds_for_members_that_never_connected():
    assert Levels(recorded=FEATURE_LEVEL).common(MEMBERS) == FEATURE_LEVEL


def test_a_replica_that_is_older_than_the_previous_release_is_refused_even_on_old_data():
    assert HOW_TO_GO_ON in Levels(recorded=1).incompatibility("r3", PREVIOUS_LEVEL - 1)


def test_a_replica_that_is_older_than_what_the_log_records_is_refused_with_what_to_do():
    levels = Levels()
    assert levels.incompatibility("r3", PREVIOUS_LEVEL) == ""
    levels.recorded = FEATURE_LEVEL
    assert levels.incompatibility("r3", FEATURE_LEVEL) == ""
    assert "r3 runs an older version" in levels.incompatibility("r3", PREVIOUS_LEVEL)
    assert "start it with the newer one" in levels.incompatibility("r3", PREVIOUS_LEVEL)


@virtual
async def test_new_features_are_used_after_the_upgrade_of_all_replicas_and_older_versions_are_refused():
    cluster = Cluster()
    cluster.network.hellos["r3"] = PeerHello(feature_level=PREVIOUS_LEVEL)
    await cluster.start_all()
    # If it leads, it does not raise what it does not know either.
    cluster.stores["r3"].node.feature_levels.update("r3", PREVIOUS_LEVEL)
    await asyncio.sleep(20)
    assert [store.machine.feature_level for store in cluster.stores.values()] == [PREVIOUS_LEVEL] * 3

    await restart(cluster, "r3", PeerHello())
    async with asyncio.timeout(30):
        while {store.machine.feature_level for store in cluster.stores.values()} != {FEATURE_LEVEL}:
            await asyncio.sleep(0.1)

    await restart(cluster, "r3", PeerHello(feature_level=PREVIOUS_LEVEL))
    await asyncio.sleep(20)
    assert not cluster.stores["r3"].node.connected
    assert not cluster.failures


async def restart(cluster, name, hello):
    await cluster.crash(name)
    cluster.network.hellos[name] = hello
    await cluster.start(name)
