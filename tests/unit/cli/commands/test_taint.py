"""taint: keeps pods off nodes, or drives them off."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2
from h9s.placement import taints
from tests.builders.nodes import reported_node
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def taints_of(cluster: FakeCluster, name: str = "n1") -> list[str]:
    return [taints.describe(taint) for taint in cluster.stored(core_pb2.Node, name, "").spec.taints]


def test_taints_are_set_and_removed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    assert howbectl("taint node n1 gpu=yes:NoSchedule broken:NoExecute").lines == ["node/n1 tainted"]
    assert taints_of(cluster) == ["gpu=yes:NoSchedule", "broken:NoExecute"]
    assert howbectl("taint nodes n1 gpu=yes:NoSchedule").lines == ["node/n1 not tainted"]
    assert howbectl("taint node/n1 gpu- slow:PreferNoSchedule").lines == ["node/n1 modified"]
    assert howbectl("taint node n1 broken:NoExecute-").lines == ["node/n1 untainted"]
    assert taints_of(cluster) == ["slow:PreferNoSchedule"]


def test_a_key_alone_removes_all_its_effects(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    howbectl("taint node n1 a:NoSchedule a:NoExecute b:NoSchedule")
    howbectl("taint node n1 a:NoSchedule-")
    assert taints_of(cluster) == ["a:NoExecute", "b:NoSchedule"]
    howbectl("taint node n1 a-")
    assert taints_of(cluster) == ["b:NoSchedule"]


def test_a_value_is_replaced_only_with_overwrite(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    cluster.put(reported_node("n2"))
    howbectl("taint node n2 gpu=old:NoSchedule")
    result = howbectl("taint node --all gpu=new:NoSchedule")
    assert result.exit_code == 1
    assert (
        "the taint gpu:NoSchedule already has the value 'old'; use --overwrite to replace it" in result.stderr
    )
    assert taints_of(cluster, "n1") == []
    assert howbectl("taint node --all gpu=new:NoSchedule --overwrite").exit_code == 0
    assert taints_of(cluster, "n1") == taints_of(cluster, "n2") == ["gpu=new:NoSchedule"]


def test_nodes_are_chosen_by_labels(cluster: FakeCluster, howbectl: Howbectl) -> None:
    ssd = reported_node("n2")
    ssd.metadata.labels["disk"] = "ssd"
    cluster.put(reported_node("n1"))
    cluster.put(ssd)
    assert howbectl("taint node -l disk=ssd fast:NoSchedule").lines == ["node/n2 tainted"]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("taint node n1", "specify what to change"),
        ("taint node gpu:NoSchedule", "specify the nodes"),
        ("taint node n1 --all gpu:NoSchedule", "specify the nodes"),
        ("taint node n1 gpu=yes", "use KEY=VALUE:EFFECT"),
        ("taint node n1 gpu:Never", "the effect 'Never' is not one of"),
        ("taint node n1 gpu:NoSchedule gpu=x:NoSchedule", "gpu:NoSchedule is given twice"),
        ("taint node n1 gpu:NoSchedule gpu-", "gpu:NoSchedule is both set and removed"),
        ("taint node n1 bad key:NoSchedule", "not found"),
        ("taint node n1 gpu=a/b:NoSchedule", "gpu=a/b"),
    ],
)
def test_invalid_taints_are_refused(
    cluster: FakeCluster, howbectl: Howbectl, line: str, message: str
) -> None:
    cluster.put(reported_node("n1"))
    result = howbectl(line)
    assert result.exit_code != 0
    assert message in result.stderr


def test_removing_a_missing_taint_is_an_error(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    result = howbectl("taint node n1 gpu:NoSchedule-")
    assert (result.exit_code, result.stderr) == (1, "error: node \"n1\": taint 'gpu:NoSchedule' not found\n")


def test_a_nodes_taints_are_described(cluster: FakeCluster, howbectl: Howbectl) -> None:
    tainted = reported_node("n1")
    tainted.spec.taints.add(key="gpu", value="yes", effect="NoSchedule")
    cluster.put(tainted)
    assert "gpu=yes:NoSchedule" in howbectl("describe node n1").stdout
