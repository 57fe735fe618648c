from __future__ import annotations

from h9s._pb import apps_pb2, config_pb2, core_pb2
from h9s.syntax.names import LAST_APPLIED
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def config(name: str, app: str = "shop", namespace: str = "default") -> str:
    return (
        f"---\nkind: ConfigMap\nmetadata: {{name: {name}, namespace: {namespace}, labels: {{app: {app}}}}}\n"
    )


def names(cluster: FakeCluster) -> set[str]:
    return {key[3] for key in cluster.objects.objects if key[1] == config_pb2.ConfigMap.DESCRIPTOR.name}


def test_pruned_objects_are_deleted_in_the_same_transaction(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=config("a") + config("b"))
    before = cluster.objects.revision
    result = howbectl("apply -f - --prune -l app=shop", stdin=config("b") + config("c"))
    assert result.lines == ["configmap/b unchanged", "configmap/c created", "configmap/a pruned"]
    assert names(cluster) == {"b", "c"}
    assert cluster.objects.revision == before + 1


def test_only_applied_objects_with_the_labels_are_pruned(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=config("a") + config("other", app="else"))
    howbectl("create -f -", stdin=config("made"))
    howbectl("apply -f - --prune -l app=shop", stdin=config("b"))
    assert names(cluster) == {"other", "made", "b"}


def test_other_namespaces_are_left_alone(cluster: FakeCluster, howbectl: Howbectl) -> None:
    far = core_pb2.Namespace()
    far.metadata.name = "far"
    cluster.put(far)
    howbectl("apply -f -", stdin=config("a", namespace="far"))
    howbectl("apply -f - --prune -l app=shop", stdin=config("b"))
    assert names(cluster) == {"a", "b"}
    howbectl("apply -f - --prune -l app=shop", stdin=config("c", namespace="far"))
    assert names(cluster) == {"c"}


def test_objects_of_controllers_are_not_pruned(cluster: FakeCluster, howbectl: Howbectl) -> None:
    made = apps_pb2.ReplicaSet()
    made.metadata.name, made.metadata.namespace = "web-1", "default"
    made.metadata.labels["app"] = "shop"
    cluster.put(made)
    howbectl("apply -f - --prune -l app=shop", stdin=config("b"))
    assert LAST_APPLIED not in made.metadata.annotations
    assert cluster.stored(apps_pb2.ReplicaSet, "web-1") is not None


def test_a_dry_run_lists_pruned_objects(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=config("a"))
    for mode in ("client", "server"):
        result = howbectl(f"apply -f - --prune -l app=shop --dry-run={mode}", stdin=config("b"))
        assert any(line.startswith("configmap/a pruned") for line in result.lines)
    assert names(cluster) == {"a"}


def test_prune_needs_a_selector_or_all(howbectl: Howbectl) -> None:
    result = howbectl("apply -f - --prune", stdin=config("a"))
    assert result.exit_code == 2
    assert "--prune requires -l" in result.stderr


def test_with_a_selector_only_such_manifests_are_applied(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f - -l app=shop", stdin=config("a") + config("b", app="else"))
    assert names(cluster) == {"a"}
    assert howbectl("apply -f - -l app=none", stdin=config("a")).exit_code == 1
