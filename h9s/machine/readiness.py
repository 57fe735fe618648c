"""Waits until a machine takes part in its cluster."""

from __future__ import annotations

from functools import partial

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.components import READY
from h9s.client.client import Client
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.errors import H9sError
from h9s.kubeconfig import LOCAL_API_HOST
from h9s.local.probes import missing_gateway
from h9s.local.waiting import wait_until
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.layout import HOWBELET, Layout
from h9s.machine.settings import MachineSettings

_TIMEOUT_SECONDS = 90.0


async def await_ready(identity: MachineIdentity, settings: MachineSettings, layout: Layout) -> None:
    """Wait until the cluster has a leader and, if pods run here, this node is ready.

    Raises TimeoutExpiredError with what is missing.
    """
    is_server = identity.role == SERVER
    path = layout.admin_config if is_server else layout.client_config(HOWBELET)
    config = ClientConfig.load(path)
    async with Client(config, clock=SystemClock(), rng=system_random(), name="h9s") as client:
        await wait_until(
            partial(_missing, client, identity.node_name, has_node=settings.worker or not is_server),
            what=f"{identity.node_name} to be ready",
            timeout=_TIMEOUT_SECONDS,
        )


async def await_gateway(settings: MachineSettings, layout: Layout) -> None:
    """Wait until the address in a server's kubeconfig answers. Raises TimeoutExpiredError."""
    ca = ClientConfig.load(layout.admin_config).ca
    # It is not ready while a server of a version without gateways leads.
    check = partial(missing_gateway, LOCAL_API_HOST, settings.ports.local_api, ca, path="/livez")
    await wait_until(check, what="the gateway", timeout=_TIMEOUT_SECONDS)


async def _missing(client: Client, node_name: str, *, has_node: bool) -> str:
    """What is missing, or ""."""
    try:
        if not has_node:
            status = await client.cluster_status()
            return "" if status.leader_id else "a leader"
        node = await client.get(core_pb2.Node, node_name)
    except H9sError as error:
        return error.message
    return "" if conditions.is_true(node.status.conditions, READY) else f"node {node_name} to be ready"
