"""`howbe-controller-manager`: runs all controllers in the process that holds the lease; the others stand
by."""

from __future__ import annotations

from typing import Any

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
from h9s.controllers.manager import COMPONENT, ControllerManager, Settings, parse_seconds
from h9s.controllers.state_metrics.exporter import AUDIENCES
from h9s.monitoring.metrics import serve_metrics
from h9s.programs.command_line import Duration
from h9s.programs.daemon import Daemon, DaemonCommand

_DURATION = Duration(parse_seconds)
_DEFAULTS = Settings()


@click.command(cls=DaemonCommand)
@click.version_option(__version__)
@config_option
@identity_option
@metrics_option
@click.option(
    "--state-metrics",
    type=click.Choice(AUDIENCES),
    default=_DEFAULTS.state_metrics,
    show_default=True,
    help="Who can read the object state metrics (kube_*) at /metrics, which has no authentication: clients "
    "on this machine, anyone who can reach the port, or nobody.",
)
@click.option(
    "--pod-eviction-timeout",
    type=_DURATION,
    default=_DEFAULTS.pod_eviction_timeout,
    show_default=True,
    help="How long a node may be not ready before its pods are evicted.",
)
@click.option(
    "--event-ttl",
    type=_DURATION,
    default=_DEFAULTS.event_ttl,
    envvar="H9S_EVENT_TTL",
    show_envvar=True,
    show_default=True,
    help="How long events are kept.",
)
@click.option(
    "--terminated-pod-threshold",
    type=click.IntRange(min=0),
    default=_DEFAULTS.terminated_pod_threshold,
    show_default=True,
    help="How many terminated pods are kept.",
)
@click.option(
    "--autoscaler-interval",
    type=_DURATION,
    default=_DEFAULTS.autoscaler_interval,
    show_default=True,
    help="How often autoscalers read the resource usage of pods.",
)
@nice_option
def main(client_config: str, identity: str, metrics_address: str, nice: int, **settings: Any) -> Daemon:
    """Run the controllers for workloads, volumes, services, namespaces and nodes."""

    def start(client: Client) -> ControllerManager:
        manager = ControllerManager(client, Settings(**settings))
        if metrics_address:
            serve_metrics(metrics_address, more=manager.states.scrape)
        return manager

    return elected_daemon(COMPONENT, start, client_config=client_config, identity=identity, nice=nice)


if __name__ == "__main__":
    main()
