"""Pulls images by their pull policy, as Kubernetes does: Always asks the registry every time.

If the registry is down, a substitute can be used, and the pod then gets a Warning event. The substitute is
the newer of two images: a `fallback` that the caller names, and the local image of that name if the option
`allow_cached` is set. A registry is down if it cannot be reached, fails or limits its rate. If it refuses the
image, the pull fails. After a failed connection, pods that have a substitute do not ask the registry again
for a while.

The engine has only a few slots for the downloads of all pulls, and says nothing while a pull waits for one.
So the time limit of a pull starts again whenever another pull makes progress, unless it has a fallback.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
import os
import posixpath
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any, TypeVar

from h9s.api.details import Details, Fault
from h9s.clock import Clock
from h9s.concurrency.tasks import shielded
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.containers.pull_credentials import matching
from h9s.kubelet.docker import registry_answers
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.request_coalescer import RequestCoalescer
from h9s.kubelet.runtime.configs import Login
from h9s.kubelet.runtime.interface import (
    GoneError,
    Image,
    ImagePullError,
    RuntimeFailureError,
    RuntimeUnavailableError,
)
from h9s.syntax.image_names import DEFAULT_REGISTRY, is_reference, parse_reference

T = TypeVar("T")

#: How long to wait for a registry if the image is on this machine already. The engine itself waits as long
#: for a connection.
_TIMEOUT_SECONDS = 15.0
#: After a failed connection, the registry is avoided for this multiple of the time that the failure took. So
#: a refused connection, which fails at once, is retried at once.
_AVOID_TIMES = 4.0
#: The longest time for which a registry is avoided.
_AVOID_SECONDS = 60.0
#: A pull without any progress for this long has failed.
_STALL_SECONDS = 300.0
#: These replace `_TIMEOUT_SECONDS` and `_STALL_SECONDS` if there is a fallback, which the pod could run at
#: once.
_URGENT_SECONDS = 5.0
_URGENT_STALL_SECONDS = 20.0
#: What makes an image behave as it does, beside its layers.
_SETTINGS = ("Entrypoint", "Cmd", "Env", "User", "WorkingDir", "Volumes")
#: The image, the logins and the timeout of a pull.
_PullKey = tuple[str, tuple[Login, ...], float]


class RegistryDownError(RuntimeFailureError):
    """The registry does not serve images at present."""


class RegistryUnreachableError(RegistryDownError):
    """The registry has not answered."""


class BrokenPullError(RegistryDownError):
    """The registry has begun to send a newer image, and has then stopped."""


class Images:
    """The images of one engine. Concurrent pulls of the same image are one pull."""

    def __init__(self, engine: DockerClient, *, clock: Clock, allow_cached: bool = False) -> None:
        """Create the puller. With `allow_cached`, the image on this machine is used if its registry cannot be
        reached."""
        self._engine = engine
        self._clock = clock
        self._allow_cached = allow_cached
        self._pulls: dict[_PullKey, asyncio.Task[None]] = {}
        #: By registry: until when it is avoided, on the monotonic clock, and the error that caused this.
        self._avoided_until: dict[str, float] = {}
        self._failures: dict[str, str] = {}
        #: By repository and layer: the downloaded and the expected bytes of the pulls in progress.
        self._downloads: dict[str, dict[str, tuple[int, int]]] = {}
        #: The time limits of the pulls that wait for their turn if they must, each with its seconds.
        self._patient_limits: dict[asyncio.Timeout, float] = {}
        #: How often a download has made progress.
        self._download_steps = 0
        self._lookups: RequestCoalescer[str, Image | None] = RequestCoalescer(
            self._find_all, name="images looked up"
        )
        #: Called when an image is used, with its name, its id, and the id that had the name before the pull.
        #: That last argument is "" if the name is new here, and None if nothing was pulled.
        self.on_use: Callable[[str, str, str | None], None] = lambda name, image_id, replaced: None

    async def find(self, image: str) -> Image | None:
        """Return the image with this name or id, if it is here."""
        return await self._lookups.get(image) if is_reference(image) else None

    async def ensure(
        self, image: str, pull_policy: str, logins: Sequence[Login] = (), *, fallback: Image | None = None
    ) -> Image:
        """Return the image, after pulling it if its pull policy says so. `fallback` serves if the registry is
        down. Raises ImagePullError."""
        local_image = await self._find_valid(image)
        if pull_policy == "Never" and local_image is None:
            raise ImagePullError(
                "ErrImageNeverPull", f"image {image} is not on this machine, and imagePullPolicy is Never"
            )
        if pull_policy != "Always" and local_image is not None:
            self.on_use(image, local_image.id, None)
            return local_image
        cached = local_image if self._allow_cached else None
        prefers_cached = cached is not None and (fallback is None or cached.created_at >= fallback.created_at)
        substitute = cached if prefers_cached else fallback
        if fallback:
            timeout = _URGENT_SECONDS
        elif cached:
            timeout = _TIMEOUT_SECONDS
        else:
            timeout = _STALL_SECONDS
        registry = parse_reference(image)[0]
        try:
            if substitute is not None and self._avoided_until.get(registry, 0.0) > self._clock.monotonic():
                raise RegistryUnreachableError(self._failures[registry])
            return await self._pulled(image, local_image, logins, timeout)
        except (RuntimeUnavailableError, ImagePullError):
            raise
        except RuntimeFailureError as error:
            is_down = isinstance(error, RegistryDownError)
            # A broken pull shows that the local image is outdated. Only a caller that gave a fallback accepts
            # a substitute then.
            is_outdated = fallback is None and isinstance(error, BrokenPullError)
            if substitute is None or not is_down or is_outdated:
                raise _pull_error(image, error, is_here=local_image is not None) from error
            self.on_use(image, substitute.id, None)
            warning = (
                f"image {image} could not be pulled; the one on this machine is used instead: {error.message}"
            )
            return replace(substitute, warning=warning)

    async def pull(self, image: str, logins: Sequence[Login]) -> Image:
        """Pull and return the image that the name stands for in its registry now. Raises ImagePullError."""
        before = await self._find_valid(image)
        try:
            return await self._pulled(image, before, logins, _TIMEOUT_SECONDS)
        except (RuntimeUnavailableError, ImagePullError):
            raise
        except RuntimeFailureError as error:
            raise _pull_error(image, error, is_here=False) from error

    async def platforms_in_registry(self, image: str, logins: Sequence[Login]) -> list[str]:
        """Return the platforms for which the registry has the image, as far as it tells. Nothing is
        downloaded. Raises ImagePullError."""
        await self._find_valid(image)
        try:
            return await _with_any_login(image, matching(image, logins), partial(self._ask_registry, image))
        except RuntimeUnavailableError:
            raise
        except RuntimeFailureError as error:
            raise _pull_error(image, error, is_here=False) from error

    async def _ask_registry(self, image: str, headers: dict[str, str]) -> list[str]:
        try:
            async with (
                time_limit(_TIMEOUT_SECONDS),
                self._engine.stream("GET", f"/distribution/{image}/json", headers=headers) as response,
            ):
                answer = json.loads(await response.read())
        except TimeoutError:
            registry = parse_reference(image)[0]
            raise RegistryUnreachableError(
                f"{registry} did not respond within {_TIMEOUT_SECONDS:.0f} s"
            ) from None
        except RuntimeUnavailableError:
            raise
        except RuntimeFailureError as error:
            if _fault_of(image, error) == Fault.REGISTRY_UNREACHABLE:
                raise RegistryUnreachableError(error.message) from error
            raise
        found = (
            _platform(each.get("os"), each.get("architecture")) for each in answer.get("Platforms") or ()
        )
        return sorted(set(filter(None, found)))

    def progress(self, image: str) -> tuple[int, int]:
        """Return the downloaded and the expected bytes of a pull from the image's repository, or zeros. A
        layer counts from when its download begins."""
        layers = self._downloads.get(parse_reference(image)[1], {}) if is_reference(image) else {}
        return sum(done for done, _ in layers.values()), sum(total for _, total in layers.values())

    async def _find_valid(self, image: str) -> Image | None:
        if not is_reference(image):
            raise ImagePullError("InvalidImageName", f"{image!r} is not a valid image name")
        return await self._lookups.get(image)

    async def _pulled(
        self, image: str, before: Image | None, logins: Sequence[Login], timeout: float
    ) -> Image:
        """Pull the image and return it. `before` is the local image that had this name before the pull."""
        await self._pull(image, tuple(matching(image, logins)), timeout=timeout)
        found = await self._lookups.get(image)
        if found is None:
            raise ImagePullError("ErrImagePull", f"image {image} was pulled but is not there")
        self.on_use(image, found.id, before.id if before else "")
        return replace(found, pulled=True)

    async def _find_all(self, images: frozenset[str]) -> dict[str, Image | Exception | None]:
        return dict(zip(images, await asyncio.gather(*map(self._inspect, images)), strict=True))

    async def _inspect(self, image: str) -> Image | Exception | None:
        """Return the image, or None if it is not here. An error is returned and not raised, so that it does
        not fail the other lookups of its batch."""
        try:
            inspected = await self._engine.call("inspect_image", "GET", f"/images/{image}/json")
        except GoneError:
            return None
        except RuntimeFailureError as error:
            return error
        if not isinstance(inspected, dict):
            return RuntimeFailureError(f"the engine's answer for image {image} is not an image")
        config = inspected.get("Config") or {}
        volumes = tuple(posixpath.normpath(posixpath.join("/", path)) for path in config.get("Volumes") or ())
        content = [
            (inspected.get("RootFS") or {}).get("Layers"),
            *(config.get(key) or None for key in _SETTINGS),
        ]
        return Image(
            str(inspected["Id"]),
            user=str(config.get("User") or ""),
            volumes=volumes,
            digests=tuple(inspected.get("RepoDigests") or ()),
            # Either of these shows that the engine uses containerd's image store.
            id_is_digest="Descriptor" in inspected
            or (inspected.get("GraphDriver") or {}).get("Name") == "overlayfs",
            content=hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()[:32],
            size_bytes=int(inspected.get("Size") or 0),
            created_at=_seconds(inspected.get("Created")),
            tagged_at=_seconds((inspected.get("Metadata") or {}).get("LastTagTime")),
            platform=_platform(inspected.get("Os"), inspected.get("Architecture")),
        )

    async def _pull(self, image: str, logins: tuple[Login, ...], *, timeout: float) -> None:
        """Pull the image, or wait for a pull in progress. Raises RuntimeFailureError with the reason."""
        # Pods share a pull only if their logins and timeouts match: not every pod may pull the image, or can
        # wait as long.
        key = image, logins, timeout
        task = self._pulls.get(key)
        if task is None:
            pull = partial(self._pull_now, image, timeout=timeout)
            task = asyncio.create_task(_with_any_login(image, logins, pull), name=f"pull {image}")
            self._pulls[key] = task
            task.add_done_callback(partial(self._forget, key, self._clock.monotonic()))
        await shielded(task)

    def _forget(self, key: _PullKey, began_at: float, task: asyncio.Task[None]) -> None:
        """Drop a finished pull, and note whether its registry is to be avoided."""
        del self._pulls[key]
        if task.cancelled():
            return
        # This also marks the exception as retrieved: all callers may have been cancelled.
        error = task.exception()
        registry = parse_reference(key[0])[0]
        now = self._clock.monotonic()
        if isinstance(error, RegistryUnreachableError):
            until = now + min(_AVOID_TIMES * (now - began_at), _AVOID_SECONDS)
            self._avoided_until[registry] = max(until, self._avoided_until.get(registry, 0.0))
            self._failures[registry] = error.message
        elif error is None:
            self._avoided_until.pop(registry, None)

    async def _pull_now(self, image: str, headers: dict[str, str], timeout: float) -> None:
        registry, repository, tag = parse_reference(image)
        query = {"fromImage": repository, "tag": tag}
        # `timeout` limits the wait for the first progress, and `stall` each later wait. Only a pull with a
        # fallback has the urgent timeout.
        is_urgent = timeout == _URGENT_SECONDS
        stall = _URGENT_STALL_SECONDS if is_urgent else _STALL_SECONDS
        #: The last progress of each layer. With containerd's image store, the engine repeats its lines while
        #: nothing comes.
        last_lines: dict[str, object] = {}
        downloads = self._downloads[repository] = {}
        steps_before = self._download_steps
        try:
            async with self._pull_limit(timeout, is_patient=not is_urgent) as limit:
                request = self._engine.stream("POST", "/images/create", query=query, headers=headers)
                async with request as response, aclosing(response.json_lines()) as lines:
                    async for line in lines:
                        raise_if_failed(line)
                        _note_download(downloads, line)
                        progress = line.get("status"), line.get("progressDetail")
                        layer = str(line.get("id"))
                        if last_lines.get(layer) != progress:
                            last_lines[layer] = progress
                            self._note_progress(limit, stall, is_download=line.get("status") == "Downloading")
        except TimeoutError:
            if last_lines:
                raise BrokenPullError(f"{registry} sent nothing for {stall:.0f} s") from None
            if is_urgent and self._download_steps != steps_before:
                # This says nothing about the registry, which is therefore not avoided.
                raise RegistryDownError("the Docker Engine is busy with other downloads") from None
            raise RegistryUnreachableError(f"{registry} did not respond within {timeout:.0f} s") from None
        except RuntimeUnavailableError:
            raise
        except RuntimeFailureError as error:
            if _fault_of(image, error) != Fault.REGISTRY_UNREACHABLE:
                raise
            if last_lines:
                raise BrokenPullError(error.message) from error
            raise RegistryUnreachableError(error.message) from error
        finally:
            if self._downloads.get(repository) is downloads:
                del self._downloads[repository]

    @asynccontextmanager
    async def _pull_limit(self, seconds: float, *, is_patient: bool) -> AsyncIterator[asyncio.Timeout]:
        """Limit the time of a pull. A patient limit starts again with the progress of any download."""
        async with time_limit(seconds) as limit:
            if is_patient:
                self._patient_limits[limit] = seconds
            try:
                yield limit
            finally:
                self._patient_limits.pop(limit, None)

    def _note_progress(self, own: asyncio.Timeout, stall: float, *, is_download: bool) -> None:
        """Give a pull `stall` seconds for its next progress. A download also restarts the patient limits."""
        now = asyncio.get_running_loop().time()
        own.reschedule(now + stall)
        if own in self._patient_limits:
            self._patient_limits[own] = stall
        if is_download:
            self._download_steps += 1
            for limit, seconds in self._patient_limits.items():
                if not limit.expired():
                    limit.reschedule(now + seconds)


async def _with_any_login(
    image: str, logins: Sequence[Login], ask: Callable[[dict[str, str]], Awaitable[T]]
) -> T:
    """Call `ask` with the headers for each of the pod's pull secrets in turn, and then with those for the
    node's own credentials. Return the first result.

    The next login is tried after any error that the registry answers with, and not only after a refused
    login. With containerd's image store such a refusal is worded differently, and each account has a rate
    limit of its own.
    """
    refusals: dict[str, str] = {}
    faults = []
    for login in (*logins, None):
        try:
            if login is None:
                # This may run a credential helper, which may be slow.
                headers = await asyncio.to_thread(credentials, parse_reference(image)[0])
            else:
                headers = _header(dict(login.settings))
            return await ask(headers)
        except (RuntimeUnavailableError, RegistryDownError):
            raise
        except RuntimeFailureError as error:
            who = "without them" if login is None else "with the pod's imagePullSecrets"
            refusals.setdefault(error.message, f"{who}: {error.message}" if logins else error.message)
            faults.append(_fault_of(image, error))
    fault = registry_answers.fault_of_all(faults[:-1], faults[-1])
    failure = RegistryDownError if fault in registry_answers.TEMPORARY else RuntimeFailureError
    raise Details(fault).attach_to(failure("; ".join(refusals.values())))


def _fault_of(image: str, error: RuntimeFailureError) -> str:
    return registry_answers.fault_of(error.message, parse_reference(image)[1])


def _note_download(downloads: dict[str, tuple[int, int]], line: Mapping[str, Any]) -> None:
    """Update a layer's downloaded and expected bytes from a line of the engine's progress, in place."""
    layer, detail = str(line.get("id")), line.get("progressDetail") or {}
    if line.get("status") == "Downloading":
        done = int(detail.get("current") or 0)
        downloads[layer] = done, max(int(detail.get("total") or 0), done)
    elif line.get("status") == "Download complete" and layer in downloads:
        _, total = downloads[layer]
        downloads[layer] = total, total


def _platform(system: object, architecture: object) -> str:
    """Return a platform such as `linux/amd64`, or "" if the architecture is unknown."""
    return "" if architecture in (None, "", "unknown") else f"{system or 'linux'}/{architecture}"


def _seconds(text: object) -> float:
    """Return an image's time in seconds since 1970, or 0 if it is invalid. Whoever builds an image can write
    anything there."""
    try:
        return datetime.fromisoformat(str(text)).timestamp()
    except (ValueError, OverflowError):
        return 0.0


async def inspect_image(engine: DockerClient, image: str) -> Any:
    """Return what the engine has of the image with this name or id, or None if there is none."""
    try:
        return await engine.call("inspect_image", "GET", f"/images/{image}/json")
    except GoneError:
        return None


def _pull_error(image: str, error: RuntimeFailureError, *, is_here: bool) -> ImagePullError:
    message = f"cannot pull image {image}: {error.message}"
    if is_here:
        message += " (to use the image that is on this machine, set imagePullPolicy: IfNotPresent)"
    if isinstance(error, RegistryUnreachableError | BrokenPullError):
        return ImagePullError("ErrImagePull", message, Fault.REGISTRY_UNREACHABLE)
    return ImagePullError("ErrImagePull", message, error.fault)


def raise_if_failed(line: dict[str, Any]) -> None:
    """Raise RuntimeFailureError if a line of the engine's progress reports an error. `error` is an older form
    of `errorDetail`, which newer engines may omit."""
    detail = line.get("errorDetail") or {}
    if message := detail.get("message") or line.get("error"):
        raise RuntimeFailureError(str(message))


def credentials(registry: str) -> dict[str, str]:
    """Return the registry's entry in this user's Docker configuration, as a header for the engine. Raises
    RuntimeFailureError if it cannot be read."""
    # The library is imported only if there is a file for it to read. It takes 5 MiB, and most machines have
    # no such file.
    files = map(os.path.expanduser, ("~/.docker/config.json", "~/.dockercfg"))
    if not os.environ.get("DOCKER_CONFIG") and not any(map(os.path.exists, files)):
        return {}
    import docker.auth
    import docker.errors

    name = docker.auth.INDEX_NAME if registry == DEFAULT_REGISTRY else registry
    try:
        found = docker.auth.load_config().resolve_authconfig(name)
    except (docker.errors.DockerException, OSError, ValueError) as error:
        raise RuntimeFailureError(f"the credentials for {registry} cannot be read: {error}") from error
    return _header(found) if found else {}


def _header(settings: Mapping[str, Any]) -> dict[str, str]:
    return {"X-Registry-Auth": base64.urlsafe_b64encode(json.dumps(settings).encode()).decode()}
