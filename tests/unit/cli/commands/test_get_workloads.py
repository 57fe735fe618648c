from __future__ import annotations

from h9s._pb import apps_pb2
from tests.builders.metadata import START
from tests.builders.workloads import controller_revision, daemon_set, stateful_set
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def test_workloads_have_kubectls_columns(cluster: FakeCluster, howbectl: Howbectl) -> None:
    db = stateful_set()
    cluster.put(db)
    cluster.put(controller_revision(db, 1))
    cluster.put(daemon_set())
    controller = apps_pb2.ReplicationController()
    controller.metadata.name, controller.metadata.namespace = "web", "default"
    controller.metadata.creation_timestamp.seconds = START - 192
    controller.spec.replicas = controller.status.replicas = 2
    controller.spec.selector["app"] = "web"
    cluster.put(controller)
    assert [line.split() for line in howbectl("get sts").lines] == [
        ["NAME", "READY", "AGE"],
        ["db", "3/3", "3m12s"],
    ]
    assert [line.split() for line in howbectl("get sts -o wide").lines] == [
        ["NAME", "READY", "AGE", "CONTAINERS", "IMAGES"],
        ["db", "3/3", "3m12s", "app", "db:1"],
    ]
    assert [line.split() for line in howbectl("get ds").lines] == [
        ["NAME", "DESIRED", "CURRENT", "READY", "UP-TO-DATE", "AVAILABLE", "NODE", "SELECTOR", "AGE"],
        ["agent", "3", "3", "3", "3", "3", "<none>", "3m12s"],
    ]
    assert [line.split() for line in howbectl("get rc -o wide").lines] == [
        ["NAME", "DESIRED", "CURRENT", "READY", "AGE", "CONTAINERS", "IMAGES", "SELECTOR"],
        ["web", "2", "2", "0", "3m12s", "<none>", "<none>", "app=web"],
    ]
    assert [line.split() for line in howbectl("get controllerrevisions").lines] == [
        ["NAME", "CONTROLLER", "REVISION", "AGE"],
        ["db-r1", "statefulset.apps/db", "1", "3m12s"],
    ]
