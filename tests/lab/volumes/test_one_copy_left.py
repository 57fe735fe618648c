"""PostgreSQL on real DRBD, in the events that leave it with one copy: a blackout from which one machine
returns late, and a move to a third machine. After each, it has two copies again, and every confirmed row."""

from __future__ import annotations

import re

import pytest

from cluster.lab.bare.volume_cluster import SERVER
from h9s.api.volumes import replication
from tests.lab.volumes.support import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

CLUSTER = {"guests": 3}


def test_a_survivor_is_promoted_and_the_other_copy_stays_until_a_person_removes_it(cluster, db):
    cluster.howbectl("annotate", "storageclass", "replicated", f"{replication.PROMOTE_AFTER}=10s")
    db.volume.await_record(lambda record: record.spec.promote_after_seconds)
    for name in (SERVER, db.first, db.second):
        cluster.cut_power(name)
    cluster.lab.start_hosts([SERVER, db.second])
    db.volume.await_alone(db.second)
    db.await_writes()

    cluster.power_on(db.first)
    db.volume.await_message(f"{db.first} has set an earlier copy aside")
    (folder,) = re.findall(r"`rm -r (\S+)`", cluster.howbectl("volume", "describe", db.volume.claim))
    duplicate = f"cp --sparse=always {folder}/data /srv/rescue.img; mkdir /srv/rescue"
    reading = "mount -o loop /srv/rescue.img /srv/rescue; find /srv/rescue/data -name PG_VERSION"
    assert "PG_VERSION" in cluster.shell(db.first, f"{duplicate}; {reading}; umount /srv/rescue")
    cluster.shell(db.first, f"rm -r {folder} /srv/rescue.img")
    db.volume.await_record(lambda record: not record.status.message)


def test_a_move_says_beforehand_whether_it_keeps_two_current_copies(cluster, db):
    (third,) = set(cluster.guests) - {db.first, db.second}
    move = f"howbectl volume move {db.volume.claim} 2>&1 --node"
    assert "only one current copy" not in cluster.shell(SERVER, f"{move} {db.second} --dry-run")
    assert "only one current copy" in cluster.shell(SERVER, f"{move} {third} --dry-run")
    assert db.volume.await_replicated() == (db.first, db.second)
    assert "only one current copy" in cluster.shell(SERVER, f"{move} {third}")
    assert db.volume.await_replicated() == (third, db.first)
    eventually(lambda: not db.volume.record().status.retired)
