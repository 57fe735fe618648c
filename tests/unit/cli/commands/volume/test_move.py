"""`howbectl volume move`, beyond what it shares with restores."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from h9s._pb import api_pb2
from h9s.cli.commands.volume import move
from tests.builders.volumes import bound_claim
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster, interrupt
from tests.unit.cli.stored_volumes import ends, stored


def test_it_needs_a_goal_and_passes_on_a_warning(cluster: FakeCluster, howbectl: Howbectl):
    assert "name at least one of --class, --node and --pool" in howbectl("volume move data").stderr
    ends(cluster, "ClaimRestore", phase="Succeeded", node_name="n1", message="it has one copy")
    result = howbectl("volume move data --class replicated")
    assert result.stdout == "persistentvolumeclaim/data is on n1, in class replicated\n"
    assert "it has one copy" in result.stderr


def test_ctrl_c_cancels_it(cluster: FakeCluster, howbectl: Howbectl):
    cluster.while_watched(interrupt)
    assert "the move is cancelled" in howbectl("volume move data --node n2").stderr
    assert not stored(cluster, "ClaimRestore")


@pytest.mark.parametrize(
    ("options", "is_terminal", "answer", "exit_code", "moves"),
    [
        ("", True, "n", 1, False),
        ("", True, "y", 0, True),
        ("--yes", True, "", 0, True),
        ("--quiet", False, "", 0, True),
        ("--dry-run", True, "", 0, False),
    ],
)
def test_the_clusters_warning_comes_first_and_only_a_terminal_is_asked(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch, options, is_terminal, answer, exit_code, moves
):
    monkeypatch.setattr(cluster, "_warnings", lambda _: [api_pb2.Warning(message="only one current copy")])
    monkeypatch.setattr(move, "sys", Mock(stdin=Mock(isatty=lambda: is_terminal)))
    cluster.put(bound_claim("data", "replicated"))
    ends(cluster, "ClaimRestore", phase="Succeeded", node_name="n3")
    result = howbectl(f"volume move data --node n3 {options}", stdin=f"{answer}\n")
    assert result.stderr.count("only one current copy") == 1
    assert ("Move it?" in result.stderr) == bool(answer)
    assert (result.exit_code, "is on n3" in result.stdout) == (exit_code, moves)
    assert not stored(cluster, "ClaimRestore")


def test_a_dry_run_for_a_claim_that_does_not_exist_fails(cluster: FakeCluster, howbectl: Howbectl):
    cluster.put(bound_claim("data", "replicated"))
    result = howbectl("volume move date --node n3 --dry-run")
    assert (result.exit_code, result.stdout, "not found" in result.stderr) == (1, "", True)
