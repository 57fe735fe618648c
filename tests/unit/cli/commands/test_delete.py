from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from h9s._pb import api_pb2, core_pb2
from h9s.client.connection import transport as methods
from h9s.errors import TooLargeError
from tests.builders.pods import reported_pod
from tests.builders.workloads import deployment
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


class _Recorder:
    """Keeps the operations of every Commit, which otherwise goes on as usual."""

    def __init__(self, cluster: FakeCluster) -> None:
        self.operations: list[api_pb2.Operation] = []
        inner = cluster.commit

        def commit(server: str, request: api_pb2.CommitRequest) -> api_pb2.CommitResponse:
            self.operations.extend(request.operations)
            return inner(server, request)

        cluster.commit = commit  # type: ignore[method-assign]


@pytest.fixture
def sent(cluster: FakeCluster) -> _Recorder:
    return _Recorder(cluster)


def test_by_name_and_kind(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    cluster.put(reported_pod("b"))
    cluster.put(deployment("a"))
    result = howbectl("delete pod/a deploy/a pod/b")
    assert result.lines == ['pod "a" deleted', 'deployment.apps "a" deleted', 'pod "b" deleted']
    assert cluster.stored(core_pb2.Pod, "a") is None


def test_existing_objects_are_deleted_and_missing_ones_reported(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    cluster.put(reported_pod("a"))
    cluster.put(reported_pod("b"))
    result = howbectl("delete pods a x b y")
    assert (result.exit_code, result.lines) == (1, ['pod "a" deleted', 'pod "b" deleted'])
    assert result.stderr.splitlines() == [
        'Error from server (NotFound): pods "x" not found',
        'Error from server (NotFound): pods "y" not found',
    ]
    assert cluster.stored(core_pb2.Pod, "a") is None
    assert [name for _, name in cluster.requests].count(methods.COMMIT.name) == 1
    cluster.put(reported_pod("a"))
    assert howbectl("delete pods a x --ignore-not-found").lines == ['pod "a" deleted']


def test_many_objects_are_deleted_in_several_transactions(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number in range(7):
        cluster.put(reported_pod(f"p{number}"))
    inner = cluster.commit

    def commit(server: str, request: api_pb2.CommitRequest) -> api_pb2.CommitResponse:
        if len(request.operations) > 2:
            raise TooLargeError("the commit takes too many bytes")
        return inner(server, request)

    monkeypatch.setattr(cluster, "commit", commit)
    result = howbectl("delete pods --all")
    assert (result.exit_code, len(result.lines)) == (0, 7)
    assert cluster.stored(core_pb2.Pod, "p6") is None


def test_delete_by_manifest_if_one_object_is_gone(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    document = "kind: Pod\nmetadata: {name: %s}\nspec: {containers: [{name: c, image: x}]}\n---\n"
    result = howbectl("delete -f -", stdin=document % "a" + document % "b")
    assert (result.exit_code, result.lines) == (1, ['pod "a" deleted'])
    assert result.stderr == 'Error from server (NotFound): pods "b" not found\n'


def test_by_selector_and_all(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for name, app in (("a", "x"), ("b", "y"), ("c", "y")):
        cluster.put(reported_pod(name, labels={"app": app}))
    assert howbectl("delete pods -l app=x").lines == ['pod "a" deleted']
    assert howbectl("delete pods --all").lines == ['pod "b" deleted', 'pod "c" deleted']
    again = howbectl("delete pods --all")
    assert (again.exit_code, again.stderr) == (0, "No resources found\n")


def test_by_manifest(cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path) -> None:
    cluster.put(reported_pod("a"))
    (tmp_path / "a.yaml").write_text(
        "kind: Pod\nmetadata: {name: a}\nspec: {containers: [{name: c, image: x}]}"
    )
    assert howbectl("delete -f a.yaml").lines == ['pod "a" deleted']
    assert howbectl("delete -f a.yaml").exit_code == 1
    assert howbectl("delete -f a.yaml --ignore-not-found").exit_code == 0


def test_delete_waits(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    cluster.deletes_at_once = False
    gone: list[bool] = []

    def finish() -> None:
        cluster.remove(cluster.stored(core_pb2.Pod, "a"))
        gone.append(True)

    cluster.while_watched(lambda: cluster.put(reported_pod("b")), finish)
    assert howbectl("delete pod a").exit_code == 0
    assert gone


def test_delete_without_waiting(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    cluster.deletes_at_once = False
    assert howbectl("delete pod a --wait=false").exit_code == 0
    assert not [name for _, name in cluster.requests if name == methods.WATCH.name]


def test_waiting_for_the_deletion_times_out(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    cluster.deletes_at_once = False
    result = howbectl("delete pod a --timeout=20ms")
    assert result.exit_code == 1
    assert result.stderr == "error: timed out waiting for the deletion of pod/a\n"


def test_delete_does_not_wait_for_a_new_object_of_the_same_name(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    cluster.put(reported_pod("a"))
    cluster.deletes_at_once = False

    def replace() -> None:
        cluster.remove(cluster.stored(core_pb2.Pod, "a"))
        successor = reported_pod("a")
        successor.metadata.uid = "another"
        cluster.put(successor)

    cluster.while_watched(replace)
    assert howbectl("delete pod a").exit_code == 0


def test_a_replaced_object_is_read_again_before_it_is_deleted(
    cluster: FakeCluster, howbectl: Howbectl, sent: _Recorder
) -> None:
    cluster.put(reported_pod("a"))

    def replace() -> None:
        cluster.remove(cluster.stored(core_pb2.Pod, "a"))
        successor = reported_pod("a")
        successor.metadata.uid = "another"
        cluster.put(successor)

    cluster.before_commit = [replace]
    assert howbectl("delete pod a").exit_code == 0
    assert [operation.preconditions.uid for operation in sent.operations] == ["uid-default-a", "another"]


@pytest.mark.parametrize(
    ("options", "grace", "policy"),
    [
        ("", None, "Background"),
        ("--grace-period=7", 7, "Background"),
        ("--grace-period=0", 1, "Background"),
        ("--now", 1, "Background"),
        ("--force", 0, "Background"),
        ("--force --grace-period=0", 0, "Background"),
        ("--cascade=orphan", None, "Orphan"),
        ("--cascade=foreground", None, "Foreground"),
    ],
)
def test_delete_options_are_sent(
    cluster: FakeCluster, howbectl: Howbectl, sent: _Recorder, options: str, grace: Any, policy: str
) -> None:
    cluster.put(reported_pod("a"))
    assert howbectl(f"delete pod a {options}").exit_code == 0
    (operation,) = sent.operations
    assert (operation.grace_period_seconds if operation.HasField("grace_period_seconds") else None) == grace
    assert operation.propagation_policy == policy


def test_force_warns(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    result = howbectl("delete pod a --force")
    assert result.stdout == 'pod "a" force deleted\n'
    assert result.stderr.startswith("Warning: ")


def test_a_dry_run_deletes_nothing(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a"))
    assert howbectl("delete pod a --dry-run=server").stdout == 'pod "a" deleted (server dry run)\n'
    assert cluster.stored(core_pb2.Pod, "a") is not None
