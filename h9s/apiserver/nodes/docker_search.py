"""Asks the nodes what their Docker has of a Compose project, and hides what a confined user may not know."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

import grpc.aio

from h9s._pb import host_folders_pb2_grpc
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.host_folders_pb2 import FindInDockerRequest, NodeDocker
from h9s.api.stacks.stack_volumes import HELPER_IMAGE, PER_MACHINE
from h9s.api.volumes import host_folders
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.errors import InvalidError, TooLargeError

#: A node that takes longer only gets the deploy a warning.
_ANSWER_SECONDS = 5.0
_MOST_NAMES = 10
_MOST_ENTRIES = 5000


def require_valid(request: FindInDockerRequest) -> None:
    """Raise TooLargeError or InvalidError for a request that no deploy would send."""
    entries = len(request.volumes) + len(request.services) + len(request.paths)
    if entries > _MOST_ENTRIES or len(request.projects) > _MOST_NAMES:
        raise TooLargeError(f"a stack has at most {_MOST_ENTRIES:,} services, volumes and folders together")
    if any("\0" in path or path != host_folders.plain(path) for path in request.paths):
        raise InvalidError("paths must be absolute and normalized")
    own_folder = f"{PER_MACHINE}/{request.namespace}"
    for path in filter(None, (each.replaced_by for each in request.volumes)):
        if not host_folders.is_inside(host_folders.plain(path), own_folder):
            raise InvalidError(f"the volume of a global service must be in {own_folder}")


async def ask_nodes(
    channels: HowbeletChannels, nodes: Iterable[Node], request: FindInDockerRequest
) -> list[NodeDocker]:
    """Return the answer of each node that runs its pods with Docker."""

    async def call(channel: grpc.aio.Channel) -> NodeDocker:
        stub = host_folders_pb2_grpc.LocalFoldersStub(channel)
        answer: NodeDocker = await stub.LookInDocker(request, timeout=_ANSWER_SECONDS)
        return answer

    async def ask(node: Node) -> NodeDocker:
        result = await channels.ask(node, call)
        answer = NodeDocker(problem=result) if isinstance(result, str) else result
        answer.node_name = node.metadata.name
        return answer

    return list(await asyncio.gather(*map(ask, filter(has_docker, nodes))))


def has_docker(node: Node) -> bool:
    """Return whether the node runs its pods with Docker."""
    return node.status.node_info.container_runtime_version.startswith("docker:")


def pod_that_sees_machine() -> Pod:
    """Return a pod that mounts a node's root. Whoever may create it can find out what the nodes tell."""
    pod = Pod()
    pod.spec.volumes.add(name="root").host_path.path = "/"
    container = pod.spec.containers.add(name="look", image=HELPER_IMAGE)
    container.volume_mounts.add(name="root", mount_path="/host", read_only=True)
    return pod


def narrowed(request: FindInDockerRequest) -> FindInDockerRequest:
    """Return the request of a caller who may not see the machines. It asks only for named volumes by their
    keys, so that the caller cannot probe for folders, containers or services."""
    narrow = FindInDockerRequest(namespace=request.namespace, projects=request.projects)
    for volume in request.volumes:
        narrow.volumes.add(key=volume.key, replaced_by=volume.replaced_by)
    return narrow


def without_details(answers: Iterable[NodeDocker]) -> list[NodeDocker]:
    """Return only which of the wanted volumes Compose has created for the project on any node, and whether
    a node is silent. No node, container or path is named."""
    merged = NodeDocker()
    for answer in answers:
        if answer.problem:
            merged.problem = "it does not answer"
        for volume in answer.volumes:
            if volume.is_of_project:
                merged.volumes.add(key=volume.key)
    return [merged]
