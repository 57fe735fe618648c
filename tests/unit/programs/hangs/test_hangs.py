"""When a process whose event loop stands still counts as hung, and what is recorded about it."""

import asyncio
import os

import pytest

from h9s.programs.hangs.pulse import Pulse
from h9s.programs.hangs.records import REPORTED_SECONDS, Hang, HangRecords
from h9s.programs.hangs.standstill import REPLAYING, Trouble
from h9s.programs.hangs.threads import Activity, read_activity
from h9s.programs.hangs.watch import STARTING_BEATS, HangWatch
from tests.unit.client.virtual import virtual


class Watched:
    """A process as its watcher sees it, on a clock of its own."""

    def __init__(self, folder, *, beats=STARTING_BEATS, **options):
        self.now = self.cpu_seconds = 0.0
        self.state = "S"
        self.beats = beats
        self.records = HangRecords(folder)
        self.watch = HangWatch("p", read_activity=self.activity, records=self.records, clock=self, **options)
        self.watch.look(beats)

    def monotonic(self):
        return self.now

    wall = monotonic

    def activity(self):
        return Activity(self.state == "R", self.state in ("R", "other"), self.state == "D", self.cpu_seconds)

    def stand_still(self, seconds, state, *, cpu_share=0.0):
        """Return the trouble after this time, with one look each second. `state` is that of the loop's thread
        in /proc, or "other" if only another thread runs."""
        self.state = state
        for _ in range(seconds):
            self.now += 1.0
            self.cpu_seconds += cpu_share
            self.watch.look(self.beats)
        return self.trouble()

    def beat(self):
        self.beats += 1
        self.watch.look(self.beats)

    def trouble(self):
        recorded = self.records.load()
        assert recorded == ([self.watch.hang] if self.watch.hang else [])
        return recorded[0].trouble if recorded else None


def test_a_deadlock_is_reported_and_then_ended_before_the_node_is_lost(tmp_path):
    process = Watched(tmp_path)
    assert process.stand_still(5, "S") is None
    assert process.stand_still(5, "S") is Trouble.STALLED
    assert not process.watch.is_hung
    assert process.stand_still(7, "S") is Trouble.HUNG
    assert process.watch.is_hung


def test_an_endless_loop_is_ended_within_a_minute(tmp_path):
    process = Watched(tmp_path)
    assert process.stand_still(25, "R", cpu_share=1.0) is Trouble.STALLED
    assert process.stand_still(10, "R", cpu_share=1.0) is Trouble.HUNG


def test_a_deadlock_is_ended_in_time_although_other_threads_keep_waking_up(tmp_path):
    """They do that while they wait for the interpreter's lock."""
    process = Watched(tmp_path)
    for _ in range(8):
        process.stand_still(3, "other")
        process.stand_still(1, "S")
    assert process.watch.is_hung


def test_a_start_that_has_no_log_to_replay_may_not_compute_for_ever(tmp_path):
    process = Watched(tmp_path, beats=1)
    assert process.stand_still(45, "R", cpu_share=1.0) is Trouble.STALLED
    assert process.stand_still(10, "R", cpu_share=1.0) is Trouble.HUNG


@pytest.mark.parametrize(("state", "is_suspect"), [("S", True), ("D", False), ("R", False)])
def test_neither_a_disk_nor_the_load_makes_a_process_suspect(tmp_path, state, is_suspect):
    process = Watched(tmp_path)
    process.stand_still(3, state)
    assert process.watch.is_suspect == is_suspect


def test_a_process_that_gets_no_cpu_time_does_not_hang(tmp_path):
    assert Watched(tmp_path).stand_still(500, "R", cpu_share=0.01) is None


def test_a_process_that_waits_for_a_disk_is_reported_and_left_alone(tmp_path):
    process = Watched(tmp_path)
    assert process.stand_still(3600, "D") is Trouble.BLOCKED
    assert "waiting for a disk" in str(process.watch.hang)
    process.beat()
    assert process.trouble() is None


def test_time_in_which_the_machine_was_frozen_does_not_count(tmp_path):
    process = Watched(tmp_path)
    process.stand_still(2, "S")
    process.now += 3600.0
    assert process.stand_still(2, "S") is None


def test_each_beat_starts_the_count_again(tmp_path):
    process = Watched(tmp_path)
    for _ in range(10):
        assert process.stand_still(10, "S") is Trouble.STALLED
        process.beat()
        assert process.trouble() is None


@pytest.mark.parametrize("beats", [0, STARTING_BEATS - 1])
def test_a_replay_may_compute_for_hours_but_may_not_deadlock(tmp_path, beats):
    process = Watched(tmp_path, beats=beats, limits_at_start=REPLAYING)
    for _ in range(100):
        assert process.stand_still(60, "R", cpu_share=1.0) is None
        assert process.stand_still(10, "D") is None
    assert process.stand_still(45, "S") is Trouble.HUNG


def test_what_nobody_can_restart_is_only_reported(tmp_path):
    process = Watched(tmp_path, may_restart=False)
    assert process.stand_still(100, "S") is Trouble.STALLED
    process.beat()
    assert process.trouble() is None


def test_a_new_watcher_withdraws_a_standstill_but_keeps_a_restart(tmp_path):
    Watched(tmp_path).stand_still(10, "S")
    second = Watched(tmp_path)
    assert second.trouble() is None
    second.stand_still(20, "S")
    records = Watched(tmp_path).records
    assert [str(hang) for hang in records.current(20.0)] == ["the process p hung, and was restarted"]
    assert records.current(20.0 + REPORTED_SECONDS) == []


def test_a_process_is_restarted_although_its_record_cannot_be_written(tmp_path, caplog):
    process = Watched(tmp_path / "missing" / "hangs")
    for _ in range(20):
        process.now += 1.0
        process.watch.look(process.beats)
    assert process.watch.is_hung
    assert "cannot record" in caplog.text


def test_a_damaged_record_does_not_hide_the_others(tmp_path):
    records, hang = HangRecords(tmp_path), Hang("shared", Trouble.STALLED, 1.0, ("a", "b"))
    records.save(hang)
    (tmp_path / "other.json").write_text("{")
    assert records.load() == [hang]


def test_the_states_of_all_threads_are_read(tmp_path):
    for thread, state in (("7", "S"), ("8", "D")):
        (tmp_path / "7/task" / thread).mkdir(parents=True)
        fields = [state, *"0" * 10, str(os.sysconf("SC_CLK_TCK")), "0", "0"]
        (tmp_path / "7/task" / thread / "stat").write_text(f"{thread} (odd) R name) {' '.join(fields)}")
    assert read_activity([7, 9], proc=tmp_path) == Activity(is_blocked=True, loop_cpu_seconds=1.0)
    assert read_activity([os.getpid()]).is_runnable


@virtual
async def test_a_loop_beats_each_second():
    pulse = Pulse()
    pulse.keep_beating(asyncio.get_running_loop())
    await asyncio.sleep(100.0)
    assert pulse.beats in (100, 101)
