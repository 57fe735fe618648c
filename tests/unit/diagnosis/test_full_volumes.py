"""`why` names a volume that ran full, also when it has room again."""

from __future__ import annotations

import pytest

from h9s._pb.core_pb2 import Event
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import replication
from h9s.diagnosis.rules import diagnose
from tests.unit.diagnosis.objects import backing_off, deployment, made, shop_pod, snapshot_of

NOW, SAID = 10_000, "its volume ran full at a size of 1Gi"


def claim(phase="Replicated", message="", created=0):
    copies = {"type": replication.CONDITION, "reason": phase, "message": message}
    status = {"phase": "Bound", "conditions": [copies]}
    return made(
        PersistentVolumeClaim,
        "db",
        created=created,
        metadata={"labels": {STACK_LABEL: "shop"}},
        status=status,
    )


def ran_full(seconds_ago=5):
    about = {"kind": "PersistentVolumeClaim", "namespace": "shop", "name": "db"}
    found = made(Event, "e", involvedObject=about, type="Warning", reason=replication.RAN_FULL, message=SAID)
    found.last_timestamp.seconds = NOW - seconds_ago
    return found


def test_the_claim_says_so_with_what_keeps_it_from_growing():
    subject = claim(message="it cannot grow: no room")
    verdict = diagnose(subject, snapshot_of([subject, ran_full()], now=NOW))
    assert (verdict.level, verdict.label) == ("warning", "Ran full")
    assert verdict.cause == f"{SAID}, so writes may have failed; it cannot grow: no room"
    assert "x-h9s-size" in verdict.next_step


@pytest.mark.parametrize(
    ("created", "seconds_ago"), [(0, 3601), (NOW - 1, 5)], ids=["long ago", "another claim"]
)
def test_it_is_not_held_against_a_claim_forever(created, seconds_ago):
    subject = claim(created=created)
    assert diagnose(subject, snapshot_of([subject, ran_full(seconds_ago)], now=NOW)).level == "ok"


def test_an_unavailable_volume_is_worse():
    subject = claim("Unavailable", "no copy is up to date")
    verdict = diagnose(subject, snapshot_of([subject, ran_full()], now=NOW))
    assert (verdict.level, verdict.cause, verdict.evidence) == ("error", "no copy is up to date", (SAID,))


@pytest.mark.parametrize("container", [None, backing_off(exitCode=1)], ids=["runs", "crashes"])
def test_pods_and_their_workloads_name_it(container):
    user = shop_pod("web-1-a", "web-1", container=container)
    user.spec.volumes.add(name="data").persistent_volume_claim.claim_name = "db"
    objects = deployment(user, ready=int(container is None))
    snapshot = snapshot_of([*objects, claim(), ran_full()], now=NOW)
    for subject in (user, objects[0]):
        assert diagnose(subject, snapshot).evidence.count(f"claim db: {SAID}") == 1
