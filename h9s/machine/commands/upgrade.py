"""`h9s upgrade`: another version of h9s on this machine, or on all machines of the cluster."""

from __future__ import annotations

import hashlib
import signal
from functools import partial
from pathlib import Path

import click

from h9s._pb.core_pb2 import Node
from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.cluster.releases import PREVIOUS_VERSION, is_too_old
from h9s.api.machines.maintenance import CANCELLED, SUCCEEDED, UPGRADE
from h9s.client.client import Client
from h9s.client.machines.maintenance_plans import restart_sequence
from h9s.client.machines.maintenance_progress import cancel_maintenance, find_maintenance
from h9s.errors import H9sError, RefusedError
from h9s.machine.server_calls import find_leader
from h9s.machine.upgrade import all_machines, previous_release
from h9s.machine.upgrade.machine import MachineUpgrade, load_upgrade
from h9s.presentation import plans
from h9s.programs.command_line import goes_on_despite
from h9s.programs.progress import Progress

_HOW_TO_STEER = "`h9s upgrade --status` follows it again, and `h9s upgrade --cancel` stops it"


@click.command()
@click.argument("source", required=False, metavar="[WHEEL|VERSION]")
@click.option("--back", is_flag=True, help="Roll back to the previous version.")
@click.option(
    "--all",
    "everywhere",
    is_flag=True,
    help="Upgrade all machines in the cluster, one at a time. Run this on a server.",
)
@click.option(
    "--find-links", multiple=True, metavar="DIR", help="A folder of wheels for pip on this machine."
)
@click.option(
    "-y",
    "--yes",
    is_flag=True,
    help="Do not ask for confirmation, even if the cluster could not tolerate the loss of a machine.",
)
@click.option("--status", is_flag=True, help="Follow the upgrade of all machines, or show how it has ended.")
@click.option(
    "--cancel",
    is_flag=True,
    help="Stop the upgrade of all machines. A machine that is restarting finishes first.",
)
def command(
    *,
    source: str | None,
    back: bool,
    everywhere: bool,
    find_links: tuple[str, ...],
    yes: bool,
    status: bool,
    cancel: bool,
) -> None:
    """Install another version next to the running one, and restart this machine's components with it.

    Pods keep running. Without an argument, it uses the version that scripts/install installed most recently.
    The source may also be a directory or the URL of a Git repository, as for scripts/install.

    The command first shows what would stop if a machine did not come back. In a terminal, it then asks for
    confirmation.

    With --all, the cluster does the work, and continues if you end the command or lose your connection. Run
    the command again to follow the progress.
    """
    if back and source is not None:
        raise click.UsageError(
            "--back rolls back to the previous version, so you cannot also specify a version"
        )
    if [status, cancel, back or source is not None].count(True) > 1:
        raise click.UsageError(
            "--status and --cancel cannot be combined with each other, with --back or with a version"
        )
    upgrade = load_upgrade()
    click.get_current_context().call_on_close(upgrade.close)
    if everywhere or status or cancel:
        upgrade.require_server()
    if status or cancel:
        request = upgrade.ask(partial(cancel_maintenance if cancel else find_maintenance, action=UPGRADE))
        _watch(upgrade, request, expected=CANCELLED if cancel else SUCCEEDED)
        return
    wanted = _identity_of(source, back=back)
    if everywhere and (running := upgrade.ask(all_machines.upgrade_in_progress)):
        _watch_again(upgrade, running, wanted)
        return
    has_risks = not back and _warn_of_risks(upgrade, everywhere=everywhere)
    if has_risks and not goes_on_despite("Pods keep running during the upgrade. Continue?", yes=yes):
        raise RefusedError("nothing was changed")
    if back:
        name = upgrade.previous(find_links=find_links)
    elif source is None:
        name = upgrade.installed()
    else:
        name = upgrade.install(source, find_links=find_links)
    if is_too_old(name):
        raise RefusedError(
            f"h9s {name} is too old to run beside this version; nothing was changed. You can go back no "
            f"further than {PREVIOUS_VERSION}"
        )
    if everywhere:
        _upgrade_all(upgrade, name, wanted)
    else:
        _switch(upgrade, name)
        if not back:
            upgrade.remove_old()


def _identity_of(source: str | None, *, back: bool) -> str:
    """Return a text that is the same whenever the command asks for the same version. It is a digest, because
    a file's content may change, and a URL may have a password."""
    if source is None:
        return "--back" if back else ""
    path = Path(source).expanduser()
    return hashlib.sha256(path.read_bytes() if path.is_file() else source.encode()).hexdigest()


def _switch(upgrade: MachineUpgrade, name: str) -> None:
    withdraw_order = partial(previous_release.withdraw_order, machine=upgrade.machine)
    has_answered = upgrade.ask(withdraw_order)
    upgrade.switch(name)
    if not has_answered:
        # The switch may be what has brought the only server back.
        upgrade.ask(withdraw_order)


def _warn_of_risks(upgrade: MachineUpgrade, *, everywhere: bool) -> bool:
    """Warn of what would suffer if a machine did not come back, and return whether that includes an outage.
    If the cluster gives no plan, the upgrade goes ahead, because it may be what repairs the cluster."""
    lost = () if everywhere else [upgrade.machine]
    try:
        plan = upgrade.ask(lambda client: client.plan(any_node=everywhere, without_nodes=lost))
    except H9sError as error:
        click.echo(f"Warning: there is no plan for the loss of a machine: {error.message}", err=True)
        return False
    for loss in plan.losses:
        if found := plans.problems(loss):
            click.echo(
                "\n".join((f"If {loss.nodes[0]} does not come back:", *plans.finding_lines(found))), err=True
            )
    return plans.severity_of(*plan.losses) == plans.OUTAGE


def _upgrade_all(upgrade: MachineUpgrade, name: str, wanted: str) -> None:
    """Upgrade all machines to the installed version `name`. `wanted` is from `_identity_of`."""
    wheel = upgrade.wheel(name)
    content = wheel.read_bytes()

    async def start(client: Client) -> Maintenance | None:
        leader = await find_leader(client, client.config.servers)
        if leader is None:
            raise RefusedError("no server reports that it is the leader: `h9s doctor` shows why")
        nodes = (await client.list(Node)).items
        if previous_release.needs_orders(leader, nodes):
            _warn_that_this_command_must_run()
            machines = restart_sequence(leader, nodes)
            await previous_release.give_orders(client, machines, wheel.name, content, Progress())
            return None
        return await all_machines.start_upgrade(
            client, wheel.name, content, server=upgrade.machine, version=name, source=wanted
        )

    try:
        request = upgrade.ask(start)
    except (H9sError, KeyboardInterrupt):
        click.echo(f"Later, run `h9s upgrade --all {name}` to continue with the other machines.", err=True)
        raise
    if request is not None:
        click.echo(f"Started {request.metadata.name}. It continues if you end this command.", err=True)
        _watch(upgrade, request, expected=SUCCEEDED)


def _warn_that_this_command_must_run() -> None:
    click.echo("Some machines still run h9s 0.4.0, so this upgrade stops if the command ends.", err=True)
    # A lost connection then removes the order, as Ctrl-C does. With `nohup`, the signal stays ignored.
    if signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:
        signal.signal(signal.SIGHUP, signal.default_int_handler)


def _watch_again(upgrade: MachineUpgrade, request: Maintenance, wanted: str) -> None:
    """Follow the upgrade that is in progress. Raises RefusedError if the command asks for another version."""
    wheel = request.spec.wheel
    name = request.metadata.name
    known = (request.metadata.annotations.get(all_machines.SOURCE), wheel.sha256)
    if wanted not in ("", *known, _identity_of(wheel.version, back=False)):
        raise RefusedError(f"{name} is already upgrading all machines to {wheel.file}: {_HOW_TO_STEER}")
    click.echo(f"Following {name}, which is already upgrading all machines to {wheel.file}.", err=True)
    _watch(upgrade, request, expected=SUCCEEDED)


def _watch(upgrade: MachineUpgrade, request: Maintenance, *, expected: str) -> None:
    """Print the progress and the result. Raises RefusedError unless the upgrade ends as expected."""
    try:
        request = upgrade.ask(partial(all_machines.watch_upgrade, request=request, progress=Progress()))
    except KeyboardInterrupt:
        if request.spec.cancelled:
            click.echo("\nThe cluster stops the upgrade, as soon as no machine is restarting.", err=True)
        else:
            click.echo(f"\nThe cluster continues the upgrade: {_HOW_TO_STEER}.", err=True)
        raise
    click.echo(all_machines.require_outcome(request, expected))
