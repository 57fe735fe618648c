"""`howbe-notifier`: the notifier of a server."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import click

from h9s import __version__
from h9s.api.cluster.notifications import NOTIFIER
from h9s.client import Client
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.daemons.configuration import load_checked
from h9s.client.daemons.control_loops import config_option, metrics_option, nice_option
from h9s.client.retry import DEFAULT_POLICY
from h9s.clock import SystemClock, system_random
from h9s.monitoring.metrics import try_to_serve_metrics
from h9s.notifier.follower import Follower
from h9s.programs.daemon import Daemon, DaemonCommand

#: After this many seconds without an answer, the cluster counts as silent.
_REQUEST_SECONDS = 10.0


@click.command(cls=DaemonCommand)
@click.version_option(__version__)
@config_option
@click.option("--identity", required=True, help="The name of this server.")
@click.option(
    "--checkpoint",
    required=True,
    type=click.Path(path_type=Path, dir_okay=False),
    help="A file in which to cache the setting, for use while the cluster is unreachable.",
)
@metrics_option
@nice_option
def main(client_config: str, identity: str, checkpoint: Path, metrics_address: str, nice: int) -> Daemon:
    """Send the notifications that were configured with `howbectl notify --save`."""

    async def serve() -> None:
        if metrics_address:
            try_to_serve_metrics(metrics_address)
        config = load_checked(client_config)
        retry = replace(DEFAULT_POLICY, deadline=_REQUEST_SECONDS)
        async with (
            Client(config, clock=SystemClock(), rng=system_random(), retry=retry, name=NOTIFIER) as client,
            asyncio.TaskGroup() as group,
        ):
            group.create_task(CertificateRenewal(Path(client_config), client).run(), name="certificate")
            await Follower(client, machine=identity, copy=checkpoint).run()

    return Daemon(NOTIFIER, serve, nice)


if __name__ == "__main__":
    main()
