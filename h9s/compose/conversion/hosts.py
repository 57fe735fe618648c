"""Reads `x-h9s-host`, the key that gives a service a host name. Docker Compose ignores it. Pure.

Its value is `[http://]HOST[:PORT][/PATH]`, or a list of these. The rules:

- PORT is the port in the container. It may be left out if `ports` and `expose` name exactly one TCP port.
- A host and path lead to one service, and a host is either served with HTTPS or without.
- A service, and a host, gets its routes either from this key or from Traefik's labels. With both, the key
  could open a second way past the password that the labels ask for.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.traefik.labels import is_enabled, labels_of, named
from h9s.compose.conversion.traefik.rules import parse_rule
from h9s.compose.project import Model, Project
from h9s.syntax import names

HOST_KEY = "x-h9s-host"

_EXAMPLE = "shop.example.org or shop.example.org:3000/api"
_PATH = re.compile(r"(/[\w.~-]+)*", re.ASCII)
_MAX_PATH_LENGTH = 200
_MAX_HOSTS = 1000
#: An entry of `expose` with TCP: a port, or a range of ports.
_EXPOSED = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/tcp)?", re.IGNORECASE)
#: Traefik's labels that define a route, or a part of one. A middleware alone routes nothing.
_ROUTING_LABEL = re.compile(r"(http|tcp|udp)\.(?!middlewares\.).*")


class Host(NamedTuple):
    """One entry of `x-h9s-host`."""

    name: str
    #: The port in the container, or 0 if the entry names none.
    port: int
    #: The path, without a slash at its end. "" stands for the whole host.
    path: str
    has_tls: bool

    @property
    def location(self) -> str:
        """The host and the path, such as `shop.example.org/api`."""
        return self.name + self.path

    @property
    def text(self) -> str:
        """The entry as it is written in a file."""
        scheme = "" if self.has_tls else "http://"
        port = f":{self.port}" if self.port else ""
        return f"{scheme}{self.name}{port}{self.path}"

    @property
    def rule(self) -> str:
        """The rule of a Traefik router for the entry. `/api` matches `/api/users`, but not `/apiary`."""
        if not self.path:
            return f"Host(`{self.name}`)"
        return f"Host(`{self.name}`) && (Path(`{self.path}`) || PathPrefix(`{self.path}/`))"


def parse_host(text: str) -> Host:
    """Return the entry that a text stands for. Raises ValueError."""
    scheme, _, rest = text.strip().rpartition("://")
    if scheme.lower() not in ("", "http", "https"):
        raise ValueError("it can begin only with http:// or https://")
    if re.search(r"[\s,]", rest):
        raise ValueError("it has a space or a comma: write several hosts as a list")
    address, slash, path = rest.partition("/")
    name, colon, port = address.partition(":")
    return Host(
        name=_checked_name(name),
        port=_checked_port(port) if colon else 0,
        path=_checked_path(slash + path),
        has_tls=scheme.lower() != "http",
    )


def _checked_name(text: str) -> str:
    name = text.lower().removesuffix(".")
    if not name:
        raise ValueError(f"the host name is missing: write it as in {_EXAMPLE}")
    if "*" in name:
        raise ValueError("a wildcard is not supported: list the hosts, or create an Ingress")
    if re.fullmatch(r"[0-9.]+", name):
        raise ValueError("it needs a host name, not an address or a port alone")
    if not name.isascii():
        raise ValueError("write an international host name in its ASCII form, which has xn--")
    if names.dns_subdomain_problem(name) or any(map(names.dns_label_problem, name.split("."))):
        raise ValueError(
            "a host name has only letters, digits and inner hyphens, in parts of up to 63 characters with "
            "dots between them"
        )
    return name


def _checked_port(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,5}", text) or not 0 < int(text) < 2**16:
        raise ValueError("after the colon comes the port in the container, a number from 1 to 65535")
    return int(text)


def _checked_path(text: str) -> str:
    path = text.removesuffix("/")
    if ":" in path:
        raise ValueError(f"the port comes before the path, as in {_EXAMPLE}")
    if len(path) > _MAX_PATH_LENGTH or not _PATH.fullmatch(path) or {".", ".."} & set(path.split("/")):
        raise ValueError(
            f"write a plain path such as /api, with up to {_MAX_PATH_LENGTH} letters, digits and . _ ~ -; it "
            "includes everything below it"
        )
    return path


def has_routes(project: Project) -> bool:
    """Return whether any service asks for routes, with `x-h9s-host` or with Traefik's labels."""
    return any(each.get(HOST_KEY) or is_enabled(labels_of(each)) for each in project.services.values())


def read_hosts(project: Project, top: Keys) -> dict[str, list[Host]]:
    """Return the hosts of the services that have any, each with its port. Raises InvalidError.

    `top` is the top-level mapping of the project.
    """
    found = {}
    for name, service in project.services.items():
        keys = top.section("services").section(name)
        hosts = [_with_port(host, keys) for host in _written_hosts(keys)]
        if hosts:
            _require_routable(service, keys)
            found[name] = list(dict.fromkeys(hosts))
    if found:
        _refuse_conflicts(found, project, top)
    return found


def _written_hosts(keys: Keys) -> Iterator[Host]:
    value = keys.take(HOST_KEY, [])
    for entry in value if isinstance(value, list) else [value]:
        if not isinstance(entry, str):
            raise keys.error(HOST_KEY, f"expected text such as {_EXAMPLE}, or a list of such texts")
        # An empty value, as from a variable that is not set, names no host.
        if not entry:
            continue
        try:
            yield parse_host(entry)
        except ValueError as error:
            raise keys.error(HOST_KEY, f"{entry[:100]!r}: {error}") from error


def _with_port(host: Host, keys: Keys) -> Host:
    """Return the host with the port that it names, or else with the service's only one."""
    ports = _tcp_ports(keys)
    if host.port:
        _note_published_port(host, keys, ports)
        return host
    if len(ports) == 1:
        return host._replace(port=ports[0])
    listed = "several TCP ports" if ports else "no TCP port"
    example = host._replace(port=ports[0] if ports else 80).text
    raise keys.error(
        HOST_KEY, f"the service lists {listed}: add the one at which its program listens, as in {example}"
    )


def _tcp_ports(keys: Keys) -> list[int]:
    """Return the container's TCP ports in `ports` and `expose`. Of a range, these are the two ends."""
    ports = {each["target"] for each in keys.peek("ports") or () if (each.get("protocol") or "tcp") == "tcp"}
    for text in keys.peek("expose") or ():
        if exposed := _EXPOSED.fullmatch(text):
            ports.update(int(each) for each in exposed.groups() if each)
    return sorted(ports)


def _note_published_port(host: Host, keys: Keys, container_ports: list[int]) -> None:
    """Warn if the host names the left side of `8080:80`, where the program hardly listens."""
    for each in keys.peek("ports") or ():
        if each.get("published") == str(host.port) and host.port not in container_ports:
            meant = host._replace(port=each["target"]).text
            keys.note(HOST_KEY, f"it takes the port in the container, not the published one: write {meant}")


def _require_routable(service: Model, keys: Keys) -> None:
    """Raise InvalidError if the service has no network, or has routes in its labels."""
    if service.get("network_mode") == "none":
        raise keys.error(HOST_KEY, "no request can reach a service with network_mode: none")
    for labels in _enabled_labels(service):
        if label := next(filter(_ROUTING_LABEL.fullmatch, labels), None):
            raise keys.error(
                HOST_KEY,
                f"the service has its routes in labels such as traefik.{label}, whose middlewares would not "
                "protect this host: add the host to the rule of a router, or remove those labels",
            )


def _enabled_labels(service: Model) -> Iterator[dict[str, str]]:
    """Yield Traefik's labels of the container, and those under `deploy`, unless they turn Traefik off."""
    for part in (service, service.get("deploy", {})):
        labels = labels_of({"labels": part.get("labels", {})})
        if is_enabled(labels):
            yield labels


def _refuse_conflicts(hosts: dict[str, list[Host]], project: Project, top: Keys) -> None:
    """Raise InvalidError for a host that another entry, or a router in labels, serves differently."""
    routers = _routers_by_host(project)
    services_by_location: dict[str, str] = {}
    tls_by_name: dict[str, bool] = {}
    for service, entries in hosts.items():
        keys = top.section("services").section(service)
        for host in entries:
            if router := routers.get(host.name):
                text = f"the router {router} in Traefik's labels serves {host.name} too: use only one of them"
                raise keys.error(HOST_KEY, text)
            if other := services_by_location.get(host.location):
                text = f"{host.location} already leads to the service {other}: use another host, or a path"
                raise keys.error(HOST_KEY, text)
            if tls_by_name.setdefault(host.name, host.has_tls) != host.has_tls:
                raise keys.error(
                    HOST_KEY, f"write http:// before all entries for {host.name}, or before none"
                )
            services_by_location[host.location] = service
            if len(services_by_location) > _MAX_HOSTS:
                raise keys.error(HOST_KEY, f"a project can have at most {_MAX_HOSTS} hosts and paths")


def _routers_by_host(project: Project) -> dict[str, str]:
    """Return the hosts that the routers in Traefik's labels name, each with one of its routers."""
    found: dict[str, str] = {}
    for service in project.services.values():
        for labels in _enabled_labels(service):
            for router, options in named(labels, "routers").items():
                # A malformed rule serves no host. It is reported where the router is read.
                with suppress(ValueError):
                    found |= {match.host: router for match in parse_rule(options.get("rule", ""))}
    return found
