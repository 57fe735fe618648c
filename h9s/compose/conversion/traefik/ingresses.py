"""Turns Traefik's routers into Ingresses, so that each request goes where Traefik would send it.

A router has a rule, such as `Host(a) || Host(b)`. Each alternative of the rule is a *match*, and becomes one
or more *routes*. A router's `effects` are what its middlewares do.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from h9s.api.ingress.ingress_secrets import CLOSED_BECAUSE, NGINX_PREFIX
from h9s.api.stacks import entry_points
from h9s.api.stacks.stack_names import digest, object_name
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.traefik.routers import Router
from h9s.compose.conversion.traefik.rules import Match
from h9s.compose.project import Model
from h9s.syntax import names

#: A host that is an IP address, or that has a port.
_ADDRESS = re.compile(r"[0-9.]+|.*:.*")
#: The annotation that closes an Ingress for all clients.
_NOBODY = {"denylist-source-range": "0.0.0.0/0,::/0"}


@dataclass
class _Route:
    """One alternative of a router's rule, with what happens to its requests."""

    router: Router
    match: Match
    #: The Compose service and its port.
    backend: tuple[str, int]
    #: Why no request may pass, or "" if the route is open.
    closed: str
    #: Whether plain HTTP is served, and not redirected to HTTPS.
    serves_http: bool
    #: What is cut from the beginning of the path.
    stripped: str = ""


def add_ingresses(routers: Sequence[Router], services: Mapping[str, Service]) -> None:
    """Add the Ingresses, and tell each service at which ports they reach it."""
    routes = _winners(_routes([each for each in routers if not each.backend or each.backend[0] in services]))
    rewrites = any(route.stripped or route.router.effects.added for route in routes)
    groups: dict[tuple[str, str, str], list[_Route]] = {}
    for route in routes:
        # Annotations apply to a whole Ingress, so routes with different annotations need separate
        # Ingresses.
        variant = digest([route.router.origin.path, route.router.name, route.backend, _annotations(route)])
        groups.setdefault((route.backend[0], object_name(route.router.name), variant), []).append(route)
    for (target, router, variant), group in groups.items():
        service = services[target]
        name = router if router == service.object_name else f"{service.object_name}-{router}"
        is_taken = ("Ingress", name) in service.stack.manifests
        _add(service, f"{name}-{variant}" if is_taken else name, group, rewrites=rewrites)


def _routes(routers: Sequence[Router]) -> Iterator[_Route]:
    """Yield the routes of the routers.

    A rule that an Ingress cannot express gets no route, unless its router protects something. It then gets a
    closed route, so that its requests do not fall through to a router without the protection.
    """
    # A backend for each host that the stack serves; "" stands for any host. An Ingress rule must name a
    # backend, so the closed route of a router that has none borrows one of these.
    backends = {
        m.host: each.backend for each in routers for m in each.matches if each.backend and _is_plain(m)
    }
    tls_hosts = {match.host for each in routers if each.has_tls for match in each.matches}
    for router in routers:
        effects = router.effects
        only_redirects = effects.wants_https and not router.has_tls
        for match in router.matches:
            if only_redirects and tls_hosts and match.host in {"", *tls_hosts}:
                # The Ingress of a host with TLS redirects to HTTPS by itself.
                continue
            problem = _problem(router, match)
            if problem and not effects.protects:
                router.lose(f"not served: {problem}")
                continue
            hosts = _hosts_of(match, backends)
            if problem:
                # Only the hosts that this stack serves have to be closed.
                hosts = [host for host in hosts if _is_served(host, backends)]
            if not hosts:
                router.lose(f"not served: {problem}")
            for host in hosts:
                at_host = match._replace(host=host)
                backend = router.backend or backends.get(host) or backends[""]
                yield from _stripping(
                    _Route(router, at_host, backend, problem or effects.closed, router.serves_http)
                )


def _hosts_of(match: Match, served_hosts: Iterable[str]) -> list[str]:
    """Return the hosts at which a match needs a route. "" stands for any host."""
    if _ADDRESS.fullmatch(match.host):
        # An Ingress cannot name an address. Such requests reach only the rules without a host.
        return [""]
    if match.host:
        return [match.host]
    # An Ingress rule with a host wins over any without, so the match is repeated for each host.
    return list(dict.fromkeys(["", *served_hosts]))


def _is_served(host: str, served_hosts: Collection[str]) -> bool:
    """Return whether the stack serves the host, by its name or with a rule for any host."""
    return host in served_hosts or ("" in served_hosts and _is_plain(Match(host)))


def _is_plain(match: Match) -> bool:
    """Return whether an Ingress rule can express the match."""
    is_host = not (names.dns_subdomain_problem(match.host) or _ADDRESS.fullmatch(match.host))
    return not match.lacks and (is_host or not match.host)


def _problem(router: Router, match: Match) -> str:
    """Return why an Ingress cannot serve this match of the router, or "" if it can."""
    if not router.backend:
        return (
            "it does not refer to exactly one service of this stack (there is no dashboard without Traefik)"
        )
    # `lacks` is a condition of the rule that an Ingress cannot test.
    if match.lacks:
        return f"an Ingress cannot route by {match.lacks}"
    return "" if _is_plain(match) else f"an Ingress cannot have the host {match.host[:100]!r}"


def _stripping(route: _Route) -> Iterator[_Route]:
    """Split a route by the prefixes of its `stripPrefix` middleware, which cuts the first one that matches.

    For example, a route for `/` with the prefix `/api` becomes a route for `/api` that cuts it, and one for
    `/` that cuts nothing.
    """
    prefixes = [] if route.closed else route.router.effects.stripped
    for prefix in prefixes:
        if route.match.path.startswith(prefix):
            yield replace(route, stripped=prefix)
            return
        if route.match.covers(part := route.match._replace(path=prefix)):
            yield replace(route, match=part, stripped=prefix)
    yield route


def _winners(routes: Iterator[_Route]) -> list[_Route]:
    """Return the routes without those that Traefik never chooses, because one of higher rank covers them.

    Among the rest, the longest path wins, in Traefik as in an Ingress. An Ingress cannot have separate
    routes for HTTP and HTTPS, so routers with TLS rank highest.
    """
    hosts: dict[str, list[_Route]] = {}
    outranked: dict[Router, Router] = {}

    def rank(route: _Route) -> tuple[bool, int, bool]:
        return route.router.has_tls, route.router.priority, route.router.effects.protects

    for route in sorted(routes, key=rank, reverse=True):
        kept = hosts.setdefault(route.match.host, [])
        winner = next((each for each in kept if each.match.covers(route.match)), None)
        if winner is None:
            kept.append(route)
        elif winner.router.has_tls and not route.router.has_tls and winner.match == route.match:
            is_same = (winner.backend, winner.router.effects) == (route.backend, route.router.effects)
            winner.serves_http |= is_same and route.serves_http
            if not is_same:
                route.router.note("HTTP is redirected to the router for HTTPS instead", harmless=True)
        else:
            outranked[route.router] = winner.router
    winners = [route for kept in hosts.values() for route in kept]
    for router, other in outranked.items():
        if other is not router and any(match.host for match in router.matches):
            router.note(f"{other.title} has priority, and receives its requests")
    return winners


def _annotations(route: _Route) -> dict[str, str]:
    effects = route.router.effects
    annotations = dict(_NOBODY if route.closed else effects.annotations)
    # Without an annotation, an Ingress redirects to HTTPS once its host has a certificate. That suits an
    # `x-h9s-host`, whereas labels say exactly what happens to HTTP.
    if effects.wants_https or (route.router.has_tls and not route.router.host):
        annotations |= {"ssl-redirect": "false"} if route.serves_http else {"force-ssl-redirect": "true"}
    if not route.closed and (route.stripped or effects.added):
        annotations["rewrite-target"] = f"{effects.added.rstrip('/')}/$1"
    if route.stripped:
        annotations["x-forwarded-prefix"] = route.stripped
    return annotations


def _path(route: _Route, *, rewrites: bool) -> tuple[str, str]:
    """Return the path of a route's Ingress rule, and its `pathType`.

    Traefik's prefix `/admin` also matches `/admin.php`, which takes a regular expression in an Ingress.
    Among regular expressions, the one with the longest text wins. A rewrite adds a group to that text. So
    if any route of the stack `rewrites`, all prefixes get such a group, and their lengths stay comparable.

    The path of an `x-h9s-host` matches only whole segments, as the type `Prefix` does.
    """
    path, is_whole = route.match.path, route.match.is_whole_path
    if "rewrite-target" in _annotations(route):
        start = route.stripped.rstrip("/")
        rest = _escaped(path.removeprefix(start).removeprefix("/"))
        if not start:
            slash = "/"
        elif path.startswith(f"{start}/"):
            slash = "/+"
        else:
            slash = "/?"
        groups = f"({rest})($)" if is_whole else f"({rest}.*)"
        return f"{_escaped(start)}{slash}{groups}", "ImplementationSpecific"
    if is_whole and "+" not in path:
        return path, "Exact"
    if path == "/" or route.router.host:
        return path, "Prefix"
    pattern = _escaped(path)
    if is_whole:
        pattern += "($)"
    elif rewrites:
        pattern += "/?(.*)"
    return pattern, "ImplementationSpecific"


def _escaped(path: str) -> str:
    return re.sub(r"[.+]", r"\\\g<0>", path)


def _add(service: Service, name: str, routes: Sequence[_Route], *, rewrites: bool) -> None:
    """Add one Ingress for routes that have the same router, backend and annotations."""
    router, port, closed = routes[0].router, routes[0].backend[1], routes[0].closed
    annotations = _annotations(routes[0])
    # The value says whether any route to this port is open.
    service.routed_ports[port] = service.routed_ports.get(port, False) or not closed
    if closed:
        router.lose(f"all its requests get status 403, because {closed}")
    else:
        for kind in router.effects.ignored:
            if kind == "compress":
                router.note("its middleware compress is ignored", harmless=True)
            else:
                router.lose(f"its middleware {kind} is ignored")
    if router.effects.users and not closed:
        content = {"auth": "\n".join([*router.effects.users, ""]).encode()}
        secret = service.stack.add_files("Secret", f"{service.object_name}-users", content, service.keys)
        annotations |= {"auth-type": "basic", "auth-secret": secret}
    backend = {"service": {"name": service.object_name, "port": {"number": port}}}
    hosts: dict[str, list[Model]] = {}
    for route in routes:
        path, kind = _path(route, rewrites=rewrites)
        hosts.setdefault(route.match.host, []).append({"path": path, "pathType": kind, "backend": backend})
        if kind == "ImplementationSpecific":
            annotations["use-regex"] = "true"
    spec: Model = {"rules": [{"host": host, "http": {"paths": paths}} for host, paths in hosts.items()]}
    if router.has_tls:
        spec["tls"] = [
            {"hosts": [host], "secretName": f"{host[:240].rstrip('.-')}-tls"} for host in hosts if host
        ]
        secret = spec["tls"][0]["secretName"] if len(spec["tls"]) == 1 else "HOST-tls"
        router.note(
            f"its certificate is the Secret {secret}, which h9s gets if it runs with --acme-email",
            harmless=True,
        )
    metadata = {"annotations": {NGINX_PREFIX + key: value for key, value in annotations.items()}}
    if closed:
        metadata["annotations"][CLOSED_BECAUSE] = closed[:1000]
    service.stack.add("networking.k8s.io/v1/Ingress", name, {"spec": spec}, service.keys, metadata)
    service.stack.entry_points[name] = entry_points.annotation_value(
        router.entry_points, has_own_traefik=bool(router.routing.own.names)
    )
