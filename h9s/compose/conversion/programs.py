"""Recognizes the program that a service runs, where the conversion has to know it. Pure."""

from __future__ import annotations

import re

from h9s.api.stacks.docker_view import is_for_caddy
from h9s.compose.conversion.traefik.proxy import has_socket
from h9s.compose.project import Model

#: The variables that only caddy-docker-proxy reads.
_CADDY_VARIABLES = ("CADDY_DOCKER_", "CADDY_INGRESS_NETWORKS", "CADDY_CONTROLLER_NETWORK")


def program_of(service: Model) -> str:
    """Return the name of a service's image without its registry, path, tag and digest, or ""."""
    return re.split("[:@]", (service.get("image") or "").rpartition("/")[2])[0]


def variables_of(service: Model) -> dict[str, str]:
    """Return the variables that a service's files give a value."""
    variables = service.get("file_variables", {}) | service.get("environment", {})
    return {name: value for name, value in variables.items() if value}


def words_of(service: Model) -> list[str]:
    """Return the words of a service's entrypoint and command."""
    return [*(service.get("entrypoint") or ()), *(service.get("command") or ())]


def is_caddy_proxy(name: str, service: Model) -> bool:
    """Return whether the service is a caddy-docker-proxy.

    Its image may have any name, because people build their own to add plugins.
    """
    program = program_of(service)
    if "caddy-docker-proxy" in program:
        return True
    if "caddy" not in (program or name):
        return False
    has_its_variables = any(each.startswith(_CADDY_VARIABLES) for each in variables_of(service))
    return has_its_variables or has_socket(service) or "docker-proxy" in words_of(service)


def has_caddy_labels(service: Model) -> bool:
    """Return whether the service has labels for caddy-docker-proxy, for its container or under `deploy`."""
    return any(map(is_for_caddy, (*service.get("labels", ()), *service.get("deploy", {}).get("labels", ()))))
