"""Finds the services whose image's name has come to mean another image, and replaces their pods.

Only a pod's node knows what a tag means there. The pods are replaced by a *mark*: the annotation `NEW_IMAGE`
on their template, whose value is the time at which the new image was noticed. Later deploys keep the mark.
"""

from __future__ import annotations

import copy
import gzip
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Container, Pod
from h9s.api.kinds import ApiObject
from h9s.api.objects import object_name
from h9s.api.stacks.stack_labels import IMAGE_ID_PATH, NEW_IMAGE, PULL_SUFFIX, STILL_PULLING
from h9s.api.stacks.stack_names import BUILT_PREFIX
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, H9sError, RefusedError, TimeoutExpiredError, UnavailableError
from h9s.stacks.members import Workload, service_of

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass
class NewImages:
    """What the nodes have answered."""

    #: The new mark of each service that gets another image.
    marks: dict[str, str] = field(default_factory=dict)
    #: For each such service: a node on which its tag means another image.
    nodes: dict[str, str] = field(default_factory=dict)
    #: For each reason why a node could not tell: the services that it concerns.
    unknown: dict[str, set[str]] = field(default_factory=dict)

    def doubts(self) -> list[str]:
        """Return a warning for each reason why a new image would not be noticed."""
        return [
            f"{', '.join(sorted(services))}: a new image under the same tag is not noticed ({cause});"
            " `howbectl rollout restart` replaces the pods"
            for cause, services in self.unknown.items()
        ]

    def changes(self) -> list[str]:
        """Return a warning for each service that gets another version, for a user who has not asked for
        it."""
        return [
            f"service {service} gets another version, because its tag means another image on node {node}"
            " than the one that it runs"
            for service, node in sorted(self.nodes.items())
        ]


def mark_of(workload: Workload) -> str:
    """Return the workload's mark, or ""."""
    return workload.spec.template.metadata.annotations.get(NEW_IMAGE, "")


def current_marks(objects: Sequence[ApiObject], current: Sequence[Workload]) -> dict[str, str]:
    """Return the marks that the workloads among `objects` keep, by service. A Job with a new name has
    none."""
    names = {object_name(each) for each in objects}
    return {service_of(each): mark_of(each) for each in current if object_name(each) in names}


def with_marks(objects: Sequence[ApiObject], marks: Mapping[str, str]) -> list[ApiObject]:
    """Return the objects, with copies of the workloads that have their service's mark."""
    marked: list[ApiObject] = []
    for each in objects:
        if isinstance(each, Workload) and marks.get(service_of(each)):
            workload = copy.deepcopy(each)
            workload.spec.template.metadata.annotations[NEW_IMAGE] = marks[service_of(each)]
            marked.append(workload)
        else:
            marked.append(each)
    return marked


async def find_new_images(
    client: Client,
    objects: Sequence[ApiObject],
    current: Sequence[Workload],
    pods: Sequence[Pod],
    *,
    pull: bool,
) -> NewImages:
    """Find the services among `objects` whose pods run an outdated image.

    `current` and `pods` are the stack's workloads and pods. With `pull`, the nodes ask the registries, and
    RefusedError is raised if one cannot.
    """
    existing = {object_name(each) for each in current}
    now = datetime.fromtimestamp(client.clock.wall(), UTC).isoformat()
    found = NewImages()

    async def check(wanted: Workload) -> None:
        service = service_of(wanted)
        questions = _questions(wanted, pods) if object_name(wanted) in existing else {}
        if pull and not questions and any(map(_is_pulled, _lasting(wanted))):
            # No node can tell. The first pod of a template with a mark asks the registry.
            found.marks[service] = now
        for (node, running_id, _), path in questions.items():
            try:
                image_id = await _ask(client, node, path + PULL_SUFFIX if pull else path)
            except H9sError as error:
                cause = _cause(error, node)
                if pull:
                    raise RefusedError(f"cannot pull the image of service {service}: {cause}") from error
                found.unknown.setdefault(cause, set()).add(service)
                continue
            if image_id != running_id:
                found.marks[service] = now
                found.nodes[service] = node

    await gather_bounded(check(each) for each in objects if isinstance(each, Workload))
    return found


def _cause(error: H9sError, node: str) -> str:
    if isinstance(error, ForbiddenError):
        return "you may not create pods"
    if isinstance(error, UnavailableError | TimeoutExpiredError):
        return f"node {node} does not answer: {error.message}"
    return error.message


async def _ask(client: Client, node: str, path: str) -> str:
    while True:
        answer = await client.inspect_node(node, path=path)
        if (found := gzip.decompress(answer.gzipped_body).decode()) != STILL_PULLING:
            return found


def _lasting(workload: Workload) -> list[Container]:
    """Return its containers and sidecars. A service becomes a sidecar if others share its network."""
    spec = workload.spec.template.spec
    return [*spec.containers, *(each for each in spec.init_containers if each.restart_policy == "Always")]


def _is_fixed(image: str) -> bool:
    """Return whether the name can only ever mean one image. The names of built images follow their
    content."""
    return "@" in image or image.startswith(BUILT_PREFIX)


def _is_pulled(container: Container) -> bool:
    return not _is_fixed(container.image) and container.image_pull_policy != "Never"


def _questions(wanted: Workload, pods: Sequence[Pod]) -> dict[tuple[str, str, str], str]:
    """Return the paths to ask for, one for each node, id of a running image and container."""
    images = {each.name: each.image for each in _lasting(wanted)}
    questions = {}
    for pod in pods:
        has_ended = pod.status.phase == "Failed" or pod.metadata.HasField("deletion_timestamp")
        if service_of(pod) != service_of(wanted) or has_ended:
            continue
        for status in (*pod.status.container_statuses, *pod.status.init_container_statuses):
            # A container whose image's name changes is replaced anyway.
            if status.image_id and status.image == images.get(status.name) and not _is_fixed(status.image):
                path = f"{IMAGE_ID_PATH}{pod.metadata.namespace}/{pod.metadata.name}/{status.name}"
                questions[pod.spec.node_name, status.image_id, status.name] = path
    return questions
