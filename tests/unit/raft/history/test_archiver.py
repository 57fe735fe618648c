"""Memory lets go of what the archive has, and an archive that fails costs nothing but old revisions."""

from __future__ import annotations

import errno
import logging

import pytest

from h9s.errors import HistoryNotHeldError
from h9s.raft.errors import ArchiveDamagedError
from h9s.raft.history.archiver import HistoryArchiver
from h9s.raft.settings import HistorySettings
from h9s.store.model import ALL_KEYS
from h9s.store.state_machine import StateMachine
from h9s.testing.memory_archive import MemoryArchive
from tests.unit.store.transactions import KEYS, apply, entry, put

START = 1_700_000_000
YEAR = 365 * 86400.0


class SteppedClock:
    def __init__(self) -> None:
        self.now = float(START)
        self.ahead = 0.0

    def wall(self) -> float:
        return self.now + self.ahead

    def monotonic(self) -> float:
        return self.now


class ArchivingReplica:
    """A replica's state machine with its archiver, on a clock that the test moves."""

    def __init__(self, *, has_archive=True, **settings) -> None:
        self.clock = SteppedClock()
        self.machine = StateMachine()
        self.files = MemoryArchive()
        self.settings = HistorySettings(**{"batch_min_bytes": 1, **settings})
        self.has_archive = has_archive
        self.opened = 0
        self.archiver = self.start()

    def start(self):
        async def run_off_loop(work):
            return work()

        return HistoryArchiver(
            machine=self.machine,
            open_archive=self.open if self.has_archive else None,
            run_off_loop=run_off_loop,
            clock=self.clock,
            settings=self.settings,
        )

    def open(self):
        self.opened += 1
        return self.files

    def write(self, count, *, size=100):
        for _ in range(count):
            apply(self.machine, put(KEYS[0], bytes(size)), time_ms=int(self.clock.wall() * 1000))

    @property
    def recent(self):
        return self.machine.history.oldest_recent_revision


async def test_old_revisions_move_from_memory_to_the_archive():
    world = ArchivingReplica(recent_max_bytes=5000)
    world.write(100)
    await world.archiver.run()
    assert world.files.last_revision == 100
    assert 85 < world.recent < 95
    assert world.machine.history.size_bytes <= 5000
    assert len(world.archiver.history_view.records(ALL_KEYS, after=0)) == 100
    assert world.archiver.first_revision == 0


async def test_old_revisions_leave_the_memory_even_if_they_are_small():
    world = ArchivingReplica(recent_max_age=60.0)
    world.write(10)
    await world.archiver.run()
    world.clock.now += 61
    world.write(5)
    await world.archiver.run()
    assert world.recent == 10


async def test_a_small_batch_is_archived_after_a_while():
    world = ArchivingReplica(batch_min_bytes=1 << 20, batch_max_age=60.0, recent_max_bytes=0)
    world.write(10)
    await world.archiver.run()
    assert (world.files.last_revision, world.recent) == (0, 0)
    world.clock.now += 61
    await world.archiver.run()
    assert (world.files.last_revision, world.recent) == (10, 10)


async def test_revisions_stay_in_memory_until_they_are_archived(monkeypatch, caplog):
    def fail(records):
        raise OSError(errno.ENOSPC, "no space left")

    world = ArchivingReplica(recent_max_bytes=10_000)
    monkeypatch.setattr(world.files, "append", fail)
    world.write(30)
    with caplog.at_level(logging.WARNING):
        await world.archiver.run()
        await world.archiver.run()
    assert (world.recent, world.files.last_revision) == (0, 0)
    assert caplog.text.count("cannot be written") == 1
    world.write(30)
    await world.archiver.run()
    assert world.machine.history.size_bytes <= 20_000
    assert 0 < world.recent == world.archiver.first_revision
    with pytest.raises(HistoryNotHeldError):
        world.archiver.history_view.view(1, ALL_KEYS)
    monkeypatch.undo()
    world.write(1)
    await world.archiver.run()
    first = world.archiver.first_revision
    assert world.files.first_revision == first > 0
    assert len(world.archiver.history_view.records(ALL_KEYS, after=first)) == 61 - first


async def test_a_damaged_archive_is_replaced(caplog):
    world = ArchivingReplica(recent_max_bytes=2000)
    world.write(20)
    await world.archiver.run()
    old, world.files = world.files, MemoryArchive()
    old.is_damaged = True
    world.write(1)
    with caplog.at_level(logging.WARNING):
        await world.archiver.run()
    assert "damaged" in caplog.text
    assert world.archiver.archive is world.files
    assert world.files.last_revision == 21
    assert world.archiver.first_revision == world.files.first_revision > 0


async def test_damage_found_while_writing_does_not_stop_the_replica(monkeypatch):
    def fail(records):
        raise ArchiveDamagedError("malformed")

    world = ArchivingReplica(recent_max_bytes=2000)
    monkeypatch.setattr(world.files, "append", fail)
    world.write(20)
    await world.archiver.run()
    assert world.archiver.archive is None
    monkeypatch.undo()
    await world.archiver.run()
    assert world.files.last_revision == 20


async def test_an_archive_that_cannot_be_opened_is_tried_again_later(monkeypatch):
    world = ArchivingReplica(recent_max_bytes=2000)
    opens = world.open
    monkeypatch.setattr(world, "open", lambda: (_ for _ in ()).throw(OSError("no such device")))
    world.archiver = world.start()
    world.write(20)
    await world.archiver.run()
    assert world.archiver.archive is None
    assert world.machine.history.size_bytes <= 4000
    monkeypatch.setattr(world, "open", opens)
    world.archiver._open_archive = opens
    await world.archiver.run()
    assert world.archiver.archive is None
    world.clock.now += 61
    await world.archiver.run()
    assert world.archiver.archive is world.files


async def test_after_a_restart_revisions_are_archived_again_from_the_log():
    world = ArchivingReplica(recent_max_bytes=0)
    world.write(10)
    await world.archiver.run()
    snapshot = world.machine.capture()
    world.write(10)
    await world.archiver.run()
    assert world.files.last_revision == 20
    world.machine.restore(snapshot)
    world.archiver = world.start()
    assert len(world.archiver.history_view.records(ALL_KEYS, after=0)) == 10
    await world.archiver.run()
    assert world.files.last_revision == 10
    world.write(10)
    await world.archiver.run()
    assert len(world.archiver.history_view.records(ALL_KEYS, after=0)) == 20


async def test_a_snapshot_with_a_gap_to_the_archive_replaces_it():
    world, leader = ArchivingReplica(recent_max_bytes=0), ArchivingReplica(recent_max_bytes=1500)
    world.write(10)
    await world.archiver.run()
    leader.write(40)
    await leader.archiver.run()
    world.machine.restore(leader.machine.capture())
    floor = leader.recent
    assert world.archiver.first_revision == floor > 10
    with pytest.raises(HistoryNotHeldError):
        world.archiver.history_view.view(5, ALL_KEYS)
    world.write(1)
    await world.archiver.run()
    assert world.files.first_revision == world.archiver.first_revision == floor


async def test_the_floor_follows_the_age_into_the_archive():
    world = ArchivingReplica(max_age=3600.0, recent_max_bytes=0)
    for _ in range(4):
        world.write(10)
        world.clock.now += 1000
        await world.archiver.run()
    assert world.archiver.horizon() == 10
    world.machine.apply(entry(compact_revision=10, time_ms=int(world.clock.now * 1000)))
    await world.archiver.run()
    assert world.files.first_revision == world.archiver.first_revision == 10


@pytest.mark.parametrize("ahead", [-50 * YEAR, 3 * 3600.0, 10 * YEAR])
async def test_a_clock_that_jumps_does_not_change_the_age_of_revisions(ahead):
    world = ArchivingReplica(max_age=3600.0, recent_max_age=600.0, recent_max_bytes=1 << 20)
    world.write(10)
    world.clock.ahead = ahead
    await world.archiver.run()
    world.write(10)
    assert (world.recent, world.archiver.horizon()) == (0, 0)
    for _ in range(4):
        world.clock.now += 200
        await world.archiver.run()
    assert (world.recent, world.archiver.horizon()) == (20, 0)
    world.clock.ahead = 0.0
    for _ in range(20):
        world.clock.now += 200
        await world.archiver.run()
    assert world.archiver.horizon() == 20


async def test_a_replica_that_was_just_started_believes_old_times_after_a_while():
    world = ArchivingReplica(max_age=3600.0, recent_max_bytes=0)
    world.write(10)
    await world.archiver.run()
    world.clock.now += 3000
    world.archiver = world.start()
    await world.archiver.run()
    world.clock.now += 700
    assert world.archiver.horizon() == 0
    await world.archiver.run()
    world.clock.now += 300
    await world.archiver.run()
    assert world.archiver.horizon() == 10


async def test_the_floor_follows_the_size():
    world = ArchivingReplica(max_bytes=10_000, recent_max_bytes=0)
    world.write(80, size=100)
    await world.archiver.run()
    assert world.archiver.horizon() == 0
    world.write(40, size=100)
    await world.archiver.run()
    assert world.archiver.horizon() == 120 // 8


async def test_a_store_without_an_archive_keeps_less():
    world = ArchivingReplica(has_archive=False, unarchived_max_age=100.0, max_age=1000.0)
    world.write(10)
    assert world.archiver.horizon() == 0
    world.clock.now += 101
    world.write(1)
    await world.archiver.run()
    assert world.archiver.horizon() == 10


async def test_an_archive_that_shows_its_damage_at_the_start_is_set_aside(caplog):
    world = ArchivingReplica(recent_max_bytes=0)
    world.write(10)
    await world.archiver.run()
    broken, world.files = world.files, MemoryArchive()
    opened = iter((broken, world.files))
    world.machine.history.release(10)

    def fail(revision):
        raise ArchiveDamagedError("malformed")

    broken.cut_after = fail  # type: ignore[method-assign]
    world.open = lambda: next(opened)  # type: ignore[method-assign]
    with caplog.at_level(logging.WARNING):
        world.archiver = world.start()
        await world.archiver.run()
    assert "damaged" in caplog.text
    assert broken.last_revision == 0
    assert world.archiver.archive is None
    await world.archiver.run()
    assert world.archiver.archive is world.files


async def test_an_archive_is_bounded_even_if_the_leader_forgets_nothing():
    world = ArchivingReplica(max_bytes=10_000, recent_max_bytes=0)
    for _ in range(10):
        world.write(50, size=100)
        await world.archiver.run()
    assert world.files.size_bytes <= 12_500
    assert world.archiver.first_revision > world.machine.history.compact_revision == 0
    with pytest.raises(HistoryNotHeldError):
        world.archiver.history_view.view(1, ALL_KEYS)


async def test_at_rest_the_archive_is_rarely_searched_and_the_horizon_rarely_moves(monkeypatch):
    world, searches, horizons = ArchivingReplica(max_age=6400.0, batch_min_bytes=1 << 20), [], set()
    search = world.files.revision_at

    def counted(time_ms):
        searches.append(time_ms)
        return search(time_ms)

    monkeypatch.setattr(world.files, "revision_at", counted)
    for _ in range(1480):
        world.clock.now += 5
        world.write(1)
        await world.archiver.run()
        horizons.add(horizon := world.archiver.horizon())
        world.machine.history.compact(horizon)
    assert 180 <= max(horizons) <= 200
    assert len(horizons) <= 22
    assert len(searches) < 150
