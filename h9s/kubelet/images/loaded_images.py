"""Makes this node have exactly the cluster's LoadedImages: their archives, and their images in the engine.

Every node keeps every archive, also one that it cannot run, so that any node can give it to a new one.

For each image that it has put into its engine, the node keeps a *record* on disk. The record has the
image's id in the LoadedImage, and its id in the engine. The two may differ.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NoReturn
from weakref import WeakValueDictionary

from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.images_pb2 import LoadedImage, LoadedImageReport, PlatformImage
from h9s.api.details import Fault
from h9s.api.images import loaded_images
from h9s.api.images.image_pins import LOADED_LABEL
from h9s.api.images.loaded_images import FAILED, FETCHING, KEPT, LOADED, LOADING
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.concurrency.threads import in_thread
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import DamagedError, H9sError
from h9s.kubelet.images import fetch
from h9s.kubelet.images.engine_images import EngineImages
from h9s.kubelet.images.reports import Reports
from h9s.kubelet.images.store import ArchiveStore, disk_error
from h9s.kubelet.runtime.interface import (
    ImageLoader,
    ImagePullError,
    RuntimeFailureError,
    RuntimeUnavailableError,
)
from h9s.kubelet.settings.backoff import BackoffPolicy
from h9s.syntax.image_names import short_name

logger = logging.getLogger(__name__)

_BACKOFF = BackoffPolicy(5.0, 300.0)
#: How soon to retry an unfinished clean-up.
_AGAIN_SECONDS = 10.0
_NEEDS_DOCKER = "its runtime has no images: running them needs Docker"


@dataclass
class _Worker:
    """The task for one spec of one image."""

    image: LoadedImage
    task: asyncio.Task[NoReturn] = field(init=False)
    #: Setting this makes the task look at the image again.
    wakeup: asyncio.Event = field(default_factory=asyncio.Event)


class LoadedImages:
    """The loaded images of one node."""

    def __init__(
        self,
        client: Client,
        store: ArchiveStore,
        loader: ImageLoader | None,
        *,
        node_name: str,
        away_seconds: float,
        on_loaded: Callable[[str], None],
    ) -> None:
        """Create the object.

        `loader` is None if the runtime has no images. `away_seconds` is how long pods wait for the first list
        of images; after that, the records of the howbelet's last run are used. `on_loaded` is called with the
        name of an image that the engine now has.
        """
        self._client = client
        self._on_loaded = on_loaded
        self.store = store
        self._node_name = node_name
        self._away_seconds = away_seconds
        #: The engine's platform, once `run` has been called.
        self.platform = ""
        #: This is called with the id of an image whose name has gone to a newer image, but that stays in the
        #: engine because an ImagePin refers to it.
        self.on_replaced: Callable[[str], None] = lambda _: None
        self._informer = Informer(client, LoadedImage)
        self._informer.add_handler(self._on_change)
        self._reports = Reports(client, self._informer)
        self._fetcher = fetch.Fetcher(client, store, partial(fetch.download, client))
        self._engine = None if loader is None else EngineImages(loader, store.folder / "engine.json")
        #: By the names of the images.
        self._workers: dict[str, _Worker] = {}
        #: The locks are by digest, because names may share an archive.
        self._fetching: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._changed = asyncio.Event()
        #: This is set once pods may ask for images.
        self._known = asyncio.Event()
        #: Set, and replaced, when waiting pods should look again.
        self._news = asyncio.Event()

    def engine_ids(self) -> frozenset[str]:
        """Return the engine's ids of the loaded images."""
        if self._engine is None:
            return frozenset()
        return frozenset(each.engine_id for each in self._engine.records.values())

    def platforms(self, reference: str, engine_id: str) -> Sequence[PlatformImage]:
        """Return the ids by platform of the LoadedImage with this name, or nothing unless `engine_id` is this
        node's image for its present spec."""
        name = short_name(reference)
        image = self._informer.get("", loaded_images.object_name(name))
        record = self._engine.records.get(name) if self._engine else None
        if image is None or record is None:
            return ()
        if (record.id, record.engine_id) != (self._own_id(image), engine_id):
            return ()
        return image.spec.platforms

    def uploaded(self) -> None:
        """Note that the store has a new archive."""
        self._changed.set()

    async def resolve(self, reference: str) -> str | None:
        """Return the engine's id of the image with this name, or None if it is not a loaded one. Waits while
        the node fetches it. Raises ImagePullError if that has failed."""
        if self._engine is None:
            return None
        await self._known.wait()
        name = short_name(reference)
        # Until the apiservers have answered, the records of the last run decide.
        if not self._informer.has_synced:
            record = self._engine.records.get(name)
            return None if record is None else record.engine_id
        while (image := self._informer.get("", loaded_images.object_name(name))) is not None:
            news = self._news
            if found := await self._engine.find(name, self._own_id(image)):
                return found
            report = self._reports.get(image)
            worker = self._workers.get(name)
            if worker is not None and report is not None and report.state in (LOADED, FAILED):
                # Let the worker try again. If the report says Loaded, somebody has removed the image from the
                # engine.
                worker.wakeup.set()
            # KEPT means that the node has the archive, but cannot run the image.
            if report is not None and report.state in (KEPT, FAILED):
                message = f"the loaded image {name} is not on this node: {report.message}"
                fault = "" if self._own_id(image) else Fault.WRONG_PLATFORM
                raise ImagePullError("ErrImagePull", message, fault)
            await news.wait()
        return None

    async def run(self, platform: str) -> NoReturn:
        """Run until cancelled. `platform` is the engine's, such as `linux/amd64`."""
        self.platform = platform
        async with asyncio.TaskGroup() as group:
            group.create_task(self._informer.run(), name="list of loaded images")
            group.create_task(self._reports.run(), name="reports on loaded images")
            await is_set_within(self._informer.synced, self._away_seconds)
            self._known.set()
            await self._informer.synced.wait()
            while True:
                self._changed.clear()
                await self._replace_workers(group)
                is_clean = await self._clean_up()
                await is_set_within(self._changed, None if is_clean else _AGAIN_SECONDS)

    def _on_change(self, old: LoadedImage | None, new: LoadedImage | None) -> None:
        if _version(old) != _version(new):
            self._changed.set()
            self._announce()

    def _announce(self) -> None:
        self._news.set()
        self._news = asyncio.Event()

    async def _replace_workers(self, group: asyncio.TaskGroup) -> None:
        wanted = {image.spec.image: image for image in self._informer.items()}
        for name, worker in list(self._workers.items()):
            if _version(worker.image) != _version(wanted.get(name)):
                del self._workers[name]
                worker.task.cancel()
                await asyncio.wait([worker.task])
        for name in sorted(wanted.keys() - self._workers.keys()):
            worker = self._workers[name] = _Worker(wanted[name])
            worker.task = group.create_task(self._work(worker), name=f"image {name}")

    async def _clean_up(self) -> bool:
        """Remove the archives and names that no LoadedImage has. Return whether nothing is left to do.

        An archive that was just uploaded is kept for a while, because its LoadedImage may be still to come.
        """
        try:
            needed = {image.spec.archive for image in self._informer.items()}
            discarded, is_waiting = self.store.discard_unneeded(needed)
            for path in discarded:
                await in_thread(path.unlink)
            if self._engine is not None:
                for name in sorted(self._engine.records.keys() - self._workers.keys()):
                    await self._engine.remove(name)
        except (OSError, RuntimeFailureError) as error:
            logger.warning("cannot remove an image that is no longer loaded: %s", error)
            return False
        return not is_waiting

    async def _work(self, worker: _Worker) -> NoReturn:
        image, failures = worker.image, 0
        while True:
            worker.wakeup.clear()
            try:
                await self._provide(image, is_retry=failures > 0)
                failures = 0
            except (H9sError, OSError) as error:
                message = (disk_error(error) if isinstance(error, OSError) else error).message
                logger.warning("cannot load image %s: %s", image.spec.image, message)
                self._report(image, FAILED, message)
                failures += 1
            await is_set_within(worker.wakeup, _BACKOFF.delay(failures) if failures else None)

    async def _provide(self, image: LoadedImage, *, is_retry: bool) -> None:
        """Fetch the image's archive and load it into the engine, as far as that is needed, and report the
        progress. A retry reports only its outcome, so that a lasting failure causes no writes."""
        spec, own_id = image.spec, self._own_id(image)
        if not self.store.has(spec.archive):
            if not is_retry:
                self._report(image, FETCHING)
            async with self._fetching.setdefault(spec.archive, asyncio.Lock()):
                if not self.store.has(spec.archive):
                    await self._fetcher.fetch(spec, partial(self._holders, image.metadata.name))
        if self._engine is None:
            self._report(image, KEPT, _NEEDS_DOCKER)
        elif not own_id:
            platforms = loaded_images.platforms_text(spec)
            self._report(image, KEPT, f"the image is for {platforms}, and the node is {self.platform}")
        else:
            if not await self._engine.has(spec.image, own_id):
                if not is_retry:
                    self._report(image, LOADING)
                await self._load(self._engine, image)
            self._report(image, LOADED)
            self._on_loaded(spec.image)

    async def _load(self, engine: EngineImages, image: LoadedImage) -> None:
        spec, own_id = image.spec, self._own_id(image)
        old = engine.records.get(spec.image)
        is_pinned = old is not None and old.id != own_id and await self._is_pinned(old.id)
        try:
            await engine.load(spec.image, own_id, self.store.path(spec.archive), keep_old=is_pinned)
        except RuntimeUnavailableError:
            raise
        except H9sError as error:
            if await in_thread(self.store.discard_if_damaged, spec.archive):
                raise DamagedError("the archive on its disk was damaged, and is fetched again") from error
            raise
        logger.info("loaded image %s", spec.image)
        # The record has a tag only if this node has tagged the old image.
        if old is not None and old.tag and is_pinned:
            self.on_replaced(old.engine_id)

    async def _is_pinned(self, image_id: str) -> bool:
        """Return whether an ImagePin refers to the loaded image with this id."""
        pins = (await self._client.list(ImagePin, label_selector=LOADED_LABEL)).items
        images = [image for pin in pins for image in pin.spec.images]
        return any(platform.id == image_id for image in images for platform in image.platforms)

    def _own_id(self, image: LoadedImage) -> str:
        """Return the image's id for this node's platform, or "" if it has none for that platform."""
        return next((each.id for each in image.spec.platforms if each.platform == self.platform), "")

    def _holders(self, name: str) -> list[str]:
        image = self._informer.get("", name)
        if image is None:
            return []
        return [each for each in loaded_images.holders(image) if each != self._node_name]

    def _report(self, image: LoadedImage, state: str, message: str = "") -> None:
        report = LoadedImageReport(
            name=self._node_name,
            observed_generation=image.metadata.generation,
            state=state,
            message=message[:500],
            archive=image.spec.archive if self.store.has(image.spec.archive) else "",
        )
        self._reports.set(image, report)
        self._announce()


def _version(image: LoadedImage | None) -> tuple[str, int] | None:
    return None if image is None else (image.metadata.uid, image.metadata.generation)
