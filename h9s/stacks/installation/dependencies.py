"""Finds which stacks call each other, and which ones a stack cannot work without. Pure.

The two differ. A proxy *calls* the stacks behind it, but it is they that *need* the proxy.

1. A service calls another stack if its variables, command, labels or configuration files name a service of
   that stack on a network that both are on, or a port that the stack publishes on the same machine. It needs
   what it calls, unless it is a proxy, or only watches, as a dashboard does.
2. A proxy calls the services that its configuration names, and those whose labels or variables ask for it.
3. Some proxies keep their routes where they cannot be read, such as in a database. Such a proxy is taken to
   call the services on its networks that have no other proxy, except for databases.
4. If a proxy asks a service before it lets a request through, the stack behind that route needs the service.
   So does an application that names the public host of another stack for its single sign-on.
5. CrowdSec is not behind the proxy that names it. The proxy asks it about requests, and so needs it.

This reads only Compose's own model, so it also holds for a stack that h9s refuses, or that has not moved yet.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from h9s.api.stacks.docker_view import is_for_caddy
from h9s.compose import Project
from h9s.compose.conversion.programs import has_caddy_labels, is_caddy_proxy, program_of, variables_of
from h9s.compose.conversion.traefik.labels import Named, is_enabled, labels_of, named
from h9s.compose.conversion.traefik.middlewares import items
from h9s.compose.conversion.traefik.proxy import Proxy
from h9s.compose.project import Model
from h9s.stacks.installation import docker_names, sign_in
from h9s.stacks.installation.configuration import ConfigurationFile
from h9s.stacks.installation.docker_names import Address, addresses_in, without_comments

#: What one stack is to another that needs it.
PROXY, SIGN_IN, SERVICE = "proxy", "sign-in", "service"

_TRAEFIK, _CADDY, _NGINX_PROXY = "traefik", "caddy", "nginx-proxy"
_WEB_SERVERS = re.compile(r".*(caddy|nginx|traefik|haproxy|openresty|envoy).*|swag|npm(plus)?|zoraxy")
_TUNNELS = re.compile(r"cloudflared|newt")
#: Proxies whose routes are entered in a web page.
_WITH_OWN_DATABASE = re.compile(r"nginx-proxy-manager|npm(plus)?|zoraxy")
_DATABASES = re.compile(r".*(postgres|postgis|pgvecto|mysql|mariadb|mongo|redis|valkey|memcached|influxdb).*")
_WATCHERS = re.compile(
    r"prometheus|vmagent|victoria-metrics|telegraf|alloy|uptime-kuma|gatus|homepage|homer|homarr|dashy|glance"
    r"|heimdall|flame"
)
#: Labels that another program reads, so that the addresses in them are not the service's own business.
_LABELS_FOR_OTHERS = ("traefik.", "homepage.", "kuma.", "glance.", "flame.", "gatus.")
_ENTRY_POINT_MIDDLEWARES = re.compile(r"entrypoints\.([^.]+)\.http\.middlewares")


@dataclass(frozen=True)
class Member:
    """A stack of an installation, and its configuration. `check.member_of` reads one."""

    name: str
    project: Project
    configuration: Sequence[ConfigurationFile] = ()
    #: Its Traefik services that read labels.
    traefik: Proxy = field(default_factory=Proxy)


@dataclass(frozen=True)
class Call:
    """Connections that a stack opens to the stack `callee`."""

    callee: str
    #: The host names that it uses. There are none if a proxy finds the containers by itself.
    hosts: tuple[str, ...]
    #: A sentence that says how this is known.
    reason: str


@dataclass(frozen=True)
class Need:
    """A stack without which another one does not work."""

    stack: str
    #: One of PROXY, SIGN_IN and SERVICE.
    role: str
    reason: str


@dataclass(frozen=True)
class Dependencies:
    """What each stack calls and needs directly, by the stack's name. Every stack has an entry in both.

    A stack that is needed in two roles is listed twice.
    """

    calls: dict[str, list[Call]]
    needs: dict[str, list[Need]]


@dataclass(frozen=True, eq=False)
class _Service:
    """A service, and the stack that it belongs to."""

    member: Member
    name: str
    model: Model
    networks: set[str]

    @property
    def stack(self) -> str:
        return self.member.name

    @property
    def program(self) -> str:
        """The name of its image. A service that is built is mostly named after its program."""
        return program_of(self.model) or self.name.lower()

    @property
    def files(self) -> list[ConfigurationFile]:
        return [file for file in self.member.configuration if file.service == self.name]

    @property
    def is_on_host_network(self) -> bool:
        return self.model.get("network_mode") == "host"

    @property
    def published_ports(self) -> set[str]:
        owner = docker_names.network_owner(self.member.project, self.model)
        return {port.get("published") for port in owner.get("ports", ())} - {None}

    @property
    def label_dialect(self) -> str:
        """The kind of labels or variables by which it finds its routes, or "" if it is no such proxy."""
        if self.name in self.member.traefik.names:
            return _TRAEFIK
        if is_caddy_proxy(self.name, self.model):
            return _CADDY
        if self.program in ("nginx-proxy", "docker-gen"):
            return _NGINX_PROXY
        return ""

    @property
    def is_proxy(self) -> bool:
        """Whether clients come in through it. A web server behind a proxy is an ordinary service."""
        if (
            self.label_dialect
            or _TUNNELS.fullmatch(self.program)
            or _WITH_OWN_DATABASE.fullmatch(self.program)
        ):
            return True
        has_web_port = self.is_on_host_network or not self.published_ports.isdisjoint(("80", "443"))
        return has_web_port and bool(_WEB_SERVERS.fullmatch(self.program))


def find_dependencies(members: Sequence[Member]) -> Dependencies:
    """Return what these stacks call and need of each other. No two of them may have the same name."""
    graph = _Graph(members)
    proxies = [service for service in graph.services if service.is_proxy]
    for service in graph.services:
        if not service.is_proxy:
            graph.add_named_services(service)
    with_routes = [proxy for proxy in proxies if graph.add_written_routes(proxy)]
    graph.add_label_routes(proxies)
    graph.add_assumed_routes([proxy for proxy in proxies if _has_unseen_routes(proxy, proxy in with_routes)])
    return graph.result()


def machine_names(service: Model) -> set[str]:
    """Return the host names that lead a service to the machine on which it runs."""
    entries = (entry.partition("=") for entry in service.get("extra_hosts", ()))
    return {name.lower() for name, _, address in entries if address == "host-gateway"}


def named_addresses(member: Member, name: str) -> dict[Address, str]:
    """Return the addresses that a service uses, each with the file that has it, or with "its settings"."""
    service = member.project.services[name]
    found = {}
    for file in member.configuration:
        if file.service == name:
            found.update(dict.fromkeys(addresses_in(without_comments(file.text)), file.name))
    labels = docker_names.all_labels_of(service).items()
    own_labels = [(key, value) for key, value in labels if not key.startswith(_LABELS_FOR_OTHERS)]
    return found | dict.fromkeys(docker_names.addresses_in_settings(service, own_labels), "its settings")


def serves_others(member: Member, name: str) -> bool:
    """Return whether a service is a proxy or only watches others, and so works on if one of them fails."""
    service = _Service(member, name, member.project.services[name], set())
    return service.is_proxy or bool(_WATCHERS.fullmatch(service.program))


def keeps_routes_in_database(service: Model) -> bool:
    """Return whether a service is a proxy whose routes are entered in a web page."""
    return bool(_WITH_OWN_DATABASE.fullmatch(program_of(service)))


def nearest(folder: str, candidates: Iterable[str]) -> set[str]:
    """Return those of the absolute paths that have the most in common with a folder."""
    lengths = {path: len(os.path.commonpath([folder, path])) for path in candidates}
    longest = max(lengths.values(), default=0)
    return {path for path, length in lengths.items() if length == longest}


def _has_unseen_routes(proxy: _Service, has_written_routes: bool) -> bool:
    if _WITH_OWN_DATABASE.fullmatch(proxy.program):
        return True
    if proxy.label_dialect or has_written_routes:
        return False
    return not any(re.search(r"reverse_proxy|proxy_pass|ingress:", file.text) for file in proxy.files)


def _wanted_dialects(service: _Service) -> Iterator[tuple[str, str]]:
    """Yield the kinds of proxies that a service asks for, each with the words for how it does."""
    labels = labels_of(service.model)
    if is_enabled(labels) or "x-h9s-host" in service.model:
        yield _TRAEFIK, "has Traefik labels"
    if has_caddy_labels(service.model):
        yield _CADDY, "has Caddy labels"
    if "VIRTUAL_HOST" in variables_of(service.model):
        yield _NGINX_PROXY, "has VIRTUAL_HOST"


class _Graph:
    """The calls and needs that have been found so far."""

    def __init__(self, members: Sequence[Member]) -> None:
        self.services = [
            _Service(member, name, model, docker_names.networks_of(member.name, member.project, model))
            for member in members
            for name, model in member.project.services.items()
        ]
        self._by_host: dict[str, list[_Service]] = {}
        self._by_public_name: dict[str, list[_Service]] = {}
        self._by_port: dict[str, list[_Service]] = {}
        self._own_hosts: dict[str, set[str]] = {member.name: set() for member in members}
        for service in self.services:
            for host in docker_names.host_names_of(service.stack, service.name, service.model):
                self._by_host.setdefault(host, []).append(service)
                self._own_hosts[service.stack].add(host)
            for host in docker_names.public_names_of(service.model):
                self._by_public_name.setdefault(host, []).append(service)
            for port in service.published_ports:
                self._by_port.setdefault(port, []).append(service)
        self._sign_in_services = [each for each in self.services if _sign_in_program(each)]
        #: By caller and callee: the host names, and the first reason.
        self._calls: dict[str, dict[str, tuple[set[str], str]]] = {member.name: {} for member in members}
        #: By the stack that needs, and then by the needed stack and its role.
        self._needs: dict[str, dict[tuple[str, str], Need]] = {member.name: {} for member in members}

    def result(self) -> Dependencies:
        calls = {}
        for caller, callees in self._calls.items():
            calls[caller] = [
                Call(callee, tuple(sorted(hosts)), reason)
                for callee, (hosts, reason) in sorted(callees.items())
            ]
        needs = {stack: [found[key] for key in sorted(found)] for stack, found in self._needs.items()}
        return Dependencies(calls, needs)

    def add_named_services(self, service: _Service) -> None:
        """Apply rule 1 to a service that is no proxy."""
        for address, source in sorted(named_addresses(service.member, service.name).items()):
            for target in self._resolve(service, address):
                reason = f"service {service.name} names {address.host} in {source}"
                self._call(service, target, address.host, reason)
                if not _WATCHERS.fullmatch(service.program):
                    self._need(service, target, SERVICE, reason)
        # Such requests go through the proxy, so they are no calls.
        for host in sorted(sign_in.asked_by_variables(variables_of(service.model))):
            for target in _nearest_services(service, self._by_public_name.get(host, [])):
                self._need(service, target, SIGN_IN, f"service {service.name} signs users in at {host}")

    def add_written_routes(self, proxy: _Service) -> bool:
        """Apply rules 2, 4 and 5 to a proxy's configuration. Return whether it routes to another stack."""
        has_routes = False
        for address, source in sorted(named_addresses(proxy.member, proxy.name).items()):
            for target in self._resolve(proxy, address):
                reason = f"service {proxy.name} names {address.host} in {source}"
                if target.program == "crowdsec":
                    self._add_crowdsec(proxy, target, address.host, reason)
                else:
                    has_routes |= target.stack != proxy.stack
                    self._route(proxy, target, address.host, reason)
        for file, site in sign_in.sites_in(proxy.files):
            asked = self._resolve_all(proxy, sign_in.asked_by_site(site))
            asked += self._sign_in_named_in(proxy, sign_in.sign_in_hints(site))
            if asked:
                for target in self._resolve_all(proxy, addresses_in(site)):
                    self._add_sign_in(proxy, target, asked, f"its site in {file.name} asks")
        return has_routes

    def add_label_routes(self, proxies: Sequence[_Service]) -> None:
        """Apply rules 2 and 4 to the labels and variables of all services."""
        by_dialect: dict[str, list[_Service]] = {}
        for proxy in proxies:
            by_dialect.setdefault(proxy.label_dialect, []).append(proxy)
        middlewares = self._middlewares(by_dialect.get(_TRAEFIK, []))
        snippets = self._snippets(by_dialect.get(_CADDY, []))
        for service in self.services:
            for dialect, how in _wanted_dialects(service):
                for proxy in _proxies_of(service, by_dialect.get(dialect, [])):
                    self._route(proxy, service, "", f"service {service.name} {how}")
                    if dialect == _TRAEFIK:
                        self._add_middlewares(proxy, service, middlewares)
                    elif dialect == _CADDY:
                        self._add_snippets(proxy, service, snippets)

    def add_assumed_routes(self, proxies: Sequence[_Service]) -> None:
        """Apply rule 3 to these proxies."""
        routed = {
            stack for stack, needs in self._needs.items() if any(n.role == PROXY for n in needs.values())
        }
        for proxy in proxies:
            for service in self.services:
                shared = proxy.networks & service.networks
                if not shared or service.stack in routed or _DATABASES.fullmatch(service.program):
                    continue
                # A tunnel may lead to another proxy, but no proxy leads to a tunnel.
                if not _TUNNELS.fullmatch(service.program):
                    reason = (
                        f"service {service.name} is on the network {min(shared)} of the proxy {proxy.name}"
                    )
                    self._route(proxy, service, "", reason)

    def _add_crowdsec(self, proxy: _Service, crowdsec: _Service, host: str, reason: str) -> None:
        self._call(proxy, crowdsec, host, reason)
        # Traefik asks it only for the routes that have its middleware, which rule 4 covers.
        if proxy.label_dialect != _TRAEFIK:
            self._need(proxy, crowdsec, SERVICE, reason)

    def _middlewares(self, traefiks: Sequence[_Service]) -> Named:
        """Return Traefik's middlewares, from its files and from the labels of all services."""
        found: Named = {}
        for proxy in traefiks:
            for file in proxy.files:
                found |= sign_in.middlewares_in_file(file)
        for service in self.services:
            found |= named(labels_of(service.model), "middlewares")
        return found

    def _add_middlewares(self, proxy: _Service, service: _Service, middlewares: Named) -> None:
        used = []
        for router in named(labels_of(service.model), "routers").values():
            used += items(router.get("middlewares", ""))
            entry_points = items(router.get("entrypoints", "").lower())
            for option, value in proxy.member.traefik.options.items():
                match = _ENTRY_POINT_MIDDLEWARES.fullmatch(option)
                if match and (not entry_points or match[1] in entry_points):
                    used += items(value)
        addresses, undefined = sign_in.asked_by_middlewares(used, middlewares)
        asked = self._resolve_all(proxy, addresses) + self._sign_in_named_in(proxy, undefined)
        for address in sorted(addresses):
            asked += _nearest_services(proxy, self._by_public_name.get(address.host, []))
        self._add_sign_in(proxy, service, asked, f"a middleware of service {service.name} asks")

    def _snippets(self, caddies: Sequence[_Service]) -> dict[str, str]:
        """Return Caddy's snippets, from its files and from the labels of all services."""
        found = sign_in.snippets_in([file for proxy in caddies for file in proxy.files])
        for service in self.services:
            found |= sign_in.snippets_in_labels(docker_names.all_labels_of(service.model))
        return found

    def _add_snippets(self, proxy: _Service, service: _Service, snippets: Mapping[str, str]) -> None:
        for key, value in docker_names.all_labels_of(service.model).items():
            if is_for_caddy(key) and key.endswith("import"):
                snippet = snippets.get(value.partition(" ")[0], "")
                asked = self._resolve_all(proxy, sign_in.asked_by_site(snippet))
                self._add_sign_in(proxy, service, asked, f"a snippet of service {service.name} asks")

    def _add_sign_in(self, proxy: _Service, service: _Service, asked: Sequence[_Service], who: str) -> None:
        for target in asked:
            self._call(proxy, target, "", f"{who} {target.name}")
            self._need(service, target, SIGN_IN, f"{who} {target.name}")

    def _sign_in_named_in(self, proxy: _Service, texts: Iterable[str]) -> list[_Service]:
        """Return the sign-in services whose program these texts mention, as `authelia@file` does."""
        programs = set(sign_in.SIGN_IN_PROGRAMS.findall(" ".join(texts).lower()))
        mentioned = [each for each in self._sign_in_services if _sign_in_program(each) in programs]
        return _nearest_services(proxy, mentioned)

    def _resolve_all(self, caller: _Service, addresses: Iterable[Address]) -> list[_Service]:
        return [target for address in sorted(addresses) for target in self._resolve(caller, address)]

    def _resolve(self, caller: _Service, address: Address) -> list[_Service]:
        """Return the services that an address means to the caller."""
        is_loopback = caller.is_on_host_network and address.host in ("localhost", "127.0.0.1")
        if is_loopback or address.host in machine_names(caller.model):
            return _nearest_services(caller, self._by_port.get(str(address.port), []))
        named_so = self._by_host.get(address.host, [])
        # A name of the caller's own stack always means that one.
        if address.host in self._own_hosts[caller.stack]:
            return [each for each in named_so if each.member is caller.member]
        # The name `SERVICE.STACK` needs no shared network.
        reachable = [
            each
            for each in named_so
            if each.networks & caller.networks or address.host == f"{each.name}.{each.stack}"
        ]
        return _nearest_services(caller, reachable)

    def _route(self, proxy: _Service, target: _Service, host: str, reason: str) -> None:
        self._call(proxy, target, host, reason)
        self._need(target, proxy, PROXY, reason)

    def _call(self, caller: _Service, callee: _Service, host: str, reason: str) -> None:
        if caller.stack != callee.stack:
            hosts, _ = self._calls[caller.stack].setdefault(callee.stack, (set(), reason))
            if host:
                hosts.add(host)

    def _need(self, service: _Service, needed: _Service, role: str, reason: str) -> None:
        if service.stack != needed.stack:
            self._needs[service.stack].setdefault((needed.stack, role), Need(needed.stack, role, reason))


def _sign_in_program(service: _Service) -> str:
    match = sign_in.SIGN_IN_PROGRAMS.search((service.model.get("image") or "").lower())
    return match[0] if match else ""


def _proxies_of(service: _Service, proxies: Sequence[_Service]) -> list[_Service]:
    """Return those of the proxies that a service's labels are most likely meant for."""
    own = [proxy for proxy in proxies if proxy.member is service.member]
    connected = [proxy for proxy in proxies if proxy.networks & service.networks or proxy.is_on_host_network]
    return own or _nearest_services(service, connected or proxies)


def _nearest_services(service: _Service, candidates: Sequence[_Service]) -> list[_Service]:
    """Return the candidates whose folders are nearest to the service's. A folder may hold the stacks of
    several machines, each with its own proxy."""
    if len(candidates) <= 1:
        return list(candidates)
    folders = nearest(
        service.member.project.directory, {each.member.project.directory for each in candidates}
    )
    return [each for each in candidates if each.member.project.directory in folders]
