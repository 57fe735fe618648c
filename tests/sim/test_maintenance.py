"""Reboots and drills on a simulated cluster, whose machines have the real coordinator and participant."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

import pytest

from h9s._pb.cluster_settings_pb2 import ClusterSettings, ClusterSettingsSpec
from h9s._pb.core_pb2 import Pod
from h9s._pb.maintenance_pb2 import Maintenance, MaintenanceSpec
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.kinds import kind_of
from h9s.cli import maintenance as cli
from h9s.client.client import Client
from h9s.client.machines.maintenance_progress import cancel_maintenance
from h9s.client.objects.undo import ObjectToUndo, undo
from h9s.errors import RefusedError, TimeoutExpiredError
from h9s.machine.upgrade.lease import upgrade_lease
from h9s.machine.upgrade.previous_release import reserved_for_upgrades
from tests.sim.machines import CONTROLLER, with_all_on_n1
from tests.sim.planning import NAMES, THREE, budget, by_workload, make, serving, workload

ON_N1 = "nodeSelector: {kubernetes.io/hostname: n1}"


def with_empty_dir(name, medium=""):
    return workload(name, pod=f"volumes: [{{name: v, emptyDir: {{medium: '{medium}'}}}}]")


def test_a_round_keeps_one_of_two_pods_ready_and_an_earlier_cordon():
    pairs = workload("web", 2), workload("set", 2, kind="StatefulSet")

    @with_all_on_n1(*pairs, workload("tied", pod=ON_N1), workload("each", kind="DaemonSet"), servers=NAMES)
    async def _(cluster):
        await cluster.cordon("n3")
        ending = asyncio.create_task(cluster.until(await cluster.order()))
        while not ending.done():
            assert {"web", "set"} <= by_workload(serving(cluster)).keys()
            await asyncio.sleep(0.02)
        status = await ending
        assert (status.phase, sorted(cluster.rebooted)) == ("Succeeded", [*NAMES]), status.message
        assert [it.subject for it in status.predictions if it.severity == "Outage"] == [
            "Deployment default/tied"
        ]
        assert by_workload(serving(cluster)) == {"web": 2, "set": 2, "tied": 1, "each": 3}
        assert cluster.cordoned() == ["n3"]


@pytest.mark.parametrize("servers", [("n1",), ("n1", "podless")])
def test_one_or_two_servers_reboot_but_are_not_drilled(servers):
    @with_all_on_n1(workload("web", 2), servers=servers, nodes=THREE[:1])
    async def _(cluster):
        why = "majority would be lost" if servers[1:] else "needs another node"
        assert why in await cluster.outcome(servers[-1], action="Drill")
        assert (await cluster.outcome()).startswith("Succeeded")
        assert (sorted(cluster.rebooted), serving(cluster)) == ([*servers], {("web", "n1"): 2})


@pytest.mark.parametrize(
    ("objects", "why", "option"),
    [
        (
            [with_empty_dir("web")],
            "--delete-emptydir-data",
            "delete_empty_dir_data",
        ),
        ([workload("web", kind="Pod")], "--force", "force"),
        ([workload("web", cpu="9")], "--ignore-unready", "ignore_unready"),
        ([workload("web"), budget("web", "minAvailable: 1")], "n1 cannot be drained", None),
    ],
)
def test_a_refusal_touches_no_pod_and_names_the_option(objects, why, option):
    @with_all_on_n1(*objects)
    async def _(cluster):
        before, said = {pod.metadata.uid for pod in cluster.objects(Pod)}, await cluster.outcome("n1")
        assert said.startswith("Refused")
        assert why in said
        assert ({pod.metadata.uid for pod in cluster.objects(Pod)}, cluster.cordoned()) == (before, [])
        assert await cluster.alerts() == []
        if option:
            assert (
                await cluster.outcome("n1", **{option: True})
                == "Succeeded: rebooted n1; the cluster is healthy"
            )


def test_what_is_tied_to_the_machine_serves_until_the_others_have_moved():
    @with_all_on_n1(workload("web", 2), workload("tied", pod=ON_N1), with_empty_dir("tmpfs", "Memory"))
    async def _(cluster):
        ending = asyncio.create_task(cluster.outcome("n1"))
        while not ending.done():
            assert ("tied", "n1") in serving(cluster) or ("web", "n1") not in serving(cluster)
            await asyncio.sleep(0.02)
        assert await ending == "Succeeded: rebooted n1; the cluster is healthy"


def test_an_ignored_workload_that_never_gets_all_its_pods_does_not_hold_the_drain_up():
    @with_all_on_n1(make("v1 ResourceQuota", "one", "spec: {hard: {pods: 1}}"), workload("web", 2))
    async def _(cluster):
        assert (await cluster.outcome("n1", ignore_unready=True, timeout_seconds=60)).startswith("Succeeded")


def test_each_machine_is_asked_before_the_first_drain_and_before_its_reboot():
    @with_all_on_n1()
    async def _(cluster):
        answer = cluster.systems["n2"].answer
        answer.refusal = "no DRBD"
        assert await cluster.outcome("n1", "n2") == "Refused: n2 refuses: no DRBD"
        assert await cluster.outcome(if_required=True) == "Succeeded: no machine needs a reboot"
        answer.refusal = ""
        await cluster.until(order := await cluster.order("n2"), "Draining")
        answer.refusal = "no DRBD"
        assert (await cluster.until(order)).message == "n2 refuses: no DRBD"
        cluster.systems["n1"].inhibitor = "inhibited by APT"
        assert await cluster.outcome("n1") == "Failed: n1 refuses: inhibited by APT"
        await cluster.kill("n3", CONTROLLER)
        assert "run `h9s doctor` there" in await cluster.outcome("n1", "n3")
        assert 'is named "n9"' in await cluster.outcome("n9")
        assert (cluster.rebooted, cluster.cordoned()) == ([], [])


def test_a_round_waits_for_inhibitors_before_the_drain_and_before_the_reboot():
    @with_all_on_n1(workload("web", 2))
    async def _(cluster):
        answer, waiting = cluster.systems["n1"].answer, "waiting, because the reboot of n1 is blocked by APT"
        answer.inhibitors = "APT"
        assert await cluster.outcome("n1", timeout_seconds=30) == f"Refused: it gave up after 30s: {waiting}"
        order = await cluster.order("n1")
        await asyncio.sleep(90)
        assert (await cluster.until(order, "Planning")).message == waiting
        assert (cluster.cordoned(), serving(cluster)) == ([], {("web", "n1"): 2})
        answer.inhibitors = ""
        await cluster.until(order, "Draining")
        answer.inhibitors = "APT"
        await asyncio.sleep(90)
        assert ((await cluster.until(order, "Draining")).message, cluster.rebooted) == (waiting, [])
        answer.inhibitors = ""
        assert ((await cluster.until(order)).phase, cluster.rebooted) == ("Succeeded", ["n1"])


def test_a_window_skips_a_machine_whose_inhibitor_stays():
    @with_all_on_n1()
    async def _(cluster):
        cluster.systems["n1"].answer.inhibitors = "a desktop"
        not_after = {"seconds": int(cluster.admin.clock.wall()) + 3600}
        said = await cluster.outcome("n1", "n2", timeout_seconds=60, not_after=not_after)
        assert said == "Failed: rebooted n2; skipped n1: the reboot of n1 is blocked by a desktop"


def test_a_machine_that_does_not_return_stops_the_round_and_is_notified():
    @with_all_on_n1()
    async def _(cluster):
        cluster.systems["n1"].returns = False
        assert "Failed: n1 did not return" in await cluster.outcome("n1", "n2", timeout_seconds=30)
        (alert,) = await cluster.alerts()
        assert "`howbectl cluster reboot n2`" in alert
        assert "Refused: the cluster is degraded" in await cluster.outcome("n2", ignore_unready=True)
        assert "Refused: the cluster is degraded" in await cluster.outcome("server", action="Drill")
        assert cluster.rebooted == ["n1"]
        await cluster.power_on("n1")
        assert (await cluster.outcome("n2")).startswith("Succeeded")
        assert await cluster.alerts() == []


def test_reboots_drills_and_upgrades_exclude_each_other_until_an_order_is_cancelled_or_deleted():
    @with_all_on_n1()
    async def _(cluster):
        upgrades = (
            partial(upgrade_lease, cluster.admin, "n3"),
            partial(reserved_for_upgrades, cluster.admin),
        )
        await cluster.until(order := await cluster.order("n1", "n2"), "Rebooting")
        assert "is in progress" in await cluster.outcome("n2", action="Drill")
        for upgrade in upgrades:
            with pytest.raises(RefusedError, match="is in progress"):
                await upgrade().__aenter__()
        ended = await cli._follow(cluster.admin, await cancel_maintenance(cluster.admin, "Reboot"))
        assert (ended.status.phase, cluster.network.unreachable) == ("Cancelled", set())
        await cluster.until(order := await cluster.order("n2"), "Draining")
        assert cluster.cordoned() == ["n2"]
        await cluster.admin.delete(Maintenance, order.metadata.name)
        target = ObjectToUndo(kind_of(order), "", order.metadata.name)
        with pytest.raises(RefusedError, match="is not created again"):
            await undo(cluster.admin, [target], int(order.metadata.resource_version), cluster.admin.commit)
        await cluster.rest(4)
        for upgrade in upgrades:
            async with upgrade():
                assert "is being upgraded" in await cluster.outcome()
        assert (cluster.rebooted, cluster.cordoned()) == (["n1"], [])


@pytest.mark.parametrize(
    ("cluster_id", "age", "phase"), [("former", 0, "Cancelled"), ("sim", 3600, "Failed")]
)
def test_an_order_from_a_backup_reboots_nothing(cluster_id, age, phase):
    @with_all_on_n1()
    async def _(cluster):
        await cluster.kill("server", CONTROLLER)
        status = (order := await cluster.order("n1")).status
        status.phase, status.step, status.cluster_id = "Running", "Rebooting", cluster_id
        status.remaining[:], status.since.seconds = ["n1"], int(cluster.clock.wall()) - age
        await cluster.admin.update_status(order)
        await cluster.rest(4)
        await cluster.power_on("server")
        assert ((await cluster.until(order)).phase, cluster.rebooted) == (phase, [])


def test_the_window_reboots_once_what_requires_it():
    @with_all_on_n1()
    async def _(cluster):
        cluster.systems["n2"].answer.reboot_reason = "a new kernel"
        window: Any = {"schedule": f"{int(cluster.clock.wall() // 60 + 1) % 60} * * * *", "minutes": 5}
        await cluster.create(
            [
                ClusterSettings(
                    metadata=ObjectMeta(name="cluster"), spec=ClusterSettingsSpec(reboot_window=window)
                )
            ]
        )
        await cluster.rest(95)
        assert [each.status.message for each in cluster.objects(Maintenance)] == [
            "rebooted n2; the cluster is healthy"
        ]


@pytest.mark.parametrize(
    ("objects", "why"),
    [
        ([workload("web", kind="Pod")], "n1 has pods without a controller"),
        ([workload("web"), budget("web", "minAvailable: 1")], "n1 cannot be drained"),
        ([], "n1 refuses: no DRBD"),
    ],
)
def test_a_window_skips_a_machine_that_cannot_reboot_and_notifies(objects, why):
    @with_all_on_n1(*objects)
    async def _(cluster):
        cluster.systems["n1"].answer.refusal = "" if objects else "no DRBD"
        before, closes = serving(cluster), {"seconds": int(cluster.clock.wall()) + 3600}
        for machines, outcome in ((["n1"], "Refused:"), (["n1", "n2"], "Failed: rebooted n2;")):
            assert f"{outcome} skipped n1: {why}" in await cluster.outcome(*machines, not_after=closes)
            (alert,) = await cluster.alerts()
            assert why in alert
            assert "`howbectl cluster reboot n1`" in alert
        assert (cluster.rebooted, cluster.cordoned(), serving(cluster)) == (["n2"], [], before)


@pytest.mark.parametrize(("action", "is_stored"), [("Reboot", True), ("Drill", True), ("Reboot", False)])
def test_a_machine_whose_answer_gets_no_reply_repeats_it_or_says_so(monkeypatch, action, is_stored):
    update_status, lost = Client.update_status, list[Maintenance]()

    async def lose_once(client, obj, **options):
        if lost or not isinstance(obj, Maintenance) or obj.status.step not in ("Rebooting", "Cutting"):
            return await update_status(client, obj, **options)
        if is_stored:
            await update_status(client, obj, **options)
        lost.append(obj)
        raise TimeoutExpiredError("no reply")

    monkeypatch.setattr(Client, "update_status", lose_once)

    @with_all_on_n1()
    async def _(cluster):
        said = await cluster.outcome("n1", action=action, timeout_seconds=60)
        assert lost
        assert said.startswith("Failed: n1 refuses: it did nothing" if is_stored else "Succeeded")
        assert (cluster.rebooted, cluster.cordoned()) == ([] if is_stored else ["n1"], [])


def test_howbectl_refuses_a_cluster_without_installed_machines():
    @with_all_on_n1()
    async def _(cluster):
        with pytest.raises(RefusedError, match="The nodes of `h9s up` share your computer"):
            await cli._show_plan(
                cluster.admin,
                Maintenance(metadata=ObjectMeta(name="a"), spec=MaintenanceSpec(action="Reboot")),
            )
        assert cluster.objects(Maintenance) == []


def test_a_drill_whose_rules_are_removed_fails_with_its_results():
    @with_all_on_n1(workload("web", 2))
    async def _(cluster):
        cluster.systems["n1"].has_rules = False
        status = await cluster.until(await cluster.order("n1", action="Drill", cut_seconds=40))
        assert status.phase == "Failed"
        assert "the cut of n1 ended after 0 of 40 s" in status.message
        assert "web" in [each.name for each in status.results]


def test_a_drill_believes_its_probes_and_says_what_differed():
    service = make("v1 Service", "front", "spec: {selector: {app: web}, ports: [{port: 80}]}")

    @with_all_on_n1(
        workload("web", 2), workload("tied", pod=ON_N1), workload("each", kind="DaemonSet"), service
    )
    async def _(cluster):
        status = await cluster.until(await cluster.order("n1", action="Drill", cut_seconds=40))
        results = {
            each.name: each for each in status.results if each.name in ("web", "tied", "each", "front")
        }
        assert {name: (it.planned, it.observed, bool(it.difference)) for name, it in results.items()} == {
            "web": ("Pauses", "Pauses", False),
            "tied": ("Stops", "Stops", False),
            "each": ("Stays", "Stays", False),
            "front": ("Pauses", "Stops", True),
        }, status.message
        assert results["front"].away_milliseconds == pytest.approx(40_000, abs=500)
        assert 0 < results["web"].away_milliseconds < 30_000 < results["tied"].away_milliseconds
        (alert,) = await cluster.alerts()
        assert "differed from the plan" in alert
