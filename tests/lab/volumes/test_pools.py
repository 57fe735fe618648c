"""Two machines get a second disk, as in the manual. Each is an ext4 on a loop device."""

from __future__ import annotations

import pytest

from cluster.lab.bare.volume_cluster import SERVER, VolumeCluster
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication
from tests.lab.volumes.support import FOLDER, WAIT_LIMIT, ask, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

MOUNT = "mount -o loop /var/second-disk /mnt/data"
STACK = """
services:
  db:
    image: busybox
    pull_policy: never
    restart: always
    stop_grace_period: 1s
    command: [sleep, "99999"]
    volumes: ["rows:/rows"]
volumes:
  rows: {x-h9s-pool: data, x-h9s-size: 64m}
"""


def said(cluster: VolumeCluster, command: str, machine: str = SERVER) -> str:
    output = cluster.shell(machine, f"{command} 2>&1 || true")
    print(f"{machine}$ {command}\n{output}")
    return output


def in_pod(cluster: VolumeCluster, script: str) -> str:
    return said(cluster, f"howbectl -n shop exec deploy/db -- sh -ec '{script}'").strip()


def record(cluster: VolumeCluster) -> ReplicatedVolume:
    (found,) = ask(cluster, lambda client: client.list(ReplicatedVolume)).items
    return found


def is_replicated(cluster: VolumeCluster) -> bool:
    status = record(cluster).status
    return status.phase == replication.REPLICATED and all(map(replication.is_proven, status.copies))


@pytest.fixture(scope="module", autouse=True)
def _shop(cluster) -> None:
    for name in cluster.guests:
        cluster.shell(
            name,
            f"truncate -s 600M /var/second-disk; mkfs.ext4 -q /var/second-disk; mkdir -p /mnt/data; {MOUNT};"
            "echo mine >/mnt/data/other; echo 'pools: {data: /mnt/data}' >>/etc/h9s/config.yaml; sync;"
            "systemctl reload h9s",
        )
    for name in cluster.guests:
        eventually(lambda name=name: f"/mnt/data/h9s-{name}" in cluster.howbectl("describe", "node", name))  # type: ignore[misc]
    cluster.shell(SERVER, "cat >/tmp/shop.yaml; howbectl stack deploy -c /tmp/shop.yaml shop", text=STACK)
    in_pod(cluster, "echo one >/rows/file; sync")
    assert "in pool data" in said(cluster, "howbectl -n shop volume move rows --class replicated")
    cluster.howbectl("-n", "shop", "wait", "--for=condition=Replicated", WAIT_LIMIT, "pvc/rows")
    eventually(lambda: is_replicated(cluster) and in_pod(cluster, "cat /rows/file") == "one")


def test_both_copies_and_the_snapshots_are_on_the_second_disks(cluster):
    said(cluster, "howbectl -n shop volume snapshot rows before")
    for name in cluster.guests:
        assert cluster.shell(name, f"stat -c %s /mnt/data/h9s-{name}/replicated/copies/*/data").strip()
        assert not cluster.shell(name, f"find {FOLDER} -path '*/copies/*'").strip()
        assert "data has" in said(cluster, "h9s doctor", name)
    primary = record(cluster).status.primary
    assert ".tar" in cluster.shell(primary, f"ls /mnt/data/h9s-{primary}/local-path/.snapshots/archives")
    assert " data " in said(cluster, "howbectl -n shop volume ls")


def test_a_machine_that_boots_without_its_disk_keeps_its_copy(cluster):
    before = record(cluster)
    name = before.status.primary
    cluster.shell(name, "sync")
    cluster.cut_power(name)
    cluster.power_on(name)

    eventually(lambda: any("is not mounted" in it.report.problem for it in record(cluster).status.copies))
    eventually(lambda: in_pod(cluster, "echo two >>/rows/file; sync; echo written") == "written")
    assert "pool data is not mounted" in said(cluster, f"howbectl why node/{name}")
    assert "pool data is not mounted" in said(cluster, "h9s doctor", name)
    said(cluster, "howbectl -n shop volume describe rows")
    assert not cluster.shell(name, "ls -A /mnt/data").strip()

    cluster.shell(name, MOUNT)
    eventually(lambda: is_replicated(cluster))
    assert {each.id for each in record(cluster).status.copies} == {each.id for each in before.status.copies}
    assert in_pod(cluster, "cat /rows/file").split() == ["one", "two"]


def test_a_disk_that_is_unmounted_under_a_copy_gets_a_new_one_when_it_returns(cluster):
    (name,) = set(cluster.guests) - {record(cluster).status.primary}
    cluster.shell(name, "mkdir -p /mnt/aside; mount --bind /mnt/data /mnt/aside; umount --lazy /mnt/data")
    eventually(lambda: record(cluster).status.phase == replication.DEGRADED)
    said(cluster, "howbectl -n shop why pvc/rows")
    assert in_pod(cluster, "echo three >>/rows/file; sync; echo written") == "written"
    assert not cluster.shell(name, "ls -A /mnt/data").strip()

    cluster.shell(name, "mount --bind /mnt/aside /mnt/data; umount /mnt/aside")
    eventually(lambda: is_replicated(cluster) and not record(cluster).status.retired)
    assert len(cluster.shell(name, f"ls /mnt/data/h9s-{name}/replicated/copies").split()) == 1
    assert "deleted" not in said(cluster, "losetup --list", name)


def test_uninstalling_removes_only_the_directory_of_h9s(cluster):
    (name,) = set(cluster.guests) - {record(cluster).status.primary}
    assert f"removed /mnt/data/h9s-{name}" in said(cluster, "h9s uninstall --yes", name)
    assert cluster.shell(name, "ls /mnt/data; umount /mnt/data").split() == ["lost+found", "other"]
