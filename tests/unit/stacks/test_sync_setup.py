"""What a sync keeps when two people set it up at once, or an older server tests its keys."""

from __future__ import annotations

import asyncio

import pytest

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncFolder, SyncSpec, SyncStatus
from h9s.api.stacks import syncs
from h9s.client.client import Client
from h9s.client.objects.updates import change_status
from h9s.errors import RefusedError
from h9s.stacks.sync_setup import host_keys, keys, trials, writes
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, until, virtual

OLD_KEYS = {syncs.AGE_KEY: b"old"}


async def create_plan(client: Client) -> Sync:
    spec = SyncSpec(url="https://git.example/a.git", service_account="default:default", plan_only=True)
    sync = Sync(metadata=ObjectMeta(name="home"), spec=spec)
    return await writes.create(client, sync, OLD_KEYS, with_account=False)


async def stored_keys(client: Client) -> dict[str, bytes]:
    secret = await writes.read_secret(client, await client.get(Sync, "home"))
    assert secret is not None
    return dict(secret.data)


@virtual
async def test_a_plan_that_is_activated_just_as_it_is_discarded_stays(monkeypatch):
    client = new_client(FakeApi())
    planned = await create_plan(client)
    commit = client.commit

    async def activate_before_the_deletion(operations):
        monkeypatch.undo()
        await writes.change(client, "home", writes.activate)
        return await commit(operations)

    monkeypatch.setattr(client, "commit", activate_before_the_deletion)
    await writes.discard_plan(client, planned)
    assert await stored_keys(client) == OLD_KEYS


@virtual
async def test_agreeing_to_a_plan_does_not_activate_the_sync_that_has_replaced_it():
    client = new_client(FakeApi())
    seen = await create_plan(client)
    unseen = await create_plan(client)
    with pytest.raises(RefusedError, match="somebody else is adding a sync home"):
        await writes.change(client, "home", lambda current: writes.activate_plan(seen, current))
    assert await client.get(Sync, "home") == unseen


@virtual
async def test_an_age_key_that_an_older_server_has_not_tested_replaces_nothing():
    client = new_client(FakeApi())
    await create_plan(client)
    home = await writes.change(client, "home", writes.activate)
    replacing = asyncio.create_task(trials.replace_keys(client, home, {syncs.AGE_KEY: b"wrong"}))

    async def twins() -> list[Sync]:
        return [each for each in (await client.list(Sync)).items if syncs.keys_tested_by(each)]

    await until(twins)
    folder = SyncFolder(path="locked", state=syncs.FAILED)
    answer = SyncStatus(observed_generation=1, server="r1", tried_key="0123", folders=[folder])
    await change_status(client, (await twins())[0], lambda it: it.status.CopyFrom(answer))
    with pytest.raises(RefusedError, match="server r1 cannot test an age key before it is upgraded"):
        await replacing
    assert (await stored_keys(client), await twins()) == (OLD_KEYS, [])


def test_a_host_key_that_windows_has_saved_gets_the_name_of_its_server():
    named = host_keys.with_host("\ufeffssh-ed25519 AAAAC3Nz\r\n", syncs.remote_of("git@git.example:a.git"))
    assert keys.stored_form(syncs.KNOWN_HOSTS, named) == b"git.example ssh-ed25519 AAAAC3Nz\n"
