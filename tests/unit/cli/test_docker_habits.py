"""What people type who come from Docker either works, or gets the right command."""

from __future__ import annotations

import pytest

from h9s._pb.apps_pb2 import Deployment, StatefulSet
from h9s._pb.core_pb2 import Pod
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from tests.builders.pods import reported_pod
from tests.builders.volumes import bound_claim


@pytest.mark.parametrize("line", ["exec web -- ls", "attach web"])
@pytest.mark.parametrize(("cls", "meant"), [(Deployment, "deployment/web"), (StatefulSet, "statefulset/web")])
def test_a_workload_in_the_place_of_a_pod_gets_a_hint(cluster, howbectl, line, cls, meant):
    assert "did you mean" not in howbectl(line).stderr
    cluster.put(cls(metadata=ObjectMeta(name="web", namespace="default")))
    assert f'"web" not found; did you mean {meant}?' in howbectl(line).stderr


@pytest.mark.parametrize(
    "line",
    [
        "delete pod web --dry-run",
        "delete --dry-run pod web",
        "delete --dry-run client pod web",
        "delete pod web --dry-run -n default",
    ],
)
def test_a_dry_run_needs_no_value(cluster, howbectl, line):
    cluster.put(reported_pod("web"))
    assert howbectl(line).stdout == howbectl("delete pod web --dry-run=client").stdout != ""
    assert cluster.stored(Pod, "web") is not None


def test_the_command_of_a_container_keeps_its_own_dry_run(howbectl):
    printed = howbectl("run web --image=a --dry-run -o yaml -- rsync --dry-run").stdout
    assert "- --dry-run\n" in printed


def test_a_compose_file_is_not_taken_for_the_name_of_a_stack(howbectl):
    assert "use -c compose.yaml" in howbectl("stack deploy compose.yaml").stderr


@pytest.mark.parametrize("name", ["data", "pvc/data"])
def test_removing_a_claim_as_a_snapshot_names_the_command_for_claims(cluster, howbectl, name):
    cluster.put(bound_claim("data", "local-path"))
    assert "not a snapshot: `howbectl delete pvc data -n default`" in howbectl(f"volume rm {name}").stderr
    assert cluster.stored(PersistentVolumeClaim, "data") is not None


def test_the_name_of_a_claim_keeps_no_snapshot_from_being_removed(cluster, howbectl):
    cluster.put(bound_claim("data", "local-path"))
    cluster.put(ClaimSnapshot(metadata=ObjectMeta(name="monday", namespace="default")))
    assert howbectl("volume rm monday data").exit_code == 1
    assert cluster.stored(ClaimSnapshot, "monday") is None
