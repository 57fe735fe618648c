"""`howbe-proxy`: forwards a cluster's Services to their endpoints on one machine, as kube-proxy does.

One process serves all nodes of its cluster on the machine. Its rules in the kernel stay when it ends;
`--cleanup` removes them.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import click

from h9s import __version__
from h9s._pb import network_pb2, services_pb2
from h9s.client import Client
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.access.kubeconfig import GATEWAY_OFFSET
from h9s.client.caches.shared_informers import CheckpointFile
from h9s.client.cluster.gateways import GatewayWatch
from h9s.client.daemons.configuration import (
    cluster_label,
    default_client_config,
    default_data_dir,
    load_checked,
)
from h9s.client.events import EventRecorder
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.errors import H9sError, UsageError
from h9s.monitoring.metrics import serve_metrics
from h9s.network.links import LinkError
from h9s.network.local_address import remove_local
from h9s.network.nftables import NftablesError
from h9s.programs.daemon import Daemon, DaemonCommand, raise_file_limit
from h9s.proxy.backend import Backend
from h9s.proxy.dns.cluster_dns import ClusterDns
from h9s.proxy.local_api import LocalApi
from h9s.proxy.local_ports import LocalPortFilter
from h9s.proxy.modes import MODES, open_backend
from h9s.proxy.nftables.backend import clean_up, table_name
from h9s.proxy.policy.enforcement import PolicyEnforcement, policy_table_name, remove_table
from h9s.proxy.proxy import Proxy
from h9s.proxy.service_rules import FrontendKey, Machine, ServiceKey

logger = logging.getLogger(__name__)

COMPONENT = "howbe-proxy"


@dataclass(frozen=True)
class Arguments:
    """The command line."""

    client_config: Path
    node_name: tuple[str, ...]
    mode: str
    data_dir: Path
    metrics_address: str
    cluster_label: str
    dns: bool
    local_api_port: int | None
    cleanup: bool


@click.command(cls=DaemonCommand)
@click.version_option(__version__)
@click.option(
    "--client-config",
    type=click.Path(path_type=Path, dir_okay=False),
    default=default_client_config,
    help="The client configuration file. Default: that of this machine's howbelet.",
)
@click.option(
    "--node-name",
    multiple=True,
    help="A node on this machine; repeat it for each. Default: the machine's name.",
)
@click.option(
    "--mode",
    type=click.Choice(MODES),
    default="auto",
    show_default=True,
    help="How to forward traffic. auto uses nftables if it works and Services do not have loopback "
    "addresses.",
)
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path, file_okay=False),
    default=lambda: default_data_dir("proxy"),
    help="The directory for checkpoints, which let the proxy start while the control plane is unavailable.",
)
@click.option("--metrics-address", default="", help="The address to serve /metrics on, as HOST:PORT.")
@click.option(
    "--cluster-label",
    default="",
    help="An ID that distinguishes this cluster from others on this machine. Default: derived from the "
    "cluster's CA.",
)
@click.option(
    "--dns/--no-dns",
    default=True,
    show_default=True,
    help="Whether to serve the cluster's DNS.",
)
@click.option(
    "--local-api-port",
    type=click.IntRange(1, 65535),
    help="A port on 127.0.0.1 that forwards to all gateways, for kubectl. Default: none.",
)
@click.option("--cleanup", is_flag=True, help="Remove the proxy's rules from the kernel, and exit.")
def main(**options: Any) -> Daemon | None:
    """Forward traffic for Services to their endpoints."""
    arguments = Arguments(**options)
    try:
        config = load_checked(arguments.client_config)
        if arguments.cleanup:
            _clean_up(_label(config, arguments), arguments.data_dir)
            return None
    except H9sError as error:
        raise click.ClickException(error.message) from error
    return Daemon(COMPONENT, partial(_serve, arguments, config))


async def _serve(arguments: Arguments, config: ClientConfig) -> None:
    label = _label(config, arguments)
    nodes = arguments.node_name or (socket.gethostname().lower(),)
    clock = SystemClock()
    rng = system_random()
    raise_file_limit()
    with _exclusive(label):
        if arguments.metrics_address:
            serve_metrics(arguments.metrics_address)

        # The backend's mode is known only when the proxy has opened it. The enforcement of policies waits for
        # it.
        mode: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        dns = ClusterDns(nodes=nodes, clock=clock, rng=rng)

        async def open_for(machine: Machine) -> Backend:
            backend = await open_backend(
                arguments.mode, machine, table=table_name(label), clock=clock, rng=rng, warn=report_clients
            )
            mode.set_result(backend.mode)
            if backend.mode != "nftables":
                dns.bypass_cluster_ips()
                # Userspace mode needs no LocalPortFilter, because the kernel does not let this process take a
                # port that is in use.
                return backend
            # No Service may take the ports of the apiservers and gateways.
            reserved = {int(server.rpartition(":")[2]) for server in config.servers}
            reserved |= {port + GATEWAY_OFFSET for port in reserved}
            return LocalPortFilter(backend, reserved=reserved, on_conflict=report_conflict)

        def report_conflict(service: ServiceKey, key: FrontendKey) -> None:
            where = f"port {key.port}/{key.protocol} of {key.address}"
            logger.warning("%s is in use on this machine: not forwarded to service %s/%s", where, *service)
            report(service, "PortInUse", f"{where} is in use by a program of the machine")

        def report_clients(service: ServiceKey, message: str) -> None:
            report(service, "ClientAddressNotKept", message)

        def report(service: ServiceKey, reason: str, message: str) -> None:
            if (about := proxy.informers.of(services_pb2.Service).get(*service)) is not None:
                recorder.record(about, "Warning", reason, f"{message} ({', '.join(nodes)})")

        async with Client(config, clock=clock, rng=rng, name=COMPONENT) as client:
            proxy = Proxy(
                client,
                name=f"{COMPONENT}/{','.join(nodes)}",
                nodes=nodes,
                open_backend=open_for,
                checkpoint=CheckpointFile(arguments.data_dir / "objects"),
                clock=clock,
            )
            policies = PolicyEnforcement(
                client,
                nodes=nodes,
                table=policy_table_name(label),
                checkpoint=CheckpointFile(arguments.data_dir / "policies"),
                clock=clock,
            )
            recorder = EventRecorder(client, COMPONENT, host=",".join(nodes))
            async with asyncio.TaskGroup() as group:
                # After a change, `_label` is called only for its side effect: it records the current CAs with
                # the label.
                renewal = CertificateRenewal(
                    arguments.client_config, client, on_change=partial(_label, arguments=arguments)
                )
                group.create_task(renewal.run(), name="certificate")
                group.create_task(recorder.run(), name="events")
                if arguments.dns:
                    group.create_task(dns.follow(proxy.informers, proxy.ready), name="names")
                    group.create_task(dns.follow_pods(policies.informers, policies.ready), name="askers")
                if arguments.local_api_port:
                    local_api = LocalApi(arguments.local_api_port, rng=rng)
                    gateways = GatewayWatch(client, on_change=local_api.set_gateways)
                    group.create_task(gateways.run(), name="gateways")
                    group.create_task(local_api.run(), name="local-api")
                group.create_task(policies.run(mode), name="policies")
                group.create_task(proxy.run(), name="proxy")


def _label(config: ClientConfig, arguments: Arguments) -> str:
    """Return the id that tells this cluster from others on the machine. It is part of the names of the
    proxy's tables and of its lock."""
    return cluster_label(arguments.cluster_label, ca=config.ca, data_dir=arguments.data_dir)


def _clean_up(label: str, data_dir: Path) -> None:
    """Remove the proxy's tables, routes and DNS address from this machine. Raises UsageError."""
    if os.geteuid() != 0:
        # Only root can have made rules.
        return
    with _exclusive(label):
        try:
            clean_up(table_name(label))
            remove_table(policy_table_name(label))
            for obj in CheckpointFile(data_dir / "objects").load() or ():
                if isinstance(obj, network_pb2.ClusterNetwork):
                    remove_local(obj.spec.dns_address)
        except (NftablesError, LinkError) as error:
            raise UsageError(error.message) from error
        except OSError as error:
            raise UsageError(f"not everything could be removed: {error}") from error


@contextmanager
def _exclusive(label: str) -> Iterator[None]:
    """Prevent a second proxy of the same cluster in this network namespace.

    Raises UsageError if there is one.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as lock:
        try:
            # A name that begins with a zero byte is no file, and the kernel frees it when the process ends.
            lock.bind(f"\0{COMPONENT}-{label}")
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            raise UsageError("a howbe-proxy of this cluster is already running on this machine") from None
        yield


if __name__ == "__main__":
    main()
