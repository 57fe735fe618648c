"""What `h9s doctor` says when a server does not answer because of the network."""

from __future__ import annotations

import socket
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb import cluster_pb2
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.machine.checks import examination
from h9s.machine.checks.connections import OPEN, SILENT, PortAnswer, port_findings
from h9s.machine.checks.own_paths import PathTrial
from h9s.machine.server_calls import ServerAnswer

NAMES = ("m1", "m2", "m3")
GOOD, LOSSY, NARROW, OFF = (40,), (25,), (40, True), (0,)


def answer(name, leader):
    role = "leader" if name == leader else "follower"
    status = cluster_pb2.ClusterStatusResponse(replica_id=name, role=role, leader_id=leader, term=2)
    for each in NAMES:
        status.replicas.add(id=each, api_address=f"{each}:7400", voter=True)
    return ServerAnswer(f"{name}:7400", status)


@pytest.fixture
def said(monkeypatch):
    """Return a function that gives the findings about servers and ports on m1."""

    async def examine(paths, *, answering=("m1",), leader="", is_deaf=False, silent_ports=()):
        answers = [
            answer(name, leader) if name in answering else ServerAnswer(f"{name}:7400", error="no answer")
            for name in NAMES
        ]

        async def try_port(host, port, purpose, **_):
            is_silent = host not in answering or (host, port) in silent_ports
            return PortAnswer(host, port, purpose, SILENT if is_silent else OPEN)

        monkeypatch.setattr(examination, "ask_servers", AsyncMock(return_value=answers))
        monkeypatch.setattr(examination, "try_port", try_port)
        monkeypatch.setattr(examination, "try_path", lambda host, *_, **__: PathTrial(host, *paths[host]))
        monkeypatch.setattr(examination, "hears_nothing", lambda *_, **__: is_deaf)
        monkeypatch.setattr(examination, "read_clocks", AsyncMock(return_value={}))
        monkeypatch.setattr(socket, "if_nameindex", list)
        files = Mock(apiserver=SimpleNamespace(api_address="m1:7400", replica_id="m1"))
        files.identity.node_name, files.address.device = "m1", "eth0"
        files.settings.ports = SimpleNamespace(join=7403, gateway=7404, peer=7401, howbelet=7460)
        config = ClientConfig(tuple(f"{name}:7400" for name in NAMES), b"", b"", b"")
        reached = await examination._reach(files, config, SystemClock(), 1.0)
        findings = list(examination._server_findings(files, reached))
        for port in reached.ports:
            findings += port_findings(port)
        return "\n".join(map(str, findings))

    return examine


@pytest.mark.parametrize(
    ("path", "words"),
    [(LOSSY, "packet loss on the way to m2"), (NARROW, "wrong MTU on the way to m3"), (OFF, "is cut off")],
)
async def test_a_sick_machine_blames_its_own_network_and_nobody_else(said, path, words):
    text = await said({"m2": path, "m3": path}, is_deaf=path == OFF)
    assert words in text
    assert "`howbectl drain m1`" in text
    assert not any(wrong in text for wrong in ("firewall", "powered off", "recovery", "of 3 servers"))


async def test_a_machine_that_hears_its_router_reports_the_lost_majority(said):
    assert "With 1 of 3 servers" in await said({"m2": OFF, "m3": OFF})


async def test_a_healthy_machine_names_the_server_behind_the_bad_path(said):
    text = await said({"m2": GOOD, "m3": NARROW}, answering=("m1", "m2"), leader="m2")
    assert "wrong MTU on the way to m3" in text
    assert "`howbectl drain m3`" in text
    assert not any(wrong in text for wrong in ("firewall", "powered off"))


async def test_one_missed_try_of_a_port_is_no_firewall(said):
    assert not await said({"m2": GOOD, "m3": GOOD}, answering=NAMES, leader="m2", silent_ports={("m2", 7403)})


async def test_a_port_that_never_answers_is_one(said):
    text = await said({"m2": OFF, "m3": GOOD}, answering=NAMES, leader="m2", silent_ports={("m2", 7403)})
    assert "TCP port 7403 of m2" in text
    assert "firewalls" in text
