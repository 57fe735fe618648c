"""When backups are made, and which stay."""

from __future__ import annotations

import asyncio
import os
import random
from itertools import pairwise
from pathlib import Path
from typing import Any

from h9s.clock import LoopClock
from h9s.errors import UnavailableError
from h9s.machine.state_snapshots.files import list_state_snapshots, new_path, remove_abandoned, unfinished
from h9s.machine.state_snapshots.schedule import ScheduledStateSnapshots
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import StateSnapshotSettings
from h9s.monitoring.metrics import REGISTRY
from h9s.testing.virtual_loop import run_virtual

HOUR = 3600
EPOCH = 1_700_000_000
NO_CLIENT: Any = None


def run_for(folder, hours, *, start=0.0, seed=1, failures=0, **settings):
    """Run the schedule on virtual time. Returns when backups were made, in seconds after `start` hours."""
    made = []

    async def main():
        clock = LoopClock(asyncio.get_running_loop(), epoch=EPOCH + start * HOUR)

        async def create(path: Path):
            made.append(clock.wall() - EPOCH - start * HOUR)
            if len(made) <= failures:
                raise UnavailableError("no leader")
            path.touch()

        backups = ScheduledStateSnapshots(
            NO_CLIENT,
            settings=StateSnapshotSettings(directory=folder, **settings),
            layout=Layout(),
            clock=clock,
            rng=random.Random(seed),
            create=create,
        )
        running = asyncio.create_task(backups.run())
        await asyncio.sleep(hours * HOUR)
        if running.done():
            running.result()
        running.cancel()

    run_virtual(main)
    return made


def test_two_a_day_and_the_last_five_stay(tmp_path):
    made = run_for(tmp_path, 96)
    assert len(made) == 8
    assert made[0] < 600
    assert all(abs(later - earlier - 12 * HOUR) < 2 for earlier, later in pairwise(made))
    assert [backup.made_at - EPOCH for backup in list_state_snapshots(tmp_path)] == [
        int(at) for at in made[-5:]
    ]


def test_machines_that_start_together_do_not_back_up_together(tmp_path):
    first = [run_for(tmp_path / str(seed), 1, seed=seed)[0] for seed in range(3)]
    assert min(abs(a - b) for a, b in [(first[0], first[1]), (first[1], first[2]), (first[0], first[2])]) > 10


def test_a_restart_neither_skips_nor_repeats_a_backup(tmp_path):
    (first,) = run_for(tmp_path, 5)
    assert run_for(tmp_path, 5, start=5) == []
    (second,) = run_for(tmp_path, 5, start=10)
    assert abs(10 * HOUR + second - first - 12 * HOUR) < 2


def test_a_failed_backup_is_tried_again_and_removes_nothing(tmp_path):
    for hours in range(5):
        new_path(tmp_path, now=EPOCH - (20 + hours) * HOUR).touch()
    before = list_state_snapshots(tmp_path)
    made = run_for(tmp_path, 0.4, failures=9)
    assert len(made) > 1
    assert list_state_snapshots(tmp_path) == before


def test_backups_of_a_clock_that_was_ahead_neither_delay_nor_replace_new_ones(tmp_path):
    for year in range(1, 6):
        new_path(tmp_path, now=EPOCH + year * 365 * 24 * HOUR).touch()
    made = run_for(tmp_path, 60)
    assert len(made) == 5
    assert [backup.made_at - EPOCH for backup in list_state_snapshots(tmp_path)] == [int(at) for at in made]


def test_no_backups_if_none_are_wanted(tmp_path):
    assert run_for(tmp_path, 100, every_hours=0) == []


def test_other_files_stay_and_abandoned_ones_go(tmp_path):
    (tmp_path / "mine.backup").touch()
    old, new = (unfinished(new_path(tmp_path, now=EPOCH + second)) for second in range(2))
    for path, written_at in ((old, EPOCH - 2 * HOUR), (new, EPOCH)):
        path.touch()
        os.utime(path, (written_at, written_at))
    remove_abandoned(tmp_path, now=EPOCH)
    assert {path.name for path in tmp_path.iterdir()} == {"mine.backup", new.name}
    run_for(tmp_path, 100, keep=1)
    assert (tmp_path / "mine.backup").exists()


def test_the_metric_also_has_its_former_name(tmp_path):
    (made,) = run_for(tmp_path, 1)
    for name in ("state_snapshot", "backup"):
        metric = f"h9s_{name}_last_success_timestamp_seconds"
        assert REGISTRY.get_sample_value(metric, {"directory": str(tmp_path)}) == EPOCH + int(made)
