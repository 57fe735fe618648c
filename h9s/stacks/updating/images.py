"""Has the nodes get the images of an update before it is committed, or only checks that they could."""

from __future__ import annotations

import asyncio
import gzip
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from h9s._pb.config_pb2 import ServiceAccount
from h9s._pb.core_pb2 import Container, Node, Pod
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s.api.details import Fault
from h9s.api.images import image_pins, image_pulls
from h9s.api.images.image_checks import Answer, Question
from h9s.api.images.image_pins import FAILED, PRESENT, PULLING
from h9s.api.images.loaded_images import platform_of
from h9s.api.stacks.stack_labels import IMAGE_ID_PATH
from h9s.api.stacks.stack_names import BUILT_PREFIX
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.stacks.updates import IMAGES
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.reporter import Reporter
from h9s.client.retry import is_retriable
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import AlreadyExistsError, ConflictError, ForbiddenError, H9sError, NotFoundError
from h9s.stacks.members import service_of
from h9s.stacks.updating.refusals import UpdateRefusedError, UpdateTimeoutError
from h9s.stacks.updating.update import Update

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How long a controller may take to choose the nodes of a pull.
_CONTROLLER_SECONDS = 5.0
#: The pause between two looks at the pulls grows from the first value to the second, so that images which
#: are present cost little time.
_FIRST_PAUSE_SECONDS, _LONGEST_PAUSE_SECONDS = 0.03, 0.5
#: Progress is shown only after this time.
_QUIET_SECONDS = 1.0
_NOT_AHEAD = "the new images were not pulled before the update"


class _NoControllerError(Exception):
    """No controller has chosen the nodes of a pull in time."""


async def pull_images(client: Client, update: Update, reporter: Reporter, *, timeout: float) -> set[str]:
    """Wait until the nodes that will run the new pods have their images. Return the services that get another
    image under the same name.

    Raises UpdateRefusedError as soon as a node fails, and after `timeout` seconds (0: no limit). In the
    second case the downloads go on. If the cluster cannot pull ahead, the user is warned.
    """
    wanted = []
    for workload in _starting_workloads(update):
        if update.changes_tie_of(workload):
            # The controller chooses the nodes by the ties that are stored, so it would choose the old node.
            reporter.warn(f"service {service_of(workload)}: {_NOT_AHEAD}: its host folder changes its node")
        else:
            wanted.append(image_pulls.new_pull(workload))
    if not wanted:
        return set()
    try:
        await _create(client, update, wanted)
    except H9sError as error:
        if is_retriable(error):
            raise
        reporter.warn(f"{_NOT_AHEAD}: {error.message}")
        return set()
    try:
        done = await _wait(client, update, wanted, reporter, timeout)
    except _NoControllerError:
        reporter.warn(f"{_NOT_AHEAD}: no controller has answered within {_CONTROLLER_SECONDS:.0f} s")
        return set()
    for pull in done:
        for warning in _warnings(pull):
            reporter.warn(f"service {service_of(pull)}: {warning}")
    return {service_of(pull) for pull in done if _has_other_image(pull, update.pods)}


def _starting_workloads(update: Update) -> list[image_pulls.Workload]:
    return [
        each for each in update.renewed if isinstance(each, image_pulls.Workload) and not is_stopped(each)
    ]


async def _read(client: Client, update: Update, wanted: Sequence[ImagePull]) -> dict[str, ImagePull]:
    """Return those of the wanted pulls that exist, by name."""
    names = {each.metadata.name for each in wanted}
    listing = await client.list(ImagePull, update.stack.namespace, label_selector=update.stack.selector)
    return {each.metadata.name: each for each in listing.items if each.metadata.name in names}


async def _create(client: Client, update: Update, wanted: Sequence[ImagePull]) -> None:
    """Create the pulls. One that an earlier attempt has left is replaced unless its download is in progress,
    because its result may be outdated."""
    stored = await _read(client, update, wanted)
    for pull in wanted:
        earlier = stored.get(pull.metadata.name)
        if earlier is not None:
            if earlier.spec.replicas == pull.spec.replicas and _state_of(earlier) == PULLING:
                continue
            await _delete(client, earlier)
        with suppress(AlreadyExistsError):
            await client.create(pull)


async def _delete(client: Client, pull: ImagePull) -> None:
    with suppress(NotFoundError, ConflictError):
        await client.commit([operations.delete(pull)])


def _state_of(pull: ImagePull) -> str:
    return image_pulls.standing_of(pull).state


async def _wait(
    client: Client, update: Update, wanted: Sequence[ImagePull], reporter: Reporter, timeout: float
) -> list[ImagePull]:
    """Return the pulls when all are done. One that somebody deletes meanwhile is not waited for."""
    began = client.clock.monotonic()
    pause = _FIRST_PAUSE_SECONDS
    shown_at: float | None = None
    while True:
        await asyncio.sleep(pause)
        pause = min(pause * 1.5, _LONGEST_PAUSE_SECONDS)
        pulls = list((await _read(client, update, wanted)).values())
        await _refuse_failure(client, update, pulls)
        waiting = [each for each in pulls if _state_of(each) != PRESENT]
        if not waiting:
            if shown_at is not None:
                reporter.end_progress("the nodes have the new images")
            return pulls
        now = client.clock.monotonic()
        if now - began > _CONTROLLER_SECONDS and all(
            _state_of(each) == image_pulls.PENDING for each in pulls
        ):
            raise _NoControllerError
        service, text = service_of(waiting[0]), image_pulls.standing_of(waiting[0]).text
        if timeout and now - began > timeout:
            cause = f"after {timeout:.0f} s, {text}; the download goes on, so try again later"
            raise UpdateTimeoutError(update.stack, IMAGES, cause, service=service)
        if now - began > _QUIET_SECONDS and (shown_at is None or now - shown_at >= reporter.progress_seconds):
            others = f", and {len(waiting) - 1} more" if len(waiting) > 1 else ""
            reporter.show_progress(f"{service}: {text}{others}")
            shown_at = now


async def _refuse_failure(client: Client, update: Update, pulls: Sequence[ImagePull]) -> None:
    """If a pull has failed, delete the pulls and raise UpdateRefusedError. Those that a Deployment owns stay,
    because it waits for them."""
    failed = next((each for each in pulls if _state_of(each) == FAILED), None)
    if failed is None:
        return
    # A pull that cannot be deleted now expires by itself.
    with suppress(H9sError):
        for pull in pulls:
            if not pull.metadata.owner_references:
                await _delete(client, pull)
    cause = image_pulls.standing_of(failed).text
    raise UpdateRefusedError(update.stack, IMAGES, cause, service=service_of(failed))


def _warnings(pull: ImagePull) -> Iterator[str]:
    for node in pull.status.nodes:
        for image in image_pulls.report_of(pull, node).images:
            if image.warning:
                yield f"node {node}: {image.warning}"
    for node in pull.status.standby_nodes:
        report = image_pulls.report_of(pull, node)
        if report.state == FAILED:
            yield f"it cannot fail over for now, because {image_pulls.failure_text(report)}"


def _has_other_image(pull: ImagePull, stack_pods: Sequence[Pod]) -> bool:
    """Return whether a container of the service runs another image than the nodes have got for its name."""
    names = {each.name: each.image for each in image_pins.containers(image_pulls.future_pod(pull))}
    for pod in stack_pods:
        if service_of(pod) != service_of(pull) or not pods.is_active(pod):
            continue
        # Ids differ between architectures and engines, so the pod's own node is asked if it takes part.
        nodes = [pod.spec.node_name] if pod.spec.node_name in pull.status.nodes else pull.status.nodes
        pulled = [image for node in nodes for image in image_pulls.report_of(pull, node).images]
        for status in pods.container_statuses(pod.status):
            ids = {each.id for each in pulled if each.container == status.name}
            is_same_name = status.image == names.get(status.name)
            if is_same_name and status.image_id and ids and status.image_id not in ids:
                return True
    return False


async def check_images(client: Client, update: Update, reporter: Reporter) -> None:
    """Raise UpdateRefusedError if a node that runs the stack could not get one of the new images. Nothing is
    written or downloaded. The user is warned of an image that cannot be checked."""
    running = [
        pod
        for pod in update.pods
        if pods.is_active(pod) and pod.status.phase == pods.RUNNING and not pods.is_on_lost_node(pod)
    ]

    async def check(workload: image_pulls.Workload, container: Container) -> UpdateRefusedError | None:
        service = service_of(workload)
        unchecked = f"service {service}: the image {container.image} was not checked"
        pod = min(running, key=lambda each: service_of(each) != service, default=None)
        if pod is None:
            reporter.warn(f"{unchecked}: the stack runs on no node that could be asked")
            return None
        try:
            answer = await _ask(client, pod, container)
        except H9sError as error:
            reporter.warn(f"{unchecked}: {_why_no_answer(error, pod)}")
            return None
        if not answer.problem:
            return None
        if answer.fault == Fault.PULL_DENIED and await _gets_further_logins(client, workload, pod):
            reporter.warn(f"{unchecked}: the pods that run do not have the new pull secrets")
            return None
        cause = f"node {pod.spec.node_name} reports: {answer.problem}"
        if answer.fault == Fault.WRONG_PLATFORM and await _has_several_platforms(client):
            reporter.warn(f"service {service}: it can only run on a node of another architecture: {cause}")
            return None
        return UpdateRefusedError(update.stack, IMAGES, cause, service=service)

    refusals = await gather_bounded(
        check(workload, container)
        for workload in _starting_workloads(update)
        for container in _with_new_image(workload, running)
    )
    for refusal in refusals:
        if refusal is not None:
            raise refusal


async def _has_several_platforms(client: Client) -> bool:
    """Return whether the user sees nodes of more than one platform."""
    try:
        return len(set(map(platform_of, (await client.list(Node)).items))) > 1
    except ForbiddenError:
        return False


def _with_new_image(workload: image_pulls.Workload, running: Sequence[Pod]) -> list[Container]:
    """Return the containers whose image the service does not run yet. Images that a deploy builds are in no
    registry, and are left out."""
    own = (pod for pod in running if service_of(pod) == service_of(workload))
    known = {container.image for pod in own for container in image_pins.containers(pod)}
    containers = image_pins.containers(Pod(spec=workload.spec.template.spec))
    return [
        each for each in containers if each.image not in known and not each.image.startswith(BUILT_PREFIX)
    ]


async def _ask(client: Client, pod: Pod, container: Container) -> Answer:
    question = Question(container.image, container.image_pull_policy, bool(container.command))
    path = f"{IMAGE_ID_PATH}{pod.metadata.namespace}/{pod.metadata.name}/{question.written()}"
    response = await client.inspect_node(pod.spec.node_name, path=path)
    return Answer.read(gzip.decompress(response.gzipped_body).decode())


def _why_no_answer(error: H9sError, pod: Pod) -> str:
    if isinstance(error, ForbiddenError):
        return "you may not create pods"
    if isinstance(error, NotFoundError):
        # A howbelet of 0.4.0 takes the question for the name of a container.
        return f"node {pod.spec.node_name} runs an earlier version of h9s, or the pod there has just ended"
    return error.message


async def _gets_further_logins(client: Client, workload: image_pulls.Workload, asked: Pod) -> bool:
    """Return whether the new pods would have a pull secret that the pod which was asked lacks."""
    spec = workload.spec.template.spec
    secrets = spec.image_pull_secrets
    if not secrets:
        name = spec.service_account_name or "default"
        with suppress(ForbiddenError, NotFoundError):
            secrets = (await client.get(ServiceAccount, name, asked.metadata.namespace)).image_pull_secrets
    return any(each not in asked.spec.image_pull_secrets for each in secrets)
