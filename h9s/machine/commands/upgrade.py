"""`h9s upgrade`: another version of h9s on this machine, or on all machines of the cluster."""

from __future__ import annotations

import asyncio

import click

from h9s.api.cluster.releases import PREVIOUS_VERSION, is_too_old
from h9s.clock import system_random
from h9s.errors import H9sError, RefusedError
from h9s.machine.upgrade.all_machines import ClusterUpgrade
from h9s.machine.upgrade.machine import MachineUpgrade, load_upgrade
from h9s.presentation import plans
from h9s.programs.command_line import goes_on_despite
from h9s.programs.progress import Progress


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
def command(source: str | None, back: bool, everywhere: bool, find_links: tuple[str, ...], yes: bool) -> None:
    """Install another version next to the running one, and restart this machine's components with it.

    Pods keep running. Without an argument, it uses the version that scripts/install installed most recently.
    The source may also be a directory or the URL of a Git repository, as for scripts/install.

    The command first shows what would stop if a machine did not come back. In a terminal, it then asks for
    confirmation.
    """
    if back and source is not None:
        raise click.UsageError(
            "--back rolls back to the previous version, so you cannot also specify a version"
        )
    upgrade = load_upgrade()
    if everywhere:
        upgrade.require_server()
    has_risks = not back and asyncio.run(_warn_of_risks(upgrade, everywhere=everywhere))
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
        wheel = upgrade.wheel(name)
        try:
            asyncio.run(_upgrade_all(upgrade, wheel.name, wheel.read_bytes()))
        except H9sError:
            click.echo(
                f"Later, run `h9s upgrade --all {name}` to continue with the other machines.", err=True
            )
            raise
    else:
        upgrade.switch(name)
        if not back:
            upgrade.remove_old()


async def _warn_of_risks(upgrade: MachineUpgrade, *, everywhere: bool) -> bool:
    """Warn of what would suffer if a machine did not come back, and return whether that includes an outage.
    If the cluster gives no plan, the upgrade goes ahead, because it may be what repairs the cluster."""
    try:
        async with upgrade.client() as client:
            plan = await client.plan(
                any_node=everywhere, without_nodes=() if everywhere else [upgrade.machine]
            )
    except H9sError as error:
        click.echo(f"Warning: there is no plan for the loss of a machine: {error.message}", err=True)
        return False
    for loss in plan.losses:
        if found := plans.problems(loss):
            click.echo(
                "\n".join((f"If {loss.nodes[0]} does not come back:", *plans.finding_lines(found))), err=True
            )
    return plans.severity_of(*plan.losses) == plans.OUTAGE


async def _upgrade_all(upgrade: MachineUpgrade, file: str, content: bytes) -> None:
    async with upgrade.client() as client:
        await ClusterUpgrade(client, progress=Progress(), rng=system_random()).run(file, content)
