"""Warns of what caddy-docker-proxy and nginx-proxy, and the services behind them, lose in a cluster.

caddy-docker-proxy reads labels, and runs on the cluster's *view* of Docker. nginx-proxy reads the variables
of other containers. The view does not show these, because they hold passwords.
"""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb.docker_view_pb2 import FindProxiesResponse
from h9s.compose.conversion.context import Service, Stack
from h9s.compose.conversion.hosts import HOST_KEY
from h9s.compose.conversion.networks import is_shared
from h9s.compose.conversion.programs import has_caddy_labels, program_of, variables_of, words_of
from h9s.compose.conversion.traefik.labels import is_enabled, labels_of
from h9s.compose.project import Model, Project

_SITE_VARIABLES = ("VIRTUAL_HOST", "VIRTUAL_HOST_MULTIPORTS")


def note_other_proxies(
    project: Project, stack: Stack, services: Mapping[str, Service], surroundings: FindProxiesResponse
) -> None:
    """Warn of the routes that neither proxy will serve."""
    for name, service in services.items():
        model = project.services[name]
        if name in stack.routing.caddy_services:
            _note_caddy_settings(service, model)
        if has_caddy_labels(model):
            _note_caddy_labels(service, surroundings)
        if _needs_nginx_proxy(model):
            service.keys.lose(
                "environment",
                f"nginx-proxy cannot see VIRTUAL_HOST here, so nothing serves this site: add `{HOST_KEY}:"
                " HOST:PORT` to the service",
            )
    for name, config in project.model["configs"].items():
        if "caddy" in config.get("labels", ()):
            stack.entry("configs", name).lose(
                "labels",
                "the cluster's docker.sock shows no configs: mount the file in caddy-docker-proxy, and name"
                " it in CADDY_DOCKER_CADDYFILE_PATH",
            )


def _note_caddy_settings(service: Service, model: Model) -> None:
    """Warn of the settings with which caddy-docker-proxy cannot work on the view."""
    if _setting(model, "CADDY_CONTROLLER_NETWORK", "--controller-network"):
        service.keys.lose(
            "",
            "the controller looks for Caddy's servers in a subnet that pods do not have: run one service in"
            " the mode standalone",
        )
    for network in model.get("networks", ()):
        if not is_shared(service.stack, network) and not service.stack.entry("networks", network).peek(
            "internal"
        ):
            service.keys.note(
                "",
                "other stacks cannot join this network while it has pods of an earlier release: to replace"
                " them, name it in --share-networks",
                about=network,
            )
    has_socket = service.name in service.stack.routing.readers
    if not has_socket and not _setting(model, "CADDY_INGRESS_NETWORKS", "--ingress-networks"):
        service.keys.lose(
            "",
            "through a socket proxy, Caddy cannot find its own container, and so no services: name its"
            " networks in CADDY_INGRESS_NETWORKS",
        )


def _setting(model: Model, variable: str, flag: str) -> bool:
    """Return whether a service has a setting, either as a variable or as a flag."""
    return variable in variables_of(model) or any(word.partition("=")[0] == flag for word in words_of(model))


def _note_caddy_labels(service: Service, surroundings: FindProxiesResponse) -> None:
    routing = service.stack.routing
    if surroundings.confined:
        advice = f"it does not see confined namespaces, so use {HOST_KEY}"
    elif not (routing.caddy_services or surroundings.has_readers):
        advice = "deploy its stack with --docker-socket cluster"
    else:
        return
    service.keys.lose("labels", f"no caddy-docker-proxy reads these labels: {advice}")


def _needs_nginx_proxy(model: Model) -> bool:
    """Return whether the service is a site of nginx-proxy, and has no route of another proxy."""
    variables = variables_of(model)
    if HOST_KEY in model or has_caddy_labels(model) or is_enabled(labels_of(model)):
        return False
    if program_of(model) == "pihole":
        # Pi-hole reads VIRTUAL_HOST itself. It has several ports, so nginx-proxy would be told one.
        return "VIRTUAL_HOST" in variables and "VIRTUAL_PORT" in variables
    return any(name in variables for name in _SITE_VARIABLES)
