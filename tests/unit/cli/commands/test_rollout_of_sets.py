"""`howbectl rollout` for StatefulSets and DaemonSets."""

from __future__ import annotations

import pytest

from h9s._pb import apps_pb2
from h9s.diagnosis.rollouts import Progress, progress
from h9s.errors import RefusedError
from tests.builders.workloads import controller_revision, daemon_set, stateful_set
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def test_stateful_set_progress() -> None:
    db = stateful_set()
    assert progress(db).message == "statefulset rolling update complete 3 pods at revision db-r1..."
    assert progress(db).done
    db.status.update_revision, db.status.updated_replicas = "db-r2", 1
    assert progress(db) == Progress(
        "waiting for statefulset rolling update to complete 1 pods at revision db-r2...", done=False
    )
    db.status.ready_replicas = 2
    assert progress(db).message == "Waiting for 1 pods to be ready..."
    db.metadata.generation = 2
    assert progress(db).message == "Waiting for statefulset spec update to be observed..."


def test_partitioned_rollout_progress() -> None:
    db = stateful_set()
    db.spec.update_strategy.rolling_update.partition = 1
    db.status.update_revision, db.status.updated_replicas = "db-r2", 1
    assert progress(db) == Progress(
        "Waiting for partitioned roll out to finish: 1 out of 2 new pods have been updated...", done=False
    )
    db.status.updated_replicas = 2
    assert progress(db) == Progress(
        "partitioned roll out complete: 2 new pods have been updated...", done=True
    )


def test_daemon_set_progress() -> None:
    agent = daemon_set()
    assert progress(agent) == Progress('daemon set "agent" successfully rolled out', done=True)
    agent.status.number_available = 2
    assert progress(agent).message.endswith("2 of 3 updated pods are available...")
    agent.status.updated_number_scheduled = 1
    assert progress(agent).message.endswith("1 out of 3 new pods have been updated...")
    agent.metadata.generation = 2
    assert not progress(agent).done


def test_status_needs_rolling_updates() -> None:
    agent = daemon_set()
    agent.spec.update_strategy.type = "OnDelete"
    with pytest.raises(RefusedError, match="only available for the strategy RollingUpdate"):
        progress(agent)


@pytest.fixture
def three_revisions(cluster: FakeCluster) -> apps_pb2.StatefulSet:
    db = stateful_set(image="db:3")
    cluster.put(db)
    for number in (1, 2, 3):
        cause = "the second try" if number == 2 else ""
        cluster.put(controller_revision(db, number, image=f"db:{number}", cause=cause))
    stranger = controller_revision(stateful_set("other"), 9)
    stranger.metadata.labels["app"] = "db"
    cluster.put(stranger)
    return db


@pytest.mark.usefixtures("three_revisions")
def test_history_lists_the_sets_own_revisions(howbectl: Howbectl) -> None:
    assert howbectl("rollout history sts/db").lines == [
        "statefulset.apps/db",
        "REVISION   CHANGE-CAUSE",
        "1          <none>",
        "2          the second try",
        "3          <none>",
    ]
    shown = howbectl("rollout history sts/db --revision=2")
    assert shown.lines[0] == "statefulset.apps/db with revision #2"
    assert "db:2" in shown.stdout
    assert (
        "has no revision 7; its revisions are: 1, 2, 3"
        in howbectl("rollout history sts/db --revision=7").stderr
    )


@pytest.mark.usefixtures("three_revisions")
@pytest.mark.parametrize(("option", "image"), [("", "db:2"), ("--to-revision=1", "db:1")])
def test_undo_restores_an_earlier_template(
    cluster: FakeCluster, howbectl: Howbectl, option: str, image: str
) -> None:
    assert howbectl(f"rollout undo sts/db {option}").stdout == "statefulset.apps/db rolled back\n"
    template = cluster.stored(apps_pb2.StatefulSet, "db").spec.template
    assert template.spec.containers[0].image == image
    assert dict(template.metadata.labels) == {"app": "db"}


@pytest.mark.usefixtures("three_revisions")
def test_undo_to_the_current_revision_changes_nothing(cluster: FakeCluster, howbectl: Howbectl) -> None:
    revision = cluster.objects.revision
    assert "skipped rollback" in howbectl("rollout undo sts/db --to-revision=3").stdout
    assert cluster.objects.revision == revision


def test_status_and_restart(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(daemon_set())
    assert howbectl("rollout status ds/agent -w=false").exit_code == 0
    assert howbectl("rollout status ds/agent").stdout == 'daemon set "agent" successfully rolled out\n'
    assert howbectl("rollout restart ds/agent").stdout == "daemonset.apps/agent restarted\n"
    annotations = cluster.stored(apps_pb2.DaemonSet, "agent").spec.template.metadata.annotations
    assert annotations["kubectl.kubernetes.io/restartedAt"] == "2023-11-14T22:13:20Z"


def test_a_stateful_set_is_scaled(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(stateful_set())
    assert howbectl("scale sts db --replicas=5").stdout == "statefulset.apps/db scaled\n"
    assert cluster.stored(apps_pb2.StatefulSet, "db").spec.replicas == 5
    cluster.put(daemon_set())
    assert "daemonsets have no replicas to scale" in howbectl("scale ds/agent --replicas=5").stderr


def test_all_of_a_kind_or_several_are_restarted_at_once(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(stateful_set("a"))
    cluster.put(stateful_set("b"))
    other = stateful_set("c")
    other.metadata.labels["tier"] = "data"
    cluster.put(other)
    cluster.put(daemon_set())
    assert howbectl("rollout restart sts -l tier=data").lines == ["statefulset.apps/c restarted"]
    assert howbectl("rollout restart sts/a ds/agent").lines == [
        "statefulset.apps/a restarted",
        "daemonset.apps/agent restarted",
    ]
    assert len(howbectl("rollout status sts").lines) == 3
    assert "there are no such objects" in howbectl("rollout status deploy").stderr
    assert "specify names or a selector, not both" in howbectl("rollout restart sts/a -l tier=data").stderr
