"""Judges whether a stack's last revision was up, and notes which images it ran.

No controller writes a history. So a revision is judged by whoever is at work on the stack anyway: by the
command that has waited for its services, and again by the deploy that replaces it. The rules are:

1. It was not up if one of its services crashes again and again, has failed, or was rolled back.
2. Otherwise it was up if that was seen earlier, or if each service has finished its rollout. A machine that
   has failed since then does not count against it.
3. A service that was stopped, scaled to zero or changed without a revision tells nothing. The outcome then
   stays unknown.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import ContainerStatus, Pod
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s.api import conditions
from h9s.api.images import image_pins
from h9s.api.kinds import ApiObject
from h9s.api.objects import key_of, object_name
from h9s.api.stacks.stack_history import COMPARED_KINDS, NOT_UP, UP, Change, differences
from h9s.api.stacks.stack_labels import NEW_IMAGE
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.workloads.pods import is_active, is_ready
from h9s.client.objects.updates import read_merge_write
from h9s.errors import ForbiddenError
from h9s.stacks.history.storage import History, read_history
from h9s.stacks.members import Stack, Workload, images_of, read_members, service_of

if TYPE_CHECKING:
    from h9s.client.client import Client

#: A container that has crashed counts as recovered when it has run for this many seconds.
_RECOVERED_SECONDS = 10


def judged(
    history: StackHistory,
    members: Sequence[ApiObject],
    pods: Sequence[Pod],
    pins: Sequence[ImagePin],
    now: float,
) -> StackHistory:
    """Return a copy of the history whose last revision has its outcome, and the digests of its images.

    `pods` and `pins` are those of the stack.
    """
    result = copy.deepcopy(history)
    if not result.revisions:
        return result
    revision = result.revisions[-1]
    changes = dict(differences(history, members))
    workloads = [
        each for each in members if isinstance(each, Workload) and service_of(each) in revision.services
    ]
    unchanged = [each for each in workloads if _runs_as_deployed(each, changes.get(object_name(each)))]
    services = {service_of(each) for each in unchanged}
    own_pods = [pod for pod in pods if service_of(pod) in services]

    if Change.ROLLED_BACK in changes.values() or _has_failure(unchanged, own_pods, now):
        revision.outcome = NOT_UP
    elif not all(_has_rolled_out(each, own_pods) for each in unchanged):
        if revision.outcome != UP:
            revision.outcome = NOT_UP
    elif workloads and len(unchanged) == len(workloads):
        revision.outcome = UP

    _note_digests(revision, own_pods, pins)
    return result


def _runs_as_deployed(workload: Workload, change: Change | None) -> bool:
    """Apply rule 3. `change` is what has happened to the workload since the revision."""
    if is_stopped(workload):
        return False
    if change is Change.SCALED and isinstance(workload, Deployment | StatefulSet):
        return workload.spec.replicas > 0
    return change is None


def _note_digests(revision: StackRevision, pods: Sequence[Pod], pins: Sequence[ImagePin]) -> None:
    """Give each service the digest of the image that its newest pod runs, if the image has one."""
    by_key = {key_of(pin): pin for pin in pins}
    for pod in sorted(pods, key=lambda pod: pod.metadata.creation_timestamp.seconds):
        key = image_pins.pin_key(pod)
        if key is None or key not in by_key:
            continue
        digests = {entry.image: entry.digest for entry in by_key[key].spec.images}
        mark = pod.metadata.annotations.get(NEW_IMAGE, "")
        for name, image in images_of(pod, service_of(pod)).items():
            service = revision.services.get(name)
            # A pod with another image or mark is left over from an earlier revision.
            if service is not None and (service.image, service.new_image_at) == (image, mark):
                service.digest = digests.get(image, "")


def _has_failure(workloads: Sequence[Workload], pods: Sequence[Pod], now: float) -> bool:
    for workload in workloads:
        if isinstance(workload, Job) and conditions.is_true(workload.status.conditions, "Failed"):
            return True
    for pod in filter(is_active, pods):
        if any(_keeps_crashing(each, now) for each in pod.status.container_statuses):
            return True
    return False


def _keeps_crashing(container: ContainerStatus, now: float) -> bool:
    """One crash does not count, because many programs exit once if their database is not ready yet."""
    if container.restart_count < 2 and container.state.waiting.reason != "CrashLoopBackOff":
        return False
    if container.state.HasField("running"):
        return now - container.state.running.started_at.seconds < _RECOVERED_SECONDS
    return container.state.HasField("waiting") or container.state.terminated.exit_code != 0


def _has_rolled_out(workload: Workload, pods: Sequence[Pod]) -> bool:
    if isinstance(workload, Job):
        # A one-off service may be a server, which never completes.
        runs = any(is_ready(pod) for pod in pods if service_of(pod) == service_of(workload))
        return runs or conditions.is_true(workload.status.conditions, "Complete")
    if workload.status.observed_generation < workload.metadata.generation:
        return False
    if isinstance(workload, Deployment):
        progress = conditions.get(workload.status.conditions, "Progressing")
        return progress is not None and progress.reason == "NewReplicaSetAvailable"
    if isinstance(workload, DaemonSet):
        status = workload.status
        is_updated = status.updated_number_scheduled >= status.desired_number_scheduled
        return is_updated and (status.number_ready > 0 or not status.desired_number_scheduled)
    return workload.status.ready_replicas >= workload.spec.replicas


async def read_pins(client: Client, stack: Stack) -> Sequence[ImagePin]:
    """Return the stack's ImagePins. Without the right to list them, the digests stay unknown."""
    with suppress(ForbiddenError):
        return (await client.list(ImagePin, stack.namespace, label_selector=stack.selector)).items
    return ()


async def read_judged(
    client: Client, stack: Stack, history: StackHistory
) -> tuple[StackHistory, list[ApiObject]]:
    """Return the history as `judged` does, and the stack's objects of `COMPARED_KINDS`."""
    members = await read_members(client, stack, COMPARED_KINDS)
    pods = (await client.list(Pod, stack.namespace, label_selector=stack.selector)).items
    return judged(history, members, pods, await read_pins(client, stack), client.clock.wall()), members


async def note_up(client: Client, stack: Stack, number: int) -> None:
    """Store that this revision is up, unless another has replaced it. Raises what reading and writing
    raise."""

    async def write(history: History) -> None:
        if history.latest is None or history.latest.number != number or history.latest.outcome == UP:
            return
        pods = (await client.list(Pod, stack.namespace, label_selector=stack.selector)).items
        record = copy.deepcopy(history.record)
        revision = record.revisions[-1]
        revision.outcome = UP
        _note_digests(revision, pods, await read_pins(client, stack))
        await client.commit([history.write_operation(record)])

    await read_merge_write(client, lambda: read_history(client, stack), write)
