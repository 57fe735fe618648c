"""`h9s setup`: installs h9s on other machines over SSH, and makes them a cluster."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import click

from h9s.api.network.cluster_network import TRANSPORTS
from h9s.cli.errors import confirm
from h9s.cli.session import CONFIG_VARIABLE, DEFAULT_CONFIG, SERVER_CONFIG
from h9s.clock import SystemClock
from h9s.errors import CommandError, UsageError
from h9s.machine import bundle
from h9s.machine.installation import Wheel
from h9s.machine.options import configuration_of
from h9s.machine.own_wheel import own_wheel
from h9s.machine.setup import verdict
from h9s.machine.setup.access import fetch_access, sign_in_link, why_unreachable
from h9s.machine.setup.plan import Plan, Request, describe, make_plan, refuse
from h9s.machine.setup.ssh import Connection, Connections, connections
from h9s.machine.setup.steps import MachinesFailedError, Steps, on_each, read_facts
from h9s.machine.setup.this_computer import ThisComputer
from h9s.machine_parts.settings import STORAGE_CLASSES, load_settings
from h9s.programs.progress import Progress
from h9s.syntax.control_characters import printable

_NAME_A_SERVER = "name one of the cluster's servers too, as in `h9s setup root@m1 --worker MACHINE`"
_CONTINUE = "Run the same command again to continue"
_MEND = "What is installed stays. Remove the cause, and run the command again to continue"


@click.command()
@click.argument("servers", nargs=-1, metavar="[SERVER]...")
@click.option(
    "--worker",
    "workers",
    multiple=True,
    metavar="MACHINE",
    help="A machine that only runs pods. Repeat the option for each one.",
)
@click.option(
    "--vip", metavar="ADDRESS", help="A virtual IP address that is always assigned to one healthy server."
)
@click.option("--ingress", is_flag=True, default=None, help="Serve Ingresses on the servers.")
@click.option(
    "--acme-email",
    metavar="ADDRESS",
    help="Get certificates for Ingresses automatically, with this contact email address. This accepts the "
    "certificate authority's terms of service.",
)
@click.option(
    "--transport",
    type=click.Choice(TRANSPORTS),
    help="How a new cluster carries pod traffic between machines.  [default: direct, or wireguard if the "
    "first server's address is public]",
)
@click.option(
    "--default-storage",
    type=click.Choice(STORAGE_CLASSES),
    help="A new cluster's default storage class.  [default: replicated, if two machines can keep copies]",
)
@click.option(
    "--bundle",
    "bundle_file",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    metavar="FILE",
    help="Take the libraries from this archive of `h9s bundle`, instead of downloading them on each machine.",
)
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
def command(
    servers: tuple[str, ...], workers: tuple[str, ...], bundle_file: Path | None, yes: bool, **options: Any
) -> None:
    """Install h9s on other machines over SSH, and make them a cluster.

    Name each machine as you would for ssh, such as root@m1. A user other than root needs sudo. The command
    checks all machines, shows what it will change, and asks for confirmation. Afterwards, howbectl and
    kubectl on this computer use the cluster.

    If one of the servers already belongs to a cluster, the other machines join it. With only --worker, they
    join the cluster that howbectl uses. Machines that are set up are never changed, so you can run the same
    command again to continue after an interruption.

    \b
    h9s setup root@m1 root@m2 root@m3 --vip 192.168.1.240 --ingress
    h9s setup --worker admin@m4
    """
    given = {name.replace("_", "-"): value for name, value in options.items() if value}
    _check_arguments(servers, workers, options)
    computer = ThisComputer(
        Path(os.environ.get(CONFIG_VARIABLE) or DEFAULT_CONFIG).expanduser().absolute(), Path(SERVER_CONFIG)
    )
    with TemporaryDirectory(prefix="h9s-setup-") as scratch, connections() as opened:
        wheel = Wheel.read(own_wheel(Path(scratch)))
        archive = bundle.pack(wheel.path) if bundle_file is None else bundle.read(bundle_file, wheel)
        request = Request(servers, workers, wheel.version, wheel.digest, given)
        machines = _sign_in(opened, [*servers, *workers])
        if not servers:
            server = _sign_in_to_known_server(opened, computer)
            machines = {server.destination: server, **machines}
            request = replace(request, servers=(server.destination,))

        plan = asyncio.run(_check(request, machines))
        if not servers and plan.known_server is None:
            raise UsageError(f"{request.servers[0]} is no longer a server, so {_NAME_A_SERVER}")
        _say("\n".join(describe(plan)))
        if plan.new and not yes and not confirm("Continue?"):
            raise CommandError("nothing was changed")
        try:
            asyncio.run(Steps(plan, machines, archive=archive, progress=Progress(), say=_say).run())
            has_fault = asyncio.run(_finish(plan, machines, computer))
        except CommandError as error:
            raise CommandError(printable(f"{error.message}\n{_MEND}")) from error
        except KeyboardInterrupt:
            click.echo(f"The machines finish the step that they have begun. {_CONTINUE}", err=True)
            raise
    if has_fault:
        raise SystemExit(1)


def _say(text: str) -> None:
    """Print text that may come from another machine."""
    click.echo(printable(text), err=text.startswith("warning: "))


def _check_arguments(servers: Sequence[str], workers: Sequence[str], options: dict[str, Any]) -> None:
    """Raise a usage error for a mistake that needs no machine to be found."""
    destinations = [*servers, *workers]
    if not destinations:
        raise click.UsageError("name the machines, as in `h9s setup root@m1 root@m2 root@m3`")
    for each in destinations:
        if len(each.split()) != 1 or "," in each or each.startswith("-"):
            raise click.UsageError(f"{each!r} is not of the form [USER@]HOST")
        if destinations.count(each) > 1:
            raise click.UsageError(f"{each} is named twice")
    if not servers and (given := [name for name, value in options.items() if value]):
        raise click.UsageError(f"--{given[0].replace('_', '-')} is only for servers")
    # The settings are checked as `h9s server` would check them on a machine without a configuration file.
    load_settings(Path(os.devnull), configuration_of(options))


def _sign_in(opened: Connections, destinations: Sequence[str]) -> dict[str, Connection]:
    """Return a connection to each machine. Raises RefusedError with all that cannot be reached."""
    machines, problems = {}, []
    for destination in destinations:
        try:
            machines[destination] = opened.open(destination)
        except CommandError as error:
            problems.append(printable(f"{destination}: {error.message}"))
    refuse(problems)
    return machines


def _sign_in_to_known_server(opened: Connections, computer: ThisComputer) -> Connection:
    """Return a connection to the first server of howbectl's cluster that answers. Raises UsageError."""
    problems = []
    for destination in computer.known_servers():
        try:
            return opened.open(destination)
        except CommandError as error:
            problems.append(printable(f"\n{destination}: {error.message}"))
    cause = "no server answers" if problems else "this computer has not set up the cluster that howbectl uses"
    raise UsageError(f"{cause}, so {_NAME_A_SERVER}{''.join(problems)}")


async def _check(request: Request, machines: Mapping[str, Connection]) -> Plan:
    """Look at all machines, and return the plan. Raises RefusedError."""
    facts = {}
    try:
        with Progress().step("checking") as step:
            facts = await on_each(machines, lambda each: read_facts(machines[each]), step)
            step.result = " ".join(machines)
    except MachinesFailedError as error:
        refuse([printable(each) for each in error.problems])
    return make_plan(request, list(facts.values()))


async def _finish(plan: Plan, machines: Mapping[str, Connection], computer: ThisComputer) -> bool:
    """Configure this computer, and print the verdict and the link. Return whether a machine has a fault."""
    clock = SystemClock()
    servers = [machines[each] for each in plan.request.servers]
    access = await fetch_access(servers)
    for line in await asyncio.to_thread(lambda: list(computer.configure(access))):
        _say(line)
    if problem := await why_unreachable(access.config, clock=clock):
        _say(f"warning: this computer cannot reach the cluster, so use howbectl on a server: {problem}")

    examine = partial(verdict.examine, is_new=bool(plan.new), clock=clock)
    with Progress().step("doctor") as step:
        results = await on_each(machines, lambda each: examine(machines[each]), step)
        step.result = " ".join(machines)
    _say("\n".join(verdict.summary(results)))
    _say(f"The web page: {(await sign_in_link(servers[0])).strip()}")
    return any(result.code for result in results.values())
