"""A Docker Engine in memory that loads image archives."""

from __future__ import annotations

import json
from collections.abc import AsyncIterable

from h9s.kubelet.runtime.interface import RuntimeFailureError
from tests.builders.images import sha256, untar


class MemoryEngine:
    """An `ImageLoader` in memory. If `refusal` is set, every load fails with that message."""

    def __init__(self) -> None:
        self.ids: set[str] = set()
        self.names: dict[str, str] = {}
        self.loads = 0
        self.refusal = ""

    async def find(self, image: str) -> str | None:
        return image if image in self.ids else self.names.get(image)

    async def load(self, archive: AsyncIterable[bytes]) -> str:
        files = untar(b"".join([chunk async for chunk in archive]))
        if self.refusal:
            raise RuntimeFailureError(self.refusal)
        (entry,) = json.loads(files["manifest.json"])
        self.ids.add(image_id := sha256(files[entry["Config"]]))
        self.loads += 1
        return image_id

    async def tag(self, image_id: str, name: str) -> None:
        self.names[name] = image_id

    async def untag(self, name: str) -> None:
        await self.remove_if_unused(self.names.pop(name))

    async def remove_if_unused(self, image_id: str) -> None:
        if image_id not in self.names.values():
            self.ids.discard(image_id)
