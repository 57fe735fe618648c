"""Waits until h9s's own processes have taken the place of the old ones."""

from __future__ import annotations

from functools import partial

from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.pace import await_on_this_machine
from h9s.machine.server_calls import find_leader, open_client
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine.upgrade.readiness import missing_components, missing_replica
from h9s.machine_parts.layout import HOWBELET, Layout


async def await_replacement(identity: MachineIdentity, layout: Layout) -> None:
    """Wait until all components run and a server's replica has the whole log. Until then, the cluster may not
    be able to do without another server. Raises TimeoutExpiredError with what is missing."""
    path = layout.admin_config if identity.role == SERVER else layout.client_config(HOWBELET)
    async with open_client(ClientConfig.load(path), clock=SystemClock(), name="h9s") as client:
        await await_on_this_machine(
            partial(_missing, client, identity, layout),
            what=f"h9s to take over {identity.node_name}",
        )


async def _missing(client: Client, identity: MachineIdentity, layout: Layout) -> str:
    """Return what is missing, or ""."""
    # The supervisor starts them when the old processes have ended.
    if missing := missing_components(load_supervisor(layout.supervisor_state), started_after=0.0):
        return missing
    if identity.role != SERVER:
        return ""
    leader = await find_leader(client, client.config.servers)
    return "a leader" if leader is None else missing_replica(leader, identity.replica_id)
