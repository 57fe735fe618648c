"""`howbe-backups`: the coordinators of backups and of syncs, which both need the cluster's keys.

Each has its own Lease: it is active on one server, and stands by on the others.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

import click

from h9s import __version__
from h9s.backups.coordinator import Coordinator
from h9s.client import Client
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.daemons.configuration import load_checked
from h9s.client.daemons.control_loops import config_option, metrics_option, nice_option
from h9s.client.events import EventRecorder
from h9s.clock import SystemClock, system_random
from h9s.monitoring.metrics import try_to_serve_metrics
from h9s.programs.daemon import Daemon, DaemonCommand
from h9s.sync.server.coordinator import Coordinator as SyncCoordinator

COMPONENT = "backups"


@click.command(cls=DaemonCommand)
@click.version_option(__version__)
@config_option
@click.option("--identity", required=True, help="The name of this server.")
@click.option(
    "--apiserver-config",
    required=True,
    type=click.Path(path_type=Path, dir_okay=False),
    help="The configuration of this server's apiserver, which names the cluster's keys.",
)
@metrics_option
@nice_option
def main(
    client_config: str, identity: str, apiserver_config: Path, metrics_address: str, nice: int
) -> Daemon:
    """Carry out the backups and restores of `howbectl backup`, and the syncs of `howbectl sync`."""

    async def serve() -> None:
        if metrics_address:
            try_to_serve_metrics(metrics_address)
        config = load_checked(client_config)
        async with (
            Client(config, clock=SystemClock(), rng=system_random(), name=COMPONENT) as client,
            asyncio.TaskGroup() as group,
        ):
            recorder = EventRecorder(client, COMPONENT, host=identity)
            group.create_task(recorder.run(), name="events")
            group.create_task(CertificateRenewal(Path(client_config), client).run(), name="certificate")
            of_syncs = EventRecorder(client, "syncs", host=identity)
            group.create_task(of_syncs.run(), name="events of syncs")
            syncs = SyncCoordinator(client, of_syncs, server=identity, apiserver_config=apiserver_config)
            group.create_task(syncs.run(), name="syncs")
            await Coordinator(client, recorder, server=identity, apiserver_config=apiserver_config).run()

    return Daemon(COMPONENT, serve, nice)


if __name__ == "__main__":
    main()
