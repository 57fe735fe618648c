"""What is slow is not taken for absent."""

import asyncio
import socket
from dataclasses import replace
from itertools import chain, repeat

import pytest

from h9s._pb import cluster_pb2
from h9s.clock import LoopClock, SystemClock
from h9s.config import ClientConfig
from h9s.errors import TimeoutExpiredError
from h9s.machine import pace, server_calls, start
from h9s.machine.checks.engine import ask_engine, engine_findings
from h9s.machine.joining import first_server
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from tests.stream_server import StreamServer
from tests.unit.client.virtual import virtual
from tests.unit.machine.machine_facts import ENGINE
from tests.waiting import expiring


@pytest.fixture
def mute():
    """The address of a program that takes connections, and does not get round to them."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@pytest.mark.parametrize(("seconds", "factor"), [(0.01, 1), (0.3, 5), (60, 10)])
def test_limits_follow_the_time_that_work_takes(monkeypatch, seconds, factor):
    with monkeypatch.context() as patch:
        patch.setattr("time.monotonic", iter([0, seconds]).__next__)
        found = pace.slowness()
    assert found == pytest.approx(factor)


async def test_nobody_is_told_to_install_an_engine_that_is_slow(tmp_path):
    async with StreamServer(lambda *_: asyncio.sleep(60)) as server:
        server.listen_at(tmp_path / "s")
        engine = await ask_engine(f"unix://{tmp_path}/s", clock=SystemClock(), timeout=expiring(0.05))
    (finding,) = engine_findings(engine, connects_pods=True)
    assert "overloaded" in finding.next_step
    assert "install" not in finding.next_step


def test_an_engine_that_is_installed_only_has_to_start():
    (finding,) = engine_findings(replace(ENGINE, error="no answer", is_installed=True), connects_pods=True)
    assert finding.next_step.startswith("start it")


@pytest.mark.parametrize("changes", [{"error": "no answer"}, {"live_restore": False, "is_in_swarm": True}])
def test_live_restore_is_never_left_out_without_a_word(monkeypatch, capsys, tmp_path, changes):
    async def ask(*_, clock):
        return replace(ENGINE, **changes)

    monkeypatch.setattr(start, "ask_engine", ask)
    start._set_live_restore(Layout(state=tmp_path))
    assert "live-restore" in capsys.readouterr().err


async def test_no_second_cluster_is_founded_beside_a_slow_server(monkeypatch, mute):
    monkeypatch.setattr(first_server, "_TIMEOUT_SECONDS", 0.05)
    monkeypatch.setattr(first_server, "_SILENT_SECONDS", 0.0)
    settings = MachineSettings(node_name="m1", join=("127.0.0.1:7403", mute))
    assert not await first_server.founds_cluster(settings, [mute], clock=SystemClock())


async def test_a_server_that_takes_connections_is_asked_again_with_more_time(monkeypatch, mute):
    async def status(server, *, timeout, recent_seconds=0):
        if timeout < 3:
            raise TimeoutExpiredError("no answer")
        return cluster_pb2.ClusterStatusResponse(replica_id=server, role="leader")

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        absent = f"127.0.0.1:{closed.getsockname()[1]}"
        config = ClientConfig((mute, absent), b"", b"", b"")
        async with server_calls.open_client(config, clock=SystemClock(), name="test") as client:
            monkeypatch.setattr(client, "cluster_status", status)
            answers = await server_calls.ask_servers(client, timeout=1)
            leader = await server_calls.find_leader(client, [mute])
    assert [answer.error for answer in answers] == ["", "no answer"]
    assert leader == answers[0].status


@pytest.mark.parametrize(("told", "ahead"), [(100, 0), (108, 0), (90, 10), (120, -12)])
def test_a_slow_answer_is_no_wrong_clock(told, ahead):
    assert server_calls.least_ahead(told, before=100, after=108) == ahead


@pytest.mark.parametrize(("factors", "seconds"), [([1], 90), ([1, 1, 5, 2], 450)])
@virtual
async def test_a_machine_that_slows_down_while_it_starts_gets_more_time(monkeypatch, factors, seconds):
    async def missing():
        return "its node"

    monkeypatch.setattr(pace, "slowness", chain(factors, repeat(1)).__next__)
    clock = LoopClock(asyncio.get_running_loop())
    begin = clock.monotonic()
    with pytest.raises(TimeoutExpiredError, match="waiting for its node"):
        await pace.await_on_this_machine(missing, what="m1", clock=clock)
    assert clock.monotonic() - begin == pytest.approx(seconds, rel=0.05)
