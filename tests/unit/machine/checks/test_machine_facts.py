"""Facts are read from the machine without changing it."""

import os
import socket
import threading

import pytest

from h9s.clock import SystemClock
from h9s.machine.checks import preflight
from h9s.machine.checks.engine import ask_engine, engine_findings
from h9s.machine.checks.kernel import look_at_kernel
from h9s.machine.checks.listeners import Listener, find_listeners
from h9s.machine_parts.layout import Layout
from tests.stream_server import StreamServer
from tests.unit.machine.machine_facts import FakeEngine


@pytest.mark.parametrize(("family", "address"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")])
def test_a_listener_is_found_with_its_process(family, address):
    try:
        listener = socket.create_server((address, 0), family=family)
    except OSError:
        pytest.skip(f"this machine has no {address}")
    with listener:
        port = listener.getsockname()[1]
        (found,) = find_listeners({port})
        assert (found.protocol, found.address, found.port, found.pid) == ("TCP", address, port, os.getpid())
        assert found.process
    assert find_listeners({port}) == []


def test_a_udp_listener_is_found():
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listener:
        listener.bind(("0.0.0.0", 0))
        (found,) = find_listeners({listener.getsockname()[1]})
        assert found.protocol == "UDP"
        assert found.is_everywhere


async def test_the_engine_says_what_it_can(tmp_path):
    path = tmp_path / "engine.sock"
    info = {"MemoryLimit": False, "Swarm": {"LocalNodeState": "active"}}
    async with StreamServer(FakeEngine(info).serve) as server:
        server.listen_at(path)
        found = await ask_engine(f"unix://{path}", clock=SystemClock())
    assert (found.error, found.version, found.live_restore, found.memory_limit) == ("", "27.5.1", True, False)
    assert found.is_in_swarm


async def test_an_engine_that_is_missing_is_a_fact(tmp_path):
    found = await ask_engine(f"unix://{tmp_path}/none.sock", clock=SystemClock())
    assert "no Docker Engine responds" in found.error


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may create network namespaces")
def test_the_kernel_is_tried_without_a_trace():
    before = (socket.if_nameindex(), threading.active_count())
    found = look_at_kernel(network=True)
    assert found.release == os.uname().release
    assert (socket.if_nameindex(), threading.active_count()) == before


@pytest.mark.parametrize(
    ("info", "what", "remedy"),
    [
        ({"OperatingSystem": "Docker Desktop"}, "Docker Desktop", "install the Docker Engine"),
        ({"BuildahVersion": "1.39.3"}, "Podman", "install Docker"),
        ({"DockerRootDir": "/var/snap/docker/common/var-lib-docker"}, "snap", "snap remove docker"),
        ({"DockerRootDir": "/mnt/docker", "OperatingSystem": "Ubuntu Core 22"}, "snap", "snap remove docker"),
    ],
)
async def test_an_engine_that_cannot_run_pods_is_refused(tmp_path, info, what, remedy):
    async with StreamServer(FakeEngine(info).serve) as server:
        server.listen_at(tmp_path / "s")
        found = await ask_engine(f"unix://{tmp_path}/s", clock=SystemClock())
    (finding,) = engine_findings(found, connects_pods=True)
    assert (what in finding.cause, remedy in finding.next_step, finding.is_warning) == (True, True, False)


def test_another_program_at_the_port_of_ingresses_is_named(monkeypatch, tmp_path):
    commands = {
        7: "haproxy\0-W\0-C\0/var/lib/h9s/ingress/current",
        8: "haproxy\0-f\0/etc/haproxy/haproxy.cfg",
    }
    for pid, command in commands.items():
        (tmp_path / str(pid)).mkdir()
        (tmp_path / str(pid) / "cmdline").write_text(command)
    listeners = [Listener("TCP", "0.0.0.0", 443, "haproxy", 7), Listener("TCP", "::", 80, "haproxy", 8)]
    monkeypatch.setattr(preflight, "find_listeners", lambda ports, proc: listeners)
    monkeypatch.setattr(preflight, "find_haproxy", lambda: "/usr/sbin/haproxy")
    (finding,) = preflight.ingress_findings(Layout(), proc=tmp_path)
    assert finding.cause == "TCP port 80, for Ingresses, is already in use by haproxy (process 8)"
