"""Removes unused images when the disk that holds them fills up.

Removal begins at the policy's high threshold, and goes on until the low one is reached. A high threshold of
100 percent turns it off. A *standby image* is one that the node has pulled in advance, as a standby node.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection, Iterable
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Literal, Protocol

from h9s.clock import Clock
from h9s.files.checkpoint import json_checkpoint
from h9s.kubelet.images.garbage_policy import (
    DiskUsage,
    ImageRecord,
    StoredImage,
    removable,
    updated_records,
    usual_name,
)
from h9s.kubelet.images.pinned import ImagePuller
from h9s.kubelet.runtime.interface import RuntimeFailureError, RuntimeUnavailableError
from h9s.kubelet.settings.images import ImageGcPolicy

logger = logging.getLogger(__name__)

#: How often the disk is measured.
_DISK_SECONDS = 10.0
#: How often the engine is asked which images are in use.
_LIST_SECONDS = 60.0
#: How often a disk that stays full is reported. Events are kept for an hour.
_REMIND_SECONDS = 1800.0
_NAMES_IN_EVENT = 5
#: How full standby images may make a disk at most, whatever the thresholds are.
_STANDBY_PERCENT = 90
#: A disk is too full to start a container if it has fewer bytes left than this, and is fuller than this.
_START_BYTES, _START_PERCENT = 64 << 20, 99


class ImageStore(Protocol):
    """The images of a runtime. Its coroutines raise RuntimeFailureError."""

    @property
    def puller(self) -> ImagePuller:
        """The object that finds and pulls the images."""
        ...

    def follow_use(self, on_use: Callable[[str, str, str | None], None]) -> None:
        """Call `on_use` whenever a pod gets an image. Its arguments are the image's name, its id, and, if it
        was just pulled, the id that had this name before ("" if none)."""
        ...

    async def disk_usage(self) -> DiskUsage:
        """Return the usage of the disk that has the images. Raises OSError if that cannot be seen from
        here."""
        ...

    async def images(self) -> list[StoredImage]:
        """Return all images, also those of other users of the runtime."""
        ...

    async def remove(self, image: StoredImage) -> None:
        """Remove an image with all its names, unless a container is made from it."""
        ...


class ImageGarbageCollector:
    """Keeps the disk of one node's images below the policy's threshold."""

    def __init__(
        self,
        store: ImageStore,
        file: Path,
        *,
        policy: ImageGcPolicy,
        clock: Clock,
        pod_images: Callable[[], Iterable[str]],
        kept_ids: Callable[[], Collection[str]],
        record: Callable[[Literal["Normal", "Warning"], str, str], None],
        standby_ids: Callable[[], Collection[str]] = tuple,
    ) -> None:
        """Create the collector.

        `file` keeps what is known of each image. `pod_images` returns what the node's pods run or will run,
        and `kept_ids` further images that stay. `record` records an event of the node. `standby_ids` returns
        the images that go last, and only while the disk is above the high threshold or the node is short of
        disk.
        """
        self._store = store
        self._file = json_checkpoint(file, _parse)
        self._policy = policy
        self._clock = clock
        self._pod_images = pod_images
        self._kept_ids = kept_ids
        self._standby_ids = standby_ids
        self._record = record
        self._records = self._file.load() or {}
        self._saved = dict(self._records)
        #: This is true from the high threshold until the low one is reached, or nothing more can go.
        self._is_collecting = False
        #: When the images were last listed, and when a disk that stays full was last reported, on the
        #: monotonic clock. `_warned_at` is None again once the disk is below the high threshold.
        self._listed_at: float | None = None
        self._warned_at: float | None = None
        self._problem = ""
        self._removal_lock = asyncio.Lock()
        store.follow_use(self._on_use)

    async def run(self) -> None:
        """Run until cancelled. Return at once if the policy removes nothing."""
        while self._policy.high_percent < 100:
            try:
                await self.check()
                self._problem = ""
            except (RuntimeFailureError, OSError) as error:
                if str(error) != self._problem:
                    self._problem = str(error)
                    logger.warning("unused images cannot be removed: %s", error)
            await asyncio.sleep(_DISK_SECONDS)

    async def check(self) -> None:
        """Measure the disk, and remove images if it is too full. Raises RuntimeFailureError, OSError."""
        usage = await self._store.disk_usage()
        is_due = self._listed_at is None or self._clock.monotonic() - self._listed_at >= _LIST_SECONDS
        if usage.percent < self._policy.high_percent:
            self._warned_at = None
        elif is_due or self._warned_at is None:
            # After a round that could not free enough, the next one waits until a new list is due.
            self._is_collecting = True
        if usage.percent <= self._policy.low_percent:
            self._is_collecting = False
        if self._is_collecting:
            usage, refusals = await self._collect(
                lambda found: found.above(self._policy.low_percent), self._policy.high_percent
            )
            # None means that enough was freed. A list, even an empty one, means that nothing more can go.
            if refusals is not None:
                self._is_collecting = False
                self._report_shortfall(usage, refusals)
        elif is_due:
            # Listing the images updates the records of when they were last used.
            await self._candidates()
        # The records are saved last, because a full disk may have no room for them.
        if self._records != self._saved:
            self._saved = dict(self._records)
            content = {image_id: asdict(record) for image_id, record in self._saved.items()}
            await asyncio.to_thread(self._file.save, content)

    async def reclaim(self, count: int) -> None:
        """Free `count` bytes because the node is short of disk, unless the policy removes nothing. A failure
        is logged, and not raised, so that the caller can go on with its next remedy."""
        try:
            if self._policy.high_percent < 100:
                goal = (await self._store.disk_usage()).available + count
                await self._collect(lambda found: max(goal - found.available, 0), standby_percent=0)
        except (RuntimeFailureError, OSError) as error:
            logger.warning("unused images cannot be removed: %s", error)

    async def make_room(self, count: int) -> bool:
        """Remove unused images to make room for a standby image of `count` bytes, and return whether the disk
        then has room for it. Raises RuntimeFailureError."""

        def missing(usage: DiskUsage) -> int:
            percent = min(self._policy.high_percent, _STANDBY_PERCENT)
            return DiskUsage(usage.used + count, usage.available - count).above(percent)

        try:
            usage = await self._store.disk_usage()
            if missing(usage) and self._policy.high_percent <= _STANDBY_PERCENT:
                usage, _ = await self._collect(missing, standby_percent=math.inf)
        except OSError:
            # The engine is on another machine, and will say so if its disk is full.
            return True
        return not missing(usage)

    async def has_room_to_start(self) -> bool:
        """Return whether the disk has room for a new container, if need be after removing unused images.
        Raises RuntimeFailureError."""

        def is_full(usage: DiskUsage) -> bool:
            return usage.available < _START_BYTES and usage.percent > _START_PERCENT

        try:
            if not is_full(await self._store.disk_usage()):
                return True
            await self.reclaim(_START_BYTES)
            return not is_full(await self._store.disk_usage())
        except OSError:
            # The engine is on another machine, and will say so if its disk is full.
            return True

    def was_pulled(self, image_id: str) -> bool:
        """Return whether this node has pulled the image."""
        return image_id in self._records and bool(self._records[image_id].pulled_as)

    def count_as_pulled(self, image_id: str) -> None:
        """Treat an image that this node has loaded, and that has lost its name, as pulled, so that it may be
        removed."""
        self._on_use(image_id, image_id, "")

    def _on_use(self, image: str, image_id: str, replaced: str | None) -> None:
        """Note that a pod has got an image. `replaced` is None if the image was not pulled. Otherwise it is
        the id that had this name before, or "" if the name was free."""
        name = usual_name(image)
        now = self._clock.wall()
        record = replace(self._records.get(image_id) or ImageRecord(now), last_used=now)
        before = self._records.get(replaced or "")
        # A name counts as this node's only if it was free before the pull, or this node had pulled its
        # previous image too. A name that somebody else has created stays theirs.
        is_ours = replaced == "" or (before is not None and name in before.pulled_as)
        if is_ours and name not in record.pulled_as:
            record = replace(record, pulled_as=(*record.pulled_as, name))
        self._records[image_id] = record

    async def _candidates(self) -> list[StoredImage]:
        """List the engine's images, update their records, and return those that may be removed."""
        known = set(self._records)
        images = await self._store.images()
        now = self._clock.wall()
        self._listed_at = self._clock.monotonic()
        pulled_meanwhile = {key: record for key, record in self._records.items() if key not in known}
        self._records = pulled_meanwhile | updated_records(self._records, images, now)
        wanted = {*map(usual_name, self._pod_images()), *self._kept_ids()}
        return removable(images, self._records, wanted=wanted, policy=self._policy, now=now)

    async def _collect(
        self, missing: Callable[[DiskUsage], int], standby_percent: float
    ) -> tuple[DiskUsage, list[str] | None]:
        """Remove images until `missing`, which returns how many bytes are still to be freed, returns 0.
        Standby images go only while the disk is at least `standby_percent` full.

        Return the usage after that, and a second value. It is None if enough was freed. Otherwise it lists
        the messages with which the engine has refused removals, and may be empty.
        """
        async with self._removal_lock:
            return await self._remove(await self._store.disk_usage(), missing, standby_percent)

    async def _remove(
        self, before: DiskUsage, missing: Callable[[DiskUsage], int], standby_percent: float
    ) -> tuple[DiskUsage, list[str] | None]:
        usage = before
        removed: list[StoredImage] = []
        refused: dict[str, str] = {}
        try:
            # Some file systems report freed space late. So the round also ends once the sizes of the removed
            # images should suffice.
            while missing(usage) and sum(image.size for image in removed) < missing(before):
                # The candidates are listed anew for each image, because a pod may have come meanwhile.
                tried = {*refused, *(image.id for image in removed)}
                left = [each for each in await self._candidates() if each.id not in tried]
                standby = self._standby_ids()
                image = min(left, key=lambda each: each.id in standby, default=None)
                if image is None or (image.id in standby and usage.percent < standby_percent):
                    return usage, list(refused.values())
                try:
                    await self._store.remove(image)
                except RuntimeUnavailableError:
                    raise
                except RuntimeFailureError as error:
                    refused[image.id] = error.message
                else:
                    removed.append(image)
                    usage = await self._store.disk_usage()
        finally:
            if removed:
                self._report_removal(removed, before, usage)
        return usage, None

    def _report_removal(self, removed: list[StoredImage], before: DiskUsage, after: DiskUsage) -> None:
        names = [next(iter(image.tags or image.digests), image.id[:19]) for image in removed]
        logger.info("removed unused images: %s", ", ".join(names))
        more = f" and {len(names) - _NAMES_IN_EVENT} more" if len(names) > _NAMES_IN_EVENT else ""
        message = (
            f"the image disk was {before.percent:.0f}% full, and is {after.percent:.0f}% full after removing "
            f"the unused {', '.join(names[:_NAMES_IN_EVENT])}{more}"
        )
        self._record("Normal", "ImagesRemoved", message)

    def _report_shortfall(self, usage: DiskUsage, refusals: Iterable[str]) -> None:
        now, policy = self._clock.monotonic(), self._policy
        if self._warned_at is not None and now - self._warned_at < _REMIND_SECONDS:
            return
        self._warned_at = now
        why = "in use, loaded or too new"
        if policy.only_pulled:
            why = "in use, loaded, too new, or not pulled by this node (--image-gc-scope=pulled)"
        missing = math.ceil(usage.above(policy.low_percent) / 2**20)
        message = (
            f"the image disk is {usage.percent:.0f}% full, and {missing} MiB more must be freed to reach "
            f"{policy.low_percent}%, but the remaining images are {why}"
        )
        if refusal := next(iter(refusals), ""):
            message += f"; the engine refused to remove one: {refusal}"
        logger.warning("%s", message)
        self._record("Warning", "FreeDiskSpaceFailed", message)


def _parse(content: Any) -> dict[str, ImageRecord]:
    return {
        image_id: ImageRecord(float(one["first_seen"]), float(one["last_used"]), tuple(one["pulled_as"]))
        for image_id, one in content.items()
    }
