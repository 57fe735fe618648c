"""`howbectl volume move`, beyond what it shares with restores."""

from __future__ import annotations

from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster, interrupt
from tests.unit.cli.stored_volumes import ends, stored


def test_it_needs_a_goal_and_passes_on_a_warning(cluster: FakeCluster, howbectl: Howbectl):
    assert "name --class, --node or both" in howbectl("volume move data").stderr
    ends(cluster, "ClaimRestore", phase="Succeeded", node_name="n1", message="it has one copy")
    result = howbectl("volume move data --class replicated")
    assert result.stdout == "persistentvolumeclaim/data is on n1, in class replicated\n"
    assert "it has one copy" in result.stderr


def test_ctrl_c_cancels_it(cluster: FakeCluster, howbectl: Howbectl):
    cluster.while_watched(interrupt)
    assert "the move is cancelled" in howbectl("volume move data --node n2").stderr
    assert not stored(cluster, "ClaimRestore")
