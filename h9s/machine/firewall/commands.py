"""The firewall's part in `h9s server`, `agent`, `doctor` and `uninstall`."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
from collections.abc import AsyncIterator, Iterable

from h9s.client.client import Client
from h9s.client.daemons.configuration import with_generation
from h9s.clock import SystemClock, system_random
from h9s.concurrency.time_limit import time_limit
from h9s.config import ClientConfig
from h9s.machine.firewall.cluster_watch import ClusterWatch
from h9s.machine.firewall.firewall import Firewall, FirewallError, find_program, run_command
from h9s.machine.firewall.firewalld import Firewalld
from h9s.machine.firewall.needs import Machine, Needs, needs_of
from h9s.machine.firewall.ufw import Ufw
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine_parts.layout import HOWBELET, MACHINE_CONTROLLER, Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.network.route_table import main_routes

#: How long to wait for the cluster's answer.
_ANSWER_SECONDS = 15.0
#: The pause between two attempts to take the lock.
_LOCK_SECONDS = 0.2


def installed_firewalls() -> list[Firewall]:
    """Return the firewalls that this machine has, whether they are on or off."""
    known: dict[str, Firewall] = {"ufw": Ufw(run_command), "firewall-cmd": Firewalld(run_command)}
    return [firewall for program, firewall in known.items() if find_program(program)]


def active_firewalls() -> list[Firewall]:
    """Return the firewalls that are on."""
    return [firewall for firewall in installed_firewalls() if firewall.stamp() is not None]


def this_machine(identity: MachineIdentity, settings: MachineSettings) -> Machine:
    """Describe this machine as its firewall has to know it."""
    uses_engine = (settings.runtime, settings.pod_network) == ("docker", "engine")
    return Machine(
        identity.node_name, identity.role == SERVER, settings, _range_of("docker0") if uses_engine else ""
    )


def _range_of(device: str) -> str:
    """Return the first range that is routed to a device; "" if there is none."""
    return next((str(route.destination) for route in main_routes() if route.device == device), "")


async def ask_needs(machine: Machine, layout: Layout, *, seconds: float) -> Needs:
    """Return what the machine's firewall has to let through, as far as the cluster tells within `seconds`.
    Raises UsageError without credentials."""
    config = ClientConfig.load(layout.client_config(MACHINE_CONTROLLER if machine.is_server else HOWBELET))
    async with Client(
        with_generation(config), clock=SystemClock(), rng=system_random(), name="h9s"
    ) as client:
        watch = ClusterWatch(client, node_name=machine.node_name)
        watching = asyncio.create_task(watch.run())
        try:
            with contextlib.suppress(TimeoutError):
                async with time_limit(seconds):
                    await watch.wait_until_complete()
        finally:
            watching.cancel()
            # Errors of the watch are ignored on purpose. If it has missed anything, `Needs.is_complete` is
            # false, and no port is closed.
            await asyncio.gather(watching, return_exceptions=True)
        return needs_of(machine, watch.facts())


@contextlib.asynccontextmanager
async def exclusive(layout: Layout) -> AsyncIterator[None]:
    """Let one process of h9s at a time change the firewall."""
    layout.run.mkdir(parents=True, exist_ok=True, mode=0o700)
    with (layout.run / "firewall.lock").open("w") as file:
        while True:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                await asyncio.sleep(_LOCK_SECONDS)
        yield


async def open_firewalls(identity: MachineIdentity, settings: MachineSettings, layout: Layout) -> list[str]:
    """Allow the cluster's traffic in each active firewall, and return the lines to print for the user.

    The machine controller may have added the rules already. If h9s does not manage the firewall, or fails to
    change it, the lines say what the user has to allow.
    """
    firewalls = active_firewalls()
    if not firewalls:
        return []
    needs = await ask_needs(this_machine(identity, settings), layout, seconds=_ANSWER_SECONDS)
    lines = []
    for firewall in firewalls:
        headline = f"{firewall.name} is enabled, and h9s does not manage it. It must allow:"
        allowed = needs
        if settings.manage_firewall:
            try:
                async with exclusive(layout):
                    allowed = (await firewall.apply(needs)).allowed
                headline = (
                    f"{firewall.name}: h9s has allowed this traffic, and updates the rules as machines join "
                    f"or leave (`{firewall.listing}`):"
                )
            except FirewallError as error:
                headline = f"warning: {error.message}\n{firewall.name} must allow:"
        lines += [headline, *(f"  {line}" for line in allowed.describe())]
    return lines


async def withdraw(firewalls: Iterable[Firewall]) -> str:
    """Remove the rules of h9s, and say so. Raises FirewallError."""
    names = [firewall.name for firewall in firewalls if await firewall.withdraw()]
    return f"the h9s rules were removed from {' and '.join(names)}" if names else "has no h9s rules"
