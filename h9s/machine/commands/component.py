"""`h9s component`: kills, freezes, hangs and starts single processes of the cluster of `h9s up`."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Sequence
from pathlib import Path

import click
from click.core import ParameterSource

from h9s.errors import UsageError
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.layout import REPLICA_IDS, Layout, default_state_dir
from h9s.local_cluster.manager import LocalCluster, exclusive, existing_cluster
from h9s.machine.supervisor.state import SupervisorState, load_supervisor
from h9s.machine_parts.layout import SUPERVISOR
from h9s.machine_parts.layout import Layout as MachineLayout
from h9s.machine_parts.probes import await_leader
from h9s.programs.hangs.signals import HANG_SIGNAL, require_hang_signal

#: Stands for the apiserver that leads now.
_LEADER = "leader"

_names = click.argument("names", metavar="NAME...", nargs=-1, required=True)
_state_dir = click.option(
    "--state-dir",
    type=click.Path(path_type=Path, file_okay=False),
    default=default_state_dir,
    show_default="~/.h9s",
    help="The state directory of the cluster.",
)


@click.group("component")
def command() -> None:
    """Kill, freeze, hang or start processes of the local cluster (`h9s up`), to test how the others react.

    NAME is r1, r2, r3 or leader (apiservers), g1, g2, g3 (gateways), scheduler, controller-manager, proxy,
    ingress, notifier, backups, or n1, n2, ... (howbelets). `h9s up` starts all of them again, and waits until
    they respond.
    """


@command.command()
@_names
@_state_dir
def kill(names: Sequence[str], state_dir: Path) -> None:
    """Kill processes with SIGKILL, to simulate a crash."""
    cluster, chosen = _choose(state_dir, names)
    running = cluster.running()
    cluster.kill(*chosen)
    for name in chosen:
        click.echo(f"{name} killed" if name in running else f"{name} is not running")


@command.command()
@_names
@_state_dir
def freeze(names: Sequence[str], state_dir: Path) -> None:
    """Pause processes with SIGSTOP, to simulate a network failure."""
    cluster, chosen = _choose(state_dir, names)
    for name in chosen:
        click.echo(f"{name} frozen" if cluster.signal(name, signal.SIGSTOP) else f"{name} is not running")


@command.command()
@_names
@_state_dir
def hang(names: Sequence[str], state_dir: Path) -> None:
    """Stop the event loops of processes, to simulate a deadlock. They still accept connections.

    In the local cluster, they hang until you run `h9s component start`.

    This command also works as root on an installed machine that has no local cluster. There, NAME is one of
    the processes that `h9s status` lists, or supervisor, and h9s restarts the process by itself.
    """
    supervisor = _installed_supervisor(state_dir)
    if supervisor is not None:
        _hang_installed(supervisor, names)
        return
    cluster, chosen = _choose(state_dir, names)
    for name in chosen:
        click.echo(f"{name} hangs" if cluster.hang(name) else f"{name} is not running")


@command.command()
@_names
@_state_dir
def start(names: Sequence[str], state_dir: Path) -> None:
    """Start killed processes and resume frozen or hung ones. Does not wait until they respond."""
    cluster, chosen = _choose(state_dir, names)
    if _LEADER in names:
        click.echo(
            "warning: the leader always runs; to start the former one, name it: r1, r2 or r3", err=True
        )
    with exclusive(cluster.layout):
        for name in chosen:
            if cluster.resume(name):
                click.echo(f"{name} runs")
            else:
                cluster.start(name)
                click.echo(f"{name} started")


def _installed_supervisor(state_dir: Path) -> SupervisorState | None:
    """Return what runs on this machine as a server or worker, unless the user means a local cluster."""
    is_default = click.get_current_context().get_parameter_source("state_dir") is ParameterSource.DEFAULT
    if not is_default or os.geteuid() != 0 or Layout(state_dir).settings_file.exists():
        return None
    return load_supervisor(MachineLayout().supervisor_state)


def _hang_installed(supervisor: SupervisorState, names: Sequence[str]) -> None:
    """Make these components of an installed machine hang. Raises UsageError before any process hangs if one
    of them cannot."""
    pids = {component.name: component.pid for component in supervisor.components}
    for name in names:
        if name != SUPERVISOR and name not in pids:
            known = ", ".join([*pids, SUPERVISOR])
            raise UsageError(f"this machine has no component {name!r}; choose from {known}")
        if pids.get(name):
            require_hang_signal(name, pids[name])
    for name in dict.fromkeys(names):
        if name == SUPERVISOR:
            # It has only one thread, so stopping that is the same as a hang.
            os.kill(supervisor.pid, signal.SIGSTOP)
        elif pids[name]:
            os.kill(pids[name], HANG_SIGNAL)
        else:
            click.echo(f"{name} is not running")
            continue
        click.echo(f"{name} hangs")


def _choose(state_dir: Path, names: Sequence[str]) -> tuple[LocalCluster, list[str]]:
    """Return the cluster and the components that `names` mean, each once. Raises UsageError."""
    cluster = existing_cluster(Layout(state_dir.expanduser().resolve()))
    known = [*cluster.components, _LEADER]
    for name in names:
        if name not in known:
            raise UsageError(f"the cluster has no component {name!r}; choose from {', '.join(known)}")
    leader = asyncio.run(_leader_id(cluster)) if _LEADER in names else ""
    return cluster, list(dict.fromkeys(leader if name == _LEADER else name for name in names))


async def _leader_id(cluster: LocalCluster) -> str:
    layout = cluster.layout
    running = [name for name in REPLICA_IDS if cluster.record(name) is not None]
    if 2 * len(running) <= len(REPLICA_IDS):
        raise UsageError(f"there is no leader: {len(running)} of {len(REPLICA_IDS)} apiservers are running")
    async with open_client(layout, name="component") as client:
        return (await await_leader(client, [layout.api_address(name) for name in running])).replica_id
