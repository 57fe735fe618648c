"""Combines all Ingresses into routing rules: which requests go to which port of which Service. No I/O.

An invalid reference in one Ingress does not affect the others: it becomes a problem, and its requests get the
status 503. If two Ingresses claim the same host and path, the older one gets it, unless that would
open a Service that the younger one protects.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias
from urllib.parse import quote

from h9s._pb import core_pb2, networking_pb2, services_pb2
from h9s.api.access.confinement import CONFINED, is_confined
from h9s.api.ingress.auth_urls import REQUEST_HOST, AuthUrl, allowed_auth_urls, confined_auth_problem
from h9s.api.ingress.ingress_backends import find_port, service_keys_of
from h9s.api.ingress.ingress_classes import DEFAULT_CLASS, canary_annotation, class_of, our_classes
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.ingress.routing.annotations import NO_ANNOTATIONS, Annotations, BackendOptions, annotations_of
from h9s.api.ingress.routing.path_patterns import PatternError, literal_of, pattern_of
from h9s.api.ingress.routing.protections import UNAPPLIED
from h9s.api.network.cluster_network import DEFAULT_DOMAIN
from h9s.api.objects import key_of

#: HAProxy would split a longer line of a map into two; no request line is that long.
MAX_PATH_LENGTH = 4096
#: All printable characters: only characters that are invalid in a request line are encoded.
_PATH_CHARACTERS = "".join(map(chr, range(0x21, 0x7F)))
#: A path that cert-manager adds to an Ingress. The authority has no password, and follows no rewrite.
_CHALLENGE = re.compile(r"/\.well-known/acme-challenge/[\w-]+")
#: An Exact path with one of these is meant as a regular expression, which it is for ingress-nginx.
_OPERATOR = re.compile(r"[(\[|*+?$\\]")
#: A path that is routed as it is written: without variables, escapes and dot segments.
_PLAIN_PATH = re.compile(r"(/[\w~-][\w.~-]*)+/?", re.ASCII)
#: The protocol of a backend: HTTPS with a certificate that the machine trusts.
VERIFIED = "verified"

#: (namespace, name).
Key: TypeAlias = tuple[str, str]


class ServiceBackend(NamedTuple):
    """A port of a Service.

    `ingress` is set if the annotations of that Ingress need an HAProxy backend that no other Ingress shares.

    A sign-in service is what an `auth-url` points to. It has a `protocol` if its protocol differs from the
    Service's. If it is outside the cluster, it has no namespace, and `service` is its host.
    """

    namespace: str
    service: str
    port: int
    ingress: str = ""
    protocol: str = ""


class Match(NamedTuple):
    """The requests that a rule matches.

    The host is an exact name, `*.` and a domain, or "" for all others. The path is exact, a regular
    expression, or a prefix of whole path elements, which ends in "/".
    """

    host: str
    path: str
    exact: bool
    regex: bool = False


class Origin(NamedTuple):
    """The Ingress that a route comes from.

    If `www_of` is set, the route only redirects to that host, which differs by `www.`. `asks` is the sign-in
    service that decides about the route's requests.
    """

    ingress: Key
    annotations: Annotations
    www_of: str = ""
    asks: ServiceBackend | None = None


class Problem(NamedTuple):
    """An error in an Ingress, to be reported as an event."""

    ingress: Key
    reason: str
    message: str


class Certificate(NamedTuple):
    """A Secret with the certificate for some hosts; without hosts, for the names in the certificate."""

    secret: Key
    hosts: tuple[str, ...]
    ingress: Key


@dataclass(frozen=True)
class Rules:
    """The rules of all Ingresses. Requests whose backend is None get the status 503."""

    routes: Mapping[Match, ServiceBackend | None]
    certificates: tuple[Certificate, ...]
    problems: tuple[Problem, ...]
    #: The Ingresses that get this controller's addresses: those that it serves, and their canaries.
    ingresses: tuple[Key, ...]
    origins: Mapping[Match, Origin] = field(default_factory=dict)

    @property
    def backends(self) -> set[ServiceBackend]:
        """All backends that the rules name."""
        asked = (origin.asks for origin in self.origins.values())
        return {destination for destination in (*self.routes.values(), *asked) if destination is not None}


def served_ingresses(
    ingresses: Iterable[networking_pb2.Ingress],
    classes: Iterable[networking_pb2.IngressClass],
    names: Collection[str],
) -> list[networking_pb2.Ingress]:
    """Return the Ingresses of this controller's classes, the oldest first. `names` are the classes that it
    serves even without an IngressClass object."""
    ours = our_classes(classes, names)
    living = (one for one in ingresses if not one.metadata.HasField("deletion_timestamp"))
    return sorted((one for one in living if class_of(one) in ours), key=_age)


def rules_of(
    ingresses: Iterable[networking_pb2.Ingress],
    classes: Iterable[networking_pb2.IngressClass],
    services: Mapping[Key, services_pb2.Service],
    *,
    names: Collection[str] = (DEFAULT_CLASS,),
    namespaces: Iterable[core_pb2.Namespace] | None = None,
    domain: str = DEFAULT_DOMAIN,
) -> Rules:
    """Return the rules of all Ingresses that this controller serves.

    `names` are the classes that it serves even without an IngressClass object. `namespaces` tells which
    namespaces are confined, which limits their `auth-url`s. A namespace that is missing from it counts as
    confined. If it is None, no namespace is confined. `domain` is the cluster's domain.
    """
    ours = served_ingresses(ingresses, classes, names)
    chosen = [one for one in ours if not canary_annotation(one)]
    annotations_by_ingress = {
        key_of(one): annotations_of(one, filter(None, map(services.get, service_keys_of(one))))
        for one in chosen
    }
    collector = _RuleCollector(services, annotations_by_ingress)
    for ingress in chosen:
        collector.add(ingress)
    for ingress in chosen:
        collector.add_default(ingress)
    collector.close_protected_hosts(chosen)
    collector.add_sign_in_services(chosen, namespaces, domain)
    collector.add_www_redirects()
    return Rules(
        routes=collector.routes,
        certificates=tuple(collector.certificates),
        problems=tuple(collector.problems),
        ingresses=tuple(key_of(one) for one in ours),
        origins=collector.origins,
    )


class _NoServiceError(Exception):
    """An `auth-url` leads to nothing that may be asked."""


class _RuleCollector:
    """The rules of the Ingresses that have been added so far. The oldest Ingress must be added first."""

    def __init__(
        self, services: Mapping[Key, services_pb2.Service], annotations: Mapping[Key, Annotations]
    ) -> None:
        self._services = services
        self._annotations = annotations
        #: For each match, the Ingress that has it, and the backend. Both mappings have the same keys.
        self.origins: dict[Match, Origin] = {}
        self.routes: dict[Match, ServiceBackend | None] = {}
        self.certificates: list[Certificate] = []
        #: The problems, as an ordered set.
        self.problems: dict[Problem, None] = {}

    def add(self, ingress: networking_pb2.Ingress) -> None:
        """Add an Ingress's certificates and rules."""
        key = key_of(ingress)
        spec = ingress.spec
        for reason, message in self._annotations[key].problems:
            self._problem(key, reason, message)
        for tls in spec.tls:
            if tls.secret_name:
                hosts = tuple(host.lower() for host in tls.hosts if host)
                self.certificates.append(Certificate((key[0], tls.secret_name), hosts, key))
        for rule in spec.rules:
            for path in rule.http.paths:
                self._add_path(key, rule.host.lower(), path)

    def add_default(self, ingress: networking_pb2.Ingress) -> None:
        """Add an Ingress's default backend, for the other paths at its hosts and for hosts without an
        Ingress."""
        key = key_of(ingress)
        spec = ingress.spec
        if spec.HasField("default_backend"):
            origin = Origin(key, self._annotations[key])
            destination = self._service_backend(key, spec.default_backend)
            # The host "" stands for all hosts without a rule.
            for host in dict.fromkeys([*(rule.host.lower() for rule in spec.rules), ""]):
                self._claim(Match(host, "/", exact=False), origin, destination, is_default=True)

    def close_protected_hosts(self, ingresses: Iterable[networking_pb2.Ingress]) -> None:
        """Close the paths at each host that another Ingress of their namespace protects as a whole."""
        protector_by_host = {
            (one.metadata.namespace, rule.host.lower()): one.metadata.name
            for one in ingresses
            if self._annotations[key_of(one)].host_protection
            for rule in one.spec.rules
        }
        for match, origin in self.origins.items():
            protector = protector_by_host.get((origin.ingress[0], match.host))
            if protector and not origin.annotations.backend.is_closed and not _is_challenge(match.path):
                protection = self._annotations[origin.ingress[0], protector].host_protection.removeprefix(
                    NGINX_PREFIX
                )
                message = f"requests for {match.host or '*'} get 503: ingress {protector!r} has {protection}"
                self._close(match, "ClosedHost" if protection == "auth-tls-secret" else UNAPPLIED, message)

    def add_sign_in_services(
        self,
        ingresses: Iterable[networking_pb2.Ingress],
        namespaces: Iterable[core_pb2.Namespace] | None,
        domain: str,
    ) -> None:
        """Find the backend of each `auth-url`, and close the routes for which there is none."""
        by_key = {key_of(one): one for one in ingresses}
        namespace_by_name = {one.metadata.name: one.metadata for one in namespaces or ()}
        by_host: dict[str, dict[Match, tuple[Origin, ServiceBackend | None]]] = defaultdict(dict)
        for match, origin in self.origins.items():
            by_host[match.host][match] = origin, self.routes[match]
        for match, origin in self.origins.items():
            if (auth := origin.annotations.backend.external_auth) is None:
                continue
            ingress = by_key[origin.ingress]
            url = auth.url
            namespace = namespace_by_name.get(origin.ingress[0])
            try:
                if namespaces is not None and (namespace is None or is_confined(namespace)):
                    allowed = allowed_auth_urls(namespace) if namespace else ()
                    if problem := confined_auth_problem(ingress, allowed, domain):
                        raise _NoServiceError(f"{CONFINED}: {problem}")
                if service := url.service(domain):
                    asks = self._named_service(url, service)
                elif url.is_own_host(ingress):
                    host = match.host if url.host == REQUEST_HOST else url.host
                    asks = _routed_service(url, origin.ingress[0], by_host[host])
                else:
                    # The URL has another host. It is asked directly and not through this cluster's routes for
                    # it, because whoever may make an Ingress could claim that host.
                    asks = ServiceBackend("", url.host, url.port, protocol=VERIFIED if url.is_https else "")
            except _NoServiceError as error:
                self._close(match, "BadAuthURL", f"{error}; requests for {match.host or '*'} get 503")
            else:
                self.origins[match] = origin._replace(asks=asks)

    def _named_service(self, url: AuthUrl, key: Key) -> ServiceBackend:
        """Return the backend for an `auth-url` that names a Service. Raises _NoServiceError."""
        service = self._services.get(key)
        name = f"service {key[1]!r} in namespace {key[0]!r}"
        if service is None:
            raise _NoServiceError(f"auth-url: there is no {name}")
        if service.spec.type == "ExternalName":
            raise _NoServiceError(f"auth-url: {name} has the type ExternalName: name its host instead")
        if find_port(service, networking_pb2.ServiceBackendPort(number=url.port)) is None:
            raise _NoServiceError(f"auth-url: {name} has no port {url.port}")
        return ServiceBackend(*key, url.port, protocol="https" if url.is_https else "http")

    def _close(self, match: Match, reason: str, message: str) -> None:
        origin = self.origins[match]
        self._problem(origin.ingress, reason, message)
        self.origins[match] = origin._replace(annotations=origin.annotations.closed())
        self.routes[match] = None

    def add_www_redirects(self) -> None:
        """Add routes for the hosts with or without `www.` that have no rule."""
        hosts = {match.host for match in self.routes}
        for match, origin in list(self.origins.items()):
            host = match.host
            other = host.removeprefix("www.") if host.startswith("www.") else f"www.{host}"
            if origin.annotations.www_redirect and host and "*" not in host and other not in hosts:
                redirected = Match(other, "/", exact=False)
                self.routes[redirected] = None
                self.origins[redirected] = Origin(origin.ingress, NO_ANNOTATIONS, www_of=host)

    def _add_path(self, ingress: Key, host: str, path: networking_pb2.HTTPIngressPath) -> None:
        # The path of an ACME challenge is exempt from all annotations, so that the authority can reach it.
        annotations = NO_ANNOTATIONS if _is_challenge(path.path) else self._annotations[ingress]
        match = match_of(host, path.path, path.path_type)
        # The message says why the path is not accepted. It stays empty for a valid path.
        message = ""
        if len(match.path) > MAX_PATH_LENGTH:
            message = f"a path has {len(match.path)} characters; the limit is {MAX_PATH_LENGTH}"
        elif annotations.has_regex_paths and (not match.exact or _OPERATOR.search(path.path)):
            try:
                match = Match(host, pattern_of(path.path).text, exact=False, regex=True)
            except PatternError as error:
                message = f"{path.path[:100]!r} is not accepted as a regular expression: {error}"
        if not message:
            # Pods get no request of an Ingress that redirects, so its Service need not exist.
            destination = (
                None if annotations.backend.redirect else self._service_backend(ingress, path.backend)
            )
            self._claim(match, Origin(ingress, annotations), destination)
            return
        if annotations.backend.protects:
            # Without a route, requests for this protected path would go to a shorter path, which may be open.
            # So close all paths that start with its literal beginning.
            start = literal_of(path.path)[:200]
            message += f"; requests for {start or '/'}... get 503"
            closed = Match(host, start.replace(".", r"\.") + ".*", exact=False, regex=True)
            self._claim(closed, Origin(ingress, annotations.closed()), None)
        self._problem(ingress, "BadPath", message)

    def _claim(
        self, match: Match, origin: Origin, destination: ServiceBackend | None, *, is_default: bool = False
    ) -> None:
        """Give the match to this origin, unless an earlier rule holds it.

        A later rule wins only if it protects a Service that the earlier rule leaves open.
        """
        options = origin.annotations.backend
        if holder := self.origins.get(match):
            held_destination = self.routes[match]
            is_same_service = (
                held_destination is not None
                and destination is not None
                and held_destination.namespace == destination.namespace
                and held_destination.service == destination.service
            )
            wins = is_same_service and options.protects and not holder.annotations.backend.protects
            # A default backend that gives way to a rule is no problem.
            if wins or not is_default:
                message = f"{match.host or '*'}{match.path} is already used by another Ingress or rule"
                loser = holder if wins else origin
                self._problem(loser.ingress, "DuplicatePath", message)
            if not wins:
                return
        # HAProxy applies these options in a backend, so an Ingress that has any gets a backend of its own.
        if destination is not None and options != BackendOptions():
            destination = destination._replace(ingress=origin.ingress[1])
        self.routes[match] = destination
        self.origins[match] = origin

    def _service_backend(self, ingress: Key, backend: networking_pb2.IngressBackend) -> ServiceBackend | None:
        """Return the Service port that a backend names, or record a problem and return None."""
        if not backend.HasField("service"):
            kind = backend.resource.kind
            name = backend.resource.name
            self._problem(ingress, "BadBackend", f"a backend must be a service, not {kind} {name!r}")
            return None
        wanted = backend.service
        service = self._services.get((ingress[0], wanted.name))
        if service is None:
            self._problem(ingress, "MissingService", f"there is no service {wanted.name!r}")
            return None
        if service.spec.type == "ExternalName":
            self._problem(
                ingress,
                "BadBackend",
                f"service {wanted.name!r} has the type ExternalName",
            )
            return None
        port = find_port(service, wanted.port)
        if port is None:
            text = wanted.port.name or wanted.port.number
            self._problem(ingress, "MissingPort", f"service {wanted.name!r} has no TCP port {text}")
            return None
        return ServiceBackend(ingress[0], wanted.name, port.port)

    def _problem(self, ingress: Key, reason: str, message: str) -> None:
        self.problems[Problem(ingress, reason, message)] = None


def _routed_service(
    url: AuthUrl, namespace: str, routes: Mapping[Match, tuple[Origin, ServiceBackend | None]]
) -> ServiceBackend:
    """Return the backend that the routes of a host have for the path of a URL.

    The URL is an `auth-url`, and the answer 200 lets a visitor in. A wrong backend may answer with 200 too,
    so any doubt raises _NoServiceError. `namespace` is that of the Ingress with the `auth-url`.
    """
    path = url.path_and_query.partition("?")[0]

    def rank(match: Match) -> tuple[int, bool]:
        """Return the length with which the rule matches the path, or 0, and whether the rule is a regular
        expression.

        scripts.lua ranks rules in the same way. But here a regular expression counts as matching if its
        literal beginning matches.
        """
        if match.exact:
            length = MAX_PATH_LENGTH + 1 if match.path == path else 0
            return length, False
        if match.regex:
            may_match = path.lower().startswith(pattern_of(match.path).literal)
            length = len(match.path) if may_match else 0
            return length, True
        length = len(match.path.rstrip("/")) if f"{path}/".startswith(match.path) else 0
        return length, False

    best = max(routes, key=rank, default=None)
    # The rule for "/" is that of the application, which may answer any path with 200.
    if best is not None and rank(best)[0] > 1 and not best.regex and _PLAIN_PATH.fullmatch(path):
        origin, destination = routes[best]
        options = origin.annotations.backend
        is_plain = not (options.protects or options.rewrite_target)
        if destination is not None and destination.namespace == namespace and is_plain:
            return destination._replace(ingress="", protocol=options.protocol)
    raise _NoServiceError(
        f"auth-url: {path[:100]} needs a rule of its own at this host that points to a Service of this "
        "namespace, without protection or a rewrite, and no regular expression that may match it; or use the "
        "Service: http://NAME.NAMESPACE.svc/..."
    )


def match_of(host: str, path: str, path_type: str) -> Match:
    """Return the requests that an Ingress's path matches.

    A path of type ImplementationSpecific is a prefix, which may end in `*`.
    """
    text = quote(path, safe=_PATH_CHARACTERS)
    if path_type == "Exact":
        return Match(host.lower(), text, exact=True)
    if path_type != "Prefix":
        text = text.rstrip("*")
    elements = text.strip("/")
    return Match(host.lower(), f"/{elements}/" if elements else "/", exact=False)


def _is_challenge(path: str) -> bool:
    return _CHALLENGE.fullmatch(path.removesuffix("/")) is not None


def _age(ingress: networking_pb2.Ingress) -> tuple[int, Key]:
    return ingress.metadata.creation_timestamp.seconds, key_of(ingress)
