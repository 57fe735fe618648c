"""Finds what the stacks of one Docker machine share, and no longer share in a cluster.

1. Names. If several stacks on a shared network have a service of one name, Docker picks one of the
   containers. Here the name does not resolve, so a service that seems to use it loses a function.
2. Volumes. Docker's stacks share a volume by its name. Claims in two namespaces are two volumes. A volume
   with a device is not affected, since that is the same folder or share for all.
3. Folders. Each stack gets its own copy of a relative folder, so it misses what another one writes there. So
   does a stack that mounts the original folder by its absolute path.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from h9s._pb.services_pb2 import Service
from h9s.api.kinds import ApiObject
from h9s.api.stacks import stack_labels
from h9s.api.stacks.stack_names import SHARED_NETWORK
from h9s.api.volumes import host_folders
from h9s.compose import Project
from h9s.compose.files import shown
from h9s.stacks.installation.docker_names import addresses_in_settings, given_names, prefixed_name
from h9s.stacks.members import Workload, service_of


@dataclass(frozen=True)
class Converted:
    """A stack that can be deployed, and the objects that it becomes."""

    name: str
    project: Project
    objects: Sequence[ApiObject]


@dataclass(frozen=True)
class Loss:
    """A function that the stack of this name loses."""

    stack: str
    text: str


def sharing_losses(stacks: Sequence[Converted]) -> Iterator[Loss]:
    """Yield what these stacks lose of each other. No two of them may have the same name."""
    yield from _ambiguous_names(stacks)
    yield from _unshared_volumes(stacks)
    yield from _copied_folders(stacks)


# -- names


@dataclass(frozen=True)
class _NamedService:
    """A service, the host names that it has, and the labels of the shared networks on which it has them."""

    stack: str
    service: str
    host_names: set[str]
    networks: set[str]


def _ambiguous_names(stacks: Sequence[Converted]) -> Iterator[Loss]:
    services = {stack.name: _named_services(stack) for stack in stacks}
    services_by_host: dict[str, list[_NamedService]] = {}
    for stack in stacks:
        for named in services[stack.name]:
            for host in named.host_names:
                services_by_host.setdefault(host, []).append(named)

    for stack in stacks:
        own_hosts = {host for named in services[stack.name] for host in named.host_names}
        for caller in services[stack.name]:
            service = stack.project.services.get(caller.service, {})
            addresses = addresses_in_settings(service, service.get("labels", {}).items())
            used_hosts = {address.host for address in addresses}
            # A name of the caller's own stack always means that one.
            for host in sorted(used_hosts - own_hosts):
                targets = services_by_host.get(host, [])
                owners = {target.stack for target in targets if target.networks & caller.networks}
                if len(owners) > 1:
                    text = (
                        f"the name {host} does not resolve, since the stacks {', '.join(sorted(owners))} all"
                        " have it: write SERVICE.STACK"
                    )
                    yield Loss(stack.name, stack.project.places.describe(("services", caller.service), text))


def _named_services(stack: Converted) -> list[_NamedService]:
    workloads = {service_of(each): each for each in stack.objects if isinstance(each, Workload)}
    found = []
    for each in stack.objects:
        if isinstance(each, Service) and stack_labels.has_all_ports(each):
            workload = workloads[each.spec.selector[stack_labels.SERVICE_LABEL]]
            pod_labels = workload.spec.template.metadata.labels
            networks = {label for label in pod_labels if label.startswith(SHARED_NETWORK)}
            host_names = {each.metadata.name, *stack_labels.aliases(each)}
            found.append(_NamedService(stack.name, service_of(each), host_names, networks))
    return found


# -- volumes


@dataclass(frozen=True)
class _VolumeUse:
    """A stack that mounts a volume, and the key of that volume in its file."""

    stack: Converted
    key: str


def _unshared_volumes(stacks: Sequence[Converted]) -> Iterator[Loss]:
    uses_by_name: dict[str, list[_VolumeUse]] = {}
    for stack in stacks:
        for docker_name, key in _mounted_volumes(stack).items():
            uses_by_name.setdefault(docker_name, []).append(_VolumeUse(stack, key))

    for docker_name in sorted(uses_by_name):
        uses = uses_by_name[docker_name]
        for use in uses:
            others = [other.stack.name for other in uses if other is not use]
            if others and not _has_device(use):
                text = (
                    f"the volume {docker_name} is not shared with {', '.join(others)}: let them all mount a"
                    " host folder, or an NFS or SMB share"
                )
                yield Loss(use.stack.name, use.stack.project.places.describe(("volumes", use.key), text))


def _mounted_volumes(stack: Converted) -> dict[str, str]:
    """Return the key of each named volume that the stack mounts, by Docker's name for the volume."""
    names = given_names(stack.project, "volumes")
    keys = {}
    for service in stack.project.services.values():
        for mount in service.get("volumes", ()):
            if mount["type"] == "volume" and (key := mount.get("source")):
                docker_name = names.get(key, prefixed_name(stack.name, key))
                keys[docker_name] = key
    return keys


def _has_device(use: _VolumeUse) -> bool:
    volume = use.stack.project.model["volumes"][use.key] or {}
    driver_options = volume.get("driver_opts") or {}
    return "device" in driver_options


# -- folders


@dataclass(frozen=True)
class _Bind:
    """A mount of the user's own files, which a deploy copies."""

    stack: Converted
    service: str
    path: Path
    is_written: bool


class _Writers:
    """Tells which stacks write to a path, without comparing each bind mount with every other."""

    def __init__(self, binds: Sequence[_Bind]) -> None:
        self._at: dict[Path, set[str]] = {}
        self._below: dict[Path, set[str]] = {}
        for bind in binds:
            if bind.is_written:
                self._at.setdefault(bind.path, set()).add(bind.stack.name)
                for folder in bind.path.parents:
                    self._below.setdefault(folder, set()).add(bind.stack.name)

    def at_or_below(self, path: Path) -> set[str]:
        """Return the names of the stacks that write to the path or to a part of it."""
        return self._at.get(path, set()) | self._below.get(path, set())

    def above(self, path: Path) -> set[str]:
        """Return the names of the stacks that write to a folder which contains the path."""
        stacks: set[str] = set()
        for folder in path.parents:
            stacks.update(self._at.get(folder, ()))
        return stacks


def _copied_folders(stacks: Sequence[Converted]) -> Iterator[Loss]:
    binds = [bind for stack in stacks for bind in _binds(stack)]
    writers = _Writers(binds)
    for bind in binds:
        project = bind.stack.project
        others = writers.at_or_below(bind.path)
        # The owner of a folder loses nothing to a stack that mounts everything, such as an editor.
        if not bind.path.is_relative_to(project.directory):
            others |= writers.above(bind.path)
        others.discard(bind.stack.name)
        if others:
            text = (
                f"it gets a copy of {shown(bind.path)}, without later changes by {', '.join(sorted(others))}:"
                " let them all mount it by an absolute path, or use an NFS or SMB share"
            )
            yield Loss(bind.stack.name, project.places.describe(("services", bind.service, "volumes"), text))
    for stack in stacks:
        yield from _abandoned_folders(stack, writers)


def _abandoned_folders(stack: Converted, writers: _Writers) -> Iterator[Loss]:
    """Yield a loss for each host folder of a stack that has files which others take into their volumes."""
    for name, service in stack.project.services.items():
        for index, mount in enumerate(service.get("volumes", ())):
            if mount["type"] != "bind" or mount.get("local"):
                continue
            path = host_folders.plain(mount["source"])
            others = (writers.at_or_below(Path(path)) | writers.above(Path(path))) - {stack.name}
            if others and not host_folders.is_system_path(path):
                text = (
                    f"it sees no later changes by {', '.join(sorted(others))} in {path}, because a deploy"
                    " copies their folders into volumes: a backup of these files goes stale, so let h9s'"
                    " backups take over"
                )
                yield Loss(
                    stack.name, stack.project.places.describe(("services", name, "volumes", index), text)
                )


def _binds(stack: Converted) -> Iterator[_Bind]:
    for name, service in stack.project.services.items():
        for mount in service.get("volumes", ()):
            if mount.get("local"):
                yield _Bind(stack, name, Path(mount["source"]), is_written=not mount.get("read_only"))
