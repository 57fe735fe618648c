"""PostgreSQL on real DRBD under faults in a random order. H9S_FAULT_SEED chooses it."""

from __future__ import annotations

import os
import random
import time

import pytest

from h9s.api.volumes import replication
from tests.lab.volumes.support import Database, cut_off

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

SEED = int(os.environ.get("H9S_FAULT_SEED", "1"))


def lose_power(db: Database, victim: str, other: str) -> None:
    db.cluster.cut_power(victim)
    db.volume.await_alone(other)


def lose_link(db: Database, victim: str, other: str) -> None:
    with cut_off(db.cluster, victim):
        db.volume.await_alone(other)


def lose_peer_one_way(db: Database, victim: str, other: str) -> None:
    with db.apart(victim):
        db.volume.await_alone(db.first)
        db.await_writes()


def lose_disk(db: Database, victim: str, other: str) -> None:
    db.volume.fail_disk(victim)
    db.volume.await_alone(other)


def lose_howbelet_and_peer(db: Database, victim: str, other: str) -> None:
    with db.apart(victim):
        db.cluster.shell(victim, "pkill -KILL -x howbelet")
        db.volume.await_record(lambda record: len(replication.current_nodes(record)) == 1)


def flap(db: Database, victim: str, other: str) -> None:
    """The link is back at about the time at which DRBD gives it up."""
    for seconds in (2.0, 3.0, 4.5):
        with cut_off(db.cluster, victim):
            time.sleep(seconds)
        db.await_writes()


def drain(db: Database, victim: str, other: str) -> None:
    db.cluster.howbectl("drain", victim)
    db.volume.await_pod_on(other)
    db.cluster.howbectl("uncordon", victim)


def rounds() -> list[tuple[object, str]]:
    """Each fault on each side, and six more."""
    rng = random.Random(SEED)
    faults = (lose_power, lose_link, lose_peer_one_way, lose_disk, lose_howbelet_and_peer, flap, drain)
    each: list[tuple[object, str]] = [(fault, side) for fault in faults for side in ("primary", "peer")]
    return rng.sample(each + rng.choices(each[2:], k=6), 20)


@pytest.mark.parametrize(("fault", "side"), rounds())
def test_random_faults(db, fault, side):
    fault(db, *((db.first, db.second) if side == "primary" else (db.second, db.first)))


def test_after_all_that_the_copies_are_equal(db):
    db.assert_equal_copies()
