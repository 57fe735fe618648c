"""The laboratory itself: its hosts are apart, can be cut off, stopped and brought back, and nothing is left
of it."""

from __future__ import annotations

import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from cluster.lab.laboratory import Laboratory
from cluster.lab.layout import PORTS, LabLayout
from cluster.lab.lifecycle import remove_abandoned_laboratories
from cluster.lab.links import Cut
from cluster.lab.machines import MARK, MachineError
from cluster.slowness import scaled
from h9s.client.client import Client
from h9s.machine_parts.probes import missing_nodes
from h9s.network.namespaces import namespace_of, run_inside
from tests.conftest import ROOT
from tests.e2e.support import until
from tests.lab.support import FAR
from tests.waiting import TIMEOUT_SECONDS, expiring

#: Claims a laboratory, makes its network and a host, and is then killed.
CRASHES = """
import os, signal
from cluster.lab.configuration import write_lab_configuration
from cluster.lab.laboratory import Laboratory
from cluster.lab.lifecycle import LabOptions, claim_laboratory, lock_laboratories
with lock_laboratories():
    lab = Laboratory(*claim_laboratory(LabOptions(images={}), None))
    write_lab_configuration(lab.layout, lab.settings)
lab.start_network()
lab.start_machine("h2")
lab.machine("h2").start_process(["/bin/sleep", "1000"], log=lab.layout.log_file("x"), environment={})
print(lab.layout.number, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


def reaches(lab: Laboratory, source: str, target: str) -> bool:
    """Whether one host's connection to another's howbelet comes about, at once."""
    address = f"/dev/tcp/{lab.topology.host(target).address}/{PORTS.howbelet}"
    try:
        lab.run(source, "timeout", str(scaled(1)), "bash", "-c", f"<{address}")
    except MachineError:
        return False
    return True


async def await_reaching(lab: Laboratory, source: str, target: str) -> None:
    """Wait until a connection comes about: a first packet may be lost, and a busy machine is slow."""

    async def missing() -> str:
        return "" if reaches(lab, source, target) else "a connection"

    await until(missing, f"{source} to reach {target}")


def marked_processes(state_dir: Path) -> list[str]:
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            if f"{MARK}={state_dir}".encode() in (folder / "environ").read_bytes().split(b"\0"):
                found.append((folder / "cmdline").read_text())
        except OSError:
            continue
    return found


@pytest.mark.parametrize("direction", list(Cut))
async def test_a_host_that_is_cut_off_neither_reaches_nor_is_reached(lab: Laboratory, direction: Cut):
    await await_reaching(lab, "h3", "h1")
    lab.cut("h3", direction)
    try:
        assert not reaches(lab, "h3", "h1")
        assert not reaches(lab, "h1", "h3")
        await await_reaching(lab, "h1", "h2")
    finally:
        lab.mend("h3")
    await await_reaching(lab, "h3", "h1")
    await await_reaching(lab, "h1", "h3")


async def test_a_host_behind_the_router_is_reached_and_cut_off_too(lab: Laboratory):
    await await_reaching(lab, "h1", FAR)
    lab.cut(FAR)
    try:
        assert not reaches(lab, "h1", FAR)
    finally:
        lab.mend(FAR)
    await await_reaching(lab, FAR, "h1")


def test_hosts_do_not_see_the_machine_they_are_on(lab: Laboratory):
    processes = lab.run("h1", "sh", "-c", "cat /proc/[0-9]*/cmdline | tr '\\0' ' '")
    assert "--node-name h1" in processes
    assert "--node-name h2" not in processes
    assert lab.run("h1", "hostname").strip() == "h1"
    assert "default via 198.18." in lab.run("h1", "ip", "route")
    with pytest.raises(MachineError):
        lab.run("h1", "timeout", str(expiring(2)), "bash", "-c", "</dev/tcp/192.0.2.1/80")


async def test_a_stopped_host_is_gone_at_once_and_comes_back(lab: Laboratory, client: Client):
    lab.stop_host("h3")
    try:
        assert not lab.is_running("h3")
        assert not reaches(lab, "h1", "h3")
        assert not list(Path("/sys/fs/cgroup").glob(f"*/{lab.topology.cgroup}/h3"))
        await until(lambda: _noticed(client), "the loss of h3 to be noticed")
    finally:
        lab.start_host("h3")
    await until(lambda: missing_nodes(client, ["h3"]), "h3 to be ready")


async def test_a_host_that_loses_its_power_closes_no_connection(lab: Laboratory, client: Client):
    with run_inside(namespace_of(lab.machine("h1").pid), socket.socket) as connection:
        connection.settimeout(TIMEOUT_SECONDS)
        connection.connect((lab.topology.host(FAR).address, PORTS.howbelet))
        lab.stop_host(FAR)
        try:
            connection.settimeout(expiring(1))
            with pytest.raises(TimeoutError):
                connection.recv(1)
        finally:
            lab.start_host(FAR)
    await until(lambda: missing_nodes(client, [FAR]), f"{FAR} to be ready")


async def _noticed(client: Client) -> str:
    return "" if await missing_nodes(client, ["h3"]) else "h3 to be missed"


def test_what_a_killed_owner_leaves_is_removed():
    killed = subprocess.run([sys.executable, "-c", CRASHES], cwd=ROOT, capture_output=True, text=True)
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    number = int(killed.stdout)
    layout = LabLayout(number)
    link = Path(f"/sys/class/net/h9s-lab{number}")
    assert marked_processes(layout.state_dir)
    assert link.exists()
    assert number in remove_abandoned_laboratories()
    assert marked_processes(layout.state_dir) == []
    assert not layout.state_dir.exists()
    assert not link.exists()
    # Asking for a route sends nothing. With only a default route, the kernel would name that one.
    for subnet in (2 * number, 2 * number + 1):
        asked = subprocess.run(["ip", "route", "get", f"198.18.{subnet}.11"], capture_output=True, text=True)
        assert "No route to host" in asked.stderr
