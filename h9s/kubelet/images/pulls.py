"""Carries out the ImagePulls that name this node, and writes its reports into them."""

from __future__ import annotations

import asyncio
import copy
import logging
from collections.abc import Iterator
from typing import NoReturn

from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Container, Pod
from h9s._pb.image_pulls_pb2 import ImagePull, ImagePullReport, PulledImage
from h9s.api.images import image_pins, image_pulls
from h9s.api.images.image_pins import FAILED, PRESENT, PULLING
from h9s.api.objects import key_of
from h9s.client.informer import Informer
from h9s.client.retry import Backoff, RetryPolicy, is_retriable
from h9s.clock import now_timestamp
from h9s.errors import ConflictError, H9sError, InvalidError, NotFoundError
from h9s.kubelet.containers.pull_credentials import logins_of
from h9s.kubelet.context import NodeContext
from h9s.kubelet.images.next_images import NextImages
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import Image, RuntimeFailureError

logger = logging.getLogger(__name__)

#: The least time between two reports of progress. All nodes of a pull write to the same object, so with many
#: of them the time is `_PROGRESS_SECONDS_PER_NODE` for each.
_PROGRESS_SECONDS = 2.0
_PROGRESS_SECONDS_PER_NODE = 0.5
#: The jitter is high for the same reason.
_WRITE_RETRY = RetryPolicy(initial=0.05, factor=1.5, maximum=5.0, jitter=0.9)
#: How soon a pull is begun again if the apiservers have not answered.
_AGAIN_SECONDS = 2.0
_MAX_MESSAGE_LENGTH = 500


class ImagePulls:
    """The ImagePulls of one node. Pull secrets are read for one attempt, and not kept."""

    def __init__(self, context: NodeContext) -> None:
        self._context, self._client = context, context.client
        self._name = context.settings.node_name
        self._informer = Informer(context.client, ImagePull)
        self._changed = asyncio.Event()
        self._informer.add_handler(lambda _old, _new: self._changed.set())

    def pulled_for(self, pod: Pod, container: Container) -> PulledImage | None:
        """Return the image that this node has got ahead for the container, if it has."""
        for pull in self._own_pulls():
            future = image_pulls.future_pod(pull)
            if image_pins.pin_key(pod) is None or image_pins.pin_key(future) != image_pins.pin_key(pod):
                continue
            names = {each.name for each in image_pins.containers(future) if each.image == container.image}
            for pulled in image_pulls.report_of(pull, self._name).images:
                if pulled.container == container.name and pulled.container in names:
                    return pulled
        return None

    def images_to_keep(self) -> set[str]:
        """Return the names of the images that future pods need."""
        futures = map(image_pulls.future_pod, self._own_pulls())
        return {container.image for pod in futures for container in image_pins.containers(pod)}

    def ids_to_keep(self) -> set[str]:
        """Return the ids of the images that this node has got for future pods."""
        reports = (image_pulls.report_of(pull, self._name) for pull in self._own_pulls())
        return {each.id for report in reports for each in report.images}

    def _own_pulls(self) -> Iterator[ImagePull]:
        return (each for each in self._informer.items() if image_pulls.is_for_node(each, self._name))

    async def run(self, images: NextImages) -> NoReturn:
        """Keep one task for each pull that lacks its images here, until cancelled."""
        tasks: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            group.create_task(self._informer.run(), name="list of image pulls")
            while True:
                await self._changed.wait()
                self._changed.clear()
                unfinished = {
                    pull.metadata.uid: pull
                    for pull in self._own_pulls()
                    if image_pulls.report_of(pull, self._name).state != PRESENT
                }
                for uid in sorted(tasks):
                    if uid not in unfinished or tasks[uid].done():
                        tasks.pop(uid).cancel()
                for uid, pull in unfinished.items():
                    if uid not in tasks:
                        name = f"image pull {pull.metadata.name}"
                        tasks[uid] = group.create_task(self._carry_out(pull, images), name=name)

    async def _carry_out(self, pull: ImagePull, images: NextImages) -> None:
        """Try until the node has all images, and report each outcome."""
        failures = 0
        while True:
            report = await self._attempt(pull, images)
            if report is None:
                await asyncio.sleep(_AGAIN_SECONDS)
                continue
            await self._write(pull, report)
            if report.state == PRESENT:
                return
            failures += 1
            await asyncio.sleep(self._context.settings.worker.pull.delay(failures))

    async def _attempt(self, pull: ImagePull, images: NextImages) -> ImagePullReport | None:
        """Get the images of all containers, and return the report. Return None if the apiservers have not
        answered, which says nothing about the images."""
        pod = image_pulls.future_pod(pull)
        try:
            logins = await self._logins(pod)
        except H9sError as error:
            logger.info("cannot read the pull secrets of %s yet: %s", pull.metadata.name, error.message)
            return None
        report = ImagePullReport(state=PRESENT)
        for container in image_pins.containers(pod):
            try:
                image = await self._get_with_progress(pull, container, logins, images)
            except H9sError as error:
                if is_retriable(error) and not isinstance(error, RuntimeFailureError):
                    return None
                return ImagePullReport(
                    state=FAILED,
                    image=container.image,
                    message=error.message[:_MAX_MESSAGE_LENGTH],
                    fault=error.fault,
                )
            warning = image.warning[:_MAX_MESSAGE_LENGTH]
            report.images.add(container=container.name, id=image.id, warning=warning)
        return report

    async def _get_with_progress(
        self, pull: ImagePull, container: Container, logins: list[Login], images: NextImages
    ) -> Image:
        reporting = asyncio.create_task(
            self._report_progress(pull, container.image, images), name=f"progress of {container.image}"
        )
        try:
            return await images.get(image_pulls.future_pod(pull), container, logins)
        finally:
            reporting.cancel()

    async def _report_progress(self, pull: ImagePull, image: str, images: NextImages) -> NoReturn:
        """Report the bytes of a download. An earlier failure stays in the report until bytes arrive."""
        while True:
            await asyncio.sleep(max(_PROGRESS_SECONDS, _PROGRESS_SECONDS_PER_NODE * len(pull.status.nodes)))
            downloaded, total = images.progress(image)
            if downloaded:
                report = ImagePullReport(
                    state=PULLING, image=image, downloaded_bytes=downloaded, total_bytes=total
                )
                await self._write(pull, report)

    async def _logins(self, pod: Pod) -> list[Login]:
        logins = []
        for name in (each.name for each in pod.spec.image_pull_secrets if each.name):
            secret, _ = await self._client.look_up(Secret, name, pod.metadata.namespace)
            try:
                if secret is not None:
                    logins += logins_of(secret)
            except InvalidError as error:
                # The pod itself would do without the secret too.
                logger.info("images are pulled without a secret: %s", error.message)
        return logins

    async def _write(self, pull: ImagePull, report: ImagePullReport) -> None:
        """Store this node's report unless it says nothing new. Keep trying while the pull exists."""
        report.node_name = self._name
        backoff = Backoff(_WRITE_RETRY, self._client.rng)
        while (stored := self._informer.get(*key_of(pull))) and stored.metadata.uid == pull.metadata.uid:
            if _news_in(image_pulls.report_of(stored, self._name)) == _news_in(report):
                return
            report.time.CopyFrom(now_timestamp(self._context.clock))
            changed = copy.deepcopy(stored)
            del changed.status.reports[:]
            changed.status.reports.extend(
                each for each in stored.status.reports if each.node_name != self._name
            )
            changed.status.reports.append(report)
            try:
                await self._client.update_status(changed)
            except (ConflictError, NotFoundError):
                pass
            except H9sError as error:
                logger.info("cannot report on %s yet: %s", pull.metadata.name, error.message)
            else:
                return
            await asyncio.sleep(backoff.next())


def _news_in(report: ImagePullReport) -> tuple[object, ...]:
    """Return the parts of a report whose change is worth a write. The message of a failure is left out, since
    it can differ each time, in a port for example."""
    return report.state, report.image, report.fault, report.downloaded_bytes, report.total_bytes
