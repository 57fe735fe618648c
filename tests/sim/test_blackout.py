"""Why a copy that returns from a blackout without its peer does not start by itself: it could lack a
confirmed write, even if a handler recorded each failed disk as early as DRBD allows. And that a class which
promotes it risks nothing else."""

from __future__ import annotations

import pytest

from cluster.sim.volumes.drbd import Drbd
from cluster.sim.volumes.faults import inject
from cluster.sim.volumes.node import Copy
from cluster.sim.volumes.simulation import STORIES, Life, run_seed
from cluster.sim.volumes.world import Activity, ViolationError
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import current_nodes
from h9s.kubelet.replication import decide

SEEDS = range(12)
SURVIVORS = pytest.mark.parametrize("was_primary", [True, False], ids=["primary", "second copy"])


def record_failure(own: Copy, device: Drbd) -> Activity:
    """The best that a handler `local-io-error` can do."""
    world, name = own.world, own.node.name
    # Its process has to start.
    yield from (None, None)
    while name in current_nodes(record := world.records[own.data.name]):
        yield from world.commit(name, (records.failed(record, name, "its disk has failed", world.timestamp),))
    device.end_error_handler()


def blackout(seed: int, *, was_primary: bool, disk_fails: bool) -> tuple[Life, Copy]:
    """All machines lose their power. The survivor's disk works afterwards, and its peer stays off."""
    life = Life(seed)
    life.settle()
    world, data = life.world, life.cluster.volumes[0]
    status, copies = world.records[data.name].status, life.cluster.copies_of(data)
    lost, own = (
        copies[each.node_name]
        for each in sorted(status.copies, key=lambda each: (each.node_name == status.primary) == was_primary)
    )
    if disk_fails:
        assert own.device is not None
        if was_primary:
            own.write(breaks_disk=True)
        own.device.drop_disk(calls_handler=True)
        own.node.kernel.append(world.start(record_failure(own, own.device)))
    advance(life, world.rng.randint(1, 4))
    inject(life.cluster, "blackout", lost.node, 10**6)
    world.troubles = {("power", lost.node.name): 10**6}
    advance(life, 150)
    return life, own


def advance(life: Life, ticks: int) -> None:
    for _ in range(ticks):
        life.world.advance()


def loses_a_write(life: Life, own: Copy) -> bool:
    """Start the survivor if it is recorded as current, and see whether an invariant breaks."""
    record, name = life.world.records[own.data.name], own.node.name
    if name not in current_nodes(record):
        return False
    life.world.store("a rule", [records.promoted_by_hand(record, name, life.world.timestamp)])
    try:
        advance(life, 200)
    except ViolationError:
        return True
    assert own.is_mounted
    return False


@SURVIVORS
def test_the_survivor_waits_and_without_a_failed_disk_a_person_loses_nothing(was_primary: bool) -> None:
    for seed in SEEDS:
        life, own = blackout(seed, was_primary=was_primary, disk_fails=False)
        assert own.device is not None
        assert not own.device.is_primary
        assert own.node.name in current_nodes(life.world.records[own.data.name])
        assert not loses_a_write(life, own)


@SURVIVORS
def test_a_survivor_that_started_by_itself_could_lack_a_confirmed_write(was_primary: bool) -> None:
    assert any(
        loses_a_write(*blackout(seed, was_primary=was_primary, disk_fails=True)) for seed in range(100)
    )


# -- a class that promotes the survivor. `Data.outlive` has the invariant, which all odd seeds check too.


@pytest.mark.parametrize("story", ["lost-primary", "lost-peer"])
def test_the_pod_writes_without_the_other_machine_whose_copy_is_then_set_aside(story: str) -> None:
    for seed in SEEDS:
        life = Life(seed, promotes=True)
        life.settle()
        life.tell(STORIES[story].replace("150", "9000"))
        assert life.writes()
        life.world.troubles.clear()
        life.settle()
        for data in life.cluster.volumes:
            assert len(data.outlived) == 1
            assert (data.set_aside, data.given_up) == (data.outlived, set())


def test_a_write_that_the_survivors_disk_has_refused_is_in_the_copy_that_is_set_aside() -> None:
    given_up = 0
    for seed in SEEDS:
        life = Life(seed, promotes=True)
        life.run(STORIES["survivor-disk"])
        for data in life.cluster.volumes:
            if not data.given_up:
                continue
            (disk,) = data.set_aside
            assert data.given_up <= disk.writes
            given_up += len(data.given_up)
    assert given_up


def test_a_machine_that_returns_at_the_last_moment_costs_no_write() -> None:
    results = [run_seed(seed, STORIES["just-in-time"], promotes=True) for seed in range(60)]
    assert not any(each.failures for each in results)
    assert {bool(each.totals["automatic promotions"]) for each in results} == {True, False}


def test_a_rebooted_peer_must_not_thaw_a_primary_that_cannot_fence_it() -> None:
    def failures() -> list[str]:
        results = [run_seed(seed, STORIES["frozen-primary"], promotes=True) for seed in SEEDS]
        return [failure for each in results for failure in each.failures]

    assert not failures()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(decide, "could_be_left_behind", lambda *_: False)
        assert "a survivor with a sound disk lacks a confirmed write" in "".join(failures())


def test_a_stale_copy_is_never_promoted_automatically() -> None:
    for seed in SEEDS:
        life = Life(seed, promotes=True)
        life.settle()
        life.tell("power:1:40 30 lasting-blackout:0:9000")
        assert not life.writes(200)


def test_a_delay_that_is_set_later_reaches_the_notes_from_which_a_rebooted_copy_acts() -> None:
    for seed in SEEDS:
        life = Life(seed)
        life.settle()
        life.cluster.promote_survivors()
        advance(life, 60)
        for data in life.cluster.volumes:
            notes = [each.files.note for each in life.cluster.copies_of(data).values() if each.files]
            assert [each.spec.promote_after_seconds for each in notes] == [10, 10]
        life.run(STORIES["frozen-primary"])
