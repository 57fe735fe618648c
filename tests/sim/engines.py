"""A registry and Docker Engines in memory, for the image parts of simulated howbelets."""

from __future__ import annotations

import asyncio
import hashlib
import json
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

from h9s.kubelet.docker.image_store import DockerImageStore
from h9s.kubelet.docker.images import Images
from h9s.kubelet.images.garbage_policy import DiskUsage
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError

REPOSITORY = "r.example/app"
IMAGE = f"{REPOSITORY}:stable"
#: Of every image, on a disk of 1,000 bytes.
SIZE = 50


def digest(*parts: object) -> str:
    return f"sha256:{hashlib.sha256(repr(parts).encode()).hexdigest()}"


class Registry:
    """Each tag means `version`. `state`: on, off, silent, limited or refusing."""

    def __init__(self) -> None:
        self.version, self.state, self.needs_login = 1, "on", False
        #: Moves the tag after each pull.
        self.is_restless = False
        #: The architectures of every version; None for all. With only one, an image has no index.
        self.architectures: list[str] | None = None
        #: The architecture that every image names for itself, right or wrong; "" for its real one.
        self.label = ""
        #: The node of each request.
        self.asked: list[str] = []

    async def version_of(self, node: str, reference: str, *, has_login: bool) -> int:
        self.asked.append(node)
        if self.state == "silent":
            await asyncio.Event().wait()
        if self.state == "off":
            raise RuntimeFailureError("dial tcp 192.0.2.1:443: connect: connection refused")
        if self.state == "limited":
            raise RuntimeFailureError("toomanyrequests: You have reached your pull rate limit")
        if self.state == "refusing" or (self.needs_login and not has_login):
            raise RuntimeFailureError("unauthorized: authentication required")
        found = next((each for each in range(1, self.version) if digest(each) == reference), self.version)
        self.version += self.is_restless
        return found


class Engine:
    """Stands in for the engine of one simulated node, whose runtime has the containers."""

    def __init__(self, node: str, runtime: Any, registry: Registry, clock: Any) -> None:
        self.node, self.runtime, self.registry, self.clock = node, runtime, registry, clock
        self.architecture = "amd64"
        self.images: dict[str, dict[str, Any]] = {}
        #: Bytes of the disk that are no images.
        self.others = 0
        prepare = runtime.prepare

        async def as_docker():
            return replace(await prepare(), version="docker://28", architecture=self.architecture)

        runtime.prepare, runtime.ensure_image = as_docker, self._ensure

    async def _ensure(self, image, pull_policy, *, has_command, logins=()):
        return await self.new_store().puller.ensure(image, pull_policy, logins)

    def new_store(self) -> Any:
        client: Any = self
        store: Any = DockerImageStore(client, Images(client, clock=self.clock))

        async def disk_usage():
            used = self.others + SIZE * len(self.images)
            return DiskUsage(used, 1000 - used)

        store.disk_usage = disk_usage
        return store

    def versions(self) -> set[int]:
        return {each["Version"] for each in self.images.values()}

    def add(self, version: int, *, tag: bool = True, is_pulled: bool = False, name: str = IMAGE) -> None:
        """As `docker build` does, or a pull."""
        key = digest(version, self.architecture)
        image = self.images.setdefault(key, {"Id": key, "RepoTags": [], "RepoDigests": [], "Size": SIZE})
        image.update(Version=version, RootFS={"Layers": [key]}, Created=f"{2000 + version}-01-01T00:00:00Z")
        if is_pulled:
            offered = self.registry.architectures or [self.architecture]
            real = self.architecture if self.architecture in offered else offered[0]
            image["Architecture"] = self.registry.label or real
            image["RepoDigests"] = [f"{REPOSITORY}@{digest(version)}"]
        for each in self.images.values() if tag else ():
            each["RepoTags"] = [it for it in each["RepoTags"] if it != name] + [name] * (each is image)

    async def call(self, operation: str, method: str, path: str, query: Any = None) -> Any:
        if operation == "list_images":
            return [{**each, "Created": each["Version"]} for each in self.images.values()]
        if operation == "list":
            return [{"ImageID": each.image_id} for each in self.runtime.running()]
        name = path.removeprefix("/images/").removesuffix("/json")
        for key, image in self.images.items():
            if name in (key, *image["RepoTags"], *image["RepoDigests"]):
                return self.images.pop(key) if method == "DELETE" else image
        raise GoneError(name)

    @asynccontextmanager
    async def stream(self, _method, path, *, query=None, headers):
        offered = self.registry.architectures or [self.architecture]
        if path.startswith("/distribution/"):
            await self.registry.version_of(self.node, "", has_login=bool(headers))
            answer = {"Platforms": [{"os": "linux", "architecture": each} for each in offered]}
            yield SimpleNamespace(read=AsyncMock(return_value=json.dumps(answer)))
            return
        version = await self.registry.version_of(self.node, query["tag"], has_login=bool(headers))
        if len(offered) > 1 and self.architecture not in offered:
            raise RuntimeFailureError(
                f"no matching manifest for linux/{self.architecture} in the manifest list"
            )

        async def json_lines():
            yield {"status": "Pulling"}
            await asyncio.sleep(3)
            tag = query["tag"]
            self.add(version, tag=not tag.startswith("sha256:"), is_pulled=True, name=f"{REPOSITORY}:{tag}")

        yield SimpleNamespace(json_lines=json_lines)
