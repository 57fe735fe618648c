"""Puts loaded images into the engine under their names, takes them out again, and remembers both."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Mapping
from contextlib import aclosing
from dataclasses import asdict, dataclass
from pathlib import Path

from h9s.errors import InvalidError
from h9s.kubelet.images.archive import engine_archive, read_images
from h9s.kubelet.images.threads import in_thread, steps_in_thread
from h9s.kubelet.runtime import ImageLoader
from h9s.pki import write_private

logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class Record:
    """An image in the engine. `id`: as in the LoadedImage. `engine_id`: the same, unless the engine keeps its
    images in containerd. `is_ours`: false if the engine had it under this name before, as on the machine
    that has built it."""

    id: str
    engine_id: str
    is_ours: bool


class EngineImages:
    """The records are in a file, so that a node also removes what was removed while it was away.

    Methods raise RuntimeFailureError and OSError.
    """

    def __init__(self, loader: ImageLoader, path: Path) -> None:
        self._loader = loader
        self._path = path
        self._records = _read(path)
        #: One change at a time: names of one image share a load, and loads would compete for the disk.
        self._changing = asyncio.Lock()

    @property
    def records(self) -> Mapping[str, Record]:
        """By the names of the images."""
        return self._records

    async def find(self, name: str, image_id: str) -> str | None:
        """The engine's id for the image, if it was loaded under this name and is still there."""
        record = self._records.get(name)
        return await self._loader.find(record.engine_id) if record and record.id == image_id else None

    async def has(self, name: str, image_id: str) -> bool:
        """Whether the image is there, and the name too. Somebody may have built another image under it."""
        return bool(await self.find(name, image_id) and await self._loader.find(name))

    async def load(self, name: str, image_id: str, archive: Path) -> None:
        """Give the name to that image of the archive. Raises InvalidError if there is none."""
        async with self._changing:
            old, named = self._records.get(name), await self._loader.find(name)
            known = next((each.engine_id for each in self._records.values() if each.id == image_id), image_id)
            engine_id = await self._loader.find(known) or await self._load(image_id, archive)
            is_ours = named != engine_id or (old is not None and old.engine_id == engine_id and old.is_ours)
            # Before the name exists, so that it is never forgotten.
            await self._save({**self._records, name: Record(image_id, engine_id, is_ours)})
            await self._loader.tag(engine_id, name)
            if old is not None and old.is_ours and old.engine_id != engine_id:
                await self._loader.remove_if_unused(old.engine_id)

    async def _load(self, image_id: str, archive: Path) -> str:
        for image in await in_thread(read_images, archive):
            if image.id == image_id:
                async with aclosing(steps_in_thread(engine_archive(archive, image))) as chunks:
                    return await self._loader.load(chunks)
        raise InvalidError(f"the archive has no image {image_id}")

    async def remove(self, name: str) -> None:
        """Take the name away, unless somebody else has made it. Containers keep their image."""
        async with self._changing:
            record = self._records.get(name)
            if record is None:
                return
            if record.is_ours and await self._loader.find(name) == record.engine_id:
                await self._loader.untag(name)
            await self._save({key: value for key, value in self._records.items() if key != name})

    async def _save(self, records: dict[str, Record]) -> None:
        content = json.dumps({name: asdict(record) for name, record in records.items()})
        await in_thread(_write, self._path, content.encode())
        self._records = records


def _write(path: Path, content: bytes) -> None:
    following = path.with_suffix(".next")
    write_private(following, content)
    following.replace(path)


def _read(path: Path) -> dict[str, Record]:
    try:
        return {name: Record(**fields) for name, fields in json.loads(path.read_bytes()).items()}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        logger.warning("cannot read %s, and will load the images again: %s", path, error)
        return {}
