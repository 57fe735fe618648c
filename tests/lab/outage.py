"""One power loss for many scenarios, which run at the same time and wait for each other at its two ends."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from cluster.lab.laboratory import Laboratory
from cluster.lab.layout import api_addresses
from cluster.lab.lifecycle import open_lab_client
from h9s.client.client import Client
from h9s.machine_parts.probes import leader_of, missing_from_control_plane, missing_nodes
from tests.e2e.support import ForkedHowbectl, until

VICTIM = "h3"


class _Phase:
    """The end of a phase: one scenario has arrived, and may go on."""

    def __init__(self) -> None:
        self.arrived = asyncio.Event()
        self.released = asyncio.Event()

    async def wait(self) -> None:
        self.arrived.set()
        await self.released.wait()


class Outage:
    """What one scenario sees. The victim is a server, and leads when it loses power."""

    def __init__(self, lab: Laboratory, client: Client) -> None:
        self.lab = lab
        self.client = client
        self.howbectl = ForkedHowbectl(lab)
        self.victim = VICTIM
        self.survivors = [name for name in lab.topology.hosts if name != VICTIM]
        self.before = _Phase()
        self.during = _Phase()

    async def lost(self) -> None:
        """Wait until the victim has lost power. The cluster may not have noticed yet."""
        await self.before.wait()

    async def over(self) -> None:
        """Wait until the victim runs again, and its node is ready."""
        await self.during.wait()


Scenario = Callable[[Outage], Awaitable[None]]


async def run_scenarios(lab: Laboratory, scenarios: Mapping[str, Scenario]) -> dict[str, Exception | None]:
    """Run the scenarios through one power loss; gives what each of them raised."""
    servers = api_addresses(lab.topology)
    async with open_lab_client(lab, name="test") as client:
        outages = {name: Outage(lab, client) for name in scenarios}
        tasks = {name: asyncio.create_task(_run(scenarios[name], outages[name])) for name in scenarios}
        await _gather([outage.before for outage in outages.values()])
        await _lead(lab, client)
        await asyncio.to_thread(lab.stop_host, VICTIM)
        try:
            _release([outage.before for outage in outages.values()])
            await _gather([outage.during for outage in outages.values()])
        finally:
            await asyncio.to_thread(lab.start_host, VICTIM)
        await until(lambda: missing_from_control_plane(client, servers), "three apiservers")
        await until(lambda: missing_nodes(client, [VICTIM]), f"{VICTIM} to be ready")
        _release([outage.during for outage in outages.values()])
        return {name: await task for name, task in tasks.items()}


async def _run(scenario: Scenario, outage: Outage) -> Exception | None:
    try:
        await scenario(outage)
    except Exception as error:  # noqa: BLE001  # the test of this scenario raises it
        return error
    finally:
        # A scenario that has failed keeps nobody waiting.
        outage.before.arrived.set()
        outage.during.arrived.set()
    return None


async def _gather(phases: list[_Phase]) -> None:
    for phase in phases:
        await phase.arrived.wait()


def _release(phases: list[_Phase]) -> None:
    for phase in phases:
        phase.released.set()


async def _lead(lab: Laboratory, client: Client) -> None:
    replica = lab.topology.host(VICTIM).replica_id
    leader = await leader_of(client, api_addresses(lab.topology))
    if leader is None or leader.replica_id != replica:
        await ForkedHowbectl(lab).ok("cluster", "transfer-leader", replica)
