"""This version and the last release in one cluster, exchanged one replica at a time under load; and each
reads what the other has written to disk. This version also reads what every older release has stored."""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
import sys
import uuid
from contextlib import asynccontextmanager
from pathlib import Path

import grpc.aio
import pytest

from h9s import __version__
from h9s._pb import coordination_pb2, core_pb2, rbac_pb2
from h9s.api.cluster.releases import HOW_TO_GO_ON
from h9s.api.manifests.codec import from_dict
from h9s.client import operations
from h9s.raft.members.feature_levels import FEATURE_LEVEL
from tests.builders.leases import lease
from tests.builders.metadata import meta
from tests.integration.apiserver.replicas import Replicas
from tests.releases import LAST_RELEASE, RELEASES, python_of, reported_version

THIS = (sys.executable,)
DATA_SCRIPT = Path(__file__).with_name("data_of_a_version.py")
OBJECTS_SCRIPT = Path(__file__).with_name("objects_of_a_version.py")

Lease = coordination_pb2.Lease


class Load:
    """Writes without a pause, and remembers what was acknowledged."""

    def __init__(self, replicas):
        self._replicas = replicas
        self.acknowledged: list[str] = []

    async def run(self):
        async with self._replicas.client() as client:
            while True:
                name = f"l{len(self.acknowledged):05}"
                await client.commit([operations.create(lease(name))])
                self.acknowledged.append(name)

    async def goes_on(self, count=30):
        """Return once so many more writes were acknowledged."""
        target = len(self.acknowledged) + count
        while len(self.acknowledged) < target:
            await asyncio.sleep(0.01)


def apiserver_of(release):
    return (*python_of(release), "-m", "h9s.apiserver")


@asynccontextmanager
async def started(folder, release, *, count=3):
    """Replicas that all run this release."""
    made = Replicas(folder, count=count)
    made.programs = dict.fromkeys(made.ids, apiserver_of(release))
    try:
        await made.init()
        await made.start(*made.ids)
        # Only who has started ends well.
        await made.everybody_has()
        assert set((await versions(made)).values()) == {reported_version(release)}
        yield made
    finally:
        await made.kill()


@pytest.fixture
async def replicas(tmp_path):
    async with started(tmp_path, LAST_RELEASE) as made:
        yield made


async def versions(replicas):
    return {name: (await replicas.answer_of(name)).version for name in replicas.ids}


async def upgrade(replicas, name):
    """Exchange a release for this version, or this version for the last release, in an orderly way."""
    assert await replicas.stop(name) == [0]
    if name in replicas.programs:
        del replicas.programs[name]
    else:
        replicas.programs[name] = apiserver_of(LAST_RELEASE)
    await start(replicas, name)


async def start(replicas, name):
    """Start a replica, and return once it answers."""
    await replicas.start(name)
    await replicas.answer_of(name)


async def is_led_by(replicas, version):
    """Restart leaders until one of that version leads."""
    while (found := await versions(replicas))[leader := await replicas.leader()] != version:
        # Two replicas of the other version could succeed each other for minutes. One that lacks a write
        # cannot be elected.
        rivals = [name for name in replicas.ids if name != leader and found[name] != version]
        for name in rivals:
            await replicas.stop(name)
            async with replicas.client() as client:
                await client.create(lease(f"missed-{uuid.uuid4()}"))
        await replicas.stop(leader)
        for name in rivals:
            await start(replicas, name)
            await replicas.leader()
        await start(replicas, leader)


async def all_upgraded(replicas):
    """Wait until the leader has recorded that all have been upgraded."""
    while {(await replicas.answer_of(name)).feature_level for name in replicas.ids} != {FEATURE_LEVEL}:
        await asyncio.sleep(0.05)


async def level(replicas):
    """Wait until all replicas have the same state, as it was at one moment."""
    while True:
        try:
            found = [await replicas.status(name) for name in replicas.ids]
        except grpc.aio.AioRpcError:
            found = []
        if len({(status.revision, status.state_hash) for status in found}) == 1:
            return
        await asyncio.sleep(0.05)


async def test_a_cluster_is_upgraded_one_replica_at_a_time_under_load(replicas):
    load = Load(replicas)
    writing = asyncio.create_task(load.run())
    await load.goes_on()
    # One goes back in the middle, as long as not all have been upgraded.
    for name in ("r1", "r2", "r1", "r1", "r3"):
        await upgrade(replicas, name)
        await load.goes_on()
        for version in sorted(set((await versions(replicas)).values())):
            await is_led_by(replicas, version)
            await load.goes_on()
    assert set((await versions(replicas)).values()) == {__version__}
    await all_upgraded(replicas)
    await load.goes_on()
    writing.cancel()
    await asyncio.gather(writing, return_exceptions=True)
    async with replicas.client() as client:
        found = {item.metadata.name for item in (await client.list(Lease)).items}
    assert set(load.acknowledged) <= found
    await level(replicas)

    # From here on, a replica of a lower feature level is refused, and says nothing that counts.
    await upgrade(replicas, "r1")
    if LAST_RELEASE.feature_level < FEATURE_LEVEL:
        while "runs an older version" not in replicas.logs():
            await asyncio.sleep(0.05)
    else:
        await level(replicas)
    async with replicas.client() as client:
        await client.create(lease("after"))


async def test_a_replica_that_skips_a_release_says_how_to_go_on_and_can_go_back(tmp_path):
    async with started(tmp_path, RELEASES[1]) as replicas:
        await upgrade(replicas, "r1")
        while HOW_TO_GO_ON not in replicas.logs():
            await asyncio.sleep(0.05)
        async with replicas.client(servers=(replicas.addresses["r2"],)) as client:
            await client.create(lease("without-r1"))
        # This time, r1 gets the last release.
        await upgrade(replicas, "r1")
        await level(replicas)


@pytest.mark.parametrize("release", RELEASES[1:], ids=lambda release: release.commit)
async def test_a_stopped_cluster_of_an_older_release_starts_with_this_version(tmp_path, release):
    async with started(tmp_path, release) as replicas:
        async with replicas.client() as client:
            stored = await client.create(lease("old"))
        await replicas.stop(*replicas.ids)
        replicas.programs.clear()
        await replicas.start(*replicas.ids)
        async with replicas.client() as client:
            # The log still records the old feature level, which must not keep newer kinds out.
            await client.create(rbac_pb2.Role(metadata=meta("new", "default")))
            assert await client.get(Lease, "old", stored.metadata.namespace) == stored
        await all_upgraded(replicas)
        await level(replicas)


@pytest.mark.parametrize("writer", ["the last release", "this version"])
def test_two_versions_read_each_others_data(tmp_path, writer):
    pythons = {"the last release": python_of(LAST_RELEASE), "this version": THIS}
    run(pythons[writer], DATA_SCRIPT, "write", tmp_path / "data")
    found = []
    for number, reader in enumerate(pythons.values()):
        copied = tmp_path / str(number)
        shutil.copytree(tmp_path / "data", copied)
        found.append(json.loads(run(reader, DATA_SCRIPT, "read", copied)))
    assert found[0] == found[1]
    assert (found[0]["last"], found[0]["segments"] > 2, found[0]["revision"] > 40) == (60, True, True)


@pytest.mark.parametrize("release", RELEASES[1:], ids=lambda release: release.commit)
def test_this_version_reads_what_an_older_release_has_stored(tmp_path, release):
    released = python_of(release)
    run(released, DATA_SCRIPT, "write", tmp_path / "data")
    shutil.copytree(tmp_path / "data", tmp_path / "copy")
    found = json.loads(run(THIS, DATA_SCRIPT, "read", tmp_path / "copy"))
    assert found == json.loads(run(released, DATA_SCRIPT, "read", tmp_path / "data"))
    assert found["last"] == 60


async def test_the_objects_and_saved_logs_of_the_last_release_are_whole_after_an_upgrade(tmp_path):
    released = python_of(LAST_RELEASE)

    async def read_by(python):
        return json.loads(await asyncio.to_thread(run, python, OBJECTS_SCRIPT, "read", tmp_path))

    async with started(tmp_path, LAST_RELEASE, count=1) as replicas:
        replicas.config.save(tmp_path / "client.yaml")
        async with replicas.client() as client:
            while (await client.look_up(core_pb2.Namespace, "default"))[0] is None:
                await asyncio.sleep(0.05)
        await asyncio.to_thread(run, released, OBJECTS_SCRIPT, "write", tmp_path)
        stored = await read_by(released)
        assert stored["Sync"]["status"]["folders"][0]["path"] == "shop"
        assert stored["saved log"]["text"].endswith("the last line\n")
        assert await read_by(THIS) == stored

        await upgrade(replicas, "r1")
        await all_upgraded(replicas)
        assert await read_by(THIS) == stored
        assert await read_by(released) == stored

        # No rule of this version keeps them from being changed.
        del stored["saved log"]
        async with replicas.client() as client:
            for document in stored.values():
                changed = from_dict(document)
                changed.metadata.labels["changed"] = "yes"
                await client.commit([operations.update(changed)])


def run(python, script, command, folder):
    done = subprocess.run(
        [*python, str(script), command, str(folder)], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout
