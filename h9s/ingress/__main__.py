"""`howbe-ingress`: the ingress controller; it configures an HAProxy on its machine for the cluster's
Ingresses."""

from __future__ import annotations

import asyncio
import logging
import os
import pwd
import shutil
import socket
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import click

from h9s import __version__, pki
from h9s._pb import core_pb2, meta_pb2
from h9s.api.ingress.ingress_classes import DEFAULT_CLASS, NODE_CLASSES_PREFIX
from h9s.api.ingress.ingress_ports import FREE_THE_PORTS, NO_PORTS, PORTS_ANNOTATION, taken_by_proxy
from h9s.client import Client
from h9s.client.access.certificate_renewal import CertificateRenewal
from h9s.client.daemons.configuration import default_client_config, default_data_dir, load_checked
from h9s.client.events import EventRecorder
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.errors import H9sError, UsageError
from h9s.files.durable import write_private
from h9s.ingress.access_log import PIPE_VARIABLE, AccessLog
from h9s.ingress.acme.authority import Connect
from h9s.ingress.acme.issuer import Issuer
from h9s.ingress.acme.settings import AcmeSettings, acme_options, given_settings
from h9s.ingress.change_tracker import ChangeTracker
from h9s.ingress.controller import COMPONENT, Controller
from h9s.ingress.haproxy import Haproxy, has_configuration
from h9s.ingress.haproxy_config import ListenOptions
from h9s.ingress.haproxy_watch import watch_haproxy
from h9s.ingress.lost_nodes import LostNodes
from h9s.ingress.password_server import DIRECTORY_VARIABLE, PasswordServer
from h9s.ingress.ports import check_ports
from h9s.ingress.settings import IngressSettings, request_options
from h9s.ingress.status import StatusSyncer
from h9s.monitoring.metrics import serve_metrics
from h9s.network.open_connections import abort_connections
from h9s.programs.daemon import Daemon, DaemonCommand
from h9s.programs.hangs.pulse import SUPERVISION
from h9s.programs.journal import with_priority

_DEFAULT_CERTIFICATE_NAME = "ingress.invalid"
#: The user for HAProxy's workers if it is started as root; its package creates this user.
_USER = "haproxy"


@dataclass(frozen=True)
class Arguments:
    """The command line."""

    client_config: Path
    node_name: str
    address: tuple[str, ...]
    bind: tuple[str, ...]
    http_port: int
    https_port: int
    ingress_class: tuple[str, ...]
    haproxy: str
    data_dir: Path
    metrics_address: str
    access_log: bool
    acme: AcmeSettings
    requests: IngressSettings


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
    default=lambda: socket.gethostname().lower(),
    help="The name of the node. Default: the machine's host name.",
)
@click.option(
    "--address",
    multiple=True,
    help="An address of this machine to publish in the status of Ingresses; may be repeated. Default: the "
    "node's addresses.",
)
@click.option(
    "--bind",
    multiple=True,
    help="An address to listen on; may be repeated. Default: all IPv4 and IPv6 addresses.",
)
@click.option(
    "--http-port",
    type=click.IntRange(0, 65535),
    default=80,
    show_default=True,
    help="The port for HTTP, or 0 for none.",
)
@click.option(
    "--https-port",
    type=click.IntRange(0, 65535),
    default=443,
    show_default=True,
    help="The port for HTTPS, or 0 for none.",
)
@click.option(
    "--ingress-class",
    multiple=True,
    default=(DEFAULT_CLASS,),
    show_default=True,
    help="An ingress class to serve even if no such IngressClass exists; may be repeated.",
)
@click.option("--haproxy", default="haproxy", show_default=True, help="The path to the HAProxy executable.")
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path, file_okay=False),
    default=lambda: default_data_dir("ingress"),
    help="The directory that stores the latest configuration, including certificates.",
)
@click.option(
    "--access-log/--no-access-log",
    default=True,
    show_default=True,
    help="Whether requests are logged to access.log in the data directory.",
)
@click.option("--metrics-address", default="", help="The address to serve /metrics on, as HOST:PORT.")
@request_options
@acme_options
def main(acme_email: str | None, acme_server: str | None, acme_ca_file: str | None, **options: Any) -> Daemon:
    """Forward HTTP requests to services."""
    try:
        requests = IngressSettings((), options.pop("trusted_proxies"), options.pop("max_header_size") or "")
        acme = given_settings(acme_email, acme_server, acme_ca_file)
        arguments = Arguments(acme=acme, requests=requests, **options)
        connect = _authority(arguments)
        config = load_checked(arguments.client_config)
        program = _find(arguments.haproxy)
    except H9sError as error:
        raise click.ClickException(error.message) from error
    return Daemon(COMPONENT, partial(_serve, arguments, config, program, connect))


async def _serve(arguments: Arguments, config: ClientConfig, program: str, connect: Connect | None) -> None:
    if arguments.metrics_address:
        serve_metrics(arguments.metrics_address)
    default_certificate = await asyncio.to_thread(_default_certificate, arguments.data_dir)
    listen = ListenOptions(
        http_port=arguments.http_port,
        https_port=arguments.https_port,
        # An empty host means all addresses.
        hosts=arguments.bind or ("",),
        user=_user(),
        trusted_proxies=arguments.requests.trusted_ranges(),
        header_bytes=arguments.requests.header_bytes(),
    )
    try:
        passwords = PasswordServer(arguments.data_dir / "passwords")
    except OSError as error:
        raise UsageError(f"cannot use the data directory {arguments.data_dir}: {error}") from error
    descriptors = {DIRECTORY_VARIABLE: passwords.descriptor}
    access_log = AccessLog(arguments.data_dir) if arguments.access_log else None
    if access_log is not None:
        descriptors[PIPE_VARIABLE] = access_log.descriptor
    haproxy = Haproxy(
        arguments.data_dir, program=program, descriptors=descriptors, check_ports=partial(check_ports, listen)
    )
    async with Client(config, clock=SystemClock(), rng=system_random(), name=COMPONENT) as client:
        tracker = ChangeTracker(client)
        recorder = EventRecorder(client, COMPONENT, host=arguments.node_name)
        reporter = client.proxies.reporter(f"{COMPONENT}/{arguments.node_name}")
        controller = Controller(
            client,
            tracker,
            haproxy,
            listen=listen,
            class_names=arguments.ingress_class,
            node_name=arguments.node_name,
            default_certificate=default_certificate,
            recorder=recorder,
            on_applied=reporter.applied,
            gets_certificates=connect is not None,
        )
        lost_nodes = LostNodes(
            arguments.node_name, haproxy.describe_requests, controller.hosts_in_service, abort_connections
        )
        tracker.nodes.add_handler(lost_nodes.node_changed)
        haproxy.on_restart = controller.handle_restart
        haproxy.on_problem = reporter.set_problem
        node = core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=arguments.node_name))
        haproxy.on_warning = partial(recorder.record, node, "Warning", "IngressPortTaken")
        ports = [port for port in (listen.http_port, listen.https_port) if port]
        haproxy.why_not_listen = partial(_why_not_listen, ports, tracker, arguments.data_dir)
        classes = sorted({*arguments.ingress_class} - {DEFAULT_CLASS})
        status = StatusSyncer(
            client,
            tracker,
            controller,
            node_name=arguments.node_name,
            addresses=arguments.address,
            # These annotations of the Node say which further classes it serves, and on which ports.
            announced=lambda: {
                f"{NODE_CLASSES_PREFIX}{listen.http_port or listen.https_port}": classes,
                PORTS_ANNOTATION: [NO_PORTS] if haproxy.why_not_listen() else list(map(str, ports)),
            },
        )
        # The outer group ends last, because HAProxy needs the password server and the access log while it
        # finishes its requests.
        async with asyncio.TaskGroup() as outer, asyncio.TaskGroup() as group:
            renewal = CertificateRenewal(arguments.client_config, client)
            group.create_task(renewal.run(), name="certificate")
            outer.create_task(passwords.run(), name="passwords")
            if access_log is not None:
                tracker.on_endpoints(access_log.note_pods)
                outer.create_task(access_log.run(), name="access log")
            group.create_task(haproxy.run(), name="haproxy")
            supervision = SUPERVISION.get()
            records = supervision.records if supervision is not None else None
            group.create_task(watch_haproxy(haproxy, records=records, clock=client.clock), name="hangs")
            await haproxy.start_with_last()
            group.create_task(tracker.run(), name="informers")
            group.create_task(controller.run(), name="controller")
            group.create_task(lost_nodes.run(), name="lost nodes")
            group.create_task(status.run(), name="status")
            group.create_task(recorder.run(), name="events")
            group.create_task(reporter.run(), name="reports")
            if connect is not None:
                # This is imported late, like the authority's libraries.
                from h9s.ingress.acme.dns01.zone_client import ZoneClient

                issuer = Issuer(
                    client,
                    tracker,
                    settings=arguments.acme,
                    connect=connect,
                    open_zones=ZoneClient,
                    class_names=arguments.ingress_class,
                    node_name=arguments.node_name,
                    recorder=recorder,
                )
                group.create_task(issuer.run(), name="acme")


def _why_not_listen(ports: list[int], tracker: ChangeTracker, data_dir: Path) -> str:
    """Return why HAProxy must leave the ports to a Service, or "".

    Ports stay with their first owner, so a Service cannot stop a howbe-ingress that has served before.
    """
    if has_configuration(data_dir):
        return ""
    taken = taken_by_proxy(ports, tracker.services.items(), tracker.network)
    return f"{taken}, so no Ingress is served here: {FREE_THE_PORTS}" if taken else ""


def _authority(arguments: Arguments) -> Connect | None:
    """Return the function that connects to the ACME authority, or None without ACME. Raises UsageError."""
    settings = arguments.acme
    settings.check()
    if not settings.email:
        return None
    if not arguments.http_port:
        raise UsageError("--acme-email needs an --http-port: the authority validates hosts by HTTP")
    try:
        settings.tls_context()
    except UsageError as error:
        if not has_configuration(arguments.data_dir):
            raise
        # An unreadable --acme-ca-file must not stop sites that were served before. Each order reads the file
        # again, and reports the error.
        click.echo(with_priority(f"Warning: {error.message}", logging.WARNING), err=True)
    # This is imported late, so that a howbe-ingress without ACME spends no memory on its libraries.
    from h9s.ingress.acme.acme_client import connect

    return partial(connect, settings, SystemClock())


def _find(program: str) -> str:
    # Debian installs it into a directory that is only in root's PATH.
    path = os.pathsep.join([os.environ.get("PATH", ""), "/usr/sbin"])
    found = shutil.which(program, path=path)
    if found is None:
        raise UsageError(
            f"{program} was not found: install HAProxy 2.6 or later (Debian: apt install haproxy)"
        )
    return found


def _user() -> str:
    """Return the user that HAProxy's workers switch to, or "" if they keep that of this process."""
    if os.geteuid() != 0:
        return ""
    return _USER if any(one.pw_name == _USER for one in pwd.getpwall()) else ""


def _default_certificate(data_dir: Path) -> bytes:
    """Return a self-made certificate for names without one in any Ingress."""
    file = data_dir / "fallback.pem"
    try:
        data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
        if not file.exists():
            made = pki.issue(
                pki.create_ca(_DEFAULT_CERTIFICATE_NAME),
                common_name=_DEFAULT_CERTIFICATE_NAME,
                organization=_DEFAULT_CERTIFICATE_NAME,
                dns_names=[_DEFAULT_CERTIFICATE_NAME],
                server=True,
            )
            write_private(file, made.certificate + made.key)
        return file.read_bytes()
    except OSError as error:
        raise UsageError(f"cannot use the data directory {data_dir}: {error}") from error


if __name__ == "__main__":
    main()
