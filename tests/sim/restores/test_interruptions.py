"""Whatever interrupts a restore, no data is lost, workloads come back and nothing is left over: `tell` checks
that. The slow test tries each fault at each moment of each route."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s.api.volumes import snapshots
from h9s.api.volumes.snapshots import BINDING, FROM_BACKUP, STOPPING, SUCCEEDED, UNPACKING
from h9s.backups.restore_parts import PartWriter
from h9s.kubelet.volume_snapshots.jobs import Jobs
from tests.sim.restores.faults import FAULTS, delete
from tests.sim.restores.stories import COVERING, ROUTES, Moment, Story, tell


def strike(route: str, fault: str, moment: Moment) -> Story:
    print(route, fault, moment)
    story = tell(ROUTES[route], lambda story, now: FAULTS[fault](story, now) if now == moment else None)
    assert moment in story.moments
    return story


@pytest.mark.parametrize("route", ROUTES)
def test_a_restore_succeeds_although_all_programs_crash_at_every_moment(route: str) -> None:
    story = tell(ROUTES[route], FAULTS["all"])
    assert story.outcome == SUCCEEDED, story.message


@pytest.mark.parametrize("mode", snapshots.TRANSITIONS)
def test_an_order_can_be_deleted_in_every_phase(mode: str) -> None:
    routes = {moment.phase: name for name in COVERING[mode] for moment in tell(ROUTES[name]).moments}
    for phase in snapshots.TRANSITIONS[mode]:
        assert strike(routes[phase], "deleted", Moment("data", phase, 1, "end")).outcome != SUCCEEDED


@pytest.mark.slow
@pytest.mark.parametrize(
    ("route", "fault"),
    [
        (name, fault)
        for name, route in ROUTES.items()
        for fault in FAULTS
        if route.mode == FROM_BACKUP or fault not in ("coordinator", "backuprestore-deleted")
    ],
)
def test_one_fault_at_any_moment(route: str, fault: str) -> None:
    for moment in tell(ROUTES[route]).moments:
        story = strike(route, fault, moment)
        # A howbelet that dies may take a transfer with it.
        if fault in ("controller", "coordinator", "all"):
            assert story.outcome == SUCCEEDED, story.message


def test_a_download_that_a_howbelet_could_not_report_is_repeated() -> None:
    assert strike("backup-local", "howbelets", Moment("data", UNPACKING, 1, "end")).outcome == SUCCEEDED


def test_a_download_that_is_reported_late_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    report = Jobs._report

    async def late(jobs: Jobs, result: ClaimRestore, order: ClaimRestore) -> None:
        await asyncio.sleep(25 * ((order.spec.claim_name, order.status.phase) == ("data", UNPACKING)))
        await report(jobs, result, order)

    monkeypatch.setattr(Jobs, "_report", late)
    assert tell(ROUTES["backup-local"]).outcome == SUCCEEDED


def test_a_node_that_returns_just_before_the_binding_stops_its_pods() -> None:
    """The coordinator writes the status while that node is at work."""
    bind = PartWriter.bind

    async def lose_the_node(story: Story) -> None:
        cluster = story.cluster

        async def return_and_bind(parts: PartWriter, orders: list[ClaimRestore]) -> None:
            if orders:
                await cluster.power_on("n1")
                await story.until(lambda: stopping, "the node's work")
            await bind(parts, orders)

        stop, stopping = Jobs._stop, []

        async def slow_stop(jobs: Jobs, order: ClaimRestore, work: Path) -> ClaimRestore:
            stopping.append(order.status.phase)
            await story.until(lambda: story.history["data"][-1].status.backup.may_bind, "the coordinator")
            return await stop(jobs, order, work)

        cluster.patch.setattr(PartWriter, "bind", return_and_bind)
        cluster.patch.setattr(Jobs, "_stop", slow_stop)
        await cluster.power_off("n1")
        await cluster.rest()

    story = tell(ROUTES["backup-elsewhere"], before_order=lose_the_node)
    assert story.outcome == SUCCEEDED
    assert Moment("data", STOPPING, 2, "end") in story.moments


@pytest.mark.parametrize("route", ["snapshot-in-place", "backup-local"])
def test_an_order_that_a_finalizer_keeps_is_cancelled_all_the_same(route: str) -> None:
    async def hold_and_delete(story: Story, moment: Moment) -> None:
        await story.cluster.edit(
            story.history["data"][-1], lambda it: it.metadata.finalizers.append("a.io/b")
        )
        delete(ClaimRestore, story, moment)

    def fault(story: Story, moment: Moment) -> None:
        if moment == Moment("data", UNPACKING, 1, "start"):
            story.faults.create_task(hold_and_delete(story, moment))

    story = tell(ROUTES[route], fault)
    assert story.history["data"][-1].status.phase == UNPACKING


def test_a_restore_that_is_cancelled_between_its_claims_can_be_run_again() -> None:
    last = [each for each in tell(ROUTES["backup-elsewhere"]).moments if each.phase == BINDING][-1]
    assert strike("backup-elsewhere", "deleted", last).outcome == SUCCEEDED


@pytest.mark.parametrize(
    ("rule", "instead", "route", "fault", "phase", "complaint"),
    [
        (
            "kubelet.volumes.claims.snapshots",
            SimpleNamespace(CLOSED_BY="x"),
            "move-elsewhere",
            "controller",
            BINDING,
            "was replaced",
        ),
        (
            "controllers.volumes.restore_leftovers.settled_volume",
            lambda it, _: it,
            "move-elsewhere",
            "deleted",
            BINDING,
            "not come back",
        ),
        (
            "kubelet.volume_snapshots.manager.remove_tree",
            lambda _: None,
            "snapshot-in-place",
            "howbelets",
            UNPACKING,
            "is left over",
        ),
    ],
)
def test_the_simulation_notices_a_planted_fault(rule, instead, route, fault, phase, complaint, monkeypatch):
    monkeypatch.setattr(f"h9s.{rule}", instead)
    with pytest.raises(ExceptionGroup) as raised:
        strike(route, fault, Moment("data", phase, 1, "end"))
    assert complaint in repr(raised.value)
