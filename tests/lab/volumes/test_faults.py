"""PostgreSQL on real DRBD under faults. After each, it has two copies again, and every confirmed row."""

from __future__ import annotations

import pytest

from cluster.lab.bare.volume_cluster import SERVER
from cluster.lab.machines import MachineError
from h9s.api.volumes import replication
from tests.lab.volumes.support import TIMEOUT, cut_off, deaf, eventually, is_ready, without_h9s

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]


def test_a_primary_that_is_cut_off_freezes_serves_nobody_and_is_deposed(cluster, db):
    knock = f"busybox nc -w 3 {db.volume.pod().status.pod_ip} 5432 -e true && echo open || echo closed"
    assert "open" in cluster.shell(db.first, knock)
    with cut_off(cluster, db.first):
        db.volume.await_pod_on(db.second)
        assert db.volume.device(db.first).is_frozen
        eventually(lambda: "closed" in cluster.shell(db.first, knock))
    assert db.volume.await_replicated() == (db.second, db.first)
    assert db.volume.mount_point() not in cluster.shell(db.first, "cat /proc/mounts")
    assert "postgres" not in cluster.shell(db.first, "ps -e")


def test_a_primary_that_only_the_control_plane_misses_runs_on(cluster, db):
    uid = db.volume.pod().metadata.uid
    match = "meta l4proto tcp ct original proto-dst { 7400, 7460 }"
    with deaf(cluster, db.first, match):
        db.volume.await_record(lambda record: record.status.successor == db.second)
        # For longer than it takes to evict other pods.
        db.recorder.await_commits(50, timeout=TIMEOUT)
        assert not is_ready(cluster, db.first)
        pod = db.volume.pod()
        assert (pod.metadata.uid, pod.metadata.HasField("deletion_timestamp")) == (uid, False)
    assert db.volume.await_replicated() == (db.first, db.second)


def test_only_losing_the_majority_and_the_peer_freezes_until_one_is_back(cluster, db):
    port = db.volume.record().spec.port
    with without_h9s(cluster, SERVER):
        db.await_writes()
        with cut_off(cluster, db.second):
            eventually(lambda: db.volume.device(db.first, port).is_frozen)
            confirmed = len(db.recorder.commits)
            eventually(
                lambda: "elements" in cluster.shell(db.first, "nft list set ip h9s-replication frozen")
            )
            assert len(db.recorder.commits) == confirmed
        db.await_writes()


def test_the_handler_works_without_the_howbelet(cluster, db):
    uid, port = db.volume.pod().metadata.uid, db.volume.record().spec.port
    with without_h9s(cluster, db.first), cut_off(cluster, db.second):
        db.volume.await_alone(db.first)
        eventually(lambda: not db.volume.device(db.first, port).is_frozen)
    db.volume.await_replicated()
    pod = db.volume.pod()
    assert (pod.metadata.uid, pod.status.container_statuses[0].restart_count) == (uid, 0)


def test_a_second_copy_whose_disk_fails_is_made_anew(db):
    before = {each.id for each in db.volume.record().status.copies}
    db.volume.fail_disk(db.second)
    db.volume.await_message(f"the copy on {db.second} has been abandoned: its disk has failed")
    db.await_writes()
    assert db.volume.await_replicated() == (db.first, db.second)
    assert {each.id for each in db.volume.record().status.copies} != before


def test_a_primary_whose_disk_fails_switches_over(db):
    db.volume.fail_disk(db.first)
    db.volume.await_pod_on(db.second)


def test_little_memory_is_no_deadlock(cluster, db):
    # It leaves some 200 MiB. With much less, the howbelet would evict the pod.
    fill = "fallocate -l $(($(awk '/MemAvailable/{print $2}' /proc/meminfo) - 220000))K /mnt/hog/file"
    big = f"{db.volume.mount_point()}/big"
    try:
        for name in cluster.guests:
            cluster.shell(name, f"mkdir -p /mnt/hog; mount -t tmpfs -o size=100% hog /mnt/hog; {fill}")
        write = f"dd if=/dev/zero of={big} bs=1M count=150 conv=fsync; rm {big}"
        cluster.shell(db.first, f"for round in 1 2 3; do {write}; done")
    finally:
        for name in cluster.guests:
            cluster.shell(name, "umount /mnt/hog")


def test_a_copy_that_loses_its_source_during_a_resync_is_not_promoted(cluster, db):
    big = f"{db.volume.mount_point()}/big"
    cluster.howbectl("annotate", "storageclass", "replicated", f"{replication.RESYNC_RATE}=1Mi")
    with db.apart(db.second):
        db.volume.await_alone(db.first)
        cluster.shell(db.first, f"dd if=/dev/zero of={big} bs=1M count=100 conv=fsync; rm {big}")
        for command in (("drain", db.first), ("delete", "node", db.first)):
            with pytest.raises(MachineError, match=db.volume.claim):
                cluster.howbectl(*command)
        cluster.howbectl("uncordon", db.first)
    db.volume.await_record(lambda record: any(each.report.seconds_left for each in record.status.copies))
    assert "%" in cluster.howbectl("volume", "describe", db.volume.claim)
    cluster.cut_power(db.first)
    db.volume.await_message("a way to continue without it")
    cluster.howbectl("annotate", "storageclass", "replicated", f"{replication.RESYNC_RATE}-")
    cluster.power_on(db.first)
    assert not db.volume.device(db.second).is_primary
    assert db.volume.await_replicated() == (db.first, db.second)


def test_all_machines_lose_their_power_at_once(cluster, db):
    machines = [SERVER, *cluster.guests]
    for name in machines:
        cluster.cut_power(name)
    cluster.lab.start_hosts(machines)


def test_a_machine_that_shuts_down_hands_over_in_order(cluster, db):
    cluster.lab.power_off(db.first)
    db.volume.await_pod_on(db.second)
    db.await_writes()
    assert "database system was shut down at" in cluster.howbectl("logs", "postgres-0")


def test_after_all_that_the_copies_are_equal(db):
    db.assert_equal_copies()
