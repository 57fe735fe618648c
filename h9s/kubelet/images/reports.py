"""Writes this node's entry into the status of each LoadedImage."""

from __future__ import annotations

import asyncio
import logging
from typing import NoReturn

from h9s._pb import images_pb2
from h9s.api.images.loaded_images import report_of
from h9s.client.client import Client
from h9s.client.informer import Collection
from h9s.client.retry import Backoff, RetryPolicy
from h9s.errors import ConflictError, H9sError, NotFoundError

logger = logging.getLogger(__name__)

#: The jitter is high, because all nodes write to the same object at about the same time.
_RETRY = RetryPolicy(initial=0.05, factor=1.5, maximum=5.0, jitter=0.9)


class Reports:
    """What this node has to say about each image. Writes only what differs from the status."""

    def __init__(self, client: Client, images: Collection[images_pb2.LoadedImage]) -> None:
        self._client = client
        self._images = images
        #: By the uid of the object.
        self._reports: dict[str, images_pb2.LoadedImageReport] = {}
        self._changed = asyncio.Event()
        images.add_handler(self._on_change)

    def _on_change(self, old: images_pb2.LoadedImage | None, new: images_pb2.LoadedImage | None) -> None:
        if old is not None and (new is None or new.metadata.uid != old.metadata.uid):
            self._reports.pop(old.metadata.uid, None)
        self._changed.set()

    def get(self, image: images_pb2.LoadedImage) -> images_pb2.LoadedImageReport | None:
        """Return the report about the image's present spec."""
        report = self._reports.get(image.metadata.uid)
        return report if report and report.observed_generation == image.metadata.generation else None

    def set(self, image: images_pb2.LoadedImage, report: images_pb2.LoadedImageReport) -> None:
        """Replace the report. It is written soon."""
        self._reports[image.metadata.uid] = report
        self._changed.set()

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        backoff = Backoff(_RETRY, self._client.rng)
        while True:
            await self._changed.wait()
            self._changed.clear()
            if all([await self._write(image.metadata.name) for image in self._images.items()]):
                backoff.reset()
            else:
                await asyncio.sleep(backoff.next())
                self._changed.set()

    async def _write(self, name: str) -> bool:
        """Write this node's report about an image if it differs, and return whether the status is up to date
        now."""
        image = self._images.get("", name)
        # A report's `name` is that of its node, which is this one.
        report = None if image is None else self.get(image)
        if image is None or report is None or report == report_of(image, report.name):
            return True
        changed = images_pb2.LoadedImage(metadata=image.metadata, spec=image.spec)
        others = [each for each in image.status.nodes if each.name != report.name]
        changed.status.nodes.extend(sorted([*others, report], key=lambda each: each.name))
        try:
            await self._client.update_status(changed)
        except (ConflictError, NotFoundError):
            return False
        except H9sError as error:
            logger.warning("cannot report on image %s: %s", image.spec.image, error.message)
            return False
        return True
