"""Loads, names and removes images in a Docker Engine."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterable
from contextlib import aclosing, suppress

from h9s.api.images.loaded_images import DIGEST
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.images import inspect_image, raise_if_failed
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError, RuntimeUnavailableError
from h9s.syntax.image_names import parse_reference

logger = logging.getLogger(__name__)

#: If loading one image takes longer than this, the engine is assumed to hang.
_LOAD_SECONDS = 3600.0


class DockerImageLoader:
    """The `ImageLoader` of the Docker driver."""

    def __init__(self, engine: DockerClient) -> None:
        self._engine = engine

    async def find(self, image: str) -> str | None:
        inspected = await inspect_image(self._engine, image)
        return None if inspected is None else str(inspected["Id"])

    async def load(self, archive: AsyncIterable[bytes]) -> str:
        output = ""
        request = self._engine.stream("POST", "/images/load", query={"quiet": 1}, body=archive)
        try:
            async with (
                time_limit(_LOAD_SECONDS),
                request as response,
                aclosing(response.json_lines()) as lines,
            ):
                async for line in lines:
                    raise_if_failed(line)
                    output += str(line.get("stream", ""))
        except TimeoutError:
            raise RuntimeUnavailableError("the Docker Engine did not load it within an hour") from None
        except RuntimeUnavailableError:
            raise
        except (RuntimeFailureError, ValueError) as error:
            raise RuntimeFailureError(f"the Docker Engine rejected it: {error}") from error
        # The engine says "Loaded image ID: sha256:...".
        found = DIGEST.search(output)
        if found is None:
            raise RuntimeFailureError(f"the Docker Engine does not say which image it has loaded: {output!r}")
        # With containerd's image store, the engine reports a failure to unpack only in its output and not as
        # an error, although the image cannot run.
        if cause := output.partition(f"Error unpacking image {found[0]}:")[2].strip():
            await self.remove_if_unused(found[0])
            raise RuntimeFailureError(f"the Docker Engine cannot unpack it: {cause}")
        return found[0]

    async def tag(self, image_id: str, name: str) -> None:
        _, repository, tag = parse_reference(name)
        await self._engine.call(
            "tag_image", "POST", f"/images/{image_id}/tag", query={"repo": repository, "tag": tag}
        )

    async def untag(self, name: str) -> None:
        # Without force, the last name of an image that a container uses cannot be removed.
        with suppress(GoneError):
            await self._engine.call("remove_image", "DELETE", f"/images/{name}", query={"force": 1})

    async def remove_if_unused(self, image_id: str) -> None:
        inspected = await inspect_image(self._engine, image_id)
        if inspected is None or inspected.get("RepoTags"):
            return
        try:
            await self._engine.call("remove_image", "DELETE", f"/images/{image_id}")
        except RuntimeUnavailableError:
            raise
        except RuntimeFailureError as error:
            logger.info("the image %s stays: %s", image_id, error.message)
