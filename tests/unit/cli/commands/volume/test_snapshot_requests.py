"""`howbectl volume` requests snapshots and restores, and tells how they have ended."""

from __future__ import annotations

import pytest

from h9s._pb.snapshots_pb2 import ClaimRestoreSpec
from h9s.errors import ForbiddenError
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.stored_volumes import ends, stored


def take(cluster: FakeCluster, howbectl: Howbectl) -> list[str]:
    ends(cluster, "ClaimSnapshot", phase="Ready", node_name="n1", size_bytes=2**21, frozen_milliseconds=250)
    return howbectl("volume snapshot pvc/data s --node n2").lines


def test_a_snapshot_is_taken_listed_and_removed(cluster: FakeCluster, howbectl: Howbectl):
    assert take(cluster, howbectl) == ["snapshot/s taken: 2Mi on n1 and n2, frozen for 0.25s"]
    assert howbectl("volume snapshot data s").stderr == "error: snapshot 's' exists already\n"
    assert howbectl("volume ls").lines[1].split()[:5] == ["s", "data", "Ready", "2Mi", "n1,n2"]
    assert len(howbectl("volume ls -n other").lines) == 0
    assert howbectl("volume rm snapshot/s").exit_code == 0
    assert not stored(cluster, "ClaimSnapshot")


def test_a_failure_is_one_message_and_leaves_no_object(cluster: FakeCluster, howbectl: Howbectl):
    ends(cluster, "ClaimSnapshot", phase="Failed", message="the disk is full")
    result = howbectl("volume snapshot data")
    assert (result.exit_code, result.stdout, result.stderr) == (1, "", "error: the disk is full\n")
    assert not stored(cluster, "ClaimSnapshot")


@pytest.mark.parametrize(
    ("line", "spec"),
    [
        ("restore s", ClaimRestoreSpec(mode="FromSnapshot", snapshot_name="s", claim_name="data")),
        (
            "restore s b --node n3",
            ClaimRestoreSpec(mode="FromSnapshot", snapshot_name="s", claim_name="b", node_name="n3"),
        ),
        (
            "copy snapshot/s b",
            ClaimRestoreSpec(mode="FromSnapshot", snapshot_name="s", claim_name="b", create_only=True),
        ),
        ("move pvc/b --node n3", ClaimRestoreSpec(mode="Move", move=True, claim_name="b", node_name="n3")),
        (
            "copy s b",
            ClaimRestoreSpec(mode="FromClaim", source_claim_name="s", claim_name="b", create_only=True),
        ),
    ],
)
def test_restores_and_copies(cluster: FakeCluster, howbectl: Howbectl, line: str, spec: ClaimRestoreSpec):
    take(cluster, howbectl)
    specs = ends(cluster, "ClaimRestore", phase="Succeeded", node_name="n3")
    assert howbectl(f"volume {line}").stdout.endswith(" on n3\n")
    assert (specs, stored(cluster, "ClaimRestore")) == ([spec], [])


def test_a_restore_says_that_it_cannot_name_the_other_data(cluster: FakeCluster, howbectl: Howbectl):
    ends(cluster, "ClaimRestore", phase="Succeeded", node_name="n3")
    play = cluster.intercept
    assert play is not None

    def refuse_lists_of_pods(server, method, request):
        if method == "List" and request.key.kind == "Pod":
            raise ForbiddenError("no")
        play(server, method, request)

    cluster.intercept = refuse_lists_of_pods
    result = howbectl("volume restore s data")
    assert (result.exit_code, "you may not list pods" in result.stderr) == (0, True)
