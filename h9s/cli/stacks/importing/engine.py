"""The Docker Engine of this machine, as far as an import needs it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncGenerator, Callable, Generator, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, contextmanager
from functools import partial
from typing import Any, TypeVar

import docker
from docker.errors import APIError, DockerException, NotFound
from docker.utils import kwargs_from_env

from h9s.cli.stacks.importing.containers import POD_LABEL, Container
from h9s.concurrency.bounded import gather_bounded
from h9s.concurrency.threads import steps_in_thread
from h9s.errors import CommandError
from h9s.syntax.durations import DAY

T = TypeVar("T")

#: Containers stop at the same time, and each call blocks a thread until its container has ended.
_THREADS = 64
#: A busy engine can take minutes to begin to save a large image.
_TIMEOUT_SECONDS = 600
#: Docker's default for the time that a container has to stop.
_GRACE_SECONDS = 10
_CHUNK_BYTES = 1024 * 1024


class Engine:
    """A client of the engine. All its methods raise CommandError."""

    def __init__(self) -> None:
        """Connect to the engine of DOCKER_HOST, which must be on this machine, or to the usual one."""
        address = os.environ.get("DOCKER_HOST", "")
        if address and not address.startswith("unix://"):
            raise CommandError(f"DOCKER_HOST is {address}: run the import on that machine instead")
        with _explaining("connect to Docker"):
            self._api = docker.APIClient(
                **kwargs_from_env(), version="auto", timeout=_TIMEOUT_SECONDS, max_pool_size=_THREADS
            )
        self._threads = ThreadPoolExecutor(_THREADS)

    def close(self) -> None:
        """Release the connections and the threads."""
        self._threads.shutdown(wait=False, cancel_futures=True)
        self._api.close()

    async def containers(self) -> list[Container]:
        """Return all containers, running or not, except those of pods. They are ordered by their names."""
        listed = await self._call("list the containers", partial(self._api.containers, all=True))
        ids = [each["Id"] for each in listed if POD_LABEL not in (each.get("Labels") or {})]
        found = await gather_bounded(map(self.container, ids))
        return sorted(filter(None, found), key=lambda each: each.name)

    async def container(self, container_id: str) -> Container | None:
        """Return a container, or None if it does not exist."""
        inspected = await self._look_up("container", self._api.inspect_container, container_id)
        return None if inspected is None else Container.of(inspected)

    async def image(self, image_id: str) -> Mapping[str, Any] | None:
        """Return the answer of `docker image inspect`, or None if the image does not exist."""
        return await self._look_up("image", self._api.inspect_image, image_id)

    async def volume(self, name: str) -> Mapping[str, Any] | None:
        """Return the answer of `docker volume inspect`, or None if the volume does not exist."""
        return await self._look_up("volume", self._api.inspect_volume, name)

    async def is_public(self, image: str) -> bool:
        """Return whether a registry hands out this image without a login. If it cannot be asked, it does
        not."""

        def ask() -> bool:
            try:
                self._api.inspect_distribution(image, auth_config={})  # type: ignore[no-untyped-call]
            except APIError:
                return False
            return True

        return await self._call(f"look {image} up", ask)

    async def saved_image(self, image_id: str) -> AsyncGenerator[bytes, None]:
        """Yield the archive of an image."""

        def chunks() -> Generator[bytes, None, None]:
            with _explaining(f"save the image {image_id}"):
                yield from self._api.get_image(image_id, chunk_size=_CHUNK_BYTES)

        async with aclosing(steps_in_thread(chunks())) as pieces:
            async for piece in pieces:
                yield piece

    async def set_restart_policy(self, container: Container, policy: str) -> None:
        """Do what `docker update --restart` does."""
        name, _, retries = policy.partition(":")
        wanted: Any = {"Name": name, "MaximumRetryCount": int(retries or 0)}
        update = partial(self._api.update_container, container.id, restart_policy=wanted)
        await self._call(f"change the restart policy of {container.name}", update)

    async def stop(self, container: Container) -> None:
        """Stop a container with its own signal and grace period, and wait until it has ended."""
        seconds = container.config.get("StopTimeout")
        if seconds is None:
            seconds = _GRACE_SECONDS
        elif seconds < 0:
            seconds = DAY
        await self._call(
            f"stop {container.name}", partial(self._api.stop, container.id, timeout=int(seconds))
        )

    async def start(self, container: Container) -> None:
        """Start a container, unless it runs."""
        await self._call(f"start {container.name}", partial(self._api.start, container.id))

    async def _look_up(self, kind: str, inspect: Callable[[str], Any], name: str) -> Mapping[str, Any] | None:
        def ask() -> Mapping[str, Any] | None:
            try:
                found: Mapping[str, Any] = inspect(name)
            except NotFound:
                return None
            return found

        return await self._call(f"inspect the {kind} {name}", ask)

    async def _call(self, task: str, work: Callable[[], T]) -> T:
        with _explaining(task):
            return await asyncio.get_running_loop().run_in_executor(self._threads, work)


@contextmanager
def _explaining(task: str) -> Iterator[None]:
    """Turn an error of the engine, or of the connection to it, into a CommandError."""
    try:
        yield
    except APIError as error:
        raise CommandError(f"cannot {task}: {error.explanation or error}") from error
    except (DockerException, OSError) as error:
        raise CommandError(f"cannot {task}: {error}") from error
