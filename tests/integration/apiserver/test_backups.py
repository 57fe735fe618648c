"""Backup, restore and verify, as an administrator does them."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import pytest

from h9s._pb import coordination_pb2
from h9s.apiserver.__main__ import main as howbe_apiserver
from h9s.client import operations
from h9s.errors import CompactedError
from tests.builders.leases import lease
from tests.integration.apiserver.replicas import Replicas
from tests.integration.commands import run_command

Lease = coordination_pb2.Lease


@pytest.fixture
async def clusters(tmp_path):
    """Makes clusters, each in a folder of its own; they are stopped at the end."""
    made = []

    def make(name, **attributes):
        made.append(Replicas(tmp_path / name, **attributes))
        return made[-1]

    try:
        yield make
    finally:
        for replicas in made:
            await replicas.kill()


async def names_of(client):
    return {item.metadata.name for item in (await client.list(Lease)).items}


async def test_a_cluster_that_was_backed_up_while_it_worked_is_restored_elsewhere(clusters, tmp_path):
    old = clusters("old")
    await old.init()
    await old.start(*old.ids)
    file = tmp_path / "cluster.backup"
    before, after, follower_revision = await back_up_during_writes(old, file)
    await old.kill()

    new = clusters("new", cluster_id="other")
    for name in new.ids:
        code, output = await new.run("restore", name, file)
        assert code == 0, output
        assert "of cluster test" in output
    await new.start(*new.ids)
    async with new.client() as client:
        await check_a_whole_revision_is_restored_and_takes_writes(client, before, after)
        await check_an_old_watch_must_begin_anew(client, follower_revision)
        await check_the_replicas_have_the_new_cluster_id(new)
    await check_a_restore_never_overwrites_a_replica(file, new)


async def back_up_during_writes(old, file):
    acknowledged: list[str] = []
    async with old.client() as client:

        async def write():
            while True:
                names = [f"l{len(acknowledged) + i:05}" for i in range(20)]
                await client.commit([operations.create(lease(name)) for name in names])
                acknowledged.extend(names)
                await asyncio.sleep(0.02)

        writing = asyncio.create_task(write())
        while len(acknowledged) < 200:
            await asyncio.sleep(0.01)
        before = list(acknowledged)
        code, output = await old.howbectl("cluster", "backup", file)
        assert code == 0, output
        after = len(acknowledged) + 20
        writing.cancel()
        follower_revision = (await client.list(Lease)).revision
    return before, after, follower_revision


async def check_a_whole_revision_is_restored_and_takes_writes(client, before, after):
    found = sorted(await names_of(client))
    assert found == [f"l{i:05}" for i in range(len(found))], "a whole revision, without a gap"
    assert len(before) <= len(found) <= after
    await client.create(lease("later"))


async def check_an_old_watch_must_begin_anew(client, follower_revision):
    # Who followed the old cluster is told to begin anew.
    async with aclosing(client.watch(Lease, after_revision=follower_revision)) as watch:
        with pytest.raises(CompactedError):
            await anext(watch)


async def check_the_replicas_have_the_new_cluster_id(new):
    statuses = [await new.answer_of(name) for name in new.ids]
    assert {status.cluster_id for status in statuses} == {"other"}


async def check_a_restore_never_overwrites_a_replica(file, new):
    code, output = await new.run("restore", "r1", file)
    assert (code, "already initialized" in output) == (2, True)


async def test_a_past_revision_can_be_backed_up_and_every_file_be_verified(clusters, tmp_path):
    replicas = clusters("one", count=1)
    await replicas.init()
    await replicas.start("r1")
    file = tmp_path / "past.backup"
    async with replicas.client() as client:
        await client.create(lease("a"))
        revision = int((await client.create(lease("b"))).metadata.resource_version)
        await client.create(lease("c"))
        await client.delete(Lease, "a", "default")
        await check_a_past_revision_is_backed_up(replicas, file, revision)
        await check_a_future_revision_is_refused(replicas, file, revision)
    broken = await check_verify_tells_an_intact_file_from_a_damaged_one(tmp_path, file, revision)

    restored = clusters("two", count=1)
    await check_a_damaged_file_restores_nothing(broken, restored)
    await check_the_past_revision_is_restored(file, restored)


async def check_a_past_revision_is_backed_up(replicas, file, revision):
    code, output = await replicas.howbectl("cluster", "state-snapshot", file, "--revision", revision)
    assert code == 0, output
    assert f"revision {revision}" in output


async def check_a_future_revision_is_refused(replicas, file, revision):
    code, output = await replicas.howbectl("cluster", "state-snapshot", file, "--revision", revision + 1000)
    assert code == 1, output
    assert "revision" in output


async def check_verify_tells_an_intact_file_from_a_damaged_one(tmp_path, file, revision):
    code, output = await run_command(howbe_apiserver, "verify", file)
    assert (code, f"intact: revision {revision}" in output) == (0, True), output
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 1
    broken = tmp_path / "broken.backup"
    broken.write_bytes(data)
    code, output = await run_command(howbe_apiserver, "verify", broken)
    assert (code, f"{broken}: offset" in output) == (1, True), output
    return broken


async def check_a_damaged_file_restores_nothing(broken, restored):
    assert (await restored.run("restore", "r1", broken))[0] == 1
    assert not restored.data_dir("r1").exists()


async def check_the_past_revision_is_restored(file, restored):
    assert (await restored.run("restore", "r1", file))[0] == 0
    await restored.start("r1")
    async with restored.client() as client:
        assert await names_of(client) == {"a", "b"}


async def test_a_replicas_data_is_verified_while_it_does_not_run(clusters):
    replicas = clusters("one", count=1)
    await replicas.init()
    await replicas.start("r1")
    async with replicas.client() as client:
        await client.create(lease("a"))
        code, output = await replicas.run("verify", "r1")
        assert (code, "in use by another process" in output) == (2, True), output
    await replicas.stop("r1")
    code, output = await replicas.run("verify", "r1")
    assert (code, "is intact: revision" in output) == (0, True), output
    (segment,) = (replicas.data_dir("r1") / "journal").iterdir()
    data = bytearray(segment.read_bytes())
    data[300] ^= 1
    segment.write_bytes(data)
    code, output = await replicas.run("verify", "r1")
    assert (code, f"DAMAGED: journal segment {segment.name}: offset" in output) == (1, True), output
