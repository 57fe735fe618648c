"""Servers behind NAT with their ports forwarded, and a worker that knows only their external addresses."""

from __future__ import annotations

import asyncio

import pytest

from cluster.lab.bare.four_machines import open_client
from cluster.slowness import scaled
from tests.e2e.support import until
from tests.lab.machines.support import installed_laboratory
from tests.lab.machines.traffic import Callers

pytestmark = pytest.mark.slow

EXTERNAL = {"h1": "203.0.113.11", "h2": "203.0.113.12"}
WORKER = "h3"
#: The servers' NAT. The worker's router plays it.
OUTSIDE = """
table ip outside {{
  chain private {{ type filter hook prerouting priority raw; iifname far ip daddr {{ {private} }} drop; }}
  chain forwarded {{ type nat hook prerouting priority dstnat; dnat to ip daddr map {{ {forwarded} }}; }}
}}
"""


async def test_a_worker_outside_reaches_servers_at_their_external_addresses():
    with installed_laboratory(hosts=2, far=1, nat=True) as lab:

        def h9s(name: str, words: str) -> str:
            return lab.run(
                name, "sh", "-c", f"H9S_TOKEN=a-token-for-the-test h9s {words}", timeout=scaled(180)
            )

        private = ", ".join(map(lab.address, EXTERNAL))
        forwarded = ", ".join(f"{address} : {lab.address(name)}" for name, address in EXTERNAL.items())
        lab.router.run(["nft", "-f", "-"], text=OUTSIDE.format(private=private, forwarded=forwarded))
        h9s("h1", f"server --install --transport wireguard --external-address {EXTERNAL['h1']}")
        h9s("h2", f"server --install --join {lab.address('h1')} --external-address {EXTERNAL['h2']}")
        h9s(WORKER, f"agent --install --join {EXTERNAL['h1']} --join {EXTERNAL['h2']}")

        async def problems() -> str:
            script = "said=$(h9s doctor 2>&1) || echo $said"
            return "".join(
                [await asyncio.to_thread(lab.run, name, "sh", "-c", script) for name in lab.topology.hosts]
            )

        async with open_client(lab) as client:
            callers = await Callers.start(lab, client)
            await callers.await_all_paths()
            lab.run("h1", "howbectl", "cluster", "transfer-leader", "h2")
            lab.run("h1", "howbectl", "delete", "pod", callers.pods[WORKER].metadata.name)
            await (await Callers.start(lab, client)).await_all_paths()
        await until(problems, "the doctors")
