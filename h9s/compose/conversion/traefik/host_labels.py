"""Hands the hosts of `x-h9s-host` to a Traefik that runs, as labels in the cluster's view of Docker.

Each host gets a router that names neither entry points nor TLS. So it has all that Traefik's default entry
points have: their middlewares, redirects, certificates and TLS options. A router's own TLS settings would
replace those of an entry point, which may ask for client certificates. So there is a second router, with TLS,
only on entry points for HTTPS that are known to have no TLS settings.

Nothing here changes a pod, so a new host restarts none.
"""

from __future__ import annotations

from collections.abc import Mapping, MutableMapping, Sequence

from h9s.api.stacks.docker_view import is_for_traefik
from h9s.api.stacks.stack_names import digest, object_name
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.hosts import HOST_KEY, Host
from h9s.compose.conversion.shared_network import host_of
from h9s.compose.conversion.traefik.labels import below, is_enabled, labels_of
from h9s.compose.conversion.traefik.proxy import Proxy

_ENABLE = "traefik.enable"


def route_by_proxy(hosts: Mapping[str, Sequence[Host]], services: Mapping[str, Service]) -> None:
    """Give each service the labels and links of its hosts, and open their ports."""
    for name, service in services.items():
        proxy = service.stack.routing.own
        for host in hosts.get(name, ()):
            service.host_labels |= _labels(service, host, proxy)
            service.routed_ports[host.port] = True
            host_of(service, services).has_proxied_hosts = True
            scheme = "https" if host.has_tls and _may_serve_https(proxy) else "http"
            service.host_urls.append(f"{scheme}://{host.location}")
            if host.has_tls:
                _note_missing_https(service, proxy)


def add_host_labels(labels: MutableMapping[str, str], host_labels: Mapping[str, str]) -> None:
    """Add the labels for a service's hosts to those in its description.

    They turn Traefik on for the service. Labels that the file has turned off must stay so, and are removed.
    """
    was_enabled = is_enabled(labels_of({"labels": dict(labels)}))
    for key in list(filter(is_for_traefik, labels)):
        if not was_enabled or key.lower() == _ENABLE:
            del labels[key]
    labels.update({_ENABLE: "true", **host_labels})


def _labels(service: Service, host: Host, proxy: Proxy) -> dict[str, str]:
    stack = service.stack
    # All stacks share Traefik's names for routers and services.
    unique = digest([stack.namespace, stack.name, service.name, host.location])
    name = f"{object_name(host.location)}-{unique}"
    plain = {"rule": host.rule, "service": name}
    routers = {name: plain}
    if host.has_tls and (entry_points := _https_entry_points_without_tls(proxy)):
        secure = plain | {"entrypoints": ",".join(entry_points), "tls": "true"}
        if resolver := _only_resolver(proxy):
            secure["tls.certresolver"] = resolver
        routers[f"{name}-tls"] = secure
    labels = {f"traefik.http.services.{name}.loadbalancer.server.port": str(host.port)}
    for router, options in routers.items():
        labels |= {f"traefik.http.routers.{router}.{key}": value for key, value in options.items()}
    return labels


def _https_entry_points_without_tls(proxy: Proxy) -> list[str]:
    """Return the default entry points that are meant for HTTPS, and leave it to routers to turn TLS on."""
    found = []
    for name in proxy.default_entry_points:
        options = below(proxy.options, f"entrypoints.{name}.")
        # `Proxy()` has no options, so it judges an entry point by its name alone.
        is_for_https = Proxy().entry_point(name).has_tls or options.get("address", "").endswith(":443")
        if is_for_https and not any(key.startswith("http.tls") for key in options):
            found.append(proxy.spellings[f"entrypoints.{name}"])
    return found


def _resolvers(proxy: Proxy) -> set[str]:
    return {key.partition(".")[0] for key in below(proxy.options, "certificatesresolvers.")}


def _only_resolver(proxy: Proxy) -> str:
    """Return Traefik's certificate resolver, or "" if it has none or several."""
    resolvers = _resolvers(proxy)
    return proxy.spellings[f"certificatesresolvers.{resolvers.pop()}"] if len(resolvers) == 1 else ""


def _may_serve_https(proxy: Proxy) -> bool:
    """Return False if Traefik is known to have no default entry point for HTTPS."""
    if not proxy.known_entry_points:
        return not proxy.providers
    has_tls = any(proxy.entry_point(name).has_tls for name in proxy.default_entry_points)
    return has_tls or bool(_https_entry_points_without_tls(proxy))


def _note_missing_https(service: Service, proxy: Proxy) -> None:
    """Say what Traefik needs for HTTPS, unless it is known to have that."""
    option = "--entrypoints.websecure.http.tls.certresolver=NAME"
    if not proxy.providers:
        text = (
            "Traefik serves it with HTTPS only if a default entry point turns TLS on, as with its option "
            f"{option}; for plain HTTP, write http:// before the host"
        )
        service.keys.note(HOST_KEY, text)
    elif not _may_serve_https(proxy):
        service.keys.note(HOST_KEY, "it has only HTTP, since Traefik has no default entry point for HTTPS")
    elif len(_resolvers(proxy)) > 1 and _https_entry_points_without_tls(proxy):
        text = f"Traefik orders no certificate for it until you choose one of its resolvers, as with {option}"
        service.keys.note(HOST_KEY, text)
