"""When backups and trials are due, and what retention keeps."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTarget, ClusterBackup
from h9s.api.backups import backups
from h9s.api.defaults import set_defaults
from h9s.backups import schedule
from h9s.syntax.durations import DAY, HOUR, YEAR

#: A Monday, at the hour of the default schedule.
START = int(datetime(2024, 1, 1, 3, tzinfo=UTC).timestamp())


def target(**spec):
    made = BackupTarget(spec=spec)
    set_defaults(made)
    made.status.owner_time.seconds = made.status.last_schedule_time.seconds = START
    return made


def backup(day, phase=backups.COMPLETE, *, tried=None, problem="", scheduled=True, clock_error=0, parts=()):
    made = ClusterBackup(metadata={"name": str(day)}, spec={"scheduled": scheduled}, status={"parts": parts})
    status = made.status
    status.phase, status.revision, status.snapshot = phase, day, "" if phase == backups.FAILED else "abc"
    status.start_time.seconds = START + day * DAY + clock_error
    if tried is not None:
        status.trial.time.seconds, status.trial.problem = START + tried * DAY, problem
    return made


def kept(made, **spec):
    """The days that are left if retention runs after each backup."""
    own: list[ClusterBackup] = []
    for each in made:
        own = backups.newest_first([*own, each])
        gone = schedule.expired(target(**spec).spec, own)
        own = [it for it in own if it not in gone]
    return sorted(int(each.metadata.name) for each in own)


NOTHING = {"keep_daily": 0, "keep_weekly": 0, "keep_monthly": 0}


def test_the_last_of_each_day_week_and_month_stays():
    assert kept(map(backup, range(100))) == [30, 59, 83, 90, *range(93, 100)]


@pytest.mark.parametrize("phase", [backups.PARTIAL, backups.FAILED, backups.DAMAGED])
def test_the_last_complete_and_the_last_proven_one_and_those_made_by_hand_always_stay(phase):
    made = [backup(0, scheduled=False), backup(1, tried=1), backup(2), backup(3)]
    assert kept([*made, *(backup(day, phase) for day in range(4, 50))], **NOTHING) == [0, 1, 3, 49]


def test_the_last_backup_of_a_lost_volume_stays_even_if_it_is_partial():
    arrived, lost = {"name": "data", "snapshot": "abc"}, {"name": "data", "problem": "its node is away"}
    made = [backup(day, backups.PARTIAL, parts=[arrived if day < 3 else lost]) for day in range(9)]
    assert kept(made, **NOTHING) == [2, 8]


@pytest.mark.parametrize("jump", [-10 * YEAR, 10 * YEAR])
def test_a_clock_that_jumps_costs_no_backups(jump):
    made = [backup(day, clock_error=jump * (day == 5)) for day in range(8)]
    assert kept(made, **NOTHING | {"keep_daily": 4}) == [4, 5, 6, 7]
    assert schedule.is_backup_due(target(), [], START + jump)


def test_a_backup_is_due_at_its_time_and_an_hour_after_a_failure():
    assert [schedule.is_backup_due(target(), [], START + it) for it in (-5, DAY - 1, DAY)] == [
        False,
        False,
        True,
    ]
    failed = [backup(0, backups.FAILED)]
    assert [schedule.is_backup_due(target(), failed, START + it) for it in (60, HOUR)] == [False, True]
    assert not schedule.is_backup_due(target(schedule="never"), failed, START + YEAR)


@pytest.mark.parametrize(
    ("own", "day", "is_due"),
    [
        ([backup(0)], 0, True),
        ([backup(6), backup(0, tried=0)], 6, False),
        ([backup(7), backup(0, tried=0)], 7, True),
        ([backup(1), backup(0, tried=999)], 1, True),
        ([backup(1), backup(0, backups.PARTIAL, tried=0)], 1, True),
        ([backup(2), backup(1, backups.DAMAGED), backup(0, tried=0)], 2, True),
        ([backup(0, tried=0, problem="no room")], 0, False),
        ([backup(0, tried=0, problem="no room")], 1, True),
    ],
)
def test_the_newest_backup_is_tried_weekly(own, day, is_due):
    assert schedule.backup_to_try(target(), own, START + day * DAY) == (own[0] if is_due else None)


def test_what_is_overdue_can_be_told_long_after_the_coordinator_has_stopped():
    made = target()
    schedule.sum_up(made, [backup(2, clock_error=YEAR), backup(1), backup(0, tried=0)], START + 2 * DAY)
    assert backups.problems(made, START + 2 * DAY + HOUR) == {}
    assert backups.problems(made, START + 3 * DAY).keys() == {"complete"}
    assert backups.problems(made, START + 9 * DAY).keys() == {"complete", "proven"}


def test_a_target_that_never_gets_a_backup_is_overdue():
    schedule.sum_up(made := target(), [], START)
    assert backups.problems(made, START + 2 * DAY) == {
        "complete": "a complete backup is overdue: there is none"
    }


def test_backups_that_may_share_damage_do_not_count():
    made, own = target(), [backup(0, tried=0)]
    own[0].status.repository, made.status.damaged_repositories = "volumes", 1
    schedule.sum_up(made, own, START + HOUR)
    assert (made.status.last_complete_time.seconds, made.status.last_proven_time.seconds) == (0, 0)
    assert schedule.is_backup_due(made, own, START + HOUR)


def test_a_proven_backup_is_overdue_although_retention_keeps_only_young_ones():
    schedule.sum_up(made := target(), [backup(20, tried=20, problem="no room")], START + 20 * DAY)
    assert "proven" in backups.problems(made, START + 20 * DAY)
