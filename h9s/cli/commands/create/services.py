"""`howbectl create service` and `create ingress`."""

from __future__ import annotations

from collections.abc import Sequence

import click

from h9s._pb import networking_pb2, services_pb2
from h9s.api.kinds import ApiObject
from h9s.cli.commands.create.common import creates
from h9s.cli.options import command, group
from h9s.cli.resources.labels import parse_labels
from h9s.cli.resources.services import port_number, target_port
from h9s.errors import UsageError

_tcp_option = click.option(
    "--tcp",
    "ports",
    multiple=True,
    metavar="PORT[:TARGET],...",
    callback=lambda _ctx, _param, given: tuple(pair for text in given for pair in text.split(",")),
    help="The port of the Service and the target port of the pods; may be repeated.",
)


@group("service")
def service_command() -> None:
    """Create a Service."""


def _new_service(name: str, kind: str, ports: Sequence[str]) -> services_pb2.Service:
    """Make a Service for the pods with the label app=NAME."""
    service = services_pb2.Service()
    service.metadata.labels["app"] = name
    service.spec.type = kind
    service.spec.selector["app"] = name
    for text in ports:
        port, _, target = text.partition(":")
        service.spec.ports.add(
            name=text.replace(":", "-"),
            port=port_number(port),
            protocol="TCP",
            target_port=target_port(target or port),
        )
    return service


@service_command.command("clusterip")
@click.argument("name")
@_tcp_option
@click.option(
    "--clusterip", "cluster_ip", default="", help="The cluster IP address, or None for a headless Service."
)
@creates
def _cluster_ip(name: str, ports: tuple[str, ...], cluster_ip: str) -> ApiObject:
    """Create a Service with an address inside the cluster.

    It selects the pods with the label app=NAME.
    """
    if not ports and cluster_ip != "None":
        raise UsageError("specify a port with --tcp")
    service = _new_service(name, "ClusterIP", ports)
    service.spec.cluster_ip = cluster_ip
    return service


@service_command.command("nodeport")
@click.argument("name")
@_tcp_option
@click.option(
    "--node-port", type=click.IntRange(1, 65535), help="The port on the nodes; default: any free port."
)
@creates
def _node_port(name: str, ports: tuple[str, ...], node_port: int | None) -> ApiObject:
    """Create a Service with a port on every node.

    It selects the pods with the label app=NAME.
    """
    if not ports:
        raise UsageError("specify a port with --tcp")
    if node_port and len(ports) > 1:
        raise UsageError("--node-port can be used with only one port")
    service = _new_service(name, "NodePort", ports)
    service.spec.ports[0].node_port = node_port or 0
    return service


@service_command.command("loadbalancer")
@click.argument("name")
@_tcp_option
@creates
def _load_balancer(name: str, ports: tuple[str, ...]) -> ApiObject:
    """Create a Service with an address outside the cluster.

    It selects the pods with the label app=NAME.
    """
    if not ports:
        raise UsageError("specify a port with --tcp")
    return _new_service(name, "LoadBalancer", ports)


@service_command.command("externalname")
@click.argument("name")
@click.option("--external-name", required=True, metavar="NAME", help="The external name.")
@_tcp_option
@creates
def _external_name(name: str, external_name: str, ports: tuple[str, ...]) -> ApiObject:
    """Create a Service that is an alias for an external name."""
    service = _new_service(name, "ExternalName", ports)
    service.spec.external_name = external_name
    return service


@command("ingress")
@click.argument("name")
@click.option(
    "--rule",
    "rules",
    multiple=True,
    metavar="HOST/PATH=SERVICE:PORT[,tls[=SECRET]]",
    help="A rule that routes a host and path to a Service. A path that ends in * is a prefix. May be "
    "repeated.",
)
@click.option(
    "--default-backend", default="", metavar="SERVICE:PORT", help="The backend for all other requests."
)
@click.option("--class", "class_name", default="", help="The ingress class.")
@click.option(
    "--annotation",
    "annotations",
    multiple=True,
    metavar="KEY=VALUE",
    help="An annotation to set on the Ingress; may be repeated.",
)
@creates
def ingress_command(
    rules: tuple[str, ...], default_backend: str, class_name: str, annotations: tuple[str, ...]
) -> ApiObject:
    """Create an Ingress.

    \b
    howbectl create ingress web --rule="example.com/*=web:80,tls=cert"
    howbectl create ingress all --default-backend=web:http
    """
    if not rules and not default_backend:
        raise UsageError("specify where to route requests with --rule or --default-backend")
    ingress = networking_pb2.Ingress()
    ingress.metadata.annotations.update(parse_labels(annotations))
    if class_name:
        ingress.spec.ingress_class_name = class_name
    if default_backend:
        ingress.spec.default_backend.service.CopyFrom(_backend(default_backend))
    for text in rules:
        add_rule(ingress.spec, text)
    return ingress


def add_rule(spec: networking_pb2.IngressSpec, text: str) -> None:
    """Add a `--rule`. Rules for the same host, and hosts with the same secret, are combined. Raises
    UsageError."""
    rule, comma, tls = text.partition(",")
    where, equals, backend = rule.partition("=")
    host, slash, path = where.partition("/")
    has_unknown_option = comma and tls.partition("=")[0] != "tls"
    if not equals or not slash or has_unknown_option:
        raise UsageError(f"--rule={text}: use HOST/PATH=SERVICE:PORT[,tls[=SECRET]]")
    of_host = next((each for each in spec.rules if each.host == host), None)
    if of_host is None:
        of_host = spec.rules.add(host=host)
    of_host.http.paths.add(
        path=f"/{path.removesuffix('*')}",
        path_type="Prefix" if path.endswith("*") else "Exact",
        backend=networking_pb2.IngressBackend(service=_backend(backend)),
    )
    if comma:
        secret = tls.partition("=")[2]
        of_secret = next((each for each in spec.tls if each.secret_name == secret), None)
        if of_secret is None:
            of_secret = spec.tls.add(secret_name=secret)
        if host and host not in of_secret.hosts:
            of_secret.hosts.append(host)


def _backend(text: str) -> networking_pb2.IngressServiceBackend:
    name, colon, port = text.partition(":")
    if not (name and colon and port):
        raise UsageError(f"{text!r}: write SERVICE:PORT")
    backend = networking_pb2.IngressServiceBackend(name=name)
    if port.isdecimal():
        backend.port.number = port_number(port)
    else:
        backend.port.name = port
    return backend
