"""Reads the Traefik routers that the labels of Compose services define, and makes one for each host of
`x-h9s-host`.

A router *protects* something if it keeps anybody out, as with a password or an allow-list. If an Ingress
cannot do the same, the router is *closed*: it lets no request pass, and `effects.closed` says why.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from h9s._pb.docker_view_pb2 import EntryPointGuard
from h9s.api.stacks.entry_points import protections_for_router
from h9s.compose.conversion.context import Stack
from h9s.compose.conversion.hosts import HOST_KEY, Host
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.routing import RUN_TRAEFIK, Routing
from h9s.compose.conversion.traefik.labels import Named, below, is_true, labels_of, named, repeated_labels
from h9s.compose.conversion.traefik.middlewares import Effects, effects_of, items, local_name
from h9s.compose.conversion.traefik.protections import CONVERTED, Definitions
from h9s.compose.conversion.traefik.proxy import EntryPoint, Proxy, has_tls
from h9s.compose.conversion.traefik.rules import Match, parse_rule
from h9s.compose.project import Model, Project

_PROTOCOLS = {"https": "HTTPS", "h2c": "GRPC"}
_MAX_MATCHES = 1000
_ALLOW_LIST = "allowlist-source-range"
_NOOP = "its service noop@internal keeps requests from the application"


@dataclass(eq=False)
class Router:
    """A router of Traefik.

    `origin` is the service with the labels, and `backend` the service and port that get the requests.
    """

    name: str
    origin: Keys
    matches: list[Match]
    priority: int
    effects: Effects
    backend: tuple[str, int] | None
    #: Whether it serves HTTPS, and whether it serves plain HTTP without a redirect.
    has_tls: bool
    serves_http: bool
    routing: Routing
    #: The entry of `x-h9s-host` that it stands for, if it does not come from labels.
    host: Host | None = None
    #: The entry points that it names. If there are none, it uses the default ones.
    entry_points: Sequence[str] = ()

    def note(self, message: str, *, harmless: bool = False) -> None:
        """Warn about the router."""
        self.origin.note(_key_of(self.host), message, about=self.title, harmless=harmless)

    def lose(self, message: str) -> None:
        """Warn that the router does less than in Traefik."""
        self.origin.lose(_key_of(self.host), message + _advice(self.routing), about=self.title)

    @property
    def title(self) -> str:
        """What warnings call the router."""
        return self.name if self.host else f"router {self.name}"


def _key_of(host: Host | None) -> str:
    """Return the key of the Compose service that a router comes from."""
    return HOST_KEY if host else "labels"


def _advice(routing: Routing) -> str:
    if routing.running and not routing.own.names:
        return "; --routing proxy hands the stack over to the running Traefik"
    return f"; to let Traefik itself route, {RUN_TRAEFIK}"


def read_routers(project: Project, stack: Stack, hosts: Mapping[str, Sequence[Host]]) -> list[Router]:
    """Return all routers, and note the labels that have no effect. `hosts` has those of each service."""
    proxy = stack.routing.own
    labels = _enabled_labels(project, proxy)
    middlewares = _middlewares(project, labels)
    definitions = Definitions(project, stack.name, labels, _harmless(stack.routing))
    backends = {backend: name for name, own in labels.items() for backend in named(own, "services")}
    routers, noops = [], []
    for name, own in labels.items():
        keys = stack.entry("services", name)
        services = named(own, "services")
        _warn_of_unused_labels(keys, name, own, stack.routing)
        for router_name, options in named(own, "routers").items():
            router = _router(router_name, name, keys, options, definitions, stack.routing, middlewares)
            # `wanted` is the router's Traefik service, and `receiver` the Compose service that defines it.
            wanted = local_name(options.get("service", next(iter(services), "")))
            receiver = name if wanted in services or not wanted else backends.get(wanted)
            is_ambiguous = "service" not in options and len(services) > 1
            if receiver and receiver not in proxy.names and not is_ambiguous:
                balancer = below(labels[receiver], f"http.services.{wanted}.loadbalancer.")
                _connect(router, receiver, project.services[receiver], balancer)
            routers.append(router)
            if _is_noop(options):
                noops.append(router)
            if sum(len(each.matches) or 1 for each in routers) > _MAX_MATCHES:
                raise keys.error(
                    "labels", f"a project's routers can have at most {_MAX_MATCHES} hosts and paths"
                )
    _close_twins(routers)
    if not proxy.known_entry_points:
        _protect_https(routers, labels)
    # A router with the service `noop@internal` passes no request on, so it is closed. `_router` has left
    # open those that only redirect to HTTPS: a closed router counts as a protection in the steps above, and
    # would have outranked the routers for HTTPS. If the host of such a router has TLS, the router gets no
    # route at all, because the host's Ingress redirects by itself.
    for router in noops:
        router.effects.closed = router.effects.closed or _NOOP
    for name, entries in hosts.items():
        routers += (_host_router(host, name, stack, definitions, middlewares) for host in entries)
    return routers


def _host_router(
    host: Host, owner: str, stack: Stack, definitions: Definitions, middlewares: Named
) -> Router:
    """Return the router for a host of the Compose service `owner`.

    It is read like a router whose labels have only a rule, so the default entry points protect it.
    """
    keys, options = stack.entry("services", owner), {"rule": host.rule}
    router = _router(host.location, owner, keys, options, definitions, stack.routing, middlewares, host)
    router.backend = owner, host.port
    # An Ingress has a type of path that says all that the rule says.
    if router.matches:
        router.matches = [Match(host.name, host.path or "/")]
    # `http://` asks for plain HTTP, whatever the entry points have.
    router.has_tls = host.has_tls
    router.effects.wants_https &= host.has_tls
    if owner in stack.routing.own.names:
        router.lose("not served: Ingresses replace this Traefik")
    return router


def _warn_of_unused_labels(keys: Keys, name: str, labels: Mapping[str, str], routing: Routing) -> None:
    """Warn of a service's labels that no Ingress reflects."""
    advice = _advice(routing)
    for label in labels:
        if not CONVERTED.fullmatch(label):
            keys.lose(
                "labels", f"an Ingress has no equivalent for this label{advice}", about=f"traefik.{label}"
            )
    if not named(labels, "routers") and name not in routing.own.names and is_true(labels.get("enable")):
        keys.lose("labels", f"it gets no Ingress without the label traefik.http.routers.NAME.rule{advice}")


def _is_noop(options: Mapping[str, str]) -> bool:
    return options.get("service", "").lower() == "noop@internal"


def _close_twins(routers: Sequence[Router]) -> None:
    """Close the routers that two Compose services define with different protections.

    Traefik drops such a router, so it never serves one definition without the protection of the other.
    """
    twins: dict[str, list[Router]] = {}
    for router in routers:
        twins.setdefault(router.name, []).append(router)
    for group in twins.values():
        if len({_protection_of(router.effects) for router in group}) > 1:
            for router in group:
                effects = router.effects
                effects.closed = effects.closed or "another service defines it too, with another protection"


def _protection_of(effects: Effects) -> tuple[str, ...]:
    return effects.closed, effects.annotations.get(_ALLOW_LIST, ""), *effects.users


def _protect_https(routers: Sequence[Router], labels: Named) -> None:
    """Count a protected router that names no entry point as HTTPS, if it outranks an HTTPS router of its
    host.

    This is for a stack that does not have Traefik's configuration. Such a router is on all entry points, and
    one of them may turn TLS on.
    """
    lowest: dict[str, int] = {}
    for router in routers:
        if router.has_tls:
            for match in router.matches:
                lowest[match.host] = min(router.priority, lowest.get(match.host, router.priority))
    for router in routers:
        own = labels[str(router.origin.path[-1])]
        if router.effects.protects and f"http.routers.{router.name}.entrypoints" not in own:
            hosts = lowest.keys() & {match.host for match in router.matches}
            router.has_tls |= any(router.priority > lowest[host] for host in hosts)


def entry_point_protections(project: Project, routing: Routing) -> list[EntryPointGuard]:
    """Return the protections that the entry points of the stack's Traefik put on the routers of other
    stacks.

    Only an allow-list can be passed on to another stack. Any other protection, such as a password, is
    returned without `source_ranges`, and closes those routers.
    """
    proxy, protections = routing.own, []
    middlewares = _middlewares(project, _enabled_labels(project, proxy))
    defaults = [
        it for it in proxy.default_entry_points if proxy.entry_point(it).is_public
    ] or proxy.default_entry_points
    for name in proxy.known_entry_points:
        entry = proxy.entry_point(name)
        # The routers of other stacks may turn TLS on themselves, but hardly on the entry point for HTTP.
        # `Proxy()` has no options, so it judges an entry point by its name alone, as other stacks do.
        is_secure = entry.has_tls or Proxy().entry_point(name).has_tls
        effects = _effects([entry], [], [entry.tls_options], middlewares, routing, is_secure=is_secure)
        # Other stacks take an entry point with a usual name for a public one.
        is_private = name in proxy.private and Proxy().entry_point(name).is_public
        if effects.protects or is_private:
            ranges = "" if is_private or effects.closed or effects.users else effects.annotations[_ALLOW_LIST]
            is_default = name in defaults
            protections.append(EntryPointGuard(entry_point=name, is_default=is_default, source_ranges=ranges))
    return protections


def _enabled_labels(project: Project, proxy: Proxy) -> Named:
    """Return the Traefik labels of the services that Traefik exposes, by service."""
    default = next((v for key, v in proxy.options.items() if key.endswith(".exposedbydefault")), "true")
    labels = {name: labels_of(service) for name, service in project.services.items()}
    return {name: own for name, own in labels.items() if own and is_true(own.get("enable", default))}


def _middlewares(project: Project, labels: Named) -> Named:
    """Return the options of all middlewares that the labels define."""
    found: Named = {}
    for service, own in labels.items():
        repeated = named(dict.fromkeys(repeated_labels(project.services[service]), ""), "middlewares")
        for name, options in named(own, "middlewares").items():
            if found.setdefault(name, options) != options or name in repeated:
                # No such option can be converted, so the routers that use this middleware are closed.
                found[name] = {"a second, different definition": ""}
    return found


def _harmless(routing: Routing) -> set[str]:
    return set(map(local_name, items(routing.options.harmless_middlewares)))


def _effects(
    entry_points: Sequence[EntryPoint],
    used: Sequence[str],
    tls_options: Sequence[str],
    middlewares: Named,
    routing: Routing,
    *,
    is_secure: bool,
) -> Effects:
    """Return what the entry points, the middlewares and the TLS options do to a router's requests.

    `used` has the middlewares that follow those of the entry points.
    """
    harmless = _harmless(routing)
    tls = set(map(local_name, tls_options))
    first = [name for entry in entry_points for name in entry.middlewares]
    effects = effects_of([*first, *used], middlewares, harmless)
    if tls - {"default", *harmless}:
        effects.closed = "its tls.options may require client certificates"
    if is_secure and "default" in tls and "default@file" not in harmless:
        effects.closed = routing.own.certificate_demand or effects.closed
    for entry in entry_points:
        for option in entry.unknown:
            if option not in harmless:
                effects.closed = f"h9s does not know whether Traefik's option {option} protects it"
    return effects


def _add_protections(
    keys: Keys, key: str, effects: Effects, entry_points: Sequence[str], routing: Routing
) -> None:
    """Add to a router's `effects` the allow-lists of the entry points that it uses in other stacks' Traefiks.

    Any other protection of such an entry point closes the router. `entry_points` are those that the router
    names. If it names none, it uses the default ones. Warnings are about `key`.
    """
    # A stack with a Traefik of its own uses that one's entry points.
    if routing.own.names:
        return
    waived = items(routing.options.harmless_middlewares)
    for protection in protections_for_router(routing.others, entry_points, waived):
        ranges = protection.source_ranges
        entry_point = f"the entry point {protection.entry_point} of stack {protection.stack}"
        if ranges:
            effects.annotations.setdefault(_ALLOW_LIST, ranges)
        # An Ingress can only apply an allow-list, and only one.
        if not ranges or effects.annotations[_ALLOW_LIST] != ranges:
            effects.closed = (
                f"an Ingress cannot apply the protection of {entry_point} (if that is not meant for it, "
                f"deploy with --harmless-middlewares {protection.name})"
            )
        else:
            keys.note(key, f"the allow-list of {entry_point} applies to it")


def _router(
    name: str,
    owner: str,
    keys: Keys,
    options: Mapping[str, str],
    definitions: Definitions,
    routing: Routing,
    middlewares: Named,
    host: Host | None = None,
) -> Router:
    """Read one router from its options. `owner` is the Compose service that has its labels, or its `host`."""
    proxy, wanted = routing.own, items(options.get("entrypoints", "").lower())
    public_names = [
        each for each in wanted or proxy.default_entry_points if proxy.entry_point(each).is_public
    ]
    public = [proxy.entry_point(each) for each in public_names]
    is_secure = has_tls(options) or any(each.has_tls for each in public) or bool(host and host.has_tls)
    used = [*items(options.get("middlewares", "")), *definitions.service_middlewares(owner, options)]
    # A router's own TLS settings replace those of its entry points.
    tls = [options.get("tls.options", "default"), *(it.tls_options for it in public if not has_tls(options))]
    effects = _effects(public, used, tls, middlewares, routing, is_secure=is_secure)
    _add_protections(keys, _key_of(host), effects, wanted, routing)
    effects.wants_https |= bool(public) and all(each.redirects for each in public)
    effects.closed = definitions.doubt(owner, name, options, public_names) or effects.closed
    redirects_to_https = effects.wants_https and not is_secure
    if _is_noop(options) and not redirects_to_https:
        effects.closed = effects.closed or _NOOP
    if is_secure:
        _note_unseen_files(keys, _key_of(host), tls, routing)
    if effects.protects:
        _refuse_repeated_options(keys, name, definitions.repeated.get(owner, set()))
    rule = options.get("rule", "")
    priority = options.get("priority", "")
    has_http_entry_point = any(not each.has_tls and not each.redirects for each in public)
    router = Router(
        name=name,
        origin=keys,
        matches=[],
        # As in Traefik, the default priority is the length of the rule.
        priority=int(priority) if re.fullmatch(r"-?[1-9][0-9]{0,18}", priority) else len(rule),
        effects=effects,
        backend=None,
        has_tls=is_secure,
        serves_http=has_http_entry_point and not has_tls(options) and not effects.wants_https,
        routing=routing,
        host=host,
        entry_points=wanted,
    )
    _read_rule(router, rule, is_public=bool(public))
    return router


def _refuse_repeated_options(keys: Keys, router: str, repeated: set[str]) -> None:
    """Raise InvalidError if two values leave open which requests a router's protection is meant for."""
    for option in ("rule", "priority"):
        if f"http.routers.{router}.{option}" in repeated:
            raise keys.error("labels", f"router {router} protects something, but has two values for {option}")


def _note_unseen_files(keys: Keys, key: str, tls_options: Sequence[str], routing: Routing) -> None:
    """Warn if a router uses the default TLS options, and files outside the project may define them."""
    if "default" in map(local_name, tls_options) and "default@file" not in _harmless(routing):
        for source in routing.own.unseen_files:
            keys.note(
                key,
                f"h9s cannot see Traefik's files in {source}: if their default TLS options ask for client "
                "certificates, the Ingress does not",
            )


def _read_rule(router: Router, rule: str, *, is_public: bool) -> None:
    """Set the router's matches, or warn that it is not served.

    A router that protects something must not be dropped, because another router could then take its requests.
    So it is closed if it has no public entry point, and a rule that cannot be read raises InvalidError.
    """
    effects = router.effects
    if not is_public:
        reason = "its entry point may be private: it is unknown, or not published at every address"
        if not effects.protects:
            router.lose(f"not served: {reason}")
            return
        effects.closed = reason
    try:
        router.matches = parse_rule(rule) if rule else []
    except ValueError as error:
        if effects.protects:
            message = f"router {router.name} protects something, but {error}"
            raise router.origin.error("labels", message) from error
        router.lose(f"not served: {error}")
    if not rule:
        router.lose("not served: it has no rule")


def _connect(router: Router, name: str, service: Model, balancer: Mapping[str, str]) -> None:
    """Set the router's backend to the Compose service `name`.

    `balancer` has the `loadbalancer` options of its Traefik service. If they name no port, Traefik takes the
    lowest one that the container exposes.
    """
    exposed = [f"{p['target']}/{p.get('protocol') or 'tcp'}" for p in service.get("ports", ())]
    numbers = (
        re.fullmatch(r"([0-9]{1,5})(-[0-9]+)?(/tcp)?", p) for p in (*exposed, *service.get("expose", ()))
    )
    port = balancer.get("server.port") or str(min((int(each[1]) for each in numbers if each), default=""))
    if not port:
        router.note(
            "port 80 is assumed: set another with traefik.http.services.NAME.loadbalancer.server.port"
        )
    elif not re.fullmatch("[0-9]{1,5}", port) or not 0 < int(port) < 2**16:
        raise router.origin.error("labels", f"router {router.name}: {port[:20]!r} is not a port")
    router.backend = name, int(port or 80)
    annotations = router.effects.annotations
    if protocol := _PROTOCOLS.get(balancer.get("server.scheme", "")):
        annotations["backend-protocol"] = protocol
    if is_true(balancer.get("sticky.cookie")) or below(balancer, "sticky.cookie."):
        annotations["affinity"] = "cookie"
        cookie = below(balancer, "sticky.cookie.")
        annotations |= {f"session-cookie-{key}": cookie[key] for key in ("name", "secure") if key in cookie}
