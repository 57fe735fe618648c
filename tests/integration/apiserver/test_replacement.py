"""All replicas are replaced, one by one, as machines are. Who knew only the first ones goes on, also after a
restart."""

from __future__ import annotations

import asyncio
import os
import signal
import sys

import pytest
import yaml

from h9s._pb import coordination_pb2
from h9s.client import operations
from h9s.client.cluster.control_plane import load_members
from h9s.client.election import NAMESPACE
from h9s.config import ClientConfig
from h9s.errors import H9sError, RefusedError
from tests.builders.leases import lease
from tests.integration.apiserver.replicas import Replicas

FOUNDERS, LATER = ("r1", "r2", "r3"), ("r4", "r5", "r6")


@pytest.fixture
async def replicas(tmp_path):
    made = Replicas(tmp_path, count=6)
    for name in made.ids:
        document = yaml.safe_load(made.config_file(name).read_text())
        document["replicas"] = [each for each in made.members if each["id"] in {*FOUNDERS, name}]
        made.config_file(name).write_text(yaml.safe_dump(document))
    try:
        yield made
    finally:
        await made.kill()


async def start_scheduler(replicas):
    log = (replicas.folder / "scheduler.log").open("ab")
    arguments = ("--client-config", replicas.folder / "scheduler.yaml", "--identity", "s1")
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "h9s.scheduler", *map(str, arguments)),
        stdout=log,
        stderr=log,
        env={**os.environ, "PYTHONUNBUFFERED": "1"},
    )
    log.close()
    return process


async def renewed(client):
    """Return once the scheduler has renewed its lease again."""
    before = None
    while True:
        try:
            found = await client.get(coordination_pb2.Lease, "howbe-scheduler", NAMESPACE)
        except H9sError:
            found = None
        if found is not None:
            now = (found.metadata.resource_version, found.spec.holder_identity)
            if before is not None and now != before:
                return
            before = now
        await asyncio.sleep(0.2)


async def replace_one(client, replicas, old, new):
    assert (await replicas.run("init", new, "--join"))[0] == 0
    await replicas.start(new)
    member = next(each for each in replicas.members if each["id"] == new)
    await client.members.add(new, api_address=member["apiAddress"], peer_address=member["peerAddress"])
    while True:
        try:
            await client.members.promote(new)
            break
        except RefusedError:
            await asyncio.sleep(0.1)
    await client.members.remove(old)
    await replicas.processes.pop(old).wait()


@pytest.mark.timeout(400)
async def test_clients_follow_when_all_replicas_are_replaced(replicas):
    founders = tuple(replicas.addresses[name] for name in FOUNDERS)
    later = {replicas.addresses[name] for name in LATER}
    path = replicas.folder / "scheduler.yaml"
    ClientConfig(**{**vars(replicas.config), "servers": founders}).save(path)
    for name in FOUNDERS:
        assert (await replicas.run("init", name))[0] == 0
    await replicas.start(*FOUNDERS)
    scheduler = await start_scheduler(replicas)
    try:
        async with replicas.client(servers=founders) as client:
            await renewed(client)
            for old, new in zip(FOUNDERS, LATER, strict=True):
                # Clients ask for the members once a minute, and soon after a server that they use has failed.
                while old == FOUNDERS[-1] and not later & {*load_members(ClientConfig.load(path))}:
                    await asyncio.sleep(0.2)
                await replace_one(client, replicas, old, new)
                await client.commit([operations.create(lease(f"after-{old}"))])
            await renewed(client)
            while set(load_members(ClientConfig.load(path))) != later:
                await asyncio.sleep(0.2)
            scheduler.send_signal(signal.SIGTERM)
            await scheduler.wait()
            scheduler = await start_scheduler(replicas)
            await renewed(client)
    finally:
        scheduler.kill()
        await scheduler.wait()
