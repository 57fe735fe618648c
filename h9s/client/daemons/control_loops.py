"""The process of a scheduler or controller manager: one of several leads, and the others stand by."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

import click

from h9s._pb.core_pb2 import Node
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.batching import BatchingClient
from h9s.client.client import Client
from h9s.client.daemons.configuration import load_checked
from h9s.client.daemons.identity_lease import IdentityLease
from h9s.client.election import CONTROL_LOOP_TIMINGS, LeaderElection
from h9s.client.informer import Collection
from h9s.clock import SystemClock, system_random
from h9s.errors import H9sError
from h9s.monitoring.metrics import measure_turns
from h9s.programs.daemon import CONTROL_LOOP_NICE, NICE_HELP, Daemon

config_option = click.option("--client-config", required=True, help="The client configuration file (YAML).")
identity_option = click.option(
    "--identity",
    required=True,
    help="The name of this process in the leader election. As NODE.NAME, it is replaced sooner if that "
    "node is lost.",
)
metrics_option = click.option("--metrics-address", default="", help="HOST:PORT for /metrics.")
nice_option = click.option(
    "--nice", type=click.IntRange(0, 19), default=CONTROL_LOOP_NICE, show_default=True, help=NICE_HELP
)


class ControlLoops(Protocol):
    """The work of a scheduler or controller manager. Both methods run until they are cancelled."""

    #: The cluster's nodes, which `watch` keeps current.
    nodes: Collection[Node]

    async def watch(self) -> None:
        """Keep the state current, also in a standby."""

    async def lead(self) -> None:
        """Act, while this process holds the lease."""


def elected_daemon(
    component: str, start: Callable[[Client], ControlLoops], *, client_config: str, identity: str, nice: int
) -> Daemon:
    """Return a daemon that calls `start` with its client, and runs the loops that it returns.

    The other arguments are the values of this module's options.
    """
    try:
        config = load_checked(client_config)
    except H9sError as error:
        raise click.ClickException(error.message) from error

    async def serve() -> None:
        clock = SystemClock()
        rng = system_random()
        async with (
            BatchingClient(config, clock=clock, rng=rng, name=component) as client,
            # A client of its own, so that the lease is renewed even while many commits wait.
            Client(config, clock=clock, rng=rng, name=f"{component}-election") as lease_client,
        ):
            loops = start(client)
            election = LeaderElection(
                lease_client,
                component,
                identity,
                timings=CONTROL_LOOP_TIMINGS,
                nodes=loops.nodes,
                unheard_seconds=client.unheard_seconds,
            )
            renewal = CertificateRenewal(Path(client_config), client, lease_client)
            async with asyncio.TaskGroup() as group:
                group.create_task(measure_turns(clock), name="event-loop")
                group.create_task(renewal.run(), name="certificate")
                group.create_task(loops.watch(), name="watch")
                group.create_task(
                    IdentityLease(lease_client, component, identity).run(), name="identity-lease"
                )
                group.create_task(election.run(loops.lead), name="election")

    return Daemon(component, serve, nice)
