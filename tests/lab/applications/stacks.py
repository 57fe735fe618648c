"""The example's Compose files run: a vote goes from the published port through cache and worker into the
database, also while a machine is lost."""

from __future__ import annotations

import asyncio
from pathlib import Path

from cluster.lab.laboratory import Laboratory
from cluster.slowness import scaled
from tests.e2e.support import until
from tests.lab.outage import Outage
from tests.lab.support import run
from tests.waiting import TIMEOUT_SECONDS

EXAMPLE = Path(__file__).parents[3] / "cluster" / "examples" / "compose"
PORT = 8088


async def scenario(outage: Outage) -> None:
    lab, howbectl = outage.lab, outage.howbectl
    here = outage.survivors[0]
    try:
        first = await _deploy(outage, here)
        assert "deployment.apps/web created" in first
        pods = await howbectl.ok("stack", "ps", "-q", "poll")
        assert len(pods.split()) == 4 + len(lab.topology.hosts)
        await _vote_counts(lab, here, "tea")
        again = await _deploy(outage, here)
        assert {line.split()[-1] for line in again.splitlines()} == {"unchanged", "up"}, again
        assert await howbectl.ok("stack", "ps", "-q", "poll") == pods

        await outage.lost()
        await _vote_counts(lab, here, "coffee")

        await outage.over()
        assert "tea: " in await _vote_counts(lab, outage.victim, "water")
    finally:
        await howbectl.run("stack", "rm", "--volumes", "--detach", "poll")


async def _deploy(outage: Outage, host: str) -> str:
    """Deploy from a host, which builds the worker with its own engine."""
    lab = outage.lab
    words = ["env", f"DOCKER_HOST={lab.engine_address(host)}", f"DB_NODE={host}", f"PORT={PORT}"]
    words += [
        str(lab.programs / "howbectl"),
        f"--config={lab.layout.admin_config}",
        "stack",
        "deploy",
        "poll",
    ]
    words += ["-c", str(EXAMPLE / "compose.yaml"), "-c", str(EXAMPLE / "production.yaml")]
    return await run([*words, f"--timeout={2 * TIMEOUT_SECONDS:.0f}s"], timeout=4 * TIMEOUT_SECONDS)


async def _ask(lab: Laboratory, host: str, vote: str = "") -> str:
    """Return the poll's answer at a host's address, or why there is none."""
    body = f"Content-Length: {len(vote)}\r\n\r\n{vote}"
    try:
        async with asyncio.timeout(scaled(3)):
            reader, writer = await asyncio.open_connection(lab.topology.host(host).address, PORT)
            try:
                writer.write(f"{'POST' if vote else 'GET'} / HTTP/1.0\r\n{body}".encode())
                return (await reader.read()).decode()
            finally:
                writer.close()
    except OSError as error:
        return repr(error)


async def _vote_counts(lab: Laboratory, host: str, choice: str) -> str:
    """Vote until the choice is counted; gives all counts. A cache that loses power loses its votes."""
    counts = ""

    async def missing() -> str:
        nonlocal counts
        counts = await _ask(lab, host)
        return "" if f"{choice}: " in counts else f"{counts}\n{await _ask(lab, host, choice)}"

    await until(missing, f"a vote for {choice} to be counted", interval=0.5)
    return counts
