"""Reads the routers that the labels of services define."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TypeAlias

from h9s.compose.conversion.context import Stack
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.traefik.middlewares import Effects, effects_of, items, local_name
from h9s.compose.conversion.traefik.proxy import Proxy, below, find_proxy, has_tls, is_true
from h9s.compose.conversion.traefik.rules import Match, parse_rule
from h9s.compose.project import Model, Project

_KNOWN = re.compile(
    r"enable|(docker|swarm)\.(network|lbswarm)|http\.middlewares\..+"
    r"|http\.routers\.[^.]+\.(rule|rulesyntax|entrypoints|middlewares|service|priority|tls|tls\..+)"
    r"|http\.services\.[^.]+\.loadbalancer\.(server\.(port|scheme)|sticky\.cookie(\.(name|secure|httponly))?)"
)
_PROTOCOLS = {"https": "HTTPS", "h2c": "GRPC"}
_MAX_MATCHES = 1000

#: The options of routers, services or middlewares, by their names.
_Named: TypeAlias = dict[str, dict[str, str]]


@dataclass(eq=False)
class Router:
    """`origin`: the service with the labels. `backend`: the service and port that get the requests."""

    name: str
    origin: Keys
    matches: list[Match]
    priority: int
    effects: Effects
    backend: tuple[str, int] | None
    has_tls: bool
    serves_http: bool

    def note(self, message: str, *, harmless: bool = False) -> None:
        """Warn about it."""
        _note(self.origin, message, f"router {self.name}", harmless=harmless)


def _note(service: Keys, message: str, about: str = "", *, harmless: bool = False) -> None:
    service.note("labels", message, about=about, harmless=harmless)


def read_routers(project: Project, stack: Stack) -> tuple[list[Router], list[str]]:
    """All routers, and the Traefik services that they replace. Notes the labels that have no effect."""
    labels = {name: own for name, service in project.services.items() if (own := _labels(service))}
    proxy = find_proxy(project, has_routers=any(_named(own, "routers") for own in labels.values()))
    default = next((v for key, v in proxy.options.items() if key.endswith(".exposedbydefault")), "true")
    labels = {name: own for name, own in labels.items() if is_true(own.get("enable", default))}
    middlewares: _Named = {}
    backends: dict[str, str] = {}
    for name, own in labels.items():
        backends |= dict.fromkeys(_named(own, "services"), name)
        for middleware, options in _named(own, "middlewares").items():
            if middlewares.setdefault(middleware, options) != options:
                middlewares[middleware] = {"a second, different definition": ""}
    routers = []
    for name, own in labels.items():
        keys, services = stack.entry("services", name), _named(own, "services")
        for label in own:
            if not _KNOWN.fullmatch(label):
                _note(keys, "an Ingress has no counterpart for this label", f"traefik.{label}")
        if not _named(own, "routers") and name not in proxy.names and is_true(own.get("enable")):
            _note(keys, "it gets no Ingress without a label traefik.http.routers.NAME.rule")
        for router_name, options in _named(own, "routers").items():
            router = _router(router_name, keys, options, proxy, middlewares)
            wanted = local_name(options.get("service", next(iter(services), "")))
            target = name if wanted in services or not wanted else backends.get(wanted)
            if target and target not in proxy.names and ("service" in options or len(services) < 2):
                balancer = below(labels[target], f"http.services.{wanted}.loadbalancer.")
                _connect(router, target, project.services[target], balancer)
            routers.append(router)
            if sum(len(each.matches) or 1 for each in routers) > _MAX_MATCHES:
                raise keys.error("labels", f"a project's routers have at most {_MAX_MATCHES} hosts and paths")
    return routers, proxy.names


def _labels(service: Model) -> dict[str, str]:
    both = service.get("labels", {}) | service.get("deploy", {}).get("labels", {})
    return below({key.lower(): (value or "").strip() for key, value in both.items()}, "traefik.")


def _named(labels: Mapping[str, str], section: str) -> _Named:
    found: _Named = {}
    for key, value in below(labels, f"http.{section}.").items():
        name, _, option = key.partition(".")
        found.setdefault(name, {})[option] = value
    return found


def _router(name: str, keys: Keys, options: Mapping[str, str], proxy: Proxy, middlewares: _Named) -> Router:
    entries = proxy.entry_points(items(options.get("entrypoints", "")))
    public = [each for each in entries if each.is_public]
    used = [*(m for each in public for m in each.middlewares), *items(options.get("middlewares", ""))]
    effects = effects_of(used, middlewares)
    effects.wants_https |= bool(public) and all(each.redirects for each in public)
    if options.get("tls.options", "default") != "default":
        effects.closed = "its tls.options may ask for client certificates"
    if misspelt := [
        key for key in options if not _KNOWN.fullmatch(f"http.routers.x.{key}") and "." not in key
    ]:
        effects.closed = f"Traefik's routers have no option {misspelt[0]}"
    rule, priority = options.get("rule", ""), options.get("priority", "")
    is_secure = has_tls(options) or any(each.has_tls for each in public)
    is_plain = not has_tls(options) and any(not (each.has_tls or each.redirects) for each in public)
    rank = int(priority) if re.fullmatch(r"-?[1-9][0-9]{0,18}", priority) else len(rule)
    router = Router(name, keys, [], rank, effects, None, is_secure, is_plain and not effects.wants_https)
    if not public:
        reason = "its entry point may be private: it is unknown, or not published at every address"
        if not effects.protects:
            router.note(f"not served: {reason}")
            return router
        effects.closed = reason
    try:
        router.matches = parse_rule(rule) if rule else []
    except ValueError as error:
        if effects.protects:
            raise keys.error("labels", f"router {name} protects something, but {error}") from error
        router.note(f"not served: {error}")
    if not rule:
        router.note("not served: it has no rule")
    return router


def _connect(router: Router, name: str, service: Model, balancer: Mapping[str, str]) -> None:
    """Set the backend. Traefik takes the lowest port that the container exposes, if no label names one."""
    exposed = [f"{p['target']}/{p.get('protocol') or 'tcp'}" for p in service.get("ports", ())]
    numbers = (
        re.fullmatch(r"([0-9]{1,5})(-[0-9]+)?(/tcp)?", p) for p in (*exposed, *service.get("expose", ()))
    )
    port = balancer.get("server.port") or str(min((int(each[1]) for each in numbers if each), default=""))
    if not port:
        router.note(
            "port 80 is assumed: name another with traefik.http.services.NAME.loadbalancer.server.port"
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
