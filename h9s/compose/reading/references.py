"""Checks that everything a service refers to exists, and orders the services by their dependencies."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from graphlib import CycleError, TopologicalSorter

from h9s.api.stacks.stack_labels import STARTED
from h9s.compose.project import MAX_PROBLEMS, Model, Places, refuse
from h9s.syntax.suggestions import suggestion

_SOCKET = "/var/run/docker.sock"
#: The mount that `use_api_socket` stands for.
API_SOCKET_MOUNT = {"type": "bind", "source": _SOCKET, "target": _SOCKET}
_NETWORK_MODES = ("", "host", "none", "bridge", "default")


def resolve(model: Model, inactive: Mapping[str, Model], places: Places) -> list[str]:
    """Complete `depends_on` and `networks` of the services in place. Return the names of the services, each
    after those that it depends on.

    `model` is the content of the Compose files, and `places` tells where each value was written. `inactive`
    are the services of other profiles. Raises InvalidError for what is not defined, and for a cycle.
    """
    services = model["services"]
    problems: list[str] = []
    for name, service in services.items():
        _resolve_network_mode(service, model)
        _add_implied(service, model)
        if not service.get("image") and "build" not in service and "provider" not in service:
            problems.append(places.describe(("services", name), "a service needs image or build"))
        for key, section, wanted in _references(service):
            if wanted in model[section]:
                continue
            if section == "services" and wanted in inactive:
                profiles = " or ".join(inactive[wanted]["profiles"])
                text = f"the service {wanted!r} runs only with --profile {profiles}"
            else:
                text = f"{wanted!r} is not defined under {section}"
                # Each suggestion compares all names, so none is made for a problem that is not shown.
                if len(problems) < MAX_PROBLEMS:
                    text += suggestion(wanted, model[section])
            problems.append(places.describe(("services", name, key), text))
    refuse(problems)
    graph = {name: service.get("depends_on", {}) for name, service in services.items()}
    try:
        return list(TopologicalSorter(graph).static_order())
    except CycleError as error:
        cycle = error.args[1][::-1]
        text = f"the services depend on each other in a cycle: {' -> '.join(cycle)}"
        raise places.error(("services", cycle[0], "depends_on"), text) from None


def _resolve_network_mode(service: Model, model: Model) -> None:
    """Rewrite a `network_mode` that uses one of Docker's own names in the terms of the project.

    The name of one of the project's containers becomes that of its service. The name of a network becomes an
    external network, unless the project has another network under that key.
    """
    mode = service.get("network_mode", "")
    kind, colon, container = mode.partition(":")
    if kind == "container":
        for name, other in model["services"].items():
            if other.get("container_name") == container:
                service["network_mode"] = f"service:{name}"
    elif not colon and mode not in _NETWORK_MODES and not service.get("networks"):
        network = model["networks"].setdefault(mode, {"external": True})
        if network.get("name", mode if network.get("external") else "") == mode:
            del service["network_mode"]
            service["networks"] = {mode: None}


def _add_implied(service: Model, model: Model) -> None:
    """Add the dependencies that `links` and `volumes_from` imply, the default network, and the mount that
    `use_api_socket` stands for.

    An optional dependency on a service that does not run is dropped.
    """
    usual = {"condition": STARTED, "required": True}
    wanted = {name: usual | entry for name, entry in service.pop("depends_on", {}).items()}
    for link in service.get("links", ()):
        wanted.setdefault(link.partition(":")[0], usual)
    for other in _volumes_from_services(service):
        wanted.setdefault(other, usual)
    if kept := {name: one for name, one in wanted.items() if one["required"] or name in model["services"]}:
        service["depends_on"] = kept
    if not service.get("networks") and not service.get("network_mode"):
        service["networks"] = {"default": None}
    if "default" in service.get("networks", ()):
        model["networks"].setdefault("default", {})
    if service.get("use_api_socket") and all(it["target"] != _SOCKET for it in service.get("volumes", ())):
        service.setdefault("volumes", []).append(dict(API_SOCKET_MOUNT))


def _volumes_from_services(service: Model) -> list[str]:
    """Return the services that `volumes_from` names."""
    return [
        text.partition(":")[0]
        for text in service.get("volumes_from", ())
        if not text.startswith("container:")
    ]


def _references(service: Model) -> Iterator[tuple[str, str, str]]:
    """Yield each reference of a service as its key, the top-level section that it leads to, and the name
    there."""
    yield from (("depends_on", "services", name) for name in service.get("depends_on", ()))
    yield from (("networks", "networks", name) for name in service.get("networks", ()))
    for key in ("configs", "secrets", "volumes"):
        for entry in service.get(key, ()):
            # A config or secret has no `type`, so this skips only mounts that are not named volumes.
            if entry.get("type", "volume") == "volume" and entry.get("source"):
                yield key, key, entry["source"]
