"""What people do to replicated volumes, rightly or wrongly, on real DRBD."""

from __future__ import annotations

import pytest

from cluster.lab.bare.volume_cluster import SERVER, VolumeCluster
from cluster.lab.machines import MachineError
from h9s.api.volumes import replication
from tests.lab.volumes.scenarios import connect_through_wireguard_and_back, request
from tests.lab.volumes.support import FOLDER, WAIT_LIMIT, Volume, cut_off, eventually, is_ready

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

#: It confirms each write in a file of its machine, which no partition keeps it from.
WRITER = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: writer}
spec:
  serviceName: writer
  selector: {matchLabels: {app: writer}}
  template:
    metadata: {labels: {app: writer}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute}
      containers:
        - name: writer
          image: busybox
          imagePullPolicy: Never
          command:
            - sh
            - -c
            - |
              while read id </proc/sys/kernel/random/uuid; do
                echo $id >>/data/log && sync /data/log && echo $id >>/host/confirmed; sleep 1
              done
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: more, mountPath: /more, subPath: part}
            - {name: host, mountPath: /host}
      volumes: [{name: host, hostPath: {path: /srv}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: replicated
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 64Mi}}
    - metadata: {name: more, annotations: {h9s.io/auto-grow: "true"}}
      spec:
        storageClassName: replicated
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 32Mi}}
"""


@pytest.fixture(scope="module")
def volume(cluster) -> Volume:
    cluster.howbectl("apply", "-f", "-", text=WRITER)
    return Volume(cluster, "writer-0")


@pytest.fixture
def nodes(cluster, volume) -> tuple[str, str]:
    """The primary, on which the pod runs, and its peer."""
    volume.await_replicated()
    cluster.howbectl("wait", "pvc/more-writer-0", "--for=condition=Replicated", WAIT_LIMIT)
    first, second = volume.await_replicated()
    volume.await_pod_on(first)
    return first, second


def in_pod(cluster: VolumeCluster, script: str) -> str:
    return cluster.howbectl("exec", "writer-0", "--", "sh", "-ec", script)


def mebibytes(cluster, path: str) -> int:
    return int(in_pod(cluster, f"df -m {path}").split()[-5])


def assert_nothing_lost(cluster, volume: Volume, primary: str) -> None:
    read = "touch /srv/confirmed; cat /srv/confirmed"
    confirmed = {line for name in cluster.guests for line in cluster.shell(name, read).split()}
    assert confirmed
    assert confirmed <= set(cluster.shell(primary, f"cat {volume.mount_point()}/data/log").split())


def test_a_size_holds_until_the_claim_asks_for_more(cluster, volume, nodes):
    assert "No space left" in in_pod(cluster, "fallocate -l 80M /data/big 2>&1 || rm /data/big")
    with pytest.raises(MachineError, match="cannot be less than it was"):
        request(volume, "32Mi")
    request(volume, "128Mi")
    in_pod(cluster, "fallocate -l 20M /more/big")
    eventually(lambda: mebibytes(cluster, "/data") > 110 and mebibytes(cluster, "/more") > 50)
    in_pod(cluster, "fallocate -l 80M /data/big; rm /data/big")
    cluster.shell(nodes[0], f"fstrim {volume.mount_point()} || true")
    for name in nodes:
        assert int(cluster.shell(name, f"du -m {volume.file()}").split()[0]) >= 128


def test_a_deposed_primary_confirms_nothing_more_and_catches_up_with_a_larger_volume(cluster, volume, nodes):
    first, second = nodes
    with cut_off(cluster, first):
        volume.await_pod_on(second)
        request(volume, "160Mi")
        volume.await_record(lambda record: record.status.size_bytes == 160 << 20)
    assert volume.await_replicated() == (second, first)
    assert_nothing_lost(cluster, volume, second)


def test_a_frozen_primary_that_shuts_down_confirms_nothing_more(cluster, volume, nodes):
    first, second = nodes
    with cut_off(cluster, first):
        volume.await_pod_on(second)
        cluster.shell(first, "h9s stop-pods")
        assert not volume.device(first).is_primary
    cluster.shell(first, "systemctl restart h9s")
    assert_nothing_lost(cluster, volume, second)


def test_a_full_disk_stops_neither_writes_nor_the_handler(cluster, volume, nodes):
    first, second = nodes
    write = f"dd if=/dev/urandom of={volume.mount_point()}/big bs=1M count=20 conv=fsync"
    try:
        cluster.shell(first, "fallocate -l 100G /var/lib/h9s/filler || true")
        with cut_off(cluster, second):
            cluster.shell(first, f"{write}; rm {volume.mount_point()}/big")
            volume.await_record(lambda record: record.status.link == replication.CLOSED)
    finally:
        cluster.shell(first, "rm /var/lib/h9s/filler")


def test_a_difference_is_reported_and_stays_until_a_person_chooses(cluster, volume, nodes):
    second = nodes[1]
    spoil = f"dd if=/dev/urandom of=$(echo {volume.file()}) bs=4096 seek=15000 count=1 conv=notrunc,fsync"
    cluster.shell(second, spoil)
    for _ in range(2):
        with pytest.raises(MachineError, match="4Ki"):
            cluster.howbectl("volume", "compare", volume.claim)
    cluster.howbectl("volume", "discard", volume.claim, "--node", second, "--yes")
    volume.await_record(lambda record: not record.status.comparison.differing_bytes)
    volume.await_replicated()
    cluster.howbectl("volume", "compare", volume.claim)


def test_a_primary_whose_file_is_deleted_switches_over(cluster, volume, nodes):
    first, second = nodes
    cluster.shell(first, f"rm {volume.file()}")
    volume.await_message("/data is missing")
    volume.await_pod_on(second)
    assert_nothing_lost(cluster, volume, second)


def test_a_file_system_with_errors_waits_for_its_repair(cluster, volume, nodes):
    first, port = nodes[0], volume.record().spec.port
    cluster.shell(first, f"echo trial >/sys/fs/ext4/drbd{port}/trigger_fs_error")
    volume.await_message("its file system has errors")
    cluster.howbectl("scale", "statefulset", "writer", "--replicas", "0")
    volume.await_message(f"run `e2fsck -f /dev/drbd{port}` on that machine")
    cluster.howbectl("scale", "statefulset", "writer", "--replicas", "1")
    cluster.shell(first, f"e2fsck -fy /dev/drbd{port} || [ $? = 1 ]")
    volume.await_pod_on(first)
    assert_nothing_lost(cluster, volume, first)


def test_a_volume_that_another_program_unmounts_is_mounted_again(cluster, volume, nodes):
    cluster.shell(nodes[0], f"umount {volume.mount_point()}")
    eventually(lambda: volume.mount_point() in cluster.shell(nodes[0], "cat /proc/mounts"))
    assert_nothing_lost(cluster, volume, nodes[0])


def test_a_machine_that_comes_back_without_the_tools_says_so(cluster, volume, nodes):
    first, second = nodes
    tool = cluster.shell(second, "command -v drbdmeta").strip()
    cluster.shell(second, "h9s stop-pods")
    assert replication.current_nodes(volume.record()) == [first]
    try:
        cluster.shell(second, f"chmod -x {tool}; systemctl restart h9s")
        volume.await_message(f"node {second}: cannot attach the copy: it needs the package drbd-utils")
    finally:
        cluster.shell(second, f"chmod +x {tool}")
    assert volume.await_replicated() == nodes


def test_a_restored_backup_learns_from_the_copies_which_is_current(cluster, volume, nodes):
    first, second = nodes
    cluster.shell(SERVER, "rm -f /var/lib/h9s/backups/*; h9s backup; cp /var/lib/h9s/backups/* /root/backup")
    token = cluster.shell(SERVER, "sed -n 's/^server: //p' /var/lib/h9s/server/join-tokens.yaml")
    with cut_off(cluster, first):
        volume.await_pod_on(second)
        restore = "h9s server --install --restore /root/backup --token-file -"
        cluster.shell(
            SERVER,
            f"systemctl stop h9s; cd /var/lib/h9s; rm -r server clients machine.yaml; {restore}",
            text=token,
        )
        volume.await_message(f"no copy was reported by {first} since")
        assert volume.record().status.primary == first
    volume.await_replicated()
    eventually(lambda: volume.pod().status.phase == "Running")
    assert_nothing_lost(cluster, volume, volume.await_replicated()[0])


def test_a_stale_copy_starts_only_when_a_person_promotes_it(cluster, volume, nodes):
    first, second = nodes
    knock = f"busybox nc -w 3 {cluster.lab.address(second)} {volume.record().spec.port} -e true 2>&1 || true"
    with cut_off(cluster, second):
        volume.await_alone(first)
        cluster.lab.cut(first)
    try:
        eventually(lambda: is_ready(cluster, second))
        volume.await_message("a way to continue without it")
        eventually(lambda: volume.device(second).connection == "WFConnection")
        assert "timed out" in cluster.shell(SERVER, knock)
        assert not volume.device(second).is_primary
        for claim in (volume.claim, "more-writer-0"):
            assert "stale since" in cluster.shell(SERVER, f"howbectl volume promote {claim} --yes 2>&1")
        volume.await_pod_on(second)
    finally:
        cluster.lab.mend(first)
    assert volume.await_replicated() == (second, first)


@pytest.mark.usefixtures("nodes")
def test_copies_connect_through_wireguard(cluster, volume):
    connect_through_wireguard_and_back(cluster, volume)


def test_deleting_a_claim_frees_both_copies_even_if_it_asks_for_too_much(cluster, volume, nodes):
    name = volume.record().metadata.name
    request(volume, "1Ti")
    volume.await_message("it cannot grow to 1Ti")
    cluster.howbectl("delete", "statefulset", "writer")
    cluster.howbectl("delete", "pvc", volume.claim, "more-writer-0")
    eventually(lambda: name not in cluster.howbectl("get", "replicatedvolumes"))
    for node in nodes:
        assert name not in cluster.shell(
            node, f"find {FOLDER} -maxdepth 2; losetup; dmsetup ls; drbdsetup status"
        )
