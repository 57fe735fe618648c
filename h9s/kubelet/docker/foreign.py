"""Implements `ForeignObjects` for Docker: finds the containers and volumes that h9s does not own."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import AsyncGenerator, Collection, Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Any, TypeAlias

from h9s._pb.host_folders_pb2 import DockerVolume, FindInDockerRequest, NodeDocker, WantedVolume
from h9s._pb.meta_pb2 import ForeignContainer
from h9s.api.stacks.foreign_containers import INTENDED_LABEL
from h9s.api.volumes.host_folders import plain
from h9s.kubelet.docker import engine_requests, labels
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError

logger = logging.getLogger(__name__)

#: What the engine says about a container or a volume.
Entry: TypeAlias = Mapping[str, Any]

_PROJECT = "com.docker.compose.project"
_PROJECT_FOLDER = "com.docker.compose.project.working_dir"
_SERVICE = "com.docker.compose.service"
#: `True` on the containers of `docker compose run`.
_ONE_OFF = "com.docker.compose.oneoff"
_VOLUME_KEY = "com.docker.compose.volume"
_ANONYMOUS = re.compile(r"[0-9a-f]{64}")
_ACTIVE = ("running", "paused", "restarting")
#: `update` is a change of the restart policy. "died" and "remove" are Podman's names.
_EVENTS = ("start", "die", "died", "stop", "destroy", "remove", "update", "rename")
_RECONNECT_SECONDS = 2.0


class DockerForeignObjects:
    """The containers and volumes of one engine that belong to no cluster."""

    def __init__(self, engine: DockerClient) -> None:
        self._engine = engine

    async def containers(self) -> list[ForeignContainer]:
        entries = await self._list_containers()
        volumes = await self._list_volumes() if entries else {}
        found = []
        for entry in entries:
            container = described(entry, volumes)
            if entry["State"] == "exited" and (container.project or container.mounts):
                # Only an inspection has the restart policy.
                with suppress(GoneError):
                    inspected = await self._engine.call("inspect", "GET", f"/containers/{entry['Id']}/json")
                    container.restart_policy = policy_that_restarts(inspected)
            if container.runs or container.restart_policy:
                found.append(container)
        return sorted(found, key=lambda each: each.name)

    async def find_project(self, request: FindInDockerRequest) -> NodeDocker:
        return project_volumes(request, await self._list_containers(), await self._list_volumes())

    async def changes(self) -> AsyncGenerator[None, None]:
        query = {"filters": engine_requests.event_filters([], _EVENTS)}
        while True:
            try:
                request = self._engine.stream("GET", "/events", query=query)
                async with request as response, aclosing(response.json_lines()) as lines:
                    # Events may have been missed.
                    yield
                    async for line in lines:
                        if labels.CLUSTER not in (line["Actor"].get("Attributes") or ()):
                            yield
            except RuntimeFailureError as error:
                # The driver's own stream of events warns of this.
                logger.debug("no events of foreign containers: %s", error.message)
            await asyncio.sleep(_RECONNECT_SECONDS)

    async def _list_containers(self) -> list[Entry]:
        # Other nodes and clusters may share the engine, and their pods are not foreign either.
        entries = await self._engine.call("list", "GET", "/containers/json", query={"all": 1})
        return [each for each in entries if labels.CLUSTER not in _labels(each)]

    async def _list_volumes(self) -> dict[str, Entry]:
        answer = await self._engine.call("list_volumes", "GET", "/volumes")
        return {each["Name"]: each for each in answer.get("Volumes") or ()}


def policy_that_restarts(inspected: Entry) -> str:
    """Return the restart policy of an exited container if Docker would start it at its own next start, and
    otherwise ""."""
    policy, state = inspected["HostConfig"].get("RestartPolicy") or {}, inspected["State"]
    name: str = policy.get("Name", "")
    if name == "on-failure":
        # This holds after `docker stop` too, which often ends a program with the code 137 or 143.
        limit = policy.get("MaximumRetryCount", 0)
        has_attempts_left = not limit or inspected.get("RestartCount", 0) < limit
        return name if state["ExitCode"] != 0 and has_attempts_left else ""
    if name == "unless-stopped":
        # The API does not say whether somebody has stopped it. But if not, it would run, unless Docker has
        # failed to start it.
        return name if state.get("Error") else ""
    return name if name == "always" else ""


def described(entry: Entry, volumes: Mapping[str, Entry]) -> ForeignContainer:
    """Return the container of an entry in the engine's list, without its restart policy."""
    own = _labels(entry)
    # A legacy link adds a name such as `/other/alias`.
    name = min(entry.get("Names") or [entry["Id"]], key=lambda each: each.count("/"))
    container = ForeignContainer(
        id=entry["Id"],
        name=name.removeprefix("/"),
        image=entry.get("Image", ""),
        project=own.get(_PROJECT, ""),
        service="" if own.get(_ONE_OFF) == "True" else own.get(_SERVICE, ""),
        runs=entry["State"] in _ACTIVE,
        is_intended=own.get(INTENDED_LABEL) == "true",
    )
    # The engine lists mounts in a random order.
    mounts = sorted((_source_of(each, volumes), bool(each.get("RW"))) for each in entry.get("Mounts") or ())
    for source, writes in mounts:
        if source:
            container.mounts.add(source=plain(source), writes=writes)
    return container


def _source_of(mount: Entry, volumes: Mapping[str, Entry]) -> str:
    """Return the path of the machine that a mount shows, or ""."""
    if mount.get("Type") == "bind":
        return str(mount.get("Source", ""))
    volume = volumes.get(mount.get("Name", ""))
    if volume is None:
        return ""
    options = volume.get("Options") or {}
    flags = {flag.strip() for flag in options.get("o", "").split(",")}
    if flags & {"bind", "rbind"}:
        return str(options.get("device", ""))
    return str(volume["Mountpoint"]) if _has_own_files(volume) else ""


def project_volumes(
    request: FindInDockerRequest, containers: Sequence[Entry], volumes: Mapping[str, Entry]
) -> NodeDocker:
    """Return the names of the project, and those of its wanted volumes that are no share or bind."""
    projects = set(request.projects)
    for own in map(_labels, containers):
        if request.directory and own.get(_PROJECT_FOLDER) == request.directory and _PROJECT in own:
            projects.add(own[_PROJECT])
    local = {name: volume for name, volume in volumes.items() if _has_own_files(volume)}
    answer = NodeDocker(projects=sorted(projects))
    for wanted in request.volumes:
        answer.volumes.extend(_named_volumes(wanted, projects, local))
    for container in containers:
        own = _labels(container)
        is_wanted = own.get(_PROJECT) in projects and own.get(_SERVICE) in request.services
        if is_wanted and own.get(_ONE_OFF) != "True":
            answer.volumes.extend(_anonymous_volumes(container, local))
    return answer


def _named_volumes(
    wanted: WantedVolume, projects: Collection[str], volumes: Mapping[str, Entry]
) -> Iterator[DockerVolume]:
    names = {wanted.name} if wanted.name else {f"{project}_{wanted.key}" for project in projects}
    for name, volume in sorted(volumes.items()):
        own = _labels(volume)
        is_of_project = own.get(_PROJECT) in projects
        if name in names or (is_of_project and own.get(_VOLUME_KEY) == wanted.key):
            yield DockerVolume(
                key=wanted.key, name=name, path=volume["Mountpoint"], is_of_project=is_of_project
            )


def _anonymous_volumes(container: Entry, volumes: Mapping[str, Entry]) -> Iterator[DockerVolume]:
    for mount in sorted(container.get("Mounts") or (), key=lambda each: each["Destination"]):
        name = mount.get("Name", "")
        if name in volumes and _ANONYMOUS.fullmatch(name):
            yield DockerVolume(
                service=_labels(container)[_SERVICE],
                target=plain(mount["Destination"]),
                name=name,
                path=volumes[name]["Mountpoint"],
                is_of_project=True,
            )


def _has_own_files(volume: Entry) -> bool:
    """Return whether Docker keeps the volume's files itself, unlike those of a share, a bind or a tmpfs."""
    options = volume.get("Options") or {}
    return volume.get("Driver") == "local" and not (options.get("type") or options.get("device"))


def _labels(entry: Entry) -> Mapping[str, str]:
    return entry.get("Labels") or {}
