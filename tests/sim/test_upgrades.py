"""The cluster carries out an upgrade by itself, also if machines fail meanwhile."""

from __future__ import annotations

import asyncio
import io
import random

import pytest

from cluster.sim.whole.cluster import simulate
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Pod
from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.machines.upgrades import NAMESPACE, UPGRADE
from h9s.client.machines.maintenance_progress import cancel_maintenance
from h9s.diagnosis.reading import Reader
from h9s.errors import RefusedError
from h9s.machine.upgrade.all_machines import require_outcome, start_upgrade, watch_upgrade
from h9s.machine.upgrade.lease import upgrade_lease
from h9s.machine.upgrade.wheels import store_wheel
from h9s.programs.progress import Progress
from tests.builders.machines import held_upgrade_lease
from tests.sim.machines import CONTROLLER, NEW, OLD, UPGRADER, Machines, with_all_on_n1
from tests.sim.planning import NAMES, THREE, workload


async def upgrade(cluster):
    return await start_upgrade(
        cluster.admin, cluster.wheel_file, cluster.wheel, server="n1", version=NEW, source=""
    )


async def until_agreed(cluster, order, step, machine):
    """Wait until a machine has agreed to a step."""
    while True:
        status = await cluster.until(order, step)
        assert status.step == step, status.message
        if machine in status.answers and status.answers[machine].step == step:
            return


def versions(cluster):
    return {name: each.running_version for name, each in cluster.installations.items()}


def stored_parts(cluster):
    return [each for each in cluster.objects(ConfigMap) if each.metadata.name.startswith(UPGRADE)]


async def why(cluster):
    found = await Reader(cluster.admin).unwell("")
    return [verdict for subject, verdict in found if subject.kind == "Maintenance"]


@pytest.mark.parametrize("servers", [("n1",), ("n1", "podless"), NAMES])
def test_all_machines_are_upgraded_once_with_the_leader_as_the_last_server(servers):
    # The second workload never gets its pod, which must not hold up an upgrade.
    @with_all_on_n1(workload("web", 2), workload("huge", cpu="9"), servers=servers)
    async def _(cluster):
        pods, (leader,) = {pod.metadata.uid for pod in cluster.objects(Pod)}, cluster.replicas.ready_leaders()
        printed = io.StringIO()
        ended = await watch_upgrade(cluster.admin, await upgrade(cluster), Progress(printed))
        assert require_outcome(ended, "Succeeded").startswith("Succeeded: upgraded")
        assert sorted(cluster.upgraded) == cluster.machines
        assert cluster.upgraded[len(servers) - 1] == leader
        assert printed.getvalue().count(f"runs {cluster.wheel_file}") == len(cluster.machines)
        await cluster.rest(4)
        assert {pod.metadata.uid for pod in cluster.objects(Pod)} == pods
        assert (cluster.rebooted, cluster.cordoned(), stored_parts(cluster)) == ([], [], [])
        assert await why(cluster) == []


def test_a_reboot_after_a_rollback_does_not_upgrade_again():
    @with_all_on_n1()
    async def _(cluster):
        await cluster.until(await upgrade(cluster))
        cluster.installations["n2"].running_version = OLD
        await cluster.power_cycle("n2")
        await cluster.rest()
        assert (versions(cluster)["n2"], cluster.upgraded.count("n2")) == (OLD, 1)


def test_a_rollback_of_the_only_server_in_the_middle_of_its_turn_ends_the_upgrade():
    @with_all_on_n1()
    async def _(cluster):
        order = await upgrade(cluster)
        while not cluster.upgraded:
            await asyncio.sleep(0.1)
        cluster.installations["server"].running_version = OLD
        await cluster.power_cycle("server")
        status = await cluster.until(order)
        assert status.message == "server was not upgraded: its upgrade was interrupted by a reboot"
        assert set(versions(cluster).values()) == {OLD}


def test_a_failed_installation_stops_the_upgrade_and_why_says_how_to_finish_it():
    @with_all_on_n1()
    async def _(cluster):
        cluster.installations["n2"].problem = "pip failed:\nno space left"
        ended = await watch_upgrade(cluster.admin, await upgrade(cluster), Progress(io.StringIO()))
        advice = f"run `h9s upgrade --all {NEW}` on n1"
        with pytest.raises(
            RefusedError, match=f"(?s)n2 was not upgraded.*pip failed:\nno space left.*{advice}"
        ):
            require_outcome(ended, "Succeeded")
        assert cluster.upgraded == ["server", "n1"]
        (verdict,) = await why(cluster)
        assert verdict.cause == "upgraded server and n1; n2 was not upgraded: pip failed: no space left"
        assert advice in verdict.next_step
        assert len(await cluster.alerts()) == 1
        cluster.installations["n2"].problem = ""
        assert (await cluster.until(await upgrade(cluster))).phase == "Succeeded"
        assert await why(cluster) == []


def test_a_worker_that_is_off_comes_last_and_is_named():
    @with_all_on_n1()
    async def _(cluster):
        await cluster.power_off("n1")
        await cluster.rest()
        status = await cluster.until(await upgrade(cluster))
        assert (status.phase, cluster.upgraded) == ("Failed", ["server", "n2", "n3"])
        assert "there is no response from n1" in status.message


def test_a_new_leader_goes_on_and_no_server_restarts_while_another_is_away():
    @with_all_on_n1(servers=NAMES)
    async def _(cluster):
        (leader,) = cluster.replicas.ready_leaders()
        await cluster.until(order := await upgrade(cluster), "Installing")
        await cluster.power_off(leader)
        await asyncio.sleep(330)
        (verdict,) = await why(cluster)
        assert "no progress for over 5 minutes: the upgrade is waiting: writes would stop if" in verdict.cause
        assert cluster.upgraded == []
        await cluster.power_on(leader)
        assert (await cluster.until(order)).phase == "Succeeded"
        assert sorted(cluster.upgraded) == [*NAMES]


@pytest.mark.parametrize(
    ("step", "has_switched", "phase"),
    [("Installing", False, "Failed"), ("Restarting", False, "Failed"), ("Restarting", True, "Succeeded")],
)
def test_a_machine_that_reboots_during_its_turn_reports_what_it_runs(step, has_switched, phase):
    @with_all_on_n1()
    async def _(cluster):
        await until_agreed(cluster, order := await upgrade(cluster), step, "n1")
        while has_switched and "n1" not in cluster.upgraded:
            await asyncio.sleep(0.1)
        await cluster.power_cycle("n1")
        status = await cluster.until(order)
        assert (status.phase, cluster.upgraded.count("n1")) == (phase, int(has_switched))
        assert (
            has_switched or "n1 was not upgraded: its upgrade was interrupted by a reboot" in status.message
        )


def test_a_process_that_is_killed_is_reported():
    @with_all_on_n1()
    async def _(cluster):
        await until_agreed(cluster, order := await upgrade(cluster), "Installing", "n1")
        await cluster.kill("n1", UPGRADER)
        cluster.installations["n1"].killed()
        assert "`journalctl -u h9s`" in (await cluster.until(order)).message


@pytest.mark.parametrize("loss", ["taken", "expired", "deleted"])
def test_a_machine_does_not_restart_after_its_maintenance_has_lost_the_lock(loss):
    @with_all_on_n1()
    async def _(cluster):
        cluster.installations["n1"].check_seconds = 90
        await until_agreed(cluster, order := await upgrade(cluster), "Restarting", "n1")
        if loss == "deleted":
            await cluster.admin.delete(Maintenance, order.metadata.name)
        else:
            await cluster.kill("server", CONTROLLER)
        if loss == "taken":
            await asyncio.sleep(80)
            await cluster.admin.update(held_upgrade_lease("n3", cluster.admin))
        await asyncio.sleep(100)
        assert cluster.upgraded == ["server"]
        if loss != "deleted":
            await cluster.power_on("server")
            assert "has lost the maintenance lock" in (await cluster.until(order)).message


@pytest.mark.parametrize(("step", "upgraded"), [("Installing", ["server"]), ("Restarting", ["server", "n1"])])
def test_a_cancellation_waits_only_for_a_machine_that_restarts(step, upgraded):
    @with_all_on_n1()
    async def _(cluster):
        await until_agreed(cluster, order := await upgrade(cluster), step, "n1")
        await cancel_maintenance(cluster.admin, "Upgrade")
        status = await cluster.until(order)
        await cluster.rest()
        assert (status.phase, status.done, cluster.upgraded) == ("Cancelled", upgraded, upgraded)
        assert stored_parts(cluster) == []


def test_an_upgrade_excludes_reboots_and_other_upgrades():
    @with_all_on_n1()
    async def _(cluster):
        await until_agreed(cluster, order := await upgrade(cluster), "Installing", "n1")
        assert "is in progress" in await cluster.outcome("n2")
        with pytest.raises(RefusedError, match="is in progress"):
            await upgrade(cluster)
        with pytest.raises(RefusedError, match="is in progress"):
            await upgrade_lease(cluster.admin, "n3").__aenter__()
        assert ((await cluster.until(order)).phase, cluster.rebooted) == ("Succeeded", [])


@pytest.mark.parametrize("step", ["Installing", "Restarting"])
@pytest.mark.parametrize(
    ("cluster_id", "age", "phase"), [("former", 0, "Cancelled"), ("sim", 3600, "Failed")]
)
def test_an_order_from_a_backup_upgrades_nothing(step, cluster_id, age, phase):
    @with_all_on_n1()
    async def _(cluster):
        await cluster.kill("server", CONTROLLER)
        status = (order := await upgrade(cluster)).status
        status.phase, status.step, status.cluster_id = "Running", step, cluster_id
        status.remaining[:], status.since.seconds = ["n1"], int(cluster.clock.wall()) - age
        await cluster.admin.update_status(order)
        await cluster.rest(4)
        assert not cluster.installations["n1"].is_running()
        await cluster.power_on("server")
        assert ((await cluster.until(order)).phase, cluster.upgraded) == (phase, [])


def test_a_wheel_that_was_changed_after_its_upload_is_not_installed():
    @with_all_on_n1()
    async def _(cluster):
        order = await upgrade(cluster)
        await cluster.edit(stored_parts(cluster)[0], lambda part: part.binary_data.update(wheel=b"other"))
        assert "is damaged" in (await cluster.until(order)).message
        assert cluster.upgraded == []


def test_an_upload_without_a_maintenance_is_deleted_but_not_while_it_may_go_on():
    @with_all_on_n1()
    async def _(cluster):
        await store_wheel(cluster.admin, "never-created", cluster.wheel_file, b"wheel")
        for seconds, left in ((0, 1), (600, 0)):
            await asyncio.sleep(seconds)
            await cluster.outcome(if_required=True)
            await cluster.rest(4)
            assert len(stored_parts(cluster)) == left


def test_why_names_an_upgrade_that_no_server_continues():
    @with_all_on_n1()
    async def _(cluster):
        await cluster.kill("server", CONTROLLER)
        order = await upgrade(cluster)
        assert await why(cluster) == []
        await asyncio.sleep(125)
        (verdict,) = await why(cluster)
        assert verdict.cause == "no server continues this upgrade"
        assert f"`howbectl delete maintenance {order.metadata.name}`" in verdict.next_step


@pytest.mark.parametrize("seed", range(6))
def test_under_random_faults_an_upgrade_ends_and_tells_the_truth(seed):
    async def story(cluster):
        rng = random.Random(seed)
        order = await upgrade(cluster)
        for _ in range(3):
            await asyncio.sleep(rng.uniform(0, 15))
            machine, seconds = rng.choice(cluster.machines), rng.uniform(1, 40)
            fault = rng.choice(("power", "cable", "controller"))
            if fault == "power":
                await cluster.power_cycle(machine, seconds)
                continue
            if fault == "cable":
                cluster.cut(machine)
            else:
                await cluster.kill(machine, CONTROLLER)
            await asyncio.sleep(seconds)
            await cluster.power_on(machine)
        status = await cluster.until(order)
        await cluster.rest()
        assert cluster.upgraded == status.done
        assert (status.phase == "Succeeded") == (set(versions(cluster).values()) == {NEW})
        assert (await cluster.admin.get(Lease, UPGRADE, NAMESPACE)).spec.holder_identity == ""
        assert (await cluster.until(await upgrade(cluster))).phase == "Succeeded"

    simulate(story, THREE, servers=("n1", "n2", "podless"), seed=seed, new_cluster=Machines)
