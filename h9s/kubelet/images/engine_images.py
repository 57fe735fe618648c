"""Puts loaded images into the engine, takes them out again, and remembers both.

The engine may be the one that its user builds with, and other nodes may share it. So a node moves and removes
only the tags that it has made. Pods do not depend on the tags: they run a loaded image by its id.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import aclosing
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from h9s.api.images.loaded_images import fallback_tag
from h9s.concurrency.threads import in_thread, steps_in_thread
from h9s.errors import InvalidError
from h9s.files.checkpoint import json_checkpoint
from h9s.kubelet.images.archive import engine_archive, read_images
from h9s.kubelet.runtime.interface import ImageLoader


@dataclass(frozen=True)
class Record:
    """A loaded image in the engine.

    `id` is as in the LoadedImage. `engine_id` is the same, unless the engine keeps its images in containerd.
    `tag` is the tag that this node has made, or "" if it has made none. It is the image's name, or a fallback
    tag if somebody else's image has that name in the engine.
    """

    id: str
    engine_id: str
    tag: str


class EngineImages:
    """The loaded images that this node has put into its engine.

    The records are in a file, so that a node also removes what was removed while it was away. The methods
    raise RuntimeFailureError and OSError.
    """

    def __init__(self, loader: ImageLoader, path: Path) -> None:
        self._loader = loader
        self._file = json_checkpoint(path, _parse, sync="content")
        self._records = self._file.load() or {}
        #: Allows one change at a time, so that an image with several names is loaded only once, and loads do
        #: not compete for the disk.
        self._changing = asyncio.Lock()

    @property
    def records(self) -> Mapping[str, Record]:
        """The records, by the names of their images."""
        return self._records

    async def find(self, name: str, image_id: str) -> str | None:
        """Return the engine's id for the image, if it was loaded under this name and is still there."""
        record = self._records.get(name)
        return await self._loader.find(record.engine_id) if record and record.id == image_id else None

    async def has(self, name: str, image_id: str) -> bool:
        """Return whether the image is there, and still has its tag."""
        record = self._records.get(name)
        if record is None or record.id != image_id:
            return False
        return await self._loader.find(record.tag or record.engine_id) == record.engine_id

    async def load(self, name: str, image_id: str, archive: Path, *, keep_old: bool = False) -> None:
        """Load an image from the archive, and make it the one for `name`. Raises InvalidError if the archive
        has no such image. With `keep_old`, the previous image stays in the engine, without a name."""
        async with self._changing:
            old = self._records.get(name)
            records_of_image = [each for each in self._records.values() if each.id == image_id]
            existing_id = await self._loader.find(
                records_of_image[0].engine_id if records_of_image else image_id
            )
            engine_id = existing_id or await self._load(image_id, archive)
            id_with_name = await self._loader.find(name)
            # The image is this node's own if the node has just loaded it, or has tagged it before. If the
            # records are lost, a fallback tag in the engine still shows that.
            is_ours = (
                existing_id is None
                or any(each.tag for each in records_of_image)
                or await self._loader.find(fallback_tag(name)) == engine_id
            )
            is_our_name = old is not None and (old.tag, old.engine_id) == (name, id_with_name)
            # The name becomes the tag if it is free, or if this node has set it. Otherwise the name is left
            # alone: an image that this node has loaded gets the fallback tag, and somebody else's gets none.
            if id_with_name is None or is_our_name:
                tag = name
            elif is_ours:
                tag = fallback_tag(name)
            else:
                tag = ""
            new = Record(image_id, engine_id, tag)
            # The record is saved before the tag exists, so that the tag is never forgotten.
            await self._save({**self._records, name: new})
            if tag:
                await self._loader.tag(engine_id, tag)
            if old is not None and old != new:
                stays_without_name = keep_old and old.tag == tag
                if not stays_without_name:
                    await self._release(old)

    async def _load(self, image_id: str, archive: Path) -> str:
        for image in await in_thread(read_images, archive):
            if image.id == image_id:
                async with aclosing(steps_in_thread(engine_archive(archive, image))) as chunks:
                    return await self._loader.load(chunks)
        raise InvalidError(f"the archive has no image {image_id}")

    async def remove(self, name: str) -> None:
        """Forget the name, and remove what this node has made for it. Containers keep their image."""
        async with self._changing:
            record = self._records.get(name)
            if record is None:
                return
            await self._release(record)
            await self._save({key: value for key, value in self._records.items() if key != name})

    async def _release(self, record: Record) -> None:
        """Remove this node's tag of an image. If the tag has moved or is gone, remove the image unless it is
        used. An image that this node has not tagged is left alone."""
        if not record.tag:
            return
        if await self._loader.find(record.tag) == record.engine_id:
            await self._loader.untag(record.tag)
        else:
            await self._loader.remove_if_unused(record.engine_id)

    async def _save(self, records: dict[str, Record]) -> None:
        await in_thread(self._file.save, {name: asdict(record) for name, record in records.items()})
        self._records = records


def _parse(stored: Any) -> dict[str, Record]:
    return {name: Record(**fields) for name, fields in stored.items()}
