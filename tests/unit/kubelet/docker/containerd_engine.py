"""A stand-in for Docker 29 with containerd's image store, as far as pulls go.

It words errors as moby's `daemon/containerd` and containerd's resolver do. As from 29.7 on, all pulls share
three download slots, and a pull says nothing until it has had one for its index.
"""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import dataclass
from http import HTTPStatus
from types import SimpleNamespace

from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError


@dataclass(frozen=True)
class Refusal:
    """A registry's error. `words` is the message in its JSON body. The answer to a HEAD request has none."""

    status: int
    words: str = ""

    def told(self, repository: str, tag: str) -> RuntimeFailureError:
        """Return the engine's error."""
        if self.words:
            return RuntimeFailureError(f"error from registry: {self.words}")
        name = f"{repository}{'@' if ':' in tag else ':'}{tag}"
        if self.status == HTTPStatus.NOT_FOUND:
            return GoneError(f'failed to resolve reference "{name}": {name}: not found')
        url = f"https://{repository.replace('/', '/v2/', 1)}/manifests/{tag}"
        status = f"{self.status} {HTTPStatus(self.status).phrase}"
        return RuntimeFailureError(
            f'unknown: failed to resolve reference "{name}": unexpected status from HEAD request to {url}:'
            f" {status}"
        )


class ContainerdEngine:
    """Has no image at first. Each image has three layers, which take `layer_seconds` each."""

    def __init__(self, *refusals: Refusal, layer_seconds: int = 0) -> None:
        #: The answers to the next pulls.
        self.refusals = list(refusals)
        #: The repositories whose registry never answers.
        self.silent: set[str] = set()
        self._layer_seconds = layer_seconds
        self._slots = asyncio.Semaphore(3)
        self._names: set[str] = set()

    async def call(self, _operation, _method, path):
        name = path.removeprefix("/images/").removesuffix("/json")
        if name not in self._names:
            raise GoneError(f"No such image: {name}")
        return {"Id": f"sha256:{name}", "Descriptor": {}}

    @asynccontextmanager
    async def stream(self, _method, _path, *, query, headers):
        repository, tag = query["fromImage"], query["tag"]
        if repository in self.silent:
            await asyncio.Event().wait()
        if self.refusals:
            raise self.refusals.pop(0).told(repository, tag)
        async with self._slots:
            await asyncio.sleep(0)
        yield SimpleNamespace(json_lines=lambda: self._download(f"{repository}:{tag}"))

    async def _download(self, name):
        yield {"id": name, "status": "Pulling from"}
        done = dict.fromkeys("abc", 0)

        async def fetch(layer):
            async with self._slots:
                for _ in range(self._layer_seconds):
                    await asyncio.sleep(1)
                    done[layer] += 1

        layers = asyncio.gather(*map(fetch, done))
        try:
            while not layers.done():
                await asyncio.wait([layers], timeout=1)
                for layer, count in done.items():
                    if count:
                        yield {"id": layer, "status": "Downloading", "progressDetail": {"current": count}}
        finally:
            layers.cancel()
        self._names.add(name)
