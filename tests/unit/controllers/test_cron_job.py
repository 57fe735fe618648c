"""A CronJob starts a Job whenever it is time, once each, and forgets the oldest."""

from __future__ import annotations

import copy

import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import batch_pb2, meta_pb2
from h9s.api.objects import is_controlled_by
from h9s.apiserver.commit.object_metadata import note_schedule_change
from h9s.controllers.cron_job import ObservedCronJob, decide
from h9s.controllers.decision import Decision
from h9s.errors import ConflictError, ForbiddenError, H9sError
from tests.unit.controllers.job_world import job
from tests.unit.controllers.world import ModelCluster

#: A whole hour.
START = 1_700_002_800


class CronWorld(ModelCluster):
    """A world with the CronJob `nightly`, created at a whole hour."""

    def __init__(self, **spec) -> None:
        super().__init__()
        self.now = START
        spec.setdefault("schedule", "*/10 * * * *")
        template = batch_pb2.JobTemplateSpec(spec=job().spec)
        template.metadata.labels["app"] = "nightly"
        cron_job = batch_pb2.CronJob(
            metadata=meta_pb2.ObjectMeta(name="nightly", namespace="default"),
            spec=batch_pb2.CronJobSpec(job_template=template, **spec),
        )
        cron_job.metadata.creation_timestamp.seconds = self.now
        self.put(cron_job)

    @property
    def cron_job(self) -> batch_pb2.CronJob:
        found = self.get(batch_pb2.CronJob, "nightly")
        assert found is not None
        return found

    def observe(self, *, at: int = -1) -> ObservedCronJob:
        found = self.get(batch_pb2.CronJob, "nightly", at=at)
        assert found is not None
        return ObservedCronJob(found, tuple(self.all(batch_pb2.Job, at=at)), now=self.now)

    def step(self) -> Decision:
        decision = decide(self.observe())
        self.commit(decision.operations)
        return decision

    def settle(self) -> Decision:
        for _ in range(10):
            decision = self.step()
            if not decision.operations:
                return decision
        raise AssertionError("it does not settle")

    def after(self, seconds: int) -> None:
        self.now += seconds
        self.settle()

    def reschedule(self, schedule: str) -> None:
        changed = copy.deepcopy(self.cron_job)
        changed.spec.schedule = schedule
        note_schedule_change(changed, self.cron_job, Timestamp(seconds=self.now))
        self.put(changed)

    def jobs(self) -> list[batch_pb2.Job]:
        return self.all(batch_pb2.Job)

    def finish(self, target: batch_pb2.Job, kind: str = "Complete") -> None:
        changed = copy.deepcopy(target)
        changed.status.conditions.add(type=kind, status="True")
        if kind == "Complete":
            changed.status.completion_time.seconds = self.now
        self.put(changed)


def test_nothing_happens_before_it_is_time():
    world = CronWorld()
    assert world.settle().requeue_after == 600
    assert not world.jobs()


def test_a_job_is_started_when_it_is_time_and_says_for_which():
    world = CronWorld()
    world.after(600)
    (started,) = world.jobs()
    assert started.metadata.name == f"nightly-{(START + 600) // 60}"
    assert is_controlled_by(started, world.cron_job)
    assert started.metadata.labels["app"] == "nightly"
    assert started.metadata.annotations["batch.kubernetes.io/cronjob-scheduled-timestamp"] == (
        "2023-11-14T23:10:00Z"
    )
    assert started.spec == world.cron_job.spec.job_template.spec
    status = world.cron_job.status
    assert status.last_schedule_time.seconds == START + 600
    assert [reference.uid for reference in status.active] == [started.metadata.uid]
    assert len(world.jobs()) == 1


def test_of_missed_times_only_the_last_is_made_up_for():
    world = CronWorld()
    world.after(3 * 3600 + 30)
    assert [one.metadata.name for one in world.jobs()] == [f"nightly-{(START + 3 * 3600) // 60}"]


def test_an_interval_counts_from_the_last_time_whenever_it_is_looked_at():
    world = CronWorld(schedule="@every 1h")
    world.after(3600)
    world.now += 3000
    world.finish(world.jobs()[0])
    assert world.settle().requeue_after == 600
    world.after(600)
    assert [one.metadata.name for one in world.jobs()] == [
        f"nightly-{(START + hours * 3600) // 60}" for hours in (1, 2)
    ]


def test_an_interval_of_seconds_has_a_job_each_time():
    world = CronWorld(schedule="@every 20s")
    for _ in range(6):
        world.after(20)
    assert [int(one.metadata.name.removeprefix("nightly-")) for one in world.jobs()] == [
        START + 20 * number for number in range(1, 7)
    ]


def test_what_a_new_schedule_would_have_had_due_before_is_not_made_up_for():
    world = CronWorld(schedule="0 12 * * *")
    world.now += 1800
    world.reschedule("10 * * * *")
    world.settle()
    assert not world.jobs()
    world.after(2400)
    assert [one.metadata.name for one in world.jobs()] == [f"nightly-{(START + 4200) // 60}"]


@pytest.mark.parametrize("years", [0.01, 30])
def test_a_clock_that_was_ahead_costs_no_more_than_the_times_until_it_is_noticed(years):
    world = CronWorld()
    world.now += int(years * 365 * 86400)
    world.reschedule("*/5 * * * *")
    world.now += 600
    world.settle()
    assert len(world.jobs()) == 1
    world.now = START + 60
    world.settle()
    world.after(600)
    assert len(world.jobs()) == 2


def test_a_deadline_that_is_shorter_than_the_interval_lets_jobs_start_in_time():
    world = CronWorld(schedule="@every 1h", starting_deadline_seconds=200)
    world.after(3601)
    assert len(world.jobs()) == 1
    world.after(3600 + 300)
    assert len(world.jobs()) == 1
    assert world.settle().requeue_after == 3600 - 301


def test_an_event_reports_very_many_missed_times():
    world = CronWorld()
    world.now += 24 * 3600
    assert "TooManyMissedTimes" in [note.reason for note in decide(world.observe()).event_notes]


def test_what_is_older_than_the_deadline_is_left():
    world = CronWorld(starting_deadline_seconds=60)
    world.after(600 + 120)
    assert not world.jobs()
    world.after(600 - 120 + 30)
    assert len(world.jobs()) == 1


def test_a_suspended_cron_job_starts_nothing():
    world = CronWorld(suspend=True)
    world.after(6000)
    assert not world.jobs()


def test_one_that_waits_for_a_restore_starts_nothing_and_says_so():
    world = CronWorld()
    held = copy.deepcopy(world.cron_job)
    held.metadata.annotations["h9s.io/restore"] = "waiting"
    world.put(held)
    world.after(6000)
    assert not world.jobs()
    assert [note.reason for note in world.step().event_notes] == ["WaitingForRestore"]


def test_jobs_may_overlap_unless_forbidden():
    world = CronWorld()
    world.after(600)
    world.after(600)
    assert len(world.cron_job.status.active) == 2


def test_where_overlap_is_forbidden_the_next_waits_for_the_one_before():
    world = CronWorld(concurrency_policy="Forbid")
    world.after(600)
    world.now += 600
    assert [note.reason for note in decide(world.observe()).event_notes] == ["JobAlreadyActive"]
    world.settle()
    (first,) = world.jobs()
    world.finish(first)
    world.settle()
    assert len(world.jobs()) == 2


def test_a_new_job_can_take_the_place_of_the_one_before():
    world = CronWorld(concurrency_policy="Replace")
    world.after(600)
    (first,) = world.jobs()
    world.after(600)
    (second,) = world.jobs()
    assert first.metadata.name != second.metadata.name
    assert [reference.name for reference in world.cron_job.status.active] == [second.metadata.name]


def test_only_the_newest_finished_jobs_are_kept():
    world = CronWorld(successful_jobs_history_limit=2, failed_jobs_history_limit=1)
    for number in range(8):
        world.after(600)
        world.finish(world.jobs()[-1], "Failed" if number % 2 else "Complete")
        world.settle()
    kinds = [one.status.conditions[0].type for one in world.jobs()]
    assert sorted(kinds) == ["Complete", "Complete", "Failed"]
    assert world.cron_job.status.last_successful_time.seconds == START + 7 * 600
    assert not world.cron_job.status.active


def test_a_job_of_somebody_else_with_the_name_is_left_alone():
    world = CronWorld()
    world.put(job(f"nightly-{(START + 600) // 60}"))
    world.now += 600
    assert [note.reason for note in world.step().event_notes] == ["FailedCreate"]
    world.settle()
    assert len(world.jobs()) == 1
    world.after(600)
    assert len(world.jobs()) == 2


def test_an_invalid_schedule_is_reported_and_starts_no_job():
    world = CronWorld(schedule="every day")
    decision = decide(world.observe())
    assert [note.reason for note in decision.event_notes] == ["UnparseableSchedule"]
    assert not decision.operations


def test_a_job_that_is_refused_holds_up_nothing_else_and_is_tried_again():
    world = CronWorld(successful_jobs_history_limit=0)
    world.after(600)
    (first,) = world.jobs()
    world.finish(first)
    world.now += 600
    decision = decide(world.observe())
    assert decision.if_refused is not None
    error = ForbiddenError("exceeded quota")
    less = decision.if_refused(error)
    assert less.failure is error
    assert "FailedCreate" in [note.reason for note in less.event_notes]
    world.commit(less.operations)
    assert not world.jobs()
    world.settle()
    assert len(world.jobs()) == 1


def test_of_two_decisions_on_one_state_only_one_succeeds():
    world = CronWorld()
    world.now += 600
    observed = world.observe()
    world.commit(decide(observed).operations)
    with pytest.raises(ConflictError):
        world.commit(decide(observed).operations)


def is_running(one: batch_pb2.Job) -> bool:
    return one.metadata.name != "theirs" and not one.status.conditions


EVENTS = st.lists(
    st.one_of(
        st.tuples(st.just("wait"), st.integers(1, 2000)),
        st.tuples(st.just("finish"), st.integers(0, 5)),
        st.tuples(st.just("decide"), st.integers(0, 4)),
    ),
    max_size=40,
)


@settings(max_examples=400, deadline=None)
@given(EVENTS, st.sampled_from(["Allow", "Forbid", "Replace"]))
def test_no_scheduled_time_starts_twice_and_the_concurrency_policy_holds(events, policy):
    world = CronWorld(concurrency_policy=policy)
    world.put(job("theirs"))
    names: list[str] = []
    for name, argument in events:
        if name == "wait":
            world.now += argument
            continue
        before = {one.metadata.name for one in world.jobs()}
        if name == "finish":
            running = [one for one in world.jobs() if is_running(one)]
            if running:
                world.finish(running[argument % len(running)], "Failed" if argument == 5 else "Complete")
            continue
        try:
            world.commit(decide(world.observe(at=max(1, world.revision - argument))).operations)
        except H9sError:
            continue
        names += [one.metadata.name for one in world.jobs() if one.metadata.name not in before]
        active = [one for one in world.jobs() if is_running(one)]
        assert policy == "Allow" or len(active) <= 1
    assert len(set(names)) == len(names)
    world.settle()
    assert world.get(batch_pb2.Job, "theirs") is not None
    assert not decide(world.observe()).operations
