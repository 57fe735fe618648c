"""What the files of a stack take for granted of the Docker machine that they come from."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Sequence

from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_names import object_name
from h9s.api.volumes import host_folders
from h9s.api.volumes.untied_host_folders import has_one_pod
from h9s.compose import Folder, Project, builds
from h9s.compose.conversion.traefik.labels import labels_of
from h9s.compose.conversion.traefik.proxy import find_proxy
from h9s.compose.files import shown
from h9s.stacks.deployed import externals_of
from h9s.stacks.members import Stack, Workload

_DOCKER_ADDRESS = re.compile(r"(?<![\w.])172\.(?:1[6-9]|2[0-9]|3[01])(?:\.[0-9]{1,3}){2}(?:/[0-9]{1,2})?")
#: DHCP, NetBIOS, SSDP, WS-Discovery, mDNS, Jellyfin, UniFi, Syncthing and Plex.
_DISCOVERY_PORTS = {67, 137, 1900, 3702, 5353, 7359, 10001, 21027, 32410}
_ON_EVERY_MACHINE = ("/dev/fuse", "/dev/kmsg", "/dev/net/tun")


def prerequisites(project: Project, stack: Stack, folders: Sequence[Folder]) -> Iterator[str]:
    """Yield what has to be done before the deploy: Docker has these things, and a new cluster does not."""
    if commands := list(_creating_externals(project, stack)):
        yield from (f"howbectl create namespace {stack.namespace}", *commands)
    for folder in (each for each in folders if each.is_file and not os.path.exists(each.path)):
        yield f"provide {shown(folder.path)}, unless it may start empty"
    for build in builds(project, stack=stack.name):
        if os.path.isabs(build.context) and not os.path.isdir(build.context):
            yield f"provide {shown(build.context)}, from which the service {build.service} is built"


def _creating_externals(project: Project, stack: Stack) -> Iterator[str]:
    for section, _, given in externals_of(project):
        where = f"-n {stack.namespace} {object_name(given)}"
        if section == "volumes":
            yield f"howbectl volume push {where} FOLDER"
        else:
            kind = "secret generic" if section == "secrets" else "configmap"
            yield f"howbectl create {kind} {where} --from-file={shlex.quote(given)}=FILE"


def doubts(project: Project, objects: Sequence[ApiObject]) -> Iterator[str]:
    """Yield notes about what may not work on several machines. The files alone cannot tell."""
    proxy = find_proxy(project, has_routers=False, is_assumed=True)
    for name, service in project.services.items():
        found = []
        values = [
            *(service.get("file_variables", {}) | service.get("environment", {})).values(),
            *(service.get("command") or ()),
            *labels_of(service).values(),
            *(proxy.options.values() if name in proxy.names else ()),
        ]
        # A list of all private ranges has the default range of pods too.
        texts = (each for each in map(str, values) if "10.0.0.0/8" not in each)
        if addresses := sorted({it for each in texts for it in _DOCKER_ADDRESS.findall(each)}):
            found.append(
                f"if {', '.join(addresses)} means Docker's networks, name the range of pods or a service"
                " instead"
            )
        ports = {it["target"] for it in service.get("ports", ()) if it.get("protocol") == "udp"}
        if ports & _DISCOVERY_PORTS and service.get("network_mode") != "host":
            found.append(
                "published ports get no broadcasts: for discovery in your network, use network_mode: host"
            )
        devices = [it["source"] for it in service.get("devices", ()) if it["source"] not in _ON_EVERY_MACHINE]
        if devices and "placement" not in service.get("deploy", {}):
            found.append(
                f"it fails on a machine without {', '.join(devices)}: choose one in deploy.placement"
            )
        if name in proxy.names and not proxy.providers:
            found.append("Traefik's configuration is not in the project, so it was not checked")
        yield from (project.places.describe(("services", name), text) for text in found)
    single = (each for each in objects if isinstance(each, Workload) and has_one_pod(each))
    if paths := sorted(
        {path for each in single for path in host_folders.data_paths(each.spec.template.spec)}
    ):
        yield (
            f"it stops with the machine that has {', '.join(paths)}, unless all machines mount that."
            " `howbectl volume move` adopts a folder that no other stack uses"
        )
