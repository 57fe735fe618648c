"""`h9s status`: describes this machine, from its own files and processes first, then from the cluster."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import click

from h9s._pb import coordination_pb2, core_pb2
from h9s.api.network.virtual_ips import VIRTUAL_IP_LABEL, held_addresses
from h9s.client.client import Client
from h9s.client.cluster.gateways import list_gateways
from h9s.client.election import NAMESPACE
from h9s.client.retry import RetryPolicy
from h9s.clock import Clock, SystemClock
from h9s.errors import H9sError, UsageError
from h9s.local_cluster.layout import Layout as LocalLayout
from h9s.local_cluster.layout import default_state_dir
from h9s.machine import clones
from h9s.machine.checks.local_hangs import cure, find_local_hangs
from h9s.machine.checks.machine_status import (
    ClusterState,
    ComponentState,
    NodeState,
    Part,
    format_text,
    is_healthy,
    replica_role,
    to_dict,
)
from h9s.machine.checks.processes import (
    ProgramProcess,
    find_processes,
    find_supervised,
    runs_supervisor,
)
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.pace import slowness
from h9s.machine.server_calls import (
    ANSWER_SECONDS,
    ask_servers,
    client_configs,
    cluster_view,
    load_client_config,
    open_client,
    replacement,
)
from h9s.machine.supervisor.state import SupervisorState, load_supervisor
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.presentation.columns.nodes import node_status
from h9s.programs.hangs.records import HangRecords
from h9s.programs.hangs.standstill import Trouble
from h9s.programs.processes import running_process

#: How long listing the cluster's objects may take on a machine of normal speed, in seconds.
_TIMEOUT = 10.0
#: The phases of pods that have not ended.
_LIVE_PHASES = ("Pending", "Running", "Unknown", "")


@click.command()
@click.option(
    "-o", "--output", type=click.Choice(["text", "json"]), default="text", help="The output format."
)
def command(output: str) -> None:
    """Show this machine's role, the components that run on it, and its status in the cluster.

    The exit code is 0 if h9s is running on this machine and all its components are healthy.
    """
    parts = describe(Layout(), clock=SystemClock())
    if output == "json":
        click.echo(json.dumps(to_dict(parts), indent=2))
    else:
        click.echo(format_text(parts), nl=False)
    if not is_healthy(parts):
        raise SystemExit(1)


def describe(layout: Layout, *, clock: Clock, proc: Path = Path("/proc")) -> list[Part]:
    """Return the sections of the report: one for this machine as a server or worker, one for each local
    cluster, and one for any other processes of h9s. Each is there only if it applies."""
    parts = list(_machine(layout, clock=clock, proc=proc))
    processes = find_processes(proc=proc)
    folders = {one.local_cluster for one in processes} - {None}
    if (settings := LocalLayout(default_state_dir()).settings_file).exists():
        folders.add(settings.parent)
    parts += [_local_cluster(folder, processes, clock=clock) for folder in sorted(filter(None, folders))]
    if others := [one for one in processes if one.local_cluster is None]:
        components = tuple(ComponentState(one.program, one.pid) for one in others)
        parts.append(Part("processes", "other processes of h9s", components=components))
    return parts


def _machine(layout: Layout, *, clock: Clock, proc: Path) -> Iterator[Part]:
    """Yield the part for this machine as a server or worker, if it is one."""
    for folder in (layout.state, layout.run):
        if folder.exists() and not os.access(folder, os.R_OK | os.X_OK):
            problem = f"{folder} cannot be read: run `sudo h9s status`"
            running = tuple(ComponentState(*one) for one in sorted(find_supervised(proc=proc).items()))
            yield Part("machine", "a server or worker", components=running, problems=(problem,))
            return
    identity = MachineIdentity.load(layout.identity)
    supervisor = load_supervisor(layout.supervisor_state, proc=proc)
    if identity is None:
        if layout.lock.exists() or supervisor is not None:
            yield Part(
                "machine", "a machine that has not joined a cluster yet", problems=("it is not set up",)
            )
        return
    if refused := clones.refusal(layout, identity):
        yield Part("machine", f"a clone of {identity.node_name}", problems=(str(refused),))
        return
    cluster = ask_cluster(client_configs(layout), identity=identity, clock=clock)
    problems = []
    if supervisor is not None:
        hangs = HangRecords(layout.hangs).current(clock.wall())
        # HUNG means that the process was already restarted, so it is no problem now.
        problems += [str(hang) for hang in hangs if hang.trouble is not Trouble.HUNG]
    if supervisor is None and runs_supervisor(proc=proc):
        problems.append("h9s is starting: try again in a few seconds")
    elif supervisor is None:
        problems.append("h9s is not running: start it with `systemctl start h9s`")
    elif HOWBELET in [one.name for one in supervisor.components] and not (cluster.error or cluster.nodes):
        problems.append(f"the cluster has no node {identity.node_name}")
    yield Part(
        identity.role,
        f"{identity.role} {identity.node_name} of cluster {identity.cluster_id}",
        version=supervisor.version if supervisor is not None else "",
        running_seconds=clock.wall() - supervisor.started_at if supervisor is not None else None,
        components=tuple(_components(supervisor)) if supervisor is not None else (),
        cluster=cluster,
        problems=tuple(problems),
    )


def _components(supervisor: SupervisorState) -> Iterator[ComponentState]:
    for one in supervisor.components:
        problem = "" if one.pid else f"it exited with code {one.last_exit}, and is restarting"
        yield ComponentState(one.name, one.pid, one.restarts, problem)


def _local_cluster(folder: Path, processes: Sequence[ProgramProcess], *, clock: Clock) -> Part:
    layout = LocalLayout(folder)
    title = f"a local cluster in {folder}"
    if not any(one.local_cluster == folder for one in processes):
        return Part("local", title, problems=("it is stopped: start it with `h9s up`",))
    hung = asyncio.run(find_local_hangs(folder))
    components = tuple(_local_component(path, hung) for path in sorted(layout.run_dir.glob("*.pid")))
    cluster = ask_cluster([layout.admin_config], identity=None, clock=clock)
    return Part("local", title, components=components, cluster=cluster)


def _local_component(path: Path, hung: Sequence[str]) -> ComponentState:
    """Return the state of a local cluster's process, from its pid file. `hung` names those that hang."""
    record = running_process(path)
    if record is None:
        return ComponentState(path.stem, problem="it has exited: start it again with `h9s up`")
    if path.stem in hung:
        return ComponentState(path.stem, record.pid, problem=f"it hangs or is frozen: {cure(path.stem)}")
    return ComponentState(path.stem, record.pid)


def ask_cluster(configs: Iterable[Path], *, identity: MachineIdentity | None, clock: Clock) -> ClusterState:
    """Return what the cluster says of this machine, or of all nodes without an `identity`."""
    try:
        config = load_client_config(configs)
    except UsageError as error:
        return ClusterState(error=error.message)
    if config is None:
        return ClusterState(error="this machine has no client configuration")

    factor = slowness()

    async def ask() -> ClusterState:
        policy = RetryPolicy(deadline=_TIMEOUT * factor)
        async with open_client(config, clock=clock, retry=policy, name="status") as client:
            return await ask_through(client, identity, timeout=ANSWER_SECONDS * factor)

    return asyncio.run(ask())


async def ask_through(
    client: Client, identity: MachineIdentity | None, *, timeout: float = ANSWER_SECONDS
) -> ClusterState:
    """Do what `ask_cluster` does, through an open client. `timeout` is for the first answer of each
    server."""
    answers = await ask_servers(client, timeout=timeout)
    view = cluster_view(answers)
    # After a restore of the cluster, the servers may no longer serve this machine.
    if reason := replacement(answers):
        return ClusterState(error=reason)
    if not any(answer.status for answer in answers):
        return ClusterState(error=f"no server responds at {', '.join(answer.address for answer in answers)}")
    try:
        nodes, addresses, gateways = await _nodes_and_addresses(client, identity)
    except H9sError as error:
        return ClusterState(error=error.message)
    is_server = identity is not None and identity.role == SERVER
    return ClusterState(
        summary=view.summary(),
        is_healthy=view.is_healthy,
        replica=replica_role(view, identity.replica_id) if identity is not None and is_server else "",
        nodes=nodes,
        addresses=addresses,
        gateways=gateways,
    )


async def _nodes_and_addresses(
    client: Client, identity: MachineIdentity | None
) -> tuple[tuple[NodeState, ...], tuple[str, ...], tuple[str, ...]]:
    """Return the nodes, the virtual addresses of this machine, and the addresses of the gateways."""
    name = identity.node_name if identity is not None else ""
    nodes, pods, leases, gateways = await asyncio.gather(
        client.list(core_pb2.Node, field_selector=f"metadata.name={name}" if name else "", stale_ok=True),
        client.list(core_pb2.Pod, field_selector=f"spec.nodeName={name}" if name else "", stale_ok=True),
        client.list(coordination_pb2.Lease, NAMESPACE, label_selector=VIRTUAL_IP_LABEL, stale_ok=True),
        list_gateways(client, stale_ok=True),
    )
    found = tuple(_node(node, pods.items) for node in nodes.items)
    held = tuple(address for address, holder in held_addresses(leases.items).items() if holder == name)
    return found, held, tuple(f"{host}:{port}" for host, port in gateways)


def _node(node: core_pb2.Node, pods: Iterable[core_pb2.Pod]) -> NodeState:
    own = [
        pod for pod in pods if pod.spec.node_name == node.metadata.name and pod.status.phase in _LIVE_PHASES
    ]
    running = sum(pod.status.phase == "Running" for pod in own)
    return NodeState(node.metadata.name, node_status(node), pods=len(own), running_pods=running)
