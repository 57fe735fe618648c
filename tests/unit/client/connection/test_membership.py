"""A client finds the cluster although every replica that its configuration names was replaced."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

import pytest

from h9s._pb import cluster_pb2
from h9s.client import Client
from h9s.client.cluster.control_plane import load_members, members_file
from h9s.client.connection.transport import NotConnectedError
from h9s.clock import LoopClock
from h9s.config import ClientConfig
from h9s.errors import UnavailableError
from h9s.testing.virtual_loop import run_virtual

OLD, NEW = ("old1:1", "old2:1", "old3:1"), ("new1:1", "new2:1", "new3:1")
REPLICAS = [cluster_pb2.Replica(api_address=address) for address in NEW]


class Cluster:
    """Answers for the members that there are."""

    def __init__(self) -> None:
        self.members: tuple[str, ...] = OLD
        self.asked: list[str] = []

    async def unary(self, server, method, request, *, timeout):
        self.asked.append(server)
        if server not in self.members:
            raise NotConnectedError(f"{server}: connection refused")
        answer = cluster_pb2.ClusterStatusResponse(leader_id="r1")
        answer.replicas.extend(cluster_pb2.Replica(api_address=member) for member in self.members)
        return answer

    async def close(self):
        pass


@pytest.fixture
def config(tmp_path):
    ClientConfig(OLD, b"", b"", b"").save(tmp_path / "client.yaml")
    return ClientConfig.load(tmp_path / "client.yaml")


def client_of(cluster, config):
    clock = LoopClock(asyncio.get_running_loop())
    return Client(config, clock=clock, rng=random.Random(1), transport=cluster)


def test_a_client_discovers_the_members_and_stores_them_for_the_next_one(config):
    async def scenario():
        cluster = Cluster()
        async with client_of(cluster, config) as client:
            await client.cluster_status()
            for number in range(3):
                cluster.members = (*NEW[: number + 1], *OLD[number + 1 :])
                await asyncio.sleep(200)
                assert set(client.servers) == set(cluster.members)
        assert load_members(config) == NEW
        cluster.asked.clear()
        async with client_of(cluster, config) as client:
            await client.cluster_status()
        assert cluster.asked[0] in NEW

    run_virtual(scenario)


def test_a_client_that_missed_the_replacement_uses_what_another_one_has_stored(config):
    async def scenario():
        cluster = Cluster()
        async with client_of(cluster, config) as unaware, client_of(cluster, config) as other:
            await unaware.cluster_status()
            cluster.members = NEW
            other.members._discovery.update(cluster_pb2.MembersResponse(replicas=REPLICAS))
            assert (await unaware.cluster_status()).leader_id
            assert set(unaware.servers) == set(NEW)

    run_virtual(scenario)


def test_a_client_learns_of_new_members_within_seconds_if_it_has_a_sign_of_them(config):
    async def scenario():
        cluster = Cluster()
        async with client_of(cluster, config) as client:
            await client.cluster_status()
            await asyncio.sleep(5)
            cluster.members = (*NEW, *OLD)
            client.members.refresh_soon()
            await asyncio.sleep(2)
            assert load_members(config) == cluster.members

    run_virtual(scenario)


def test_a_short_command_does_not_query_the_members(config):
    async def scenario():
        cluster = Cluster()
        async with client_of(cluster, config) as client:
            await client.cluster_status()
            await asyncio.sleep(1)
        assert len(cluster.asked) == 1

    run_virtual(scenario)


def test_stored_members_of_another_configuration_or_damaged_ones_are_ignored(config):
    async def scenario():
        async with client_of(Cluster(), config) as client:
            await client.cluster_status()
        assert load_members(config) == OLD
        assert load_members(replace(config, servers=("other:1",))) == ()
        file = members_file(config.path)
        for text in ("", "\n", file.read_text() + "nonsense\n", "\0"):
            file.write_text(text)
            assert load_members(config) == ()
        file.write_bytes(b"\xff\xfe")
        assert load_members(config) == ()

    run_virtual(scenario)


def test_a_client_works_without_a_writable_directory(config):
    async def scenario():
        members_file(config.path).mkdir()
        async with client_of(Cluster(), config) as client:
            await client.cluster_status()
            assert set(client.servers) == set(OLD)

    run_virtual(scenario)


def test_the_configured_servers_are_tried_if_all_stored_members_are_gone(config):
    async def scenario():
        cluster = Cluster()
        cluster.members = NEW
        async with client_of(cluster, config) as client:
            client.members._discovery.update(cluster_pb2.MembersResponse(replicas=REPLICAS))
        assert load_members(config) == NEW
        cluster.members = OLD
        async with client_of(cluster, config) as client:
            assert (await client.cluster_status()).leader_id
            assert set(client.servers) == set(OLD)

    run_virtual(scenario)


def test_an_address_that_leads_to_the_members_is_stored_too(tmp_path):
    """Through a forwarded port, say: what the replicas call themselves leads nowhere from here."""

    class Forwarded(Cluster):
        async def unary(self, server, method, request, *, timeout):
            self.asked.append(server)
            if server != "gateway:1":
                raise NotConnectedError(f"{server}: no route")
            return cluster_pb2.ClusterStatusResponse(leader_id="r1", replicas=REPLICAS)

    async def scenario():
        ClientConfig(("gateway:1",), b"", b"", b"").save(tmp_path / "client.yaml")
        config = ClientConfig.load(tmp_path / "client.yaml")
        for _ in range(3):
            cluster = Forwarded()
            async with client_of(cluster, config) as client:
                await client.cluster_status()
            assert cluster.asked == ["gateway:1"]

    run_virtual(scenario)


def test_overloaded_members_are_not_taken_for_dead(config):
    class Busy(Cluster):
        async def unary(self, server, method, request, *, timeout):
            answer = await super().unary(server, method, request, timeout=timeout)
            if len(self.asked) == 1:
                raise UnavailableError("there is too much to do", retry_after=1.0)
            return answer

    async def scenario():
        async with client_of(Cluster(), config) as client:
            client.members._discovery.update(cluster_pb2.MembersResponse(replicas=REPLICAS))
        cluster = Busy()
        cluster.members = NEW
        async with client_of(cluster, config) as client:
            await client.cluster_status()
        assert len(cluster.asked) == 2
        assert asyncio.get_running_loop().time() >= 1.0

    run_virtual(scenario)
