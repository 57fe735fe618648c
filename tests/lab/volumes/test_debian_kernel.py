"""What needs Debian's own kernel: NFS, modules and ufw. And a power cut on its DRBD, with slow machines."""

from __future__ import annotations

import asyncio

import pytest

from cluster.lab.bare.firewalls import Firewall, enable_firewall
from cluster.lab.bare.volume_cluster import TIMEOUT
from tests.e2e.support import until
from tests.lab.machines.objects import create_pod, end_of
from tests.lab.volumes.scenarios import connect_through_wireguard_and_back, cut_the_power_of_postgres
from tests.lab.volumes.snapshots import MANIFEST, Primary, await_output, install_remote, new_volume
from tests.lab.volumes.support import WAIT_LIMIT
from tests.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

CLUSTER = {"qemu": True}
NFS_CLAIM = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: files}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteMany], nfs: {server: %s, path: /srv/files}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files, annotations: {h9s.io/backup: "true"}}
spec: {accessModes: [ReadWriteMany], storageClassName: "", resources: {requests: {storage: 1Gi}}}
"""


def test_the_kernel_avoids_the_instruction_that_the_emulator_gets_wrong(cluster):
    features = cluster.shell("g1", "grep ^flags /proc/cpuinfo").split()
    assert "sse4_2" in features
    assert "cx16" not in features


async def test_pods_of_two_nodes_share_a_directory_of_an_nfs_server(cluster, client):
    lab = cluster.lab
    export = "mkdir /srv/shop; echo '/srv/shop *(rw,no_root_squash,no_subtree_check)' >>/etc/exports"
    lab.run("g1", "sh", "-ec", f"{export}; systemctl start nfs-server", timeout=TIMEOUT)
    read = "until [ -s /files/order ]; do ls /files; sleep 1; done; cp /files/order /files/copy"
    create_pod(lab, "reader", "g1", read, nfs="/srv/shop")
    create_pod(lab, "writer", "g2", "echo two apples >/files/order", nfs="/srv/shop")
    assert [await end_of(client, name) for name in ("writer", "reader")] == [(0, "Completed")] * 2
    cluster.howbectl("delete", "pod", "writer", "reader")

    async def missing() -> str:
        mounts = [await asyncio.to_thread(lab.run, name, "cat", "/proc/mounts") for name in cluster.guests]
        return "; ".join(line for text in mounts for line in text.splitlines() if ":/srv/shop " in line)

    await until(missing, "the mounts to go", timeout=TIMEOUT, interval=2)
    assert lab.run("g1", "cat", "/srv/shop/order", "/srv/shop/copy") == "two apples\n" * 2


@pytest.mark.usefixtures("rest_target")
def test_a_replicated_volume_and_one_on_nfs_come_back_from_a_rest_server(cluster, howbectl):
    howbectl("apply -f -", text=f"{MANIFEST % 'replicated'}---{NFS_CLAIM % cluster.lab.address('g2')}")
    export = "echo '/srv/files *(rw,no_root_squash,no_subtree_check)' >>/etc/exports"
    cluster.shell(
        "g2", f"mkdir /srv/files; echo apples >/srv/files/order; {export}; systemctl start nfs-server"
    )
    await_output(cluster, "yes | head -c 18000000 >/data/large; cat /data/log", "start")
    print(howbectl("backup create monday"))
    howbectl("exec db-0 -- rm /data/log /data/large")
    cluster.shell("g2", "rm /srv/files/order")
    assert "class replicated\n" in howbectl("backup restore monday --replace")
    await_output(cluster, "wc -c </data/large; cat /data/log", "18000000 start start")
    howbectl("wait pvc data --for condition=Replicated", WAIT_LIMIT)
    assert cluster.shell("g2", "cd /srv/files; ls -A; cat order").split() == ["order", "apples"]
    block_until(lambda: "borrowed" not in cluster.shell("g1", "cat /proc/mounts"))


def test_a_kernel_without_the_module_is_named(cluster):
    install_remote(cluster)
    primary = Primary(new_volume(cluster, 0, 32))
    primary.run("echo install dm_snapshot /bin/false >/etc/modprobe.d/none.conf; rmmod dm_snapshot || true")
    said = primary.answer("enter")
    primary.run("rm /etc/modprobe.d/none.conf")
    assert said.startswith("UnsupportedError")
    assert "modprobe dm_snapshot" in said
    primary.assert_clean()


def test_postgres_moves_with_all_its_commits_and_its_machine_catches_up(cluster):
    cut_the_power_of_postgres(cluster, as_leader=False)


def test_copies_connect_through_a_firewall_and_through_wireguard(cluster):
    """It stands last, because the firewall stays on."""
    volume = new_volume(cluster, 1, 32)
    for name in cluster.guests:
        enable_firewall(cluster.lab, name, Firewall.UFW, ports=["22/tcp"])
    connect_through_wireguard_and_back(cluster, volume)
