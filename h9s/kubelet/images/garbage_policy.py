"""Decides when unused images are removed, and which ones first. The functions are pure."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from h9s.kubelet.settings.images import (
    ImageGcPolicy,
)
from h9s.syntax.image_names import short_name


def usual_name(image: str) -> str:
    """Return an image's *usual name*, the normalized form in which names are compared. If there is a digest,
    the tag is dropped; an id stays as it is."""
    name, _, digest = image.partition("@")
    return f"{short_name(name).rpartition(':')[0]}@{digest}" if digest else short_name(name)


class DiskUsage(NamedTuple):
    """The used and the available bytes of a file system. As in df(1), those that are reserved for root count
    as neither."""

    used: int
    available: int

    @property
    def percent(self) -> float:
        """How full the file system is, from 0 to 100."""
        return 100 * self.used / ((self.used + self.available) or 1)

    def above(self, percent: int) -> int:
        """Return how many bytes must be freed until the file system is only `percent` full."""
        return max(0, math.ceil(self.used - (self.used + self.available) * percent / 100))


@dataclass(frozen=True)
class StoredImage:
    """An image of the engine.

    `tags` and `digests` are its usual names. `size` is in bytes, and includes the layers that it shares.
    `is_needed` says that a container or another image is made from it, or that the driver needs it.
    """

    id: str
    tags: tuple[str, ...] = ()
    digests: tuple[str, ...] = ()
    size: int = 0
    created_at: float = 0.0
    is_needed: bool = False


@dataclass(frozen=True)
class ImageRecord:
    """When the howbelet first saw an image, and last saw it used, in seconds since 1970. `pulled_as` has the
    usual names under which the howbelet has pulled it."""

    first_seen: float
    last_used: float = 0.0
    pulled_as: tuple[str, ...] = ()


def updated_records(
    records: Mapping[str, ImageRecord], images: Iterable[StoredImage], now: float
) -> dict[str, ImageRecord]:
    """Return the records, by id, of exactly these images."""
    updated = {}
    for image in images:
        record = records.get(image.id) or ImageRecord(now)
        # After the clock was set back, `first_seen` may be in the future, which would keep the image too
        # young to be removed.
        record = replace(record, first_seen=min(record.first_seen, now))
        updated[image.id] = replace(record, last_used=now) if image.is_needed else record
    return updated


def removable(
    images: Iterable[StoredImage],
    records: Mapping[str, ImageRecord],
    *,
    wanted: Collection[str],
    policy: ImageGcPolicy,
    now: float,
) -> list[StoredImage]:
    """Return the images that may go, the longest unused first. `wanted` has the ids and usual names of those
    that stay."""

    def may_go(image: StoredImage) -> bool:
        record = records[image.id]
        if image.is_needed or any(name in wanted for name in (image.id, *image.tags, *image.digests)):
            return False
        # An image is ours if the howbelet has pulled it under every tag that it has. Any other tag shows that
        # somebody else wants it too.
        is_ours = bool(record.pulled_as) and set(image.tags) <= set(record.pulled_as)
        return now - record.first_seen >= policy.minimum_age_seconds and (is_ours or not policy.only_pulled)

    def unused_since(image: StoredImage) -> tuple[float, float]:
        return max(records[image.id].last_used, records[image.id].first_seen), image.created_at

    return sorted(filter(may_go, images), key=unused_since)
