"""Warns of what programs lose that reach Docker through a socket proxy, and not by a mount of their own.

A socket proxy forwards a TCP port to the docker.sock that it mounts, which may be the cluster's *view*.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from h9s.compose.conversion.context import Service
from h9s.compose.conversion.docker_view_mounts import (
    OF_THE_VIEW,
    SOCKET_PROXIES,
    is_served_by_view,
    needs_engine,
    replacement_for,
)
from h9s.compose.conversion.programs import program_of, variables_of, words_of
from h9s.compose.conversion.traefik.proxy import has_socket
from h9s.compose.project import Model, Project
from h9s.compose.reading.short_syntax import boolean

#: An address with the TCP port of Docker's API. The group is its host.
_ENDPOINT = re.compile(r"(?<![\w.-])([\w.-]*):2375(?![0-9])")
#: The variables that let requests other than reads through, in the images of Tecnativa and LinuxServer.
_WRITE_SWITCHES = ("POST", "ALLOW_START", "ALLOW_STOP", "ALLOW_RESTARTS", "ALLOW_PAUSE", "ALLOW_UNPAUSE")
#: The flags and variables that do so in wollomatic's image.
_WRITE_RULE = re.compile(r"(--?allow|SP_ALLOW_)(POST|PUT|PATCH|DELETE)(?![A-Z])")
_ALLOWED_CLIENTS = re.compile(r"(?:--?allowfrom|SP_ALLOWFROM)=(.*)")
_HOST_NAME = re.compile(r"(?!tasks\.|localhost$)[A-Za-z][\w.-]*")


def note_socket_proxies(project: Project, services: Mapping[str, Service]) -> None:
    """Warn about the stack's socket proxies, and about the services that use one."""
    for name, service in services.items():
        model = project.services[name]
        if SOCKET_PROXIES.fullmatch(program_of(model)):
            _note_proxy(service, model)
        elif (host := _engine_host(model)) is not None:
            _note_client(service, model, _service_called(project, host), project)


def _note_proxy(service: Service, model: Model) -> None:
    if service.name in service.stack.routing.readers and (setting := _write_setting(model)):
        service.keys.lose(
            "",
            f"it is set up to let changes through, but {OF_THE_VIEW}; if its clients only read labels, turn"
            " that off",
            about=setting,
        )
    for client in _allowed_clients(model):
        if _HOST_NAME.fullmatch(client):
            service.keys.lose(
                "",
                "it refuses this client, because the name of a service does not resolve to the address of"
                " its pod: write tasks.NAME in allowfrom",
                about=client,
            )


def _note_client(service: Service, model: Model, engine: str, project: Project) -> None:
    """`engine` is the service of this stack whose port the client uses, or "" if it is elsewhere."""
    routing, program = service.stack.routing, program_of(model)
    if engine and not has_socket(project.services[engine]):
        # That service runs a Docker of its own.
        return
    if replacement := replacement_for(program):
        service.keys.lose(
            "image", f"it cannot manage the cluster's containers through Docker's API; {replacement}"
        )
        return
    gets_view = engine in routing.readers if engine else routing.is_viewed
    if not gets_view or is_served_by_view(service.name, model) or service.name in routing.own.names:
        return
    if needs_engine(program) or (engine and _write_setting(project.services[engine])):
        service.keys.lose(
            "image",
            f"it reaches Docker through a socket proxy, but {OF_THE_VIEW}; if it needs more, give it the"
            " socket of its machine",
        )
    else:
        service.keys.note("image", f"if it reaches Docker through a socket proxy: {OF_THE_VIEW}")


def _settings(model: Model) -> list[str]:
    """Return the words of a service's command, and its variables in the form `NAME=VALUE`."""
    return [*words_of(model), *(f"{name}={value}" for name, value in variables_of(model).items())]


def _engine_host(model: Model) -> str | None:
    """Return the host at which the service looks for Docker's API, or None if it names none."""
    for setting in _settings(model):
        if found := _ENDPOINT.search(setting):
            return found[1]
    return None


def _service_called(project: Project, host: str) -> str:
    """Return the service of the project that has this name on its networks, or ""."""
    for name, model in project.services.items():
        names = [name, model.get("container_name"), model.get("hostname")]
        for network in model.get("networks", {}).values():
            names += (network or {}).get("aliases", ())
        if host in names:
            return name
    return ""


def _write_setting(model: Model) -> str:
    """Return a setting with which a socket proxy lets changes through, or "" if it has none."""
    variables = variables_of(model)
    for name in _WRITE_SWITCHES:
        if variables.get(name) == "1" or boolean(variables.get(name)):
            return name
    for setting in _settings(model):
        if found := _WRITE_RULE.match(setting):
            return found[0]
    return ""


def _allowed_clients(model: Model) -> list[str]:
    """Return the names and address ranges to which a socket proxy is restricted."""
    lists = filter(None, map(_ALLOWED_CLIENTS.fullmatch, _settings(model)))
    return [client.strip() for found in lists for client in found[1].split(",")]
