"""Three servers and a worker on bare hosts, as the tests and `bench machines` see them from outside."""

from __future__ import annotations

import asyncio
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

from cluster.failover.writer import Writer
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.wheels import HOSTS_WHEELS
from cluster.lab.lifecycle import open_patient_client
from cluster.slowness import scaled
from h9s import __version__
from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.concurrency.waiting import wait_until

SERVERS = ("h1", "h2", "h3")
WORKER = "h4"
#: The node port of the application.
PORT = 30080
_TIMEOUT_SECONDS = scaled(150)
#: While half of the requests still go to a lost pod, the chance of this many answers in a row is 1 in 1,000.
_ANSWERS_IN_A_ROW = 10


def form_cluster(lab: BareLaboratory, *options: str) -> None:
    """Start the first server with these options, and join the others as its output says. The hosts must have
    h9s. Raises MachineError."""
    said = lab.run(SERVERS[0], "h9s", "server", "--install", *options, timeout=_TIMEOUT_SECONDS)
    join_others(lab, *join_commands(said))


def join_commands(said: str) -> tuple[str, str]:
    """Return the commands for a server and for a worker, from the output of the first server."""
    server, agent = (line.strip() for line in said.splitlines() if line.startswith("  echo "))
    return server, agent


def join_others(lab: BareLaboratory, server: str, agent: str) -> None:
    """Run these commands on the other servers and on the worker, all at once. Raises MachineError."""
    joins = dict.fromkeys(SERVERS[1:], server) | {WORKER: agent}
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: lab.run(name, "sh", "-c", joins[name], timeout=_TIMEOUT_SECONDS), joins))


def open_client(lab: BareLaboratory) -> Client:
    """Open one on this machine, with the administrator's configuration from the first server."""
    path = lab.layout.state_dir / "laptop.yaml"
    path.write_text(lab.run(SERVERS[0], "cat", "/etc/h9s/howbectl.yaml"))
    return open_patient_client(path, name="laptop")


def new_writer(client: Client) -> Writer:
    """Return a writer that creates 50 objects a second. Run it, and stop it."""
    return Writer(client, name="write", namespace="default", interval=0.02, clock=SystemClock())


async def await_machines(client: Client) -> None:
    """Wait until the servers vote without lag and all nodes are ready. Raises TimeoutExpiredError."""

    async def missing() -> str:
        status = await client.cluster_status()
        voters = sorted(one.id for one in status.replicas if one.voter and one.lag_entries == 0)
        nodes = (await client.list(core_pb2.Node)).items
        ready = sorted(one.metadata.name for one in nodes if conditions.is_true(one.status.conditions, READY))
        if (voters, ready) == ([*SERVERS], [*SERVERS, WORKER]):
            return ""
        return f"three voters without lag and four nodes, not {voters} and {ready}"

    await wait_until(missing, what="the cluster", timeout=_TIMEOUT_SECONDS)


async def await_missed(client: Client, name: str) -> None:
    """Wait until the cluster knows that a node is gone. Raises TimeoutExpiredError."""

    async def missing() -> str:
        node = await client.get(core_pb2.Node, name)
        return "it to be NotReady" if conditions.is_true(node.status.conditions, READY) else ""

    await wait_until(missing, what=name, timeout=_TIMEOUT_SECONDS)


async def await_writes(writer: Writer, count: int) -> None:
    """Wait until so many writes that begin from now on are acknowledged. Raises TimeoutExpiredError."""
    # One may be under way.
    wanted = len(writer.acknowledged) + 1 + count

    async def missing() -> str:
        return "" if len(writer.acknowledged) >= wanted else f"{count} more; unanswered: {writer.unanswered}"

    await wait_until(missing, what="the writes", timeout=_TIMEOUT_SECONDS)


def answers(address: str, *, timeout: float) -> bool:
    """Return whether the application answers one request at this address."""
    try:
        with urllib.request.urlopen(f"http://{address}:{PORT}/", timeout=timeout) as response:
            return bool(response.status == 200)
    except OSError:
        return False


async def await_application(address: str) -> None:
    """Wait until the application answers every request at this address. Raises TimeoutExpiredError."""

    def missing() -> str:
        is_steady = all(answers(address, timeout=scaled(0.5)) for _ in range(_ANSWERS_IN_A_ROW))
        return "" if is_steady else f"{_ANSWERS_IN_A_ROW} answers in a row at {address}"

    await wait_until(lambda: asyncio.to_thread(missing), what="the application", timeout=_TIMEOUT_SECONDS)


def provide_version(wheels: Path, version: str, *, works: bool = True) -> str:
    """Give the hosts this checkout with another version number, and return their path of its wheel. Unless it
    `works`, its apiserver ends at once."""
    (old,) = wheels.glob(f"h9s-{__version__}-*.whl")
    new = old.with_name(old.name.replace(__version__, version))
    with ZipFile(old) as source, ZipFile(new, "w", ZIP_DEFLATED, compresslevel=1) as target:
        for name in source.namelist():
            content = source.read(name)
            if ".dist-info/" in name:
                content = content.replace(
                    f"\nVersion: {__version__}\n".encode(), f"\nVersion: {version}\n".encode()
                ).replace(f"h9s-{__version__}.".encode(), f"h9s-{version}.".encode())
            if name == "h9s/apiserver/__main__.py" and not works:
                content += b"\n\nmain = click.Command('broken')\n"
            target.writestr(name.replace(f"h9s-{__version__}.", f"h9s-{version}."), content)
    return str(HOSTS_WHEELS / new.name)
