"""Waits until a machine takes part in its cluster."""

from __future__ import annotations

from functools import partial

from h9s._pb import core_pb2
from h9s.api.details import Fault
from h9s.apiserver.settings import Settings
from h9s.client.access.kubeconfig import LOCAL_API_HOST
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.diagnosis.verdict import Verdict
from h9s.errors import H9sError, RefusedError
from h9s.machine import clones
from h9s.machine.checks.cluster_network import ignored_settings, read_network
from h9s.machine.checks.node_conditions import missing_from_node, node_findings
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.own_address import address_file
from h9s.machine.pace import await_on_this_machine
from h9s.machine.server_calls import open_client
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine_parts.layout import HOWBELET, INGRESS, Layout
from h9s.machine_parts.probes import missing_gateway
from h9s.machine_parts.settings import MachineSettings

#: The timeout for a program of this machine. It can be long, because a port without a program refuses at
#: once.
_ANSWER_SECONDS = 30.0


async def await_ready(
    identity: MachineIdentity,
    settings: MachineSettings,
    layout: Layout,
    *,
    awaits_node: bool = True,
) -> list[Verdict]:
    """Wait until the cluster has a leader and, if pods run here, this node's conditions are all good.

    Return the remaining warnings. If `awaits_node` is false, the call does not wait for the node, and returns
    its bad conditions as warnings.

    Raises TimeoutExpiredError with what is missing, and RefusedError if the cluster was replaced.
    """
    is_server = identity.role == SERVER
    path = layout.admin_config if is_server else layout.client_config(HOWBELET)
    config = ClientConfig.load(path)
    name = identity.node_name
    has_node = settings.worker or not is_server
    async with open_client(config, clock=SystemClock(), name="h9s") as client:
        if is_server:
            await await_on_this_machine(
                partial(_missing_restore_check, client, layout), what=f"{name} to be ready"
            )
        await await_on_this_machine(
            partial(_missing, client, name, layout, awaits_node=has_node and awaits_node),
            what=f"{name} to be ready",
        )
        network = await read_network(client)
        warnings = [] if network is None else list(ignored_settings(settings.network, network))
        node, _ = await client.look_up(core_pb2.Node, name)
        if has_node and node is not None:
            warnings += node_findings(node, has_ingress=_runs_ingress(layout))
    return warnings


async def await_gateway(settings: MachineSettings, layout: Layout) -> None:
    """Wait until the address in a server's kubeconfig answers. Raises TimeoutExpiredError."""
    ca = ClientConfig.load(layout.admin_config).ca
    port = settings.ports.local_api
    check = partial(missing_gateway, LOCAL_API_HOST, port, ca, path="/livez", timeout=_ANSWER_SECONDS)
    await await_on_this_machine(check, what="the gateway")


async def _missing_restore_check(client: Client, layout: Layout) -> str:
    """Return "" once this machine's apiserver knows that no restored cluster has replaced its own, and until
    then what it waits for. Raises RefusedError if the cluster was replaced."""
    clones.require_own_name(layout)
    # Read the address at every call, because the starting service may change it.
    server = Settings.load(layout.apiserver_config).api_address
    try:
        status = await client.cluster_status(server, timeout=_ANSWER_SECONDS)
    except H9sError as error:
        if error.fault == Fault.SERVER_REPLACED:
            raise RefusedError(error.message) from error
        return error.message
    # While this is set, the apiserver still asks other machines whether its cluster was restored elsewhere.
    return "a leader" if status.looks_for_successor else ""


async def _missing(client: Client, node_name: str, layout: Layout, *, awaits_node: bool) -> str:
    """Return what is missing, or "". Raises RefusedError."""
    clones.require_own_name(layout)
    try:
        if not awaits_node:
            status = await client.cluster_status()
            return "" if status.leader_id else "a leader"
        node = await client.get(core_pb2.Node, node_name)
    except H9sError as error:
        return error.message
    own = address_file(layout).load()
    if own is not None and all(each.address != own.ip for each in node.status.addresses):
        return f"its node to report the address {own.ip}"
    return missing_from_node(node, has_ingress=_runs_ingress(layout))


def _runs_ingress(layout: Layout) -> bool:
    """Return whether the supervisor runs the ingress. The settings cannot tell, because they may have changed
    since the service was started."""
    state = load_supervisor(layout.supervisor_state)
    return state is not None and any(one.name == INGRESS for one in state.components)
