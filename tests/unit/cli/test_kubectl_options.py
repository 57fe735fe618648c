"""Options that users of kubectl bring along."""

from __future__ import annotations

import json

import pytest

from h9s._pb import apps_pb2, config_pb2, core_pb2
from tests.builders.pods import reported_pod
from tests.builders.workloads import deployment
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def _deployments(cluster: FakeCluster) -> dict[str, int]:
    return {name: cluster.stored(apps_pb2.Deployment, name).spec.replicas for name in ("api", "web")}


def test_scale_all_and_by_label(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for name in ("api", "web"):
        labelled = deployment(name, replicas=2)
        labelled.metadata.labels["tier"] = name
        cluster.put(labelled)
    done = howbectl("scale deploy -l tier=web --replicas=5")
    assert (done.lines, _deployments(cluster)) == (["deployment.apps/web scaled"], {"api": 2, "web": 5})
    assert len(howbectl("scale deploy --all --replicas=0").lines) == 2
    assert _deployments(cluster) == {"api": 0, "web": 0}
    assert "no such objects" in howbectl("scale sts --all --replicas=0").stderr
    assert howbectl("scale deploy --replicas=1").exit_code == 2


def test_label_list(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a", labels={"b": "2", "a": "1"}))
    cluster.put(reported_pod("b"))
    before = cluster.objects.revision
    assert howbectl("label pod a --list").lines == ["a=1", "b=2"]
    assert cluster.objects.revision == before
    assert howbectl("label pod a c=3 --list").lines == ["a=1", "b=2", "c=3"]
    assert howbectl("label pods --all --list").lines == ["pod/a:", " a=1", " b=2", " c=3", "pod/b:"]
    assert howbectl("label pod a").exit_code == 2


SERVICE = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, uid: old, resourceVersion: "1"}
spec:
  selector: {matchLabels: {app: %s}}
  template:
    metadata: {labels: {app: %s}}
    spec: {containers: [{name: c, image: x}]}
"""


def test_replace_force_creates_the_object_again(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(deployment("web"))
    assert howbectl("replace --force -f -", stdin=SERVICE % ("a", "b")).exit_code == 1
    assert cluster.stored(apps_pb2.Deployment, "web") is not None
    done = howbectl("replace --force -f -", stdin=SERVICE % ("b", "b"))
    assert (done.exit_code, done.stdout) == (0, "deployment.apps/web replaced\n")
    assert cluster.stored(apps_pb2.Deployment, "web").spec.selector.match_labels == {"app": "b"}


def test_wait_for_creation(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.while_watched(lambda: cluster.put(reported_pod("web")))
    assert howbectl("wait --for=create pod/web").stdout == "pod/web condition met\n"
    late = howbectl("wait --for=create cm/a --timeout=50ms")
    assert (late.exit_code, late.stderr) == (1, "error: timed out waiting for configmap/a to be created\n")
    assert howbectl("wait --for=create pod -l a=b").exit_code == 2
    assert cluster.stored(config_pb2.ConfigMap, "a") is None
    assert cluster.stored(core_pb2.Pod, "web") is not None


@pytest.mark.parametrize("option", ["-o json", "-o yaml"])
def test_versions_as_json_and_yaml(howbectl: Howbectl, option: str) -> None:
    import yaml

    from h9s import __version__

    text = howbectl(f"version --client {option}").stdout
    document = json.loads(text) if "json" in option else yaml.safe_load(text)
    assert document["clientVersion"]["gitVersion"] == f"v{__version__}"
