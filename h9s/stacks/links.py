"""Where a stack can be reached from outside the cluster. Pure.

Each URL is put together here from `http` or `https`, a checked host and an encoded path. So nothing in a
Compose file can make it a link of another kind.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import NamedTuple
from urllib.parse import quote

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s.api.backups.backups import COPY_OF
from h9s.api.ingress.ingress_ports import PORTS_ANNOTATION, WEB_PORTS
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_labels import PROXIED_URLS, ROUTING_LABEL
from h9s.compose.conversion.traefik.labels import is_enabled, labels_of, named
from h9s.compose.conversion.traefik.middlewares import items
from h9s.compose.conversion.traefik.proxy import Proxy, has_tls
from h9s.compose.conversion.traefik.rules import parse_rule
from h9s.stacks.members import Workload, service_of
from h9s.stacks.ports import published_ports
from h9s.syntax.names import dns_subdomain_problem

_SECURE_PORTS = (443, 8443)


class Link(NamedTuple):
    """`url` is empty if a browser cannot open it, as for a UDP port or a wildcard host."""

    service: str
    text: str
    url: str


def links_of(members: Sequence[ApiObject], pods: Sequence[Pod], nodes: Sequence[Node]) -> list[Link]:
    """Return the hosts of a stack, and then its ports. `pods` are its own."""
    hosts: list[Link] = []
    ports: list[Link] = []
    for each in members:
        machine = next((it.status.host_ip for it in pods if service_of(it) == service_of(each)), "")
        if isinstance(each, Ingress):
            hosts += _of_ingress(each, nodes)
        elif isinstance(each, Service):
            hosts += _of_proxied_urls(each)
            ports += _of_service(each, machine)
        elif isinstance(each, Workload):
            hosts += _of_labels(each)
            ports += _of_host_ports(each, machine)
    # A route for HTTP usually redirects to the same one for HTTPS.
    secure = {each.text for each in hosts if each.url.startswith("https:")}
    hosts = [each for each in hosts if each.url.startswith("https:") or each.text not in secure]
    return list(dict.fromkeys([*hosts, *ports]))


def _url(host: str, port: int, path: str = "/", *, is_secure: bool) -> str:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        if dns_subdomain_problem(host):
            return ""
    else:
        if address.version != 4 or address.is_unspecified:
            return ""
    place = host if port == WEB_PORTS[is_secure] else f"{host}:{port}"
    return f"{'https' if is_secure else 'http'}://{place}/{quote(path.lstrip('/'))}"


def _of_ingress(ingress: Ingress, nodes: Sequence[Node]) -> Iterator[Link]:
    announced = (each.metadata.annotations.get(PORTS_ANNOTATION, "").split(",") for each in nodes)
    pairs = (each for each in announced if len(each) == 2 and all(it.isdecimal() for it in each))
    ports = [*map(int, next(pairs, ()))] or WEB_PORTS
    address = next((each.ip for each in ingress.status.load_balancer.ingress), "")
    for rule in ingress.spec.rules:
        is_secure = any(fnmatchcase(rule.host, it) for each in ingress.spec.tls for it in each.hosts or "*")
        host = rule.host or address
        for each in rule.http.paths:
            url = _url(host, ports[is_secure], each.path, is_secure=is_secure)
            yield Link(each.backend.service.name, f"{host or '*'}{each.path.rstrip('/')}", url)


def _of_labels(workload: Workload) -> Iterator[Link]:
    """The routers of a service that leaves its labels to Traefik, which is assumed at ports 80 and 443."""
    parts = (workload.spec.template.metadata, workload.metadata)
    labels = labels_of({"labels": {k: v for it in parts for k, v in {**it.labels, **it.annotations}.items()}})
    if ROUTING_LABEL not in workload.metadata.labels or not is_enabled(labels):
        return
    for options in named(labels, "routers").values():
        entry_points = map(Proxy().entry_point, items(options.get("entrypoints", "").lower()))
        is_secure = has_tls(options) or any(each.has_tls for each in entry_points)
        # Traefik reports a malformed rule itself, and serves nothing for it.
        with suppress(ValueError):
            for match in (each for each in parse_rule(options.get("rule", "")) if each.host):
                url = _url(match.host, WEB_PORTS[is_secure], match.path, is_secure=is_secure)
                yield Link(service_of(workload), match.host + match.path.rstrip("/"), url)


def _of_proxied_urls(service: Service) -> Iterator[Link]:
    """The hosts of `x-h9s-host` that Traefik serves. It sends no requests to a restored copy."""
    annotations = service.metadata.annotations
    if COPY_OF in annotations:
        return
    for text in filter(None, annotations.get(PROXIED_URLS, "").split(",")):
        scheme, _, location = text.partition("://")
        host, _, path = location.partition("/")
        is_secure = scheme == "https"
        yield Link(service_of(service), location, _url(host, WEB_PORTS[is_secure], path, is_secure=is_secure))


def _of_service(service: Service, machine: str) -> Iterator[Link]:
    spec = service.spec
    host = next(iter([*spec.external_ips, *(it.ip for it in service.status.load_balancer.ingress)]), machine)
    for text, port in zip(published_ports(service), spec.ports, strict=False):
        number = port.node_port if spec.type == "NodePort" else port.port
        is_secure = port.target_port.int_value in _SECURE_PORTS
        yield Link(service_of(service), text, _url(host, number, is_secure=is_secure) * text.endswith("tcp"))


def _of_host_ports(workload: Workload, machine: str) -> Iterator[Link]:
    for port in (it for each in workload.spec.template.spec.containers for it in each.ports if it.host_port):
        protocol = (port.protocol or "TCP").lower()
        text = f"{port.host_ip}:{port.host_port}->{port.container_port}/{protocol}".removeprefix(":")
        url = _url(port.host_ip or machine, port.host_port, is_secure=port.container_port in _SECURE_PORTS)
        is_reachable = protocol == "tcp" and not port.host_ip.startswith("127.")
        yield Link(service_of(workload), text, url if is_reachable else "")
