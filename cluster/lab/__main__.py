"""`scripts/lab`."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys

import click

from cluster.lab.bare.installation import install
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import start_bare_laboratory, start_guests
from cluster.lab.guests.uml_kernel import build_kernel
from cluster.lab.hosts import Hosts
from cluster.lab.laboratory import Laboratory
from cluster.lab.layout import LabLayout
from cluster.lab.lifecycle import (
    DEFAULT_NUMBER,
    LabOptions,
    remove_abandoned_laboratories,
    remove_laboratory,
    require_root,
    start_laboratory,
)
from cluster.lab.links import Cut
from cluster.lab.settings import load_lab_settings
from h9s.errors import UsageError
from h9s.programs.command_line import run_command
from h9s.programs.progress import Progress

_number = click.option(
    "--number",
    type=int,
    default=DEFAULT_NUMBER,
    show_default=True,
    help="The number of the laboratory, if there are several.",
)


@click.group(context_settings={"help_option_names": ["-h", "--help"]})
def main() -> None:
    """Run several hosts on this machine, each with its own network, Docker Engine, howbelet and
    howbe-proxy."""


@main.command()
@click.option("--hosts", type=int, default=3, show_default=True, help="The number of hosts at the switch.")
@click.option(
    "--far", type=int, default=0, show_default=True, help="The number of additional hosts behind a router."
)
@click.option(
    "--bare",
    is_flag=True,
    help="Make fresh machines: each has its own files and systemd, Docker, and nothing of h9s.",
)
@click.option("--nat", is_flag=True, help="With --bare: the router hides the hosts behind it.")
@click.option(
    "--guests",
    type=int,
    default=0,
    help="With --bare: the number of further hosts, with a kernel of their own.",
)
@click.option(
    "--qemu", is_flag=True, help="With --guests: run Debian's kernel in QEMU instead of User Mode Linux."
)
@click.option("--install", "installed", is_flag=True, help="With --bare: install this checkout on all hosts.")
@_number
def up(
    *, hosts: int, far: int, bare: bool, nat: bool, guests: int, qemu: bool, installed: bool, number: int
) -> None:
    """Start the laboratory, or what does not run of it. Waits until everything answers."""
    if installed and not bare:
        raise click.UsageError("--install needs --bare: other hosts run this checkout anyway")
    if qemu and not guests:
        raise click.UsageError("--qemu needs --guests: other hosts have this machine's kernel")
    options = LabOptions(near=hosts, far=far, bare=bare, nat=nat, guests=guests, qemu=qemu)
    progress = Progress()
    require_root()
    remove_abandoned_laboratories()
    if bare:
        machines = start_bare_laboratory(options, progress=progress, number=number)
        if installed:
            with progress.step("h9s") as step:
                install(machines, machines.topology.hosts)
                step.result = "installed"
        if guests:
            with progress.step("guests") as step:
                start_guests(machines)
                step.result = f"{guests} running"
        click.echo(_bare_summary(machines, number))
        return
    lab = asyncio.run(start_laboratory(options, progress=progress, number=number))
    click.echo(_summary(lab, number))


@main.command()
def kernel() -> None:
    """Build the guests' kernel, and print its path.

    It is User Mode Linux from Debian's source package. A build takes 25 minutes of processor time, and is
    cached.
    """
    require_root()
    click.echo(build_kernel())


@main.command()
@_number
def down(number: int) -> None:
    """Stop and remove the laboratory, whatever its state."""
    require_root()
    remove_abandoned_laboratories()
    click.echo(
        f"laboratory {number} is gone"
        if remove_laboratory(LabLayout(number))
        else f"there is no laboratory {number}"
    )


@main.command()
@_number
def status(number: int) -> None:
    """List the hosts and their running components."""
    lab = _load(number)
    for name, host in lab.topology.hosts.items():
        if not lab.is_running(name):
            click.echo(f"{name:<5} {host.address:<15} stopped")
            continue
        click.echo(f"{name:<5} {host.address:<15} {lab.describe(name)}")


@main.command()
@click.argument("host")
@_number
def shell(host: str, number: int) -> int:
    """Open a shell on HOST, with its howbectl and docker."""
    # A bare host does not have this machine's programs.
    return _run(host, ["bash" if _load(number).settings.bare else os.environ.get("SHELL", "/bin/sh")], number)


@main.command("exec", context_settings={"ignore_unknown_options": True})
@click.argument("host")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@_number
def execute(host: str, command: tuple[str, ...], number: int) -> int:
    """Run a command on HOST: exec HOST -- COMMAND ..."""
    return _run(host, list(command), number)


@main.command()
@click.argument("host")
@_number
def stop(host: str, number: int) -> None:
    """Stop everything on HOST at once, as a power loss does. The other hosts are not told."""
    _load(number).stop_host(host)


@main.command()
@click.argument("host")
@_number
def start(host: str, number: int) -> None:
    """Start HOST again, or the components of it that have stopped."""
    _load(number).start_host(host)


@main.command()
@click.argument("host")
@click.option(
    "--direction",
    type=click.Choice([one.value for one in Cut]),
    default=Cut.BOTH.value,
    show_default=True,
    help="What to drop: everything, what comes from the host, or what goes to it.",
)
@_number
def cut(host: str, direction: str, number: int) -> None:
    """Disconnect HOST from all others. Its link still seems to be up."""
    _load(number).cut(host, Cut(direction))


@main.command()
@click.argument("host")
@_number
def mend(host: str, number: int) -> None:
    """Connect HOST again after `cut`."""
    _load(number).mend(host)


def _load(number: int) -> Hosts:
    layout = LabLayout(number)
    settings = load_lab_settings(layout)
    if settings is None:
        raise UsageError(f"there is no laboratory {number}: scripts/lab up creates one")
    return BareLaboratory(layout, settings) if settings.bare else Laboratory(layout, settings)


def _run(host: str, command: list[str], number: int) -> int:
    require_root()
    return subprocess.run(_load(number).command(host, command)).returncode


def _bare_summary(lab: BareLaboratory, number: int) -> str:
    suffix = _number_option(number)
    return "\n".join(
        [
            "",
            f"hosts   {_addresses(lab)}",
            f"free    {lab.topology.free_address}, for a virtual address",
            f"disks   {lab.layout.host_dir('HOST')}/upper",
            "",
            "try next:",
            f"  scripts/lab shell h1{suffix}",
            f"  scripts/lab stop h1{suffix}; scripts/lab start h1{suffix}",
            f"  scripts/lab down{suffix}",
        ]
    )


def _number_option(number: int) -> str:
    return f" --number {number}" if number != DEFAULT_NUMBER else ""


def _addresses(lab: Hosts) -> str:
    return "  ".join(f"{name} {host.address}" for name, host in lab.topology.hosts.items())


def _summary(lab: Laboratory, number: int) -> str:
    suffix = _number_option(number)
    return "\n".join(
        [
            "",
            f"hosts   {_addresses(lab)}",
            f"logs    {lab.layout.log_dir}",
            "",
            "try next:",
            f"  export PATH={lab.programs}:$PATH H9S_CONFIG={lab.layout.admin_config}",
            "  howbectl get nodes -o wide",
            f"  kubectl --kubeconfig {lab.layout.kubeconfig} get nodes",
            f"  scripts/lab shell h1{suffix}",
            f"  scripts/lab cut h3{suffix}; scripts/lab mend h3{suffix}",
            f"  scripts/lab stop h3{suffix}; scripts/lab start h3{suffix}",
            f"  scripts/lab down{suffix}",
        ]
    )


if __name__ == "__main__":
    sys.exit(run_command(main, name="lab", interrupted="interrupted; scripts/lab down removes the rest"))
