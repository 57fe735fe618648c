"""Waits until a machine takes part in its cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.components import READY
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import H9sError
from h9s.kubeconfig import LOCAL_API_HOST
from h9s.local.probes import missing_gateway
from h9s.local.waiting import wait_until
from h9s.machine.checks.servers import open_client
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.layout import HOWBELET, Layout
from h9s.machine.pace import slowness
from h9s.machine.settings import MachineSettings

#: On a usual machine. A slow one gets more time, and is asked less often.
_TIMEOUT_SECONDS = 90.0
_INTERVAL_SECONDS = 0.1
#: For a program of this machine; one that is absent refuses at once.
_ANSWER_SECONDS = 30.0


async def await_ready(identity: MachineIdentity, settings: MachineSettings, layout: Layout) -> None:
    """Wait until the cluster has a leader and, if pods run here, this node is ready.

    Raises TimeoutExpiredError with what is missing.
    """
    is_server = identity.role == SERVER
    path = layout.admin_config if is_server else layout.client_config(HOWBELET)
    config = ClientConfig.load(path)
    async with open_client(config, clock=SystemClock(), name="h9s") as client:
        await await_on_this_machine(
            partial(_missing, client, identity.node_name, has_node=settings.worker or not is_server),
            what=f"{identity.node_name} to be ready",
        )


async def await_gateway(settings: MachineSettings, layout: Layout) -> None:
    """Wait until the address in a server's kubeconfig answers. Raises TimeoutExpiredError."""
    ca = ClientConfig.load(layout.admin_config).ca
    # It is not ready while a server of a version without gateways leads.
    port = settings.ports.local_api
    check = partial(missing_gateway, LOCAL_API_HOST, port, ca, path="/livez", timeout=_ANSWER_SECONDS)
    await await_on_this_machine(check, what="the gateway")


async def await_on_this_machine(check: Callable[[], Awaitable[str]], *, what: str) -> None:
    """`wait_until`, for as long as this machine may need to start its components."""
    factor = slowness()
    await wait_until(check, what=what, timeout=_TIMEOUT_SECONDS * factor, interval=_INTERVAL_SECONDS * factor)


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
