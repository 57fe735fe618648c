"""Where a stack can be reached from outside the cluster. Pure.

1. Each path of an Ingress is a link. So is each host that Traefik serves, whether a service names it in the
   labels of a router or in `x-h9s-host`.
2. If a host and path have a link with HTTPS, their other links are left out. A route for HTTP usually
   redirects to the same one for HTTPS.
3. Each published port and each host port is a link. It uses HTTPS if the container's port is 443 or 8443.
4. A link that a browser cannot open has a text, but no URL.

Each URL is put together here from `http` or `https`, a checked host and an encoded path. So nothing in a
Compose file can make it a link of another kind.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import NamedTuple
from urllib.parse import quote

from h9s._pb.core_pb2 import ContainerPort, Node, Pod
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
from h9s.stacks.ports import outside_port, port_text, published_ports
from h9s.syntax.names import dns_subdomain_problem

#: The ports at which a container is assumed to speak HTTPS.
_SECURE_PORTS = (443, 8443)


class Link(NamedTuple):
    """One way to reach a service from outside the cluster."""

    service: str
    text: str
    #: It is empty if a browser cannot open the link, as for a UDP port or a wildcard host.
    url: str


@dataclass(frozen=True)
class _WebPorts:
    """The ports at which a proxy listens."""

    http: int
    https: int

    def choose(self, *, is_secure: bool) -> int:
        return self.https if is_secure else self.http


_STANDARD_PORTS = _WebPorts(*WEB_PORTS)


def links_of(members: Sequence[ApiObject], pods: Sequence[Pod], nodes: Sequence[Node]) -> list[Link]:
    """Return the hosts of a stack and then its ports, each of them once. `pods` are the stack's own."""
    hosts: list[Link] = []
    ports: list[Link] = []
    for member in members:
        if isinstance(member, Ingress):
            hosts += _ingress_links(member, nodes)
        elif isinstance(member, Service):
            hosts += _proxied_host_links(member)
            ports += _published_port_links(member, _machine_address(member, pods))
        elif isinstance(member, Workload):
            hosts += _router_links(member)
            ports += _host_port_links(member, _machine_address(member, pods))
    links = _preferring_https(hosts) + ports
    return list(dict.fromkeys(links))


def _preferring_https(links: Sequence[Link]) -> list[Link]:
    secure_texts = {link.text for link in links if link.url.startswith("https:")}
    return [link for link in links if link.url.startswith("https:") or link.text not in secure_texts]


def _machine_address(member: ApiObject, pods: Sequence[Pod]) -> str:
    """Return the address of the machine that has the first pod of the member's service, or ""."""
    for pod in pods:
        if service_of(pod) == service_of(member):
            return pod.status.host_ip
    return ""


# -- hosts


def _ingress_links(ingress: Ingress, nodes: Sequence[Node]) -> Iterator[Link]:
    ports = _ports_of_ingress(nodes)
    addresses = ingress.status.load_balancer.ingress
    address = addresses[0].ip if addresses else ""
    for rule in ingress.spec.rules:
        is_secure = _has_tls_for(ingress, rule.host)
        # A rule without a host serves every request to the address of the Ingress.
        host = rule.host or address
        for route in rule.http.paths:
            text = (host or "*") + route.path.rstrip("/")
            url = _url(host, ports.choose(is_secure=is_secure), route.path, is_secure=is_secure)
            yield Link(route.backend.service.name, text, url)


def _ports_of_ingress(nodes: Sequence[Node]) -> _WebPorts:
    """Return the ports of howbe-ingress as the first node announces them, or else the standard ones."""
    for node in nodes:
        http, _, https = node.metadata.annotations.get(PORTS_ANNOTATION, "").partition(",")
        if http.isdecimal() and https.isdecimal():
            return _WebPorts(int(http), int(https))
    return _STANDARD_PORTS


def _has_tls_for(ingress: Ingress, host: str) -> bool:
    for tls in ingress.spec.tls:
        # An entry without hosts is for all of them.
        if not tls.hosts or any(fnmatchcase(host, pattern) for pattern in tls.hosts):
            return True
    return False


def _proxied_host_links(service: Service) -> Iterator[Link]:
    """Yield the hosts of `x-h9s-host` that Traefik serves. It sends no requests to a restored copy."""
    annotations = service.metadata.annotations
    if COPY_OF in annotations:
        return
    for proxied_url in annotations.get(PROXIED_URLS, "").split(","):
        if not proxied_url:
            continue
        scheme, _, location = proxied_url.partition("://")
        host, _, path = location.partition("/")
        is_secure = scheme == "https"
        port = _STANDARD_PORTS.choose(is_secure=is_secure)
        yield Link(service_of(service), location, _url(host, port, path, is_secure=is_secure))


def _router_links(workload: Workload) -> Iterator[Link]:
    """Yield the hosts of a service that leaves its labels to Traefik, which is assumed at 80 and 443."""
    labels = _traefik_labels(workload)
    if ROUTING_LABEL not in workload.metadata.labels or not is_enabled(labels):
        return
    for router in named(labels, "routers").values():
        is_secure = _is_secure_router(router)
        port = _STANDARD_PORTS.choose(is_secure=is_secure)
        try:
            matches = parse_rule(router.get("rule", ""))
        except ValueError:
            # Traefik reports a malformed rule itself, and serves nothing for it.
            continue
        for match in matches:
            if match.host:
                url = _url(match.host, port, match.path, is_secure=is_secure)
                yield Link(service_of(workload), match.host + match.path.rstrip("/"), url)


def _traefik_labels(workload: Workload) -> dict[str, str]:
    """Return the Traefik labels, which a deploy spreads over the labels and annotations of the workload and
    of its template."""
    compose_labels: dict[str, str] = {}
    for metadata in (workload.spec.template.metadata, workload.metadata):
        compose_labels.update(metadata.labels)
        compose_labels.update(metadata.annotations)
    return labels_of({"labels": compose_labels})


def _is_secure_router(router: Mapping[str, str]) -> bool:
    if has_tls(router):
        return True
    entry_points = items(router.get("entrypoints", "").lower())
    return any(Proxy().entry_point(name).has_tls for name in entry_points)


# -- ports


def _published_port_links(service: Service, machine: str) -> Iterator[Link]:
    texts = published_ports(service)
    if not texts:
        return
    host = _published_address(service, machine)
    for port, text in zip(service.spec.ports, texts, strict=True):
        url = ""
        if _is_tcp(port.protocol):
            is_secure = port.target_port.int_value in _SECURE_PORTS
            url = _url(host, outside_port(service, port), is_secure=is_secure)
        yield Link(service_of(service), text, url)


def _published_address(service: Service, machine: str) -> str:
    if service.spec.external_ips:
        return service.spec.external_ips[0]
    if service.status.load_balancer.ingress:
        return service.status.load_balancer.ingress[0].ip
    return machine


def _host_port_links(workload: Workload, machine: str) -> Iterator[Link]:
    for container in workload.spec.template.spec.containers:
        for port in container.ports:
            if port.host_port:
                yield Link(service_of(workload), _host_port_text(port), _host_port_url(port, machine))


def _host_port_text(port: ContainerPort) -> str:
    text = f"{port.host_port}->{port_text(port.container_port, port.protocol)}"
    return f"{port.host_ip}:{text}" if port.host_ip else text


def _host_port_url(port: ContainerPort, machine: str) -> str:
    if not _is_tcp(port.protocol) or port.host_ip.startswith("127."):
        return ""
    return _url(port.host_ip or machine, port.host_port, is_secure=port.container_port in _SECURE_PORTS)


def _is_tcp(protocol: str) -> bool:
    return protocol in ("", "TCP")


# -- URLs


def _url(host: str, port: int, path: str = "/", *, is_secure: bool) -> str:
    """Return a URL, or "" if the host is not one that a browser can open."""
    if not _can_be_opened(host):
        return ""
    scheme = "https" if is_secure else "http"
    if port != _STANDARD_PORTS.choose(is_secure=is_secure):
        host = f"{host}:{port}"
    return f"{scheme}://{host}/{quote(path.lstrip('/'))}"


def _can_be_opened(host: str) -> bool:
    """Return whether the host is a valid DNS name, or an IPv4 address other than 0.0.0.0."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return not dns_subdomain_problem(host)
    return address.version == 4 and not address.is_unspecified
