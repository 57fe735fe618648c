"""Replaces the pods whose image's name has come to mean another image. Only their nodes know that."""

from __future__ import annotations

import copy
import gzip
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple

from h9s._pb.core_pb2 import Container, Pod
from h9s.api.kinds import ApiObject
from h9s.api.objects import object_name
from h9s.api.stacks.stack_labels import IMAGE_ID_PATH, NEW_IMAGE, PULL_SUFFIX, STILL_PULLING
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, H9sError, RefusedError, TimeoutExpiredError, UnavailableError
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, read_members, service_of

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The names of built images follow their content.
_BUILT = "localhost/h9s/"


class NewImages(NamedTuple):
    """What a deploy has to write and to say."""

    #: With a changed template where pods run an outdated image.
    objects: list[ApiObject]
    #: A warning for each cause why that is not known.
    doubts: list[str]
    #: A warning for each service that gets another version although nobody has asked for a pull.
    changes: list[str]


async def with_new_images(
    client: Client, stack: Stack, objects: Sequence[ApiObject], *, pull: bool = False
) -> NewImages:
    """Find the services whose pods run an outdated image. `pull`: the nodes ask the registries; raises
    RefusedError if one cannot."""
    try:
        members = await read_members(client, stack, WORKLOAD_KINDS)
        pods = (await client.list(Pod, stack.namespace, label_selector=stack.selector)).items
    except ForbiddenError:
        if pull:
            raise
        # The plan reads the same, and explains the refusal.
        return NewImages(list(objects), [], [])
    present = {object_name(each): each for each in members if isinstance(each, Workload)}
    now = datetime.fromtimestamp(client.clock.wall(), UTC).isoformat()
    unknown: dict[str, set[str]] = {}
    changed_on: dict[str, str] = {}

    async def marked(wanted: ApiObject) -> ApiObject:
        current = present.get(object_name(wanted))
        if not isinstance(wanted, Workload) or (current is None and not pull):
            return wanted
        mark = current and current.spec.template.metadata.annotations.get(NEW_IMAGE)
        runs = _runs(wanted, pods) if current else {}
        if pull and not runs and any(map(_is_pulled, _lasting(wanted))):
            # No node can tell. The first pod of a template with a mark asks the registry.
            mark = now
        for (node, image_id, _), path in runs.items():
            try:
                found = await _ask(client, node, path + PULL_SUFFIX * pull)
            except H9sError as error:
                cause = "you may not create pods" if isinstance(error, ForbiddenError) else error.message
                if isinstance(error, UnavailableError | TimeoutExpiredError):
                    cause = f"node {node} does not answer: {cause}"
                if pull:
                    raise RefusedError(
                        f"cannot pull the image of service {service_of(wanted)}: {cause}"
                    ) from error
                unknown.setdefault(cause, set()).add(service_of(wanted))
            else:
                if found != image_id:
                    mark, changed_on[service_of(wanted)] = now, node
        wanted = copy.deepcopy(wanted)
        if mark:
            wanted.spec.template.metadata.annotations[NEW_IMAGE] = mark
        return wanted

    marked_objects = list(await gather_bounded(map(marked, objects)))
    doubts = [
        f"{', '.join(sorted(services))}: a new image under the same tag is not noticed ({cause});"
        " `howbectl rollout restart` replaces the pods"
        for cause, services in unknown.items()
    ]
    changes = [
        f"service {service} gets another version, because its tag means another image on node {node} than the"
        " one that it runs"
        for service, node in sorted(changed_on.items())
    ]
    return NewImages(marked_objects, doubts, [] if pull else changes)


async def _ask(client: Client, node: str, path: str) -> str:
    while True:
        answer = await client.inspect_node(node, path=path)
        if (found := gzip.decompress(answer.gzipped_body).decode()) != STILL_PULLING:
            return found


def _lasting(workload: Workload) -> list[Container]:
    """Return its containers and sidecars. A service becomes a sidecar if others share its network."""
    spec = workload.spec.template.spec
    return [*spec.containers, *(each for each in spec.init_containers if each.restart_policy == "Always")]


def _is_pulled(container: Container) -> bool:
    is_fixed = "@" in container.image or container.image.startswith(_BUILT)
    return not is_fixed and container.image_pull_policy != "Never"


def _runs(wanted: Workload, pods: Sequence[Pod]) -> dict[tuple[str, str, str], str]:
    """What to ask, by node, id of the image and container."""
    names = {each.name: each.image for each in _lasting(wanted)}
    return {
        (pod.spec.node_name, status.image_id, status.name): (
            f"{IMAGE_ID_PATH}{pod.metadata.namespace}/{pod.metadata.name}/{status.name}"
        )
        for pod in pods
        if service_of(pod) == service_of(wanted)
        and pod.status.phase != "Failed"
        and not pod.metadata.HasField("deletion_timestamp")
        for status in (*pod.status.container_statuses, *pod.status.init_container_statuses)
        if status.image_id and status.image == names.get(status.name)
        if "@" not in status.image and not status.image.startswith(_BUILT)
    }
