"""Checkpoints of stacks and rollbacks with data: howbectl, real controllers, and two real howbelets."""

from __future__ import annotations

import asyncio
import math

import pytest

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.volumes import snapshot_groups
from h9s.controllers.stacks import update_outcomes
from h9s.controllers.volumes import groups
from h9s.controllers.volumes.new_volumes import RestoreState
from h9s.errors import DiskFullError, ForbiddenError, RefusedError
from h9s.kubelet.volume_snapshots import archives, group_jobs
from h9s.kubelet.volume_snapshots.captures import Captures
from h9s.kubelet.volume_snapshots.jobs import Jobs
from tests.builders.metadata import meta
from tests.integration.kubelet.snapshots.shop import COMPOSE
from tests.integration.kubelet.snapshots.shop import shop as shop
from tests.integration.kubelet.snapshots.two_nodes import Gate
from tests.waiting import until

WITH_DATA = "x-h9s-update: {on_failure: rollback-with-data}\n"
WITH_TASK = """
services:
  migrate: {image: "${TASK:-task:0}", volumes: [db:/data]}
  db:
    image: app:${DB:-1}
    restart: always
    volumes: [db:/data]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {db: }
"""


def fail(error):
    async def failing(*_arguments, **_options):
        raise error

    return failing


async def test_a_checkpoint_has_one_instant_between_the_old_version_and_the_new(shop):
    await shop.deploy()
    files_container = shop.nodes["n2"].running()
    shop.write(COMPOSE, DB="2")

    said = await shop.deploy()

    name = (await shop.checkpoint()).metadata.name
    assert f"Checkpoint {name} has the data from before this update" in said
    saved_db, saved_files = [await shop.saved_log(f"{name}-{claim}") for claim in ("db", "files")]
    # The replaced service has had its last word, and its successor has had none.
    assert saved_db[-1][1] == "bye"
    assert "app:2" not in {text for _, text in saved_db}
    # Nothing that either volume lacks was written before anything that the other one has.
    await shop.until(lambda: shop.log("db")[-1][1] == "app:2")
    missing = [*shop.log("db")[len(saved_db) :], *shop.log("files")[len(saved_files) :]]
    assert max(saved_db + saved_files) < min(missing)
    # The other service was frozen, and not stopped.
    assert "pause_container" in shop.programs["n2"].operations
    assert shop.nodes["n2"].running() == files_container
    assert (await shop.history()).revisions[-1].checkpoint == name
    assert (await shop.run("stack checkpoints shop")).splitlines()[1].split()[:2] == [name, "2"]


async def test_an_archive_is_written_only_when_the_new_pod_is_ready(shop, monkeypatch):
    monkeypatch.setattr(group_jobs, "_HEAD_START_SECONDS", math.inf)
    await shop.deploy()
    starting = Gate(monkeypatch, "start_container", of=shop.programs["n1"])
    shop.write(COMPOSE, DB="2")
    await shop.deploy("--detach")

    def states():
        return {
            it.claim_name: it.state for each in shop.plane.all(SnapshotGroup) for it in each.status.volumes
        }

    # The other node has replaced no pod, so it does not wait.
    await shop.until(lambda: states() == {"db": "Taken", "files": "Saved"})
    await starting.reached.wait()
    assert states()["db"] == "Taken"
    assert "pause_container" not in shop.programs["n1"].operations
    starting.opened.set()
    assert not list(snapshot_groups.faults(await shop.checkpoint()))


async def test_only_another_image_gets_a_checkpoint_and_the_file_can_turn_it_off(shop):
    await shop.deploy()
    shop.write(COMPOSE.replace("restart: always", "restart: always\n    environment: [A=1]"))
    await shop.deploy()
    shop.write("x-h9s-update: {checkpoint: false}" + COMPOSE, DB="2")
    await shop.deploy()

    assert "has no checkpoints" in await shop.run("stack checkpoints shop")
    assert "no checkpoint has the data of revision 2" in await shop.refusal("stack rollback shop --with-data")


async def test_a_rollback_with_data_brings_all_back_and_keeps_what_it_replaces(shop):
    await shop.deploy()
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    await shop.until(lambda: shop.log("db")[-1][1] == "app:2")
    confirmed = {claim: shop.log(claim) for claim in ("db", "files")}

    unconfirmed = await shop.refusal("stack rollback shop --with-data")
    assert "These volumes go back to 20" in unconfirmed
    assert "use --yes" in unconfirmed
    assert shop.running() == ["app:1", "app:2"]
    said = await shop.run("stack rollback shop --with-data --yes")

    assert shop.running() == ["app:1", "app:1"]
    assert shop.schema("db") == "1"
    assert confirmed["files"][-1] not in shop.log("files")
    await shop.until(lambda: len(shop.kept()) == 2)
    for claim, kept in shop.kept().items():
        assert shop.log(kept)[: len(confirmed[claim])] == confirmed[claim]
        assert kept in said
        assert kept in await shop.run("stack checkpoints shop")
    assert "rollback to 1: db: app:2 -> app:1" in await shop.run("stack history shop")
    assert "stay until you delete them" in await shop.run("stack rm shop --volumes --yes")
    await shop.until(lambda: not shop.plane.all(SnapshotGroup))
    assert len(shop.kept()) == 2


async def test_removing_a_stack_names_the_checkpoints_that_stay_with_its_volumes(shop):
    await shop.deploy()
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    name = (await shop.checkpoint()).metadata.name

    assert f"These checkpoints stay with the volumes: {name}." in await shop.run("stack rm shop")
    assert [each.metadata.name for each in shop.plane.all(SnapshotGroup)] == [name]

    assert "checkpoints stay" not in await shop.run("stack rm shop --volumes --yes")
    await shop.until(lambda: not shop.plane.all(SnapshotGroup))


@pytest.mark.parametrize(
    "command", ["stack rollback shop --with-data --yes", "volume restore --all -n shop {}"]
)
async def test_a_restored_volume_that_lacks_its_second_copy_is_warned_of(shop, monkeypatch, command):
    await shop.deploy()
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    name = (await shop.checkpoint()).metadata.name
    # These nodes have no DRBD, so a record is made up for as long as the volume is being filled.
    record = ReplicatedVolume()
    record.status.phase, record.status.message = "Degraded", "no other node can store one"

    def new_record(state):
        is_unpacking = any(each.status.phase == "Unpacking" for each in shop.plane.all(GroupRestore))
        return record if is_unpacking and state.restore.spec.claim_name == "db" else None

    monkeypatch.setattr(RestoreState, "new_record", property(new_record))

    said = " ".join((await shop.run(command.format(name))).split())

    assert "the restored volume db cannot fail over yet, because no other node can store one" in said
    assert said.count("cannot fail over") == 1
    await shop.until(lambda: len(shop.kept()) == 2)


async def test_why_names_the_command_when_the_old_image_crashes_on_newer_data(shop):
    await shop.deploy()
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    await shop.run("stack rollback shop --detach")

    async def is_advised():
        _, said = await shop.attempt("why stack/shop -n shop")
        return "`howbectl stack rollback shop --with-data` also returns the data to 20" in " ".join(
            said.split()
        )

    await until(is_advised)
    assert shop.schema("db") == "2"
    # The rollback has taken a checkpoint too, but the data of revision 1 is in the one before.
    assert "Returning to revision 1." in await shop.run("stack rollback shop --with-data --yes")
    assert (shop.running(), shop.schema("db")) == (["app:1", "app:1"], "1")


async def test_a_large_volume_is_left_out_unless_the_file_includes_it(shop, monkeypatch):
    monkeypatch.setattr(group_jobs, "CHEAP_BYTES", 2**20)
    await shop.deploy()
    (shop.folder_of("files") / "photo").write_bytes(b"x" * 2**21)
    shop.write(COMPOSE, DB="2")

    assert "leaves out volume files: it has more than 1Mi" in await shop.deploy()
    assert [it.claim_name for it in snapshot_groups.remaining(await shop.checkpoint())] == ["db"]
    preview = await shop.run("stack rollback shop --with-data --dry-run")
    assert "These do not go back:\n  volume files: it has more than 1Mi" in preview

    shop.write(WITH_DATA + COMPOSE, DB="3")
    assert "list it under `x-h9s-update.checkpoint.include` or `exclude`" in await shop.refusal(
        shop.deploy_line()
    )
    assert shop.running() == ["app:1", "app:2"]

    shop.write("x-h9s-update: {checkpoint: {include: [files], exclude: [db]}}" + COMPOSE, DB="3")
    assert "leaves out" not in await shop.deploy()
    assert [it.claim_name for it in snapshot_groups.remaining(await shop.checkpoint(3))] == ["files"]


async def test_a_full_disk_costs_the_checkpoint_but_refuses_the_update_only_if_that_is_required(
    shop, monkeypatch
):
    await shop.deploy()
    monkeypatch.setattr(Captures, "_copy_ahead", fail(DiskFullError("no room")))
    shop.write("x-h9s-update: {checkpoint: {require: [db]}}" + COMPOSE, DB="2")

    said = await shop.refusal(shop.deploy_line())

    assert (
        "was not changed: it needs a checkpoint, and cannot have one: volume db: node 'n1': no room" in said
    )
    assert (shop.running(), await shop.numbers()) == (["app:1", "app:1"], [1])
    await shop.until(lambda: not shop.plane.all(SnapshotGroup) and not shop.plane.all(ClaimSnapshot))
    shop.write(COMPOSE, DB="2")
    assert "leaves out volume db: node 'n1': no room" in await shop.deploy()
    assert shop.running() == ["app:1", "app:2"]


async def test_a_required_checkpoint_that_fails_late_brings_the_old_version_back_until_the_next_deploy(shop):
    compose = "x-h9s-update: {checkpoint: {require: [db]}}" + WITH_TASK
    shop.write(compose)
    await shop.deploy()
    shop.write(compose, DB="2", TASK="task:00")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Captures, "take", fail(RefusedError("the disk has failed")))
        said = await shop.refusal(shop.deploy_line())

    assert "the update needs a checkpoint, which has failed" in said
    await shop.until(lambda: shop.running() == ["app:1"])
    assert shop.schema("db") == "1"

    await shop.deploy()
    assert (shop.running(), await shop.numbers()) == (["app:2"], [1, 2])
    await shop.run("stack rollback shop --with-data --yes")
    assert shop.running() == ["app:1"]


async def test_a_checkpoint_is_not_taken_again_after_its_howbelet_was_restarted(shop, monkeypatch):
    await shop.deploy()
    packing = Gate(monkeypatch, "pack")
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    await packing.reached.wait()

    await shop.plane.stop("n1")
    await shop.nodes["n1"].start()
    packing.opened.set()

    assert list(snapshot_groups.faults(await shop.checkpoint())) == [
        "volume db is missing: node 'n1': it was restarted before the snapshot was written"
    ]
    assert "Incomplete" in await shop.run("stack checkpoints shop")
    assert "volume db is missing" in (await shop.attempt("why stack/shop -n shop"))[1]


async def test_a_rollback_without_room_for_the_new_volumes_changes_nothing(shop, monkeypatch):
    await shop.deploy()
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    containers = shop.nodes["n1"].running() | shop.nodes["n2"].running()
    monkeypatch.setattr(archives, "unpack", fail(DiskFullError("the disk is full")))

    said = await shop.refusal("stack rollback shop --with-data --yes")

    assert "was not changed: its data cannot be restored" in said
    assert "the disk is full" in said
    await shop.run("create quota few -n shop --hard=persistentvolumeclaims=3")
    assert "could not be kept" in await shop.refusal("stack rollback shop --with-data --yes")
    assert shop.nodes["n1"].running() | shop.nodes["n2"].running() == containers
    assert await shop.numbers() == [1, 2]
    await shop.until(lambda: not shop.plane.all(GroupRestore) and not shop.plane.all(ClaimRestore))


async def test_a_rollback_that_fails_half_way_leaves_all_volumes_new_and_can_be_repeated(shop):
    await shop.deploy()
    shop.write(COMPOSE, DB="2", FILES="2")
    await shop.deploy()
    stop = Jobs._stop

    async def stop_only_db(jobs, restore, work):
        if restore.spec.claim_name == "files":
            raise RefusedError("its machine is on fire")
        return await stop(jobs, restore, work)

    jobs = shop.nodes["n2"].jobs
    jobs._steps["Stopping"] = lambda restore, work: stop_only_db(jobs, restore, work)
    said = await shop.refusal("stack rollback shop --with-data --yes")

    assert "no volume was replaced" in said
    await shop.until(lambda: shop.running() == ["app:2", "app:2"])
    assert (shop.schema("db"), shop.schema("files"), shop.kept()) == ("2", "2", {})

    jobs._steps["Stopping"] = jobs._stop
    await shop.run("stack rollback shop --with-data --yes")
    assert (shop.running(), shop.schema("db"), shop.schema("files")) == (["app:1", "app:1"], "1", "1")


async def test_the_key_brings_version_and_data_back_after_a_migration_has_failed(shop):
    shop.write(WITH_DATA + WITH_TASK)
    await shop.deploy()
    shop.write(WITH_DATA + WITH_TASK, DB="2", TASK="broken:99")

    await shop.deploy("--detach")

    await shop.until(lambda: shop.kept() and shop.running() == ["app:1"])
    assert (shop.schema("db"), shop.schema(shop.kept()["db"])) == ("1", "99")
    # The new version has never started without its migration.
    assert "app:2" not in {each.image for it in shop.programs.values() for each in it.configs.values()}
    await shop.until(lambda: shop.plane.all(SnapshotGroup)[0].status.checkpoint.outcome == "RolledBack")
    said = " ".join((await shop.attempt("why stack/shop -n shop"))[1].split())
    assert "(service migrate: it exited with code 3), so the data was rolled back" in said

    shop.write(WITH_DATA + WITH_TASK, DB="2")
    await shop.deploy()
    assert shop.running() == ["app:2"]
    # Version 1 has written on since the failed update, so its data is in the newer checkpoint.
    assert (await shop.checkpoint(3)).metadata.name in await shop.run(
        "stack rollback shop --with-data --dry-run"
    )


async def test_a_rollback_is_refused_before_anything_stops_if_a_pod_would_not_come_back(shop):
    compose = COMPOSE.replace(
        "services:", 'services:\n  once: {image: app:1, restart: "no", volumes: [once:/data]}'
    )
    compose = compose.replace("volumes: {db: ,", "volumes: {once: , db: ,")
    shop.write(compose)
    await shop.deploy()
    shop.write(compose, DB="2")
    await shop.deploy()

    assert "would not start again after a stop" in await shop.refusal("stack rollback shop --with-data --yes")
    assert (shop.running(), await shop.numbers()) == (["app:1", "app:1", "app:2"], [1, 2])


async def test_a_checkpoint_stays_while_it_is_being_restored_however_short_the_disk_is(shop, monkeypatch):
    monkeypatch.setattr(update_outcomes, "STEADY_SECONDS", 0)
    await shop.deploy()
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    await shop.until(lambda: snapshot_groups.is_expendable(shop.plane.all(SnapshotGroup)[0]))
    unpacking = Gate(monkeypatch, "unpack")
    rollback = asyncio.create_task(shop.run("stack rollback shop --with-data --yes"))
    await unpacking.reached.wait()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Captures, "_is_short", lambda *_: True)
        assert not await shop.nodes["n1"].expendable.give_way()

    unpacking.opened.set()
    await rollback
    assert shop.schema("db") == "1"


@pytest.mark.parametrize("key", [WITH_DATA, ""])
async def test_data_stays_without_the_key_and_if_somebody_else_uses_it(shop, key):
    shop.write(key + WITH_TASK)
    await shop.deploy()
    await shop.apply(
        """
        apiVersion: apps/v1
        kind: Deployment
        metadata: {name: reports, namespace: shop}
        spec:
          replicas: 0
          selector: {matchLabels: {app: reports}}
          template:
            metadata: {labels: {app: reports}}
            spec:
              containers: [{name: main, image: "app:1"}]
              volumes: [{name: db, persistentVolumeClaim: {claimName: db}}]
        """
    )
    shop.write(key + WITH_TASK, DB="2", TASK="broken:99")

    said = await shop.deploy("--detach")

    user = "deployment.apps/reports in namespace shop mounts volume db"
    assert (f"does not go back by itself: {user}" in said) == bool(key)
    await shop.until(lambda: shop.plane.all(SnapshotGroup)[0].status.checkpoint.outcome == "NotUp")
    assert not shop.plane.all(GroupRestore)
    assert shop.schema("db") == "99"
    assert f"also goes back for others: {user}" in await shop.run("stack rollback shop --with-data --dry-run")


async def test_checkpoints_of_updates_that_are_up_go_when_the_disk_is_short(shop, monkeypatch):
    monkeypatch.setattr(update_outcomes, "STEADY_SECONDS", 0)
    await shop.deploy()
    shop.write(COMPOSE, DB="2")
    await shop.deploy()
    await shop.until(lambda: snapshot_groups.is_expendable(shop.plane.all(SnapshotGroup)[0]))
    shop.write(COMPOSE.replace("app:${DB:-1}", "broken:9"))
    await shop.deploy("--detach")
    failed = await shop.checkpoint(3)
    node = shop.nodes["n1"]
    with pytest.raises(ForbiddenError):
        await node.client.delete(SnapshotGroup, failed.metadata.name, "shop")

    monkeypatch.setattr(Captures, "_is_short", lambda *_: True)
    await until(node.expendable.give_way)
    await node.expendable.delete_gutted()

    await shop.until(
        lambda: [each.metadata.name for each in shop.plane.all(SnapshotGroup)] == [failed.metadata.name]
    )
    await shop.until(lambda: all(len(each.store.archives()) == 1 for each in shop.nodes.values()))


async def test_a_paused_group_whose_caller_is_gone_is_cleaned_up(shop, monkeypatch):
    monkeypatch.setattr(groups, "ABANDONED_SECONDS", 0.5)
    await shop.deploy()
    group = SnapshotGroup(metadata=meta("left", "shop"))
    group.spec.paused = True
    group.spec.claims.add(name="db")

    await shop.admin.create(group)

    await shop.until(lambda: shop.plane.all(ClaimSnapshot))
    await shop.until(lambda: not shop.plane.all(SnapshotGroup) and not shop.plane.all(ClaimSnapshot))
    await until(lambda: not shop.nodes["n1"].files())
    assert "pause_container" not in shop.programs["n1"].operations


async def test_an_editor_takes_and_restores_all_volumes_of_a_namespace(shop):
    await shop.deploy()
    await shop.add_user("eve", "edit")

    taken = await shop.run("volume snapshot --all -n shop monday", user="eve")
    assert "snapshotgroup/monday taken: 1Mi of db, files" in taken
    saved = [await shop.saved_log(f"monday-{claim}") for claim in ("db", "files")]
    await shop.until(lambda: len(shop.log("db")) > len(saved[0]) and len(shop.log("files")) > len(saved[1]))
    missing = [*shop.log("db")[len(saved[0]) :], *shop.log("files")[len(saved[1]) :]]
    assert max(saved[0] + saved[1]) < min(missing)

    assert "add --all" in await shop.refusal("volume restore -n shop monday")
    await shop.run("volume restore --all -n shop monday", user="eve")
    await shop.until(lambda: len(shop.kept()) == 2 and shop.running() == ["app:1", "app:1"])
    assert set(missing).isdisjoint(shop.log("db") + shop.log("files"))
    assert "monday " in await shop.run("volume ls -n shop", user="eve")
    await shop.run("volume rm -n shop monday", user="eve")
    await shop.until(lambda: not shop.plane.all(ClaimSnapshot))
