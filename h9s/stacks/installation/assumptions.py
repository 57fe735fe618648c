"""What the files of a stack take for granted of the Docker machine that they come from.

A *prerequisite* is something that Docker has and a new cluster lacks, so the user must provide it first:

- an external volume, secret or config;
- a mounted file, or the absolute folder of a build, that does not exist here.

A *doubt* is something that may not work on several machines, although the files alone cannot tell:

- an address in the range of Docker's networks;
- the published port 22, at which most machines run their SSH server;
- a published port of a protocol that discovers devices by broadcast;
- a Traefik whose configuration is not in the project.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Sequence

from h9s.api.stacks.stack_names import object_name
from h9s.compose import Folder, Project, builds
from h9s.compose.conversion.docker_ranges import admitted_docker_ranges
from h9s.compose.conversion.programs import variables_of
from h9s.compose.conversion.traefik.labels import labels_of
from h9s.compose.conversion.traefik.proxy import Proxy, find_proxy
from h9s.compose.files import shown
from h9s.compose.project import Model
from h9s.stacks.deploying.existing import externals_of
from h9s.stacks.members import Stack

#: An address or a range within 172.16.0.0/12.
_DOCKER_ADDRESS = re.compile(r"(?<![\w.])172\.(?:1[6-9]|2[0-9]|3[01])(?:\.[0-9]{1,3}){2}(?:/[0-9]{1,2})?")
#: The UDP ports of DHCP, NetBIOS, SSDP, WS-Discovery, mDNS, Jellyfin, UniFi, Syncthing and Plex.
_DISCOVERY_PORTS = {67, 137, 1900, 3702, 5353, 7359, 10001, 21027, 32410}


def prerequisites(project: Project, stack: Stack, folders: Sequence[Folder]) -> Iterator[str]:
    """Yield what the user has to do before the deploy, as a command where there is one."""
    commands = list(_commands_for_externals(project, stack))
    if commands:
        yield f"howbectl create namespace {stack.namespace}"
        yield from commands
    for folder in folders:
        if folder.is_file and not os.path.exists(folder.path):
            yield f"provide {shown(folder.path)}, unless it may start empty"
    for build in builds(project, stack=stack.name):
        if os.path.isabs(build.context) and not os.path.isdir(build.context):
            yield f"provide {shown(build.context)}, from which the service {build.service} is built"


def _commands_for_externals(project: Project, stack: Stack) -> Iterator[str]:
    for section, _, docker_name in externals_of(project):
        target = f"-n {stack.namespace} {object_name(docker_name)}"
        if section == "volumes":
            yield f"howbectl volume push {target} FOLDER"
        else:
            kind = "secret generic" if section == "secrets" else "configmap"
            yield f"howbectl create {kind} {target} --from-file={shlex.quote(docker_name)}=FILE"


def doubts(project: Project) -> Iterator[str]:
    """Yield notes about what may not work on several machines."""
    proxy = find_proxy(project, has_routers=False, is_assumed=True)
    for name, service in project.services.items():
        for doubt in _doubts_about_service(name, service, proxy):
            yield project.places.describe(("services", name), doubt)


def _doubts_about_service(name: str, service: Model, proxy: Proxy) -> Iterator[str]:
    is_proxy = name in proxy.names
    settings = _settings(service)
    if is_proxy:
        settings += proxy.options.values()
    if addresses := _docker_addresses(settings):
        yield (
            f"if {', '.join(addresses)} means Docker's networks, name the range of pods or a service instead"
        )
    if any(port.get("published") == "22" for port in service.get("ports", ())):
        yield "port 22 reaches it only on machines whose own SSH server listens at another port"
    if _publishes_discovery_port(service) and service.get("network_mode") != "host":
        yield "published ports get no broadcasts: for discovery in your network, use network_mode: host"
    if is_proxy and not proxy.providers:
        yield "Traefik's configuration is not in the project, so it was not checked"


def _settings(service: Model) -> list[object]:
    """Return the values of a service's variables, the words of its command, and its Traefik labels."""
    # The conversion has reported these as lost functions.
    reported = admitted_docker_ranges(service)
    values = [value for name, value in variables_of(service).items() if name not in reported]
    command = service.get("command") or ()
    return [*values, *command, *labels_of(service).values()]


def _docker_addresses(settings: Sequence[object]) -> list[str]:
    addresses: set[str] = set()
    for setting in settings:
        text = str(setting)
        # A list of all private ranges has the default range of pods too.
        if "10.0.0.0/8" not in text:
            addresses.update(_DOCKER_ADDRESS.findall(text))
    return sorted(addresses)


def _publishes_discovery_port(service: Model) -> bool:
    udp_ports = {port["target"] for port in service.get("ports", ()) if port.get("protocol") == "udp"}
    return bool(udp_ports & _DISCOVERY_PORTS)
