"""PersistentVolumes, their claims and StorageClasses in `get` and `describe`."""

from __future__ import annotations

import pytest

from h9s._pb import volumes_pb2
from h9s.api.volumes import storage
from tests.builders.metadata import START
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def claim() -> volumes_pb2.PersistentVolumeClaim:
    made = volumes_pb2.PersistentVolumeClaim()
    made.metadata.name, made.metadata.namespace = "data", "default"
    made.metadata.creation_timestamp.seconds = START - 60
    made.metadata.finalizers.append(storage.CLAIM_PROTECTION)
    made.spec.storage_class_name = "local-path"
    made.spec.volume_name = "pvc-1"
    made.spec.access_modes.append("ReadWriteOnce")
    made.spec.resources.requests["storage"] = "1Gi"
    made.status.phase = "Bound"
    made.status.access_modes.append("ReadWriteOnce")
    made.status.capacity["storage"] = "2Gi"
    return made


def volume() -> volumes_pb2.PersistentVolume:
    made = volumes_pb2.PersistentVolume()
    made.metadata.name = "pvc-1"
    made.metadata.creation_timestamp.seconds = START - 60
    made.spec.capacity["storage"] = "2Gi"
    made.spec.access_modes.extend(["ReadWriteOnce", "ReadWriteMany"])
    made.spec.persistent_volume_reclaim_policy = "Delete"
    made.spec.storage_class_name = "local-path"
    made.spec.claim_ref.namespace, made.spec.claim_ref.name = "default", "data"
    made.spec.local.path = "/var/lib/h9s/pvc-1"
    term = made.spec.node_affinity.required.node_selector_terms.add()
    term.match_expressions.add(key="kubernetes.io/hostname", operator="In", values=["n1"])
    made.status.phase = "Bound"
    return made


def local_class() -> volumes_pb2.StorageClass:
    made = volumes_pb2.StorageClass(
        provisioner="h9s.io/local-path", reclaim_policy="Delete", volume_binding_mode="WaitForFirstConsumer"
    )
    made.metadata.name = "local-path"
    made.metadata.annotations[storage.IS_DEFAULT_CLASS] = "true"
    made.metadata.creation_timestamp.seconds = START - 60
    return made


@pytest.fixture(autouse=True)
def _storage(cluster: FakeCluster) -> None:
    for obj in (claim(), volume(), local_class()):
        cluster.put(obj)


def words(howbectl: Howbectl, line: str) -> list[list[str]]:
    return [each.split() for each in howbectl(line).lines]


def test_claims_are_listed(howbectl: Howbectl) -> None:
    assert words(howbectl, "get pvc") == [
        ["NAME", "STATUS", "VOLUME", "CAPACITY", "ACCESS", "MODES", "STORAGECLASS", "AGE"],
        ["data", "Bound", "pvc-1", "2Gi", "RWO", "local-path", "60s"],
    ]


def test_volumes_are_listed(howbectl: Howbectl) -> None:
    row = ["pvc-1", "2Gi", "RWO,RWX", "Delete", "Bound", "default/data", "local-path", "60s"]
    assert words(howbectl, "get pv")[1] == row
    assert words(howbectl, "get pv -o wide")[1] == [*row, "Filesystem", "/var/lib/h9s/pvc-1"]


def test_classes_are_listed_and_the_default_is_marked(howbectl: Howbectl) -> None:
    assert words(howbectl, "get sc")[1] == [
        *("local-path", "(default)", "h9s.io/local-path", "Delete", "WaitForFirstConsumer", "false", "60s")
    ]


def test_a_claim_is_described_with_the_pods_that_use_it(cluster: FakeCluster, howbectl: Howbectl) -> None:
    user = reported_pod("db-0")
    user.spec.volumes.add(name="data").persistent_volume_claim.claim_name = "data"
    cluster.put(user)
    cluster.put(reported_pod("web"))
    text = " ".join(howbectl("describe pvc data").stdout.split())
    assert "Used By: db-0 " in text
    assert "web" not in text
    assert "Finalizers: kubernetes.io/pvc-protection" in text


def test_a_volume_is_described_with_where_it_is(howbectl: Howbectl) -> None:
    text = " ".join(howbectl("describe pv pvc-1").stdout.split())
    assert "Claim: default/data" in text
    assert "kubernetes.io/hostname in [n1]" in text
    assert "Path: /var/lib/h9s/pvc-1" in text


def test_a_class_is_described(howbectl: Howbectl) -> None:
    text = " ".join(howbectl("describe sc local-path").stdout.split())
    assert "IsDefaultClass: Yes" in text
    assert "Volume Binding Mode: WaitForFirstConsumer" in text


def test_terminating_volumes_and_claims(cluster: FakeCluster, howbectl: Howbectl) -> None:
    going = claim()
    going.metadata.deletion_timestamp.seconds = START
    cluster.put(going)
    assert words(howbectl, "get pvc")[1][1] == "Terminating"
