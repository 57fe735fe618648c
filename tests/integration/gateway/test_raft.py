"""Replicas and Failovers through a gateway. The apiservers share no log: each says what the test sets."""

from __future__ import annotations

import asyncio
import json
import socket
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from cluster.slowness import scaled
from h9s._pb.cluster_pb2 import ClusterStatusResponse, Failover, RecentActivity
from h9s.errors import UnavailableError
from h9s.gateway.own_api import raft
from tests.integration.apiserver.serving import Serving, serving
from tests.integration.apiserver.users import allow, create_user
from tests.integration.gateway.serving import serving_gateway
from tests.waiting import until

REPLICAS, FAILOVERS = "/apis/h9s.io/v1/replicas", "/apis/h9s.io/v1/failovers"
TABLE = {"Accept": "application/json;as=Table;g=meta.k8s.io;v=v1"}
KILL = {"apiVersion": "h9s.io/v1", "kind": "Failover", "spec": {"kill": "r1"}}


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    for name in ("_ANSWER_SECONDS", "_STRAGGLER_SECONDS", "_CHECK_SECONDS"):
        monkeypatch.setattr(raft, name, scaled(60))


@dataclass
class Three:
    """r1 leads, until the kill command has written its name into the file `killed`. Then r2 does."""

    folder: Path
    servers: dict[str, Serving]

    @property
    def killed(self) -> Path:
        return self.folder / "killed"

    @property
    def command(self) -> tuple[str, ...]:
        return ("sh", "-c", 'echo "$1" >> "$0"', str(self.killed))

    def status(self, name: str) -> ClusterStatusResponse:
        leader, term = ("r2", 2) if self.killed.exists() else ("r1", 1)
        role = "leader" if name == leader else "follower"
        status = ClusterStatusResponse(replica_id=name, role=role, leader_id=leader, term=term)
        for member, server in self.servers.items():
            status.replicas.add(
                id=member, api_address=server.address, voter=True, connected=True, caught_up=True
            )
        return status

    def recent(self, _seconds: int) -> RecentActivity:
        failover = Failover(term=2, leader_id="r2", previous_leader_id="r1", leaderless_seconds=0.031)
        return RecentActivity(failovers=[failover] if self.killed.exists() else [])

    def audited(self) -> list[tuple[str, Any]]:
        """The lines about kills, each with the replica that has written it."""
        lines = [
            (path.stem, line) for path in self.folder.glob("*.log") for line in path.read_text().splitlines()
        ]
        return [(name, json.loads(line)) for name, line in lines if "AuthorizeKill" in line]


@pytest.fixture
async def three(tmp_path, monkeypatch):
    async with AsyncExitStack() as stack:
        names = ("r1", "r2", "r3")
        servers = {
            name: await stack.enter_async_context(serving(audit=tmp_path / f"{name}.log")) for name in names
        }
        made = Three(tmp_path, servers)
        for name, server in servers.items():
            monkeypatch.setattr(server.store, "status", lambda name=name: made.status(name))
            monkeypatch.setattr(server.store, "recent_activity", made.recent)
        yield made


async def test_the_leader_is_killed_once_and_another_replica_records_by_whom(three):
    # The gateway learns of the others from the first one.
    async with (
        serving_gateway(three.servers["r1"], kill_command=three.command) as gateway,
        gateway.https() as https,
    ):
        await check_the_replicas_are_listed_with_their_roles(https)
        await check_a_dry_run_and_a_request_for_a_follower_kill_nothing(three, https)
        await check_the_same_request_kills_only_once(https)
        await check_the_failover_is_listed_and_cannot_be_repeated(https)
    assert three.killed.read_text() == "r1\n"
    await check_another_replica_audits_the_kill(three)


async def check_the_replicas_are_listed_with_their_roles(https):
    rows = (await https.get(REPLICAS, headers=TABLE)).json["rows"]
    assert [row["cells"][:3] for row in rows] == [
        ["r1", "Leader", "1"],
        ["r2", "Follower", "1"],
        ["r3", "Follower", "1"],
    ]
    assert (await https.get(f"{REPLICAS}/r1")).json["spec"]["killable"]


async def check_a_dry_run_and_a_request_for_a_follower_kill_nothing(three, https):
    assert (await https.post(f"{FAILOVERS}?dryRun=All", KILL)).status == 201
    assert (await https.post(FAILOVERS, {"spec": {"kill": "r3"}})).status == 409
    assert not three.killed.exists()


async def check_the_same_request_kills_only_once(https):
    created = await https.post(FAILOVERS, KILL)
    assert (created.status, created.json["status"]["to"]) == (201, "r2")
    again = await https.post(FAILOVERS, KILL)
    assert (again.status, again.json["message"].rpartition(": ")[2]) == (
        409,
        "it is not the leader, r2 is",
    )


async def check_the_failover_is_listed_and_cannot_be_repeated(https):
    # What was read cannot be sent back.
    stored = (await https.get(f"{FAILOVERS}/term-2")).json
    assert (await https.post(FAILOVERS, stored)).status == 422
    (row,) = (await https.get(FAILOVERS, headers=TABLE)).json["rows"]
    assert row["cells"][:5] == ["term-2", "r1", "r2", "Unknown", "31ms"]


async def check_another_replica_audits_the_kill(three):
    await until(lambda: bool(three.audited()))
    ((witness, line),) = three.audited()
    assert witness != "r1"
    assert [line[key] for key in ("user", "verb", "resource", "name")] == [
        "alice",
        "delete",
        "replicas",
        "r1",
    ]


async def test_nothing_is_killed_without_a_command_that_works_or_a_quorum_to_spare(three, monkeypatch):
    async def refusal(command):
        async with (
            serving_gateway(*three.servers.values(), kill_command=command) as gateway,
            gateway.https() as https,
        ):
            answer = await https.post(FAILOVERS, KILL)
            return f"{answer.status} {answer.json['message']}"

    assert await refusal(()) == "405 only a cluster that `h9s up` has started lets its leader be killed"
    assert (await refusal((str(three.folder / "missing"),))).startswith(
        "500 the gateway's --kill-command failed"
    )
    failing = ("sh", "-c", "echo 'error: r3 does not run' >&2; exit 2")
    assert await refusal(failing) == "409 the replica 'r1' is not killed: r3 does not run"

    def gone():
        raise UnavailableError("stopping")

    monkeypatch.setattr(three.servers["r3"].store, "status", gone)
    assert "would lose its quorum: r3 must answer" in await refusal(three.command)
    assert not three.killed.exists()


async def test_every_user_may_look_and_killing_needs_delete_on_replicas(client, gateway):
    async with gateway.https(await create_user(client, "bob")) as bob:
        replica = (await bob.get(f"{REPLICAS}/r1")).json
        assert (replica["status"]["role"], replica["spec"]["killable"]) == ("Leader", False)
        refused = await bob.post(FAILOVERS, KILL)
        assert (refused.status, 'cannot delete resource "replicas"' in refused.json["message"]) == (403, True)
        await allow(client, "bob", "delete", "replicas")
        assert (await bob.post(FAILOVERS, KILL)).status == 405


async def test_a_frozen_replica_is_not_waited_for(apiserver, https, monkeypatch):
    monkeypatch.setattr(raft, "_STRAGGLER_SECONDS", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        status = apiserver.store.status()
        status.replicas.add(id="r1", api_address=apiserver.address, voter=True)
        status.replicas.add(id="r2", api_address=f"127.0.0.1:{silent.getsockname()[1]}", voter=True)
        monkeypatch.setattr(apiserver.store, "status", lambda: status)
        async with asyncio.timeout(scaled(30)):
            items = (await https.get(REPLICAS)).json["items"]
    assert [each["status"]["answers"] for each in items] == [True, False]


async def test_without_a_quorum_only_an_administrators_certificate_gets_an_answer(
    apiserver, client, gateway, https, monkeypatch
):
    async def no_leader(*, timeout):
        raise UnavailableError(f"there is no leader after {timeout} s")

    credential = await create_user(client, "bob")
    monkeypatch.setattr(apiserver.store, "read_barrier", no_leader)
    monkeypatch.setattr("h9s.apiserver.auth.users._MAX_AGE_SECONDS", -1)
    apiserver.store.set_leadership(apiserver.store.leadership()._replace(role="follower", leader_id=""))
    assert (await https.get(f"{REPLICAS}/r1")).json["status"]["leader"] == ""
    async with gateway.https(credential) as bob:
        refused = await bob.get(REPLICAS)
    assert (refused.status, refused.json["details"]) == (503, {"causes": [{"reason": "NoLeader"}]})


async def test_bad_requests_are_refused(https, gateway):
    for query in ("sampleSeconds=121", "sampleSeconds=-1", "sampleSeconds=x", "fieldSelector=a%3Db"):
        assert (await https.get(f"{REPLICAS}?{query}")).status == 400, query
    for body, status in (({"spec": {"kill": 1}}, 400), ({**KILL, "kind": "Pod"}, 400), ({}, 422)):
        assert (await https.post(FAILOVERS, body)).status == status, body
    async with gateway.https(None) as stranger:
        assert (await stranger.get(REPLICAS, headers={"Authorization": "Bearer wrong"})).status == 401
