"""Finds the labels that may protect a Traefik router, on any service of the project. Pure.

The rule: a label that could keep somebody out is either converted, or it closes the routers that it may
apply to. Any option that h9s does not know counts as such a label. Besides a router's own options, these may
apply to it:

- the options of its Traefik service, from every Compose service that defines one of that name;
- a second definition of the router, or a second value of one of its labels;
- a TCP router that takes the same connections first;
- labels of its Compose service that belong to no router or service, as after a typing error.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from h9s.compose.conversion.traefik.labels import Named, named, repeated_labels
from h9s.compose.conversion.traefik.middlewares import items, local_name
from h9s.compose.project import Project

_ROUTER = r"http\.routers\.[^.]+\."
_BALANCER = r"http\.services\.[^.]+\.loadbalancer\."
#: The labels that h9s reads.
CONVERTED = re.compile(
    r"enable|(docker|swarm)\.(network|lbswarm)|http\.middlewares\..+"
    rf"|{_ROUTER}(rule|rulesyntax|entrypoints|middlewares|service|priority)"
    rf"|{_ROUTER}tls(\.(options|certresolver|domains.*))?"
    r"|http\.services\.[^.]+\.middlewares"
    rf"|{_BALANCER}(server\.(port|scheme)|sticky\.cookie(\.(name|secure|httponly))?)"
)
#: Labels that have no effect here, and that keep nobody out in Traefik.
_DISPENSABLE = re.compile(
    rf"{_ROUTER}(observability\..+|tls\.passthrough)"
    r"|http\.serverstransports\..+"
    r"|tls\.options\.[^.]+\.(minversion|maxversion|snistrict|ciphersuites|curvepreferences|alpnprotocols).*"
    rf"|{_BALANCER}(passhostheader|serverstransport|strategy|server\.(weight|preservepath))"
    rf"|{_BALANCER}(sticky|healthcheck|passivehealthcheck|responseforwarding)(\..+)?"
)
#: Labels that look like a route or a protection. Users may invent other labels freely, as for constraints.
_SUSPICIOUS = re.compile(
    r"(?!tcp\.|udp\.)(http\..*|tls\.options\..*|.*(middleware|\.auth\.|(allow|white)list).*)"
)
#: If one of these labels has two values, the value that h9s does not use may be a protection.
_DECISIVE = re.compile(r".*\.(middlewares|entrypoints|service|tls\.options)")

_HOST_SNI = r"""\s*hostsni\([\w\s.,`"-]*\)\s*"""
#: A TCP rule that matches only the hosts that it names.
_PLAIN_TCP_RULE = re.compile(rf"{_HOST_SNI}(\|\|{_HOST_SNI})*", re.IGNORECASE)


class Definitions:
    """The labels of a project's services that Traefik reads."""

    def __init__(self, project: Project, stack: str, labels: Named, harmless: Collection[str]) -> None:
        """Read `labels`, which maps each Compose service to its Traefik labels, without `traefik.`.

        `harmless` has the names that the user has declared to protect nothing, with `--harmless-middlewares`.
        """
        self._harmless = harmless
        #: By Compose service: the labels that it has twice, with different values.
        self.repeated = {name: repeated_labels(project.services[name]) for name in labels}
        #: By Compose service: the Traefik services that its routers use if they have no option `service`.
        self._own_services = {
            name: list(named(labels.get(name, {}), "services")) or [_default_service(name, stack)]
            for name in project.services
        }
        #: By Traefik service, for each that exists: its middlewares, from all its definitions.
        self._middlewares: dict[str, list[str]] = {
            service: [] for services in self._own_services.values() for service in services
        }
        #: A *doubt* is the reason why something may have a protection that h9s does not understand. These
        #: are the doubts by Compose service (the *owner* of the labels), by router, and by Traefik
        #: service.
        self._owner_doubts: dict[str, str] = {}
        self._router_doubts: dict[str, str] = {}
        self._service_doubts: dict[str, str] = {}
        self._tcp_protections = [
            protection for own in labels.values() for protection in _tcp_protections(own, harmless)
        ]
        for owner, own in labels.items():
            self._read(owner, own)

    def service_middlewares(self, owner: str, options: Mapping[str, str]) -> list[str]:
        """Return the middlewares of a router's service. Traefik applies them after the router's own.

        `owner` is the Compose service that has the router's labels, and `options` are the router's.
        """
        return [
            name for each in self._services_of(owner, options) for name in self._middlewares.get(each, ())
        ]

    def doubt(self, owner: str, router: str, options: Mapping[str, str], entry_points: Sequence[str]) -> str:
        """Return why a router may have a protection that h9s does not understand, or "".

        `entry_points` are the router's public entry points.
        """
        if doubt := self._router_doubts.get(router) or self._owner_doubts.get(owner):
            return doubt
        for service in self._services_of(owner, options):
            if doubt := self._service_doubts.get(service):
                return doubt
            # Traefik's own services, such as `api@internal`, have no middlewares.
            is_known = service in self._middlewares or service.endswith("@internal")
            if not is_known and service not in self._harmless:
                return (
                    f"its service {service} is not defined by this stack's labels, and may have middlewares"
                )
        hosts = {"*", *_quoted_in(options.get("rule", ""))}
        for protection in self._tcp_protections:
            has_entry_points = not protection.entry_points or protection.entry_points.issuperset(entry_points)
            if has_entry_points and not hosts.isdisjoint(protection.hosts):
                return f"the TCP router {protection.router} may protect its host"
        return ""

    def _services_of(self, owner: str, options: Mapping[str, str]) -> list[str]:
        chosen = options.get("service")
        return [local_name(chosen)] if chosen else self._own_services[owner]

    def _read(self, owner: str, labels: Mapping[str, str]) -> None:
        for label in labels:
            doubt = self._doubt_about(owner, label)
            if not doubt:
                continue
            if _is_stray(label):
                self._owner_doubts[owner] = doubt
            elif label.startswith("http.routers."):
                self._router_doubts[label.split(".")[2]] = doubt
            elif label.startswith("http.services."):
                self._service_doubts[label.split(".")[2]] = doubt
        for service, options in named(labels, "services").items():
            known = self._middlewares[service]
            known += [name for name in items(options.get("middlewares", "")) if name not in known]
            if owner in self._owner_doubts:
                self._service_doubts[service] = self._owner_doubts[owner]

    def _doubt_about(self, owner: str, label: str) -> str:
        if label in self.repeated[owner] and _DECISIVE.fullmatch(label):
            return f"the label traefik.{label} has two different values"
        if (
            CONVERTED.fullmatch(label)
            or _DISPENSABLE.fullmatch(label)
            or f"traefik.{label}" in self._harmless
        ):
            return ""
        return f"h9s does not know whether the label traefik.{label} protects it"


class _TcpProtection(NamedTuple):
    """A TCP router with a protection. Traefik tries TCP routers before HTTP routers."""

    router: str
    #: The router's entry points. An empty set stands for all.
    entry_points: set[str]
    #: The hosts of its rule. `*` stands for all.
    hosts: list[str]


def _tcp_protections(labels: Mapping[str, str], harmless: Collection[str]) -> Iterator[_TcpProtection]:
    for name, options in named(labels, "routers", protocol="tcp").items():
        used = [*items(options.get("middlewares", "")), *items(options.get("tls.options", ""))]
        if set(map(local_name, used)) - {"default", *harmless}:
            entry_points = set(items(options.get("entrypoints", "").lower()))
            rule = options.get("rule", "")
            hosts = _quoted_in(rule) if _PLAIN_TCP_RULE.fullmatch(rule) else ["*"]
            yield _TcpProtection(name, entry_points, hosts)


def _quoted_in(rule: str) -> list[str]:
    return re.findall(r'[`"]([^`"]*)[`"]', rule.lower())


def _default_service(service: str, stack: str) -> str:
    """Return the name that Traefik gives the service of a container whose labels name none."""
    return re.sub(r"[^a-z0-9]+", "-", f"{service}-{stack}".lower()).strip("-")


def _is_stray(label: str) -> bool:
    """Return whether a label may be meant as a protection, but is no option of a router, service or
    middleware."""
    is_option = re.fullmatch(r"http\.(routers|services|middlewares)\.[^.]+\..+", label)
    return not is_option and bool(_SUSPICIOUS.fullmatch(label))
