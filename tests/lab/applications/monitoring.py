"""The monitoring example: Prometheus sees all of h9s, and alerts when a replica's machine is lost."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from cluster.slowness import scaled
from tests.e2e.support import until
from tests.lab.outage import Outage
from tests.lab.support import run

EXAMPLE = Path(__file__).resolve().parents[3] / "cluster" / "examples" / "monitoring"
#: Prints nothing while the Service still leads to the lost machine.
GET = f"""\
import sys, urllib.request
try:
    print(urllib.request.urlopen(sys.argv[1], timeout={scaled(3)}).read().decode())
except OSError as error:
    print(error, file=sys.stderr)
"""


def _hurried_example() -> str:
    """The example with seconds where it has minutes."""
    text = "---\n".join(path.read_text() for path in sorted(EXAMPLE.glob("*.yaml")))
    return re.sub(r"(_interval): 15s", r"\1: 4s", text).replace("for: 1m", "for: 1s")


async def scenario(outage: Outage) -> None:
    lab, howbectl = outage.lab, outage.howbectl
    await howbectl.ok("apply", "-f", "-", stdin=_hurried_example())
    await howbectl.rolled_out("deployment/prometheus", "-n", "monitoring")
    address = (await howbectl.json("get", "service", "prometheus", "-n", "monitoring"))["spec"]["clusterIP"]

    async def get(path: str) -> str:
        command = [sys.executable, "-I", "-S", "-c", GET, f"http://{address}:9090/{path}"]
        return await run(lab.command("h1", command))

    async def page(path: str) -> str:
        answers = []

        async def missing() -> str:
            answers.append(await get(path))
            return "" if answers[-1] else "an answer"

        await until(missing, path, interval=1.0)
        return answers[-1]

    async def query(expression: str) -> list[Any]:
        answer = await get(f"api/v1/query?{urlencode({'query': expression})}")
        return list(json.loads(answer)["data"]["result"]) if answer else []

    async def holds(expression: str) -> None:
        async def missing() -> str:
            return "" if await query(expression) else f"a result, while down are {await query('up == 0')}"

        await until(missing, expression, interval=1.0)

    await holds(f"sum(up) == {3 * len(lab.topology.hosts)} and sum(h9s_raft_has_leader) == 3")
    assert "<title>h9s</title>" in await page("user/")
    panels = json.loads(await page("user/h9s.json"))["panels"]
    # All panels have data.
    await holds(" and ".join(f"count({panel['targets'][0]['expr']})" for panel in panels))
    replica = lab.topology.host(outage.victim).replica_id
    lost_replica = f'ALERTS{{alertname="H9sReplicaMissing", replica="{replica}", alertstate="firing"}}'
    lost_node = f'ALERTS{{alertname="H9sNodeLost", node="{outage.victim}", alertstate="firing"}}'
    assert await query(f"{lost_replica} or {lost_node}") == []
    await outage.lost()
    await holds(lost_replica)
    await holds(lost_node)
    await outage.over()
    await holds(f"absent({lost_replica} or {lost_node}) and sum(h9s_raft_has_leader) == 3")
    await howbectl.ok("delete", "-f", str(EXAMPLE), "--wait=false")
