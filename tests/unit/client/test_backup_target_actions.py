"""What stays of a backup target and its keys when its test does not pass."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTarget, BackupTargetSpec
from h9s._pb.config_pb2 import Secret
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.backups.keeper import Keeper
from h9s.backups.target import Target
from h9s.client.client import Client
from h9s.client.cluster.backup_target_actions import add_target, change_target, keys_of
from h9s.client.objects.updates import change_status
from h9s.errors import AlreadyExistsError, ConflictError, ForbiddenError, RefusedError, UnauthenticatedError
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, virtual
from tests.waiting import until

NAS = BackupTargetSpec(url="/mnt/nas")
RIGHT, WRONG = {"password": b"right"}, {"password": b"wrong"}


async def untested(client: Client) -> BackupTarget:
    """Wait until the target `nas` asks for a test, and return it."""

    async def asks() -> bool:
        target, _ = await client.look_up(BackupTarget, "nas")
        return target is not None and not target.status.phase

    await until(asks)
    return await client.get(BackupTarget, "nas")


async def run_one_test(client: Client) -> None:
    """Play the coordinator, which can open the target only with the right password."""
    target = await untested(client)
    passes = await keys_of(client, "nas") == RIGHT

    def edit(it: BackupTarget) -> None:
        if passes:
            it.status.phase, it.status.server = "Ready", "r1"
        else:
            it.status.phase, it.status.message = "Failed", "the password is wrong"

    await change_status(client, target, edit)


async def client_with_target() -> Client:
    client = new_client(FakeApi())
    await asyncio.gather(add_target(client, "nas", NAS, RIGHT), run_one_test(client))
    return client


@virtual
async def test_a_failed_target_leaves_an_earlier_secret_of_its_name_as_it_was():
    client = new_client(FakeApi())
    metadata = ObjectMeta(name="backup-target-nas", namespace="h9s-system")
    await client.create(Secret(metadata=metadata, data=RIGHT))
    with pytest.raises(RefusedError, match=r"the password is wrong\. The target was not added"):
        await asyncio.gather(add_target(client, "nas", NAS, WRONG), run_one_test(client))
    assert ((await client.list(BackupTarget)).items, await keys_of(client, "nas")) == ([], RIGHT)


@virtual
async def test_a_target_that_cannot_be_taken_back_is_named(monkeypatch):
    client = new_client(FakeApi())
    adding = asyncio.create_task(add_target(client, "nas", NAS, WRONG))
    await untested(client)
    monkeypatch.setattr(client, "commit", AsyncMock(side_effect=ForbiddenError("you may not delete")))
    adding.cancel()
    with pytest.raises(RefusedError, match=r"target nas is still in the cluster.*you may not delete"):
        await adding


@virtual
async def test_a_target_is_taken_back_if_its_caller_is_cancelled_during_the_write(monkeypatch):
    client = new_client(FakeApi())
    commit = client.commit

    async def cancel_and_commit(operations):
        monkeypatch.undo()
        response = await commit(operations)
        adding.cancel()
        await asyncio.sleep(1)
        return response

    monkeypatch.setattr(client, "commit", cancel_and_commit)
    adding = asyncio.create_task(add_target(client, "nas", NAS, RIGHT))
    await asyncio.wait([adding])
    assert adding.cancelled()
    assert ((await client.list(BackupTarget)).items, await keys_of(client, "nas")) == ([], {})


@virtual
async def test_a_name_or_a_url_is_given_only_once():
    client = await client_with_target()
    with pytest.raises(AlreadyExistsError):
        await add_target(client, "nas", BackupTargetSpec(url="/mnt/other"), WRONG)
    with pytest.raises(RefusedError, match="target 'nas' already has this URL"):
        await add_target(client, "other", BackupTargetSpec(url="/mnt/nas/"), WRONG)
    assert await keys_of(client, "nas") == RIGHT


@virtual
async def test_keys_that_fail_are_replaced_by_the_old_ones_and_the_settings_stay():
    client = await client_with_target()
    changing = asyncio.create_task(change_target(client, "nas", BackupTargetSpec(keep_daily=9), WRONG))
    await run_one_test(client)
    await run_one_test(client)
    with pytest.raises(RefusedError, match="The settings are saved, but not the keys"):
        await changing
    target = await client.get(BackupTarget, "nas")
    assert (target.status.phase, target.spec.keep_daily, await keys_of(client, "nas")) == ("Ready", 9, RIGHT)


@virtual
async def test_the_coordinator_does_not_report_the_result_of_keys_that_were_replaced_meanwhile(monkeypatch):
    client = await client_with_target()
    target = Target(client, await client.get(BackupTarget, "nas"))
    keeper = Keeper(target, owner="us", server="r1", apiserver_config=Mock(), is_rebuilding=lambda: False)
    changing = asyncio.create_task(change_target(client, "nas", BackupTargetSpec(), WRONG))
    await untested(client)
    await target.refresh()

    async def fail_after_the_user_has_left(**_: object) -> None:
        changing.cancel()
        await asyncio.wait([changing])
        raise UnauthenticatedError("the password is wrong")

    monkeypatch.setattr(target, "open", fail_after_the_user_has_left)
    with pytest.raises(ConflictError):
        await keeper._check()
    assert await keys_of(client, "nas") == RIGHT
    assert (await client.get(BackupTarget, "nas")).status.phase == ""
    assert keeper.woken.is_set()


@virtual
async def test_the_old_keys_come_back_if_the_caller_leaves_just_as_the_test_fails(monkeypatch):
    client = await client_with_target()
    changing = asyncio.create_task(change_target(client, "nas", BackupTargetSpec(), WRONG))
    await untested(client)
    commit = client.commit

    async def cancel_before_taking_back(operations):
        if len(operations) > 1:
            changing.cancel()
            await asyncio.sleep(1)
        return await commit(operations)

    monkeypatch.setattr(client, "commit", cancel_before_taking_back)
    await run_one_test(client)
    await asyncio.wait([changing])
    assert (changing.cancelled(), await keys_of(client, "nas")) == (True, RIGHT)


@virtual
async def test_two_changes_with_wrong_keys_at_once_do_not_lose_the_right_ones():
    client = await client_with_target()
    first = asyncio.create_task(change_target(client, "nas", BackupTargetSpec(), WRONG))
    await untested(client)
    second = asyncio.create_task(change_target(client, "nas", BackupTargetSpec(), {"password": b"typo"}))
    await asyncio.sleep(1)
    await run_one_test(client)
    await run_one_test(client)
    errors = await asyncio.gather(first, second, return_exceptions=True)
    assert await keys_of(client, "nas") == RIGHT
    assert "keeps its old password" in str(errors[0])
    assert "nothing was changed: try again" in str(errors[1])


@virtual
async def test_a_change_of_keys_waits_for_a_test_that_is_under_way():
    client = await client_with_target()
    testing = asyncio.create_task(change_target(client, "nas", BackupTargetSpec(), {}))
    await untested(client)
    changing = asyncio.create_task(change_target(client, "nas", BackupTargetSpec(), WRONG))
    await asyncio.sleep(1)
    await run_one_test(client)
    assert (await testing).status.phase == "Ready"
    await run_one_test(client)
    await run_one_test(client)
    with pytest.raises(RefusedError, match="the password is wrong"):
        await changing


@virtual
async def test_a_test_without_new_keys_does_not_write_the_secret():
    client = await client_with_target()
    secret = await client.get(Secret, "backup-target-nas", "h9s-system")
    secret.metadata.labels["owner"] = "ann"
    secret = await client.update(secret)
    await asyncio.gather(change_target(client, "nas", BackupTargetSpec(), {}), run_one_test(client))
    assert await client.get(Secret, "backup-target-nas", "h9s-system") == secret


@virtual
async def test_a_target_that_has_just_passed_is_not_taken_for_a_leftover(monkeypatch):
    client = new_client(FakeApi())
    first = asyncio.create_task(add_target(client, "nas", NAS, RIGHT))
    await untested(client)
    commit = client.commit

    async def pass_before_the_deletion(operations, **options):
        monkeypatch.undo()
        await run_one_test(client)
        return await commit(operations, **options)

    monkeypatch.setattr(client, "commit", pass_before_the_deletion)
    with pytest.raises(AlreadyExistsError):
        await asyncio.wait_for(add_target(client, "nas", NAS, WRONG), 30)
    assert await client.get(BackupTarget, "nas") == await first
    assert await keys_of(client, "nas") == RIGHT
