"""A stack's volumes grow ahead of writers that go as fast as they can."""

from __future__ import annotations

import pytest

from cluster.lab.bare.volume_cluster import SERVER, VolumeCluster
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication
from tests.lab.volumes.support import WAIT_LIMIT, ask, deaf, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

MI = 1 << 20
STACK = """
services:
  db:
    image: busybox
    pull_policy: never
    restart: always
    stop_grace_period: 1s
    command: [sleep, "99999"]
    volumes: ["dump:/dump", "media:/media", "behind:/behind"]
volumes:
  dump:
  media: {{x-h9s-size: {media}}}
  behind: {{x-h9s-size: 256m}}
"""


def deploy(cluster: VolumeCluster, media: str) -> None:
    script = "cat >/tmp/shop.yaml; howbectl stack deploy -c /tmp/shop.yaml shop"
    cluster.shell(SERVER, script, text=STACK.format(media=media))


def in_pod(cluster: VolumeCluster, script: str) -> str:
    return cluster.howbectl("-n", "shop", "exec", "deploy/db", "--", "sh", "-ec", script)


def record(cluster: VolumeCluster, claim: str) -> ReplicatedVolume:
    records = ask(cluster, lambda client: client.list(ReplicatedVolume)).items
    return next(each for each in records if each.spec.claim_name == claim)


def limit_resyncs(cluster: VolumeCluster, rate: str) -> None:
    cluster.howbectl(
        "annotate", "--overwrite", "storageclass/replicated", f"{replication.RESYNC_RATE}={rate}"
    )


@pytest.fixture(scope="module", autouse=True)
def _shop(cluster) -> None:
    for name, value in (("local-path", "false"), ("replicated", "true")):
        default = f"storageclass.kubernetes.io/is-default-class={value}"
        cluster.howbectl("annotate", "--overwrite", f"storageclass/{name}", default)
    deploy(cluster, "128m")
    cluster.howbectl("-n", "shop", "wait", "--for=condition=Replicated", WAIT_LIMIT, "pvc", "--all")


def test_why_names_a_volume_that_ran_full_and_a_stated_size_helps(cluster):
    def why(*subject):
        return cluster.shell(SERVER, f"howbectl -n shop why {' '.join(subject)} || true")

    said = in_pod(cluster, "sync; fallocate -l 1500M /media/big 2>&1 || rm /media/big")
    assert "No space left" in said
    eventually(lambda: "ran full at a size of 128Mi" in why("pvc/media"))
    assert "claim media: its volume ran full" in why("deployment/db")
    assert "x-h9s-size" in why("stack/shop")
    deploy(cluster, "2g")
    eventually(lambda: record(cluster, "media").status.size_bytes == 2048 * MI)
    in_pod(cluster, "fallocate -l 1500M /media/big; rm /media/big")
    deploy(cluster, "128m")
    assert record(cluster, "media").spec.size_bytes >= 2048 * MI


def test_a_dump_is_loaded_at_full_speed(cluster):
    before = record(cluster, "dump")
    mebibytes = before.status.size_bytes // MI + 100
    in_pod(cluster, f"dd if=/dev/zero of=/dump/file bs=1M count={mebibytes} conv=fsync")
    brake = f"cat /sys/class/bdi/147:{before.spec.port}/max_ratio"
    eventually(lambda: cluster.shell(before.status.primary, brake).strip() == "100")
    assert "ran full" not in cluster.howbectl("-n", "shop", "why", "pvc/dump")


def test_a_resync_does_not_keep_a_volume_from_growing(cluster):
    limit_resyncs(cluster, "1Mi")
    status = record(cluster, "behind").status
    (peer,) = {each.node_name for each in status.copies} - {status.primary}
    with deaf(cluster, status.primary, f"ip saddr {cluster.lab.address(peer)}"):
        in_pod(cluster, "dd if=/dev/zero of=/behind/old bs=1M count=90 conv=fsync")
    eventually(
        lambda: any(
            each.report.percent_done or each.report.bytes_left
            for each in record(cluster, "behind").status.copies
        )
    )
    in_pod(cluster, "dd if=/dev/zero of=/behind/file bs=1M count=200 conv=fsync")
    assert record(cluster, "behind").status.phase == replication.DEGRADED
    limit_resyncs(cluster, "1Gi")
    eventually(lambda: record(cluster, "behind").status.phase == replication.REPLICATED)
