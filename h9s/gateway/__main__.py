"""`howbe-gateway`: serves Kubernetes' REST API, as a client of the apiservers."""

from __future__ import annotations

import asyncio
import logging
import shlex
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import click

from h9s import __version__
from h9s.api.cluster.gateways import ANNOUNCE_SECONDS
from h9s.client import Client
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.connection.grpc_transport import CHANNEL_OPTIONS, GrpcTransport
from h9s.client.daemons.configuration import load_checked
from h9s.clock import SystemClock, system_random
from h9s.concurrency.periods import until_beat
from h9s.config import ClientConfig
from h9s.errors import H9sError, UnavailableError, UsageError
from h9s.gateway.health import has_leader
from h9s.gateway.objects.endpoint_watchers import EndpointWatchers
from h9s.gateway.router import Router
from h9s.gateway.server import Server
from h9s.gateway.tls import listen
from h9s.gateway.web.certificate import follow_page_certificate
from h9s.monitoring.metrics import serve_metrics
from h9s.pki import ROLE_GATEWAY, Identity
from h9s.programs.daemon import raise_file_limit, run_daemon
from h9s.syntax.addresses import format_address

logger = logging.getLogger(__name__)

COMPONENT = "howbe-gateway"
_EVERY_ADDRESS = ("0.0.0.0", "::")
#: The timeout of one announcement to the leader.
_TIMEOUT_SECONDS = 3.0
#: The timeout of the last announcement, which says that the gateway stops.
_STOP_SECONDS = 0.5
#: The gateway's watches have rare bookmarks, so pings must show that an apiserver is frozen or its machine
#: lost. By default gRPC waits a minute for a ping's answer. Users wait for the gateway, so it also keeps the
#: frequent pings of `CHANNEL_OPTIONS`, which other daemons reduce.
_CHANNEL_OPTIONS = (*CHANNEL_OPTIONS, ("grpc.http2.ping_timeout_ms", 2500))


@dataclass(frozen=True)
class Arguments:
    """The command line."""

    client_config: Path
    address: tuple[str, int]
    advertise_address: tuple[str, int] | None
    metrics_address: str
    kill_command: tuple[str, ...]


def _host_and_port(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not host or not port.isdecimal() or int(port) > 65535:
        raise click.BadParameter(f"{text!r} is not of the form HOST:PORT")
    return host.strip("[]"), int(port)


def _words(text: str) -> tuple[str, ...]:
    return tuple(shlex.split(text))


@click.command()
@click.version_option(__version__)
@click.option(
    "--client-config",
    type=click.Path(path_type=Path, dir_okay=False),
    required=True,
    help="The client configuration file, with a gateway's certificate.",
)
@click.option("--address", type=_host_and_port, metavar="HOST:PORT", required=True, help="Where to listen.")
@click.option(
    "--advertise-address",
    type=_host_and_port,
    metavar="HOST:PORT",
    help="Where pods and other machines reach this gateway. Default: --address.",
)
@click.option("--metrics-address", default="", help="HOST:PORT for /metrics.")
@click.option(
    "--kill-command",
    type=_words,
    default="",
    metavar="COMMAND",
    help="Lets users who may delete replicas kill the leader: this is run with its name. `h9s up` sets it."
    " Never use it on a cluster that matters.",
)
def main(**options: Any) -> None:
    """Serve Kubernetes' REST API, for kubectl, Helm and client libraries."""
    arguments = Arguments(**options)
    host, _ = arguments.advertise_address or arguments.address
    if host in _EVERY_ADDRESS:
        raise click.UsageError(f"others cannot connect to {host}: set --advertise-address to a real address")
    try:
        config = _load(arguments.client_config)
    except H9sError as error:
        raise click.ClickException(error.message) from error
    raise_file_limit()
    run_daemon(partial(_serve, arguments, config), name=COMPONENT)


def _load(path: Path) -> ClientConfig:
    config = load_checked(path)
    role = Identity.of_certificate(config.certificate).role if config.certificate else "none"
    if role != ROLE_GATEWAY:
        raise UsageError(f"{path}: a gateway needs a certificate with the role {ROLE_GATEWAY}, found {role}")
    return config


async def _serve(arguments: Arguments, config: ClientConfig) -> None:
    clock = SystemClock()
    transport = GrpcTransport(config, changed_options=_CHANNEL_OPTIONS)
    async with Client(
        config, clock=clock, rng=system_random(), name=COMPONENT, transport=transport
    ) as client:
        router = Router(client, clock=clock, kill_command=arguments.kill_command)
        server = Server(router.handle, config, clock=clock, apiservers=lambda: client.servers)
        listening = listen(*arguments.address)
        # With port 0 the system chooses the port, and that one is announced.
        bound = listening.getsockname()[1]
        host, port = arguments.advertise_address or arguments.address
        if arguments.metrics_address:
            serve_metrics(arguments.metrics_address, ready=partial(_require_leader, client))
        logger.info("serving Kubernetes' API on port %d", bound)
        async with AsyncExitStack() as ending, asyncio.TaskGroup() as group:
            ending.push_async_callback(router.workers.close)
            renewal = CertificateRenewal(arguments.client_config, client, on_change=server.use)
            group.create_task(renewal.run(), name="certificate")
            group.create_task(follow_page_certificate(client, server.use_for_page), name="page")
            group.create_task(router.aggregator.run(), name="aggregator")
            group.create_task(server.run(listening), name="server")
            address = format_address(host, port or bound)
            group.create_task(_announce(client, address, router.watchers), name="announcements")


async def _require_leader(client: Client) -> None:
    if not await has_leader(client):
        raise UnavailableError("the apiservers have no leader")


async def _announce(client: Client, address: str, watchers: EndpointWatchers) -> NoReturn:
    """Keep this gateway in the endpoints of the Service `kubernetes`, until cancelled."""
    last_failure = ""
    try:
        while True:
            try:
                await client.announce_gateway(address, proxied=watchers.namespaces, timeout=_TIMEOUT_SECONDS)
                last_failure = ""
            except H9sError as error:
                if error.reason != last_failure:
                    logger.warning("cannot announce this gateway, trying again: %s", error.message)
                last_failure = error.reason
            await asyncio.sleep(until_beat(ANNOUNCE_SECONDS, now=client.clock.wall()))
    finally:
        try:
            await client.announce_gateway(address, stopping=True, timeout=_STOP_SECONDS)
        except H9sError as error:
            logger.info("cannot tell the leader that this gateway stops: %s", error.message)


if __name__ == "__main__":
    main()
