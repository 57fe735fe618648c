"""`howbe-scheduler`: active in one process, standing by in the others."""

from __future__ import annotations

import click

from h9s import __version__
from h9s.client import Client
from h9s.client.daemons.control_loops import (
    config_option,
    elected_daemon,
    identity_option,
    metrics_option,
    nice_option,
)
from h9s.monitoring.metrics import serve_metrics
from h9s.programs.daemon import Daemon, DaemonCommand
from h9s.scheduler.scheduler import COMPONENT, Scheduler


@click.command(cls=DaemonCommand)
@click.version_option(__version__)
@config_option
@identity_option
@metrics_option
@nice_option
def main(client_config: str, identity: str, metrics_address: str, nice: int) -> Daemon:
    """Assign pods to nodes."""

    def start(client: Client) -> Scheduler:
        if metrics_address:
            serve_metrics(metrics_address)
        return Scheduler(client)

    return elected_daemon(COMPONENT, start, client_config=client_config, identity=identity, nice=nice)


if __name__ == "__main__":
    main()
