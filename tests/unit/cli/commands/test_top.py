from __future__ import annotations

import pytest

from h9s._pb import api_pb2
from tests.builders.nodes import reported_node
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

MEBIBYTE = 2**20


@pytest.fixture
def busy(cluster: FakeCluster) -> FakeCluster:
    usage = cluster.usage
    usage.nodes.add(name="n1", cpu_millis=500, memory_bytes=512 * MEBIBYTE)
    usage.missing["n2"] = "the node is not ready"
    for namespace, name, cpu, memory in (
        ("default", "a", 5, 30),
        ("default", "b", 70, 10),
        ("kube", "c", 1, 1),
    ):
        used = usage.pods.add(namespace=namespace, name=name, uid=f"uid-{namespace}-{name}")
        used.containers.add(name="app", cpu_millis=cpu, memory_bytes=memory * MEBIBYTE - 100)
    usage.pods[0].containers.add(name="side", cpu_millis=2, memory_bytes=MEBIBYTE)
    for name in ("n1", "n2"):
        made = reported_node(name)
        made.status.allocatable.update({"cpu": "2", "memory": "1Gi"})
        cluster.put(made)
    cluster.put(reported_pod("a", labels={"app": "web"}))
    cluster.put(reported_pod("b", labels={"app": "db"}))
    return cluster


def test_pods_are_sorted_by_name_or_usage(busy: FakeCluster, howbectl: Howbectl) -> None:
    result = howbectl("top pods")
    assert result.lines == [
        "NAME   CPU(cores)   MEMORY(bytes)",
        "a      7m           31Mi",
        "b      70m          10Mi",
    ]
    assert result.stderr == "Warning: node n2 did not respond: the node is not ready\n"
    assert howbectl("top po --sort-by=cpu --no-headers --sum").lines == [
        "b   70m   10Mi",
        "a   7m    31Mi",
        "    77m   41Mi",
    ]


def test_containers_namespaces_and_selectors(busy: FakeCluster, howbectl: Howbectl) -> None:
    assert howbectl("top pod a --containers").lines == [
        "POD   NAME   CPU(cores)   MEMORY(bytes)",
        "a     app    5m           30Mi",
        "a     side   2m           1Mi",
    ]
    assert howbectl("top pods -A --no-headers").lines[2].split() == ["kube", "c", "1m", "1Mi"]
    assert howbectl("top pods -l app=db --no-headers").lines == ["b   70m   10Mi"]


def test_nodes_show_percentages(busy: FakeCluster, howbectl: Howbectl) -> None:
    assert howbectl("top nodes").lines == [
        "NAME   CPU(cores)   CPU(%)      MEMORY(bytes)   MEMORY(%)",
        "n1     500m         25%         512Mi           50%",
        "n2     <unknown>    <unknown>   <unknown>       <unknown>",
    ]
    assert howbectl("top node n1 --no-headers").lines == ["n1   500m   25%   512Mi   50%"]


def test_a_pod_that_does_not_run_is_an_error(busy: FakeCluster, howbectl: Howbectl) -> None:
    assert "is it running?" in howbectl("top pod z").stderr
    busy.usage = api_pb2.UsageResponse()
    assert howbectl("top pods").stderr == "No resources found\n"
