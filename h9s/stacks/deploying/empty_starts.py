"""Keeps a service from starting on an empty volume while a node's Docker has its data. Pure.

These volumes of a deploy are *new*, and so would start empty:

- a named volume whose claim does not exist yet;
- a named volume of a global service that the stack does not mount yet;
- the unnamed volumes of a new service, unless their claim exists.

Shares, binds and external volumes are never new, because a deploy does not create their storage.
"""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from h9s._pb.core_pb2 import Pod
from h9s._pb.host_folders_pb2 import DockerVolume, NodeDocker, WantedVolume
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_names import object_name
from h9s.api.stacks.stack_volumes import CONTENT, IMAGE_VOLUMES, PER_MACHINE
from h9s.api.volumes import host_folders, storage
from h9s.compose import Project
from h9s.diagnosis.verdict import listed
from h9s.errors import RefusedError
from h9s.stacks.deploying.existing import Existing
from h9s.stacks.members import Stack, Workload, stack_of

_MOST_LINES = 20


@dataclass(frozen=True)
class NewVolumes:
    """What a deploy would create empty."""

    #: By their keys in the Compose file.
    named: Mapping[str, WantedVolume]
    #: The services whose unnamed volumes are new.
    services: Sequence[str]


def find_new_volumes(
    project: Project, objects: Sequence[ApiObject], existing: Existing, claims: Collection[str]
) -> NewVolumes:
    """Return the new volumes of the converted `objects`. `claims` are the names of those that exist."""
    # A claim that names its volume is on NFS.
    local = [
        each for each in objects if isinstance(each, PersistentVolumeClaim) and not each.spec.volume_name
    ]
    new_claims = {each.metadata.name for each in local}.difference(claims)
    workloads = [each for each in objects if isinstance(each, Workload)]
    new_paths = _host_paths(workloads) - _host_paths(existing.workloads)
    named = {}
    for key, definition in project.model["volumes"].items():
        wanted = WantedVolume(key=key, name=(definition or {}).get("name") or "")
        per_machine = f"{PER_MACHINE}/{existing.stack.namespace}/{_claim_of(wanted)}"
        if _claim_of(wanted) in new_claims:
            named[key] = wanted
        elif per_machine in new_paths:
            wanted.replaced_by = per_machine
            named[key] = wanted

    without_claim = [each for each in workloads if each.metadata.annotations.get(IMAGE_VOLUMES) not in claims]
    new_containers = _container_names(without_claim) - _container_names(existing.workloads)
    return NewVolumes(named, [name for name in project.services if object_name(name) in new_containers])


def _claim_of(volume: WantedVolume) -> str:
    return object_name(volume.name or volume.key)


def _host_paths(workloads: Iterable[Workload]) -> set[str]:
    return {volume.host_path.path for each in workloads for volume in each.spec.template.spec.volumes}


def _container_names(workloads: Iterable[Workload]) -> set[str]:
    specs = (each.spec.template.spec for each in workloads)
    return {container.name for spec in specs for container in (*spec.init_containers, *spec.containers)}


def unused_pushes(
    claims: Iterable[PersistentVolumeClaim], objects: Sequence[ApiObject], existing: Existing
) -> list[str]:
    """Return the claims that `volume push` has created, and that nothing mounts, even after the deploy."""
    future = [Pod(spec=each.spec.template.spec) for each in objects if isinstance(each, Workload)]
    used = {name for pod in (*existing.pods_in_use(), *future) for name in storage.claim_names(pod)}
    used.update(each.metadata.annotations.get(IMAGE_VOLUMES, "") for each in objects)
    pushed = (each for each in claims if CONTENT in each.metadata.annotations and not stack_of(each))
    return sorted({each.metadata.name for each in pushed} - used)


def misnamed_push(unused: Sequence[str], new: NewVolumes) -> str:
    """Return the remark that files may have been pushed under a wrong name, or "" if there is no sign."""
    missing = sorted(_claim_of(each) for each in new.named.values() if not each.replaced_by)
    if not (unused and missing):
        return ""
    return (
        f"no service mounts what was pushed to {listed(unused)}, while nothing was pushed to"
        f" {listed(missing)}. If the name was wrong, push again, or give the volume `name: {unused[0]}` in"
        " the Compose file"
    )


def require_no_forgotten_data(
    stack: Stack,
    project: Project,
    new: NewVolumes,
    answers: Iterable[NodeDocker],
    *,
    remark: str,
    has_namespace: bool,
) -> None:
    """Raise RefusedError if a node has found data for one of the new volumes. `remark` is added to it."""
    # Several nodes may have a volume of one name, as they do if they share an engine.
    nodes_of: dict[tuple[str, ...], list[str]] = {}
    volumes: dict[tuple[str, ...], DockerVolume] = {}
    for answer in answers:
        for volume in answer.volumes:
            if volume.key or _is_still_new(volume, project, new):
                identity = (volume.key, volume.service, volume.target, volume.name)
                volumes.setdefault(identity, volume)
                nodes_of.setdefault(identity, []).append(answer.node_name)
    if not volumes:
        return
    lines = [_line(stack, volume, nodes_of[identity], new) for identity, volume in volumes.items()]
    if len(lines) > _MOST_LINES:
        lines[_MOST_LINES:] = [f"and {len(lines) - _MOST_LINES} more"]
    creation = "" if has_namespace else f", and run `howbectl create namespace {stack.namespace}`"
    text = [
        f"stack {stack.name} would start on empty volumes, although Docker has its data:",
        *(f"- {line}" for line in lines),
        *([f"Also, {remark}."] if remark else []),
        "Nothing was changed. `howbectl stack import` on that node moves the project with all its data.",
        f"Before you copy by hand, stop the project's containers{creation}.",
        "To start without the data, add --start-empty to `howbectl stack deploy`, or choose that option on"
        " the web page or for the sync's folder.",
    ]
    raise RefusedError("\n".join(text))


def _is_still_new(anonymous: DockerVolume, project: Project, new: NewVolumes) -> bool:
    """Return whether the service would have empty storage where its old container has an anonymous volume.
    The files may mount something there by now."""
    for mount in project.services[anonymous.service].get("volumes", ()):
        if host_folders.plain(mount["target"]) == anonymous.target and mount.get("source"):
            return mount["type"] == "volume" and mount["source"] in new.named
    return True


def _line(stack: Stack, volume: DockerVolume, nodes: Sequence[str], new: NewVolumes) -> str:
    """Return where Docker has the data for one new volume, and how to copy it by hand."""
    subject = f"volume {volume.key}" if volume.key else f"{volume.target} of service {volume.service}"
    if not volume.name:
        return f"{subject}: a node's Docker has it. Ask an administrator of the machines to copy it"
    fact = f"{subject}: Docker on node {listed(nodes)} has the volume {volume.name}"
    path = shlex.quote(volume.path)
    push = f"howbectl volume push -n {stack.namespace}"
    if not volume.key:
        return f"{fact}. Mount a named volume at that path, and run there `{push} NAME {path}`"
    wanted = new.named[volume.key]
    if folder := wanted.replaced_by:
        return f"{fact}. Run there `mkdir -p {posixpath.dirname(folder)} && cp -aT {path} {folder}`"
    return f"{fact}. Run there `{push} {_claim_of(wanted)} {path}`"
