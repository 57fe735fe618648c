"""Which copy may go on alone after a blackout, and how a class asks for that."""

from __future__ import annotations

import pytest

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.advice import advice_for
from h9s.api.rules.persistent_volumes import storage_class_errors
from h9s.api.volumes import blackouts, replication
from h9s.api.volumes import replication_records as records
from h9s.controllers.replication.decide import decide
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.volumes.classes import local_path_class, replicated_class
from tests.builders.replicated_volumes import NOW, disconnected_record


def rebooted(**changes: object) -> ReplicatedVolume:
    """Return a record whose second copy, on n2, is in a new attachment, with these changes of that copy."""
    record = disconnected_record("n2", "rebooted")
    for name, value in changes.items():
        survivor = record.status.copies[1]
        setattr(survivor.report if name in ("disk", "connection", "problem") else survivor, name, value)
    return record


def test_a_current_copy_in_a_new_attachment_is_a_survivor_while_the_other_node_is_away():
    record = rebooted()
    assert blackouts.survivor_of(record, "n1", {"n2"}) == record.status.copies[1]
    assert blackouts.survivor_of(record, "n1", {"n1", "n2"}) is None
    assert blackouts.survivor_of(record, "n1", set()) is None


@pytest.mark.parametrize(
    "record",
    [
        rebooted(state="Stale"),
        rebooted(attachment=""),
        rebooted(attachment="rebooted"),
        rebooted(disk="Inconsistent"),
        rebooted(disk="Outdated"),
        rebooted(connection="Connected"),
        rebooted(problem="its files are missing"),
        records.from_backup(rebooted()),
    ],
)
def test_any_other_copy_is_not(record):
    assert blackouts.survivor_of(record, "n1", {"n2"}) is None


def test_a_grant_ends_with_its_epoch():
    granted = blackouts.granted(rebooted(), "n2")
    assert (blackouts.grantee(granted), blackouts.grantee(records.next_epoch(granted))) == ("n2", "")


def test_the_outlived_copy_has_the_failure_for_which_a_howbelet_of_0_4_0_sets_it_aside():
    record = blackouts.gone_on_alone(blackouts.granted(rebooted(), "n2"), "n2", NOW)
    (retired,) = records.retired(record, "n1", NOW).status.retired
    assert retired.failure == "its machine was rolled back"
    assert "rolled back" not in records.failure_of(retired)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("90s", 90), ("720h", 720 * 3600), ("0s", 0), ("9s", None), ("721h", None), ("-1m", None), ("on", None)],
)
def test_a_delay_that_is_not_valid_is_refused_and_promotes_nothing(text, seconds):
    storage_class = replicated_class()
    storage_class.metadata.annotations[replication.PROMOTE_AFTER] = text
    assert bool(storage_class_errors(storage_class)) == (seconds is None)
    record = rebooted()
    record.spec.promote_after_seconds = 5
    written = ReplicatedVolume()
    decide(ObservedVolume(record, {}, storage_class=storage_class)).operations[0].object.Unpack(written)
    assert written.spec.promote_after_seconds == (seconds or 0)


def test_a_class_of_local_volumes_has_no_such_delay():
    storage_class = local_path_class()
    storage_class.metadata.annotations[replication.PROMOTE_AFTER] = "1m"
    assert "only for a class of the provisioner" in str(storage_class_errors(storage_class))


@pytest.mark.parametrize(
    ("key", "is_typo"),
    [
        ("h9s.io/promote-afer", True),
        ("h9s.io/promoteAfter", True),
        ("h9s.io/promote-after", False),
        ("a", False),
    ],
)
def test_a_mistyped_key_gets_a_warning(key, is_typo):
    storage_class = replicated_class()
    storage_class.metadata.annotations[key] = "1m"
    assert ("did you mean 'h9s.io/promote-after'?" in "".join(advice_for(storage_class, None))) == is_typo
