"""Loads images into the cluster, and tells how far they have spread."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Iterable, Sequence
from dataclasses import dataclass, field

from h9s._pb import api_pb2, core_pb2
from h9s._pb.images_pb2 import LoadedImage, LoadedImageSpec, UploadImageRequest, UploadImageResponse
from h9s.api.images import loaded_images
from h9s.api.images.loaded_images import CHUNK_BYTES, FAILED, KEPT, LOADED
from h9s.client import operations as ops
from h9s.client.client import Client
from h9s.client.objects.updates import read_merge_write
from h9s.clock import wall_ms
from h9s.errors import ConflictError, UnavailableError

#: If a chunk is uploaded faster than this, the next one is twice as large.
_FAST_SECONDS = 0.2
#: If a chunk takes longer than this, the next one is half as large. A keep-alive ping waits behind a chunk,
#: and the connection counts as lost if the ping takes 0.7 s.
_SLOW_SECONDS = 0.4
_SMALLEST_CHUNK_BYTES = 16 * 1024
_POLL_SECONDS = 0.25


class UploadBrokenError(UnavailableError):
    """The apiserver was lost during an upload. Nothing was loaded."""


async def load_archive(
    client: Client, chunks: AsyncIterable[bytes], *, name: str = "", size_bytes: int = 0
) -> list[LoadedImage]:
    """Upload an archive, and write a LoadedImage for each of its names, all or none.

    `name` replaces the archive's own names. `size_bytes` is the length of `chunks`, if known. Raises
    InvalidError for a bad archive, RefusedError if no node takes it, and UploadBrokenError.
    """
    specs = await _upload(client, chunks, UploadImageRequest.Start(name=name, size_bytes=size_bytes))
    return await name_images(client, specs)


async def name_images(client: Client, specs: Sequence[LoadedImageSpec]) -> list[LoadedImage]:
    """Write the LoadedImages for an archive that a node has just got."""
    for spec in specs:
        spec.load_time.FromMilliseconds(wall_ms(client.clock))

    async def writes() -> list[api_pb2.Operation]:
        return [await _write(client, spec) for spec in specs]

    # Somebody else may load or remove one of the names meanwhile, so every error of a race is retried.
    await read_merge_write(client, writes, client.commit, is_race=lambda *_: True)
    return [await client.get(LoadedImage, loaded_images.object_name(spec.image)) for spec in specs]


async def _write(client: Client, spec: LoadedImageSpec) -> api_pb2.Operation:
    name = loaded_images.object_name(spec.image)
    old, _ = await client.look_up(LoadedImage, name)
    image = LoadedImage(spec=spec)
    if old is None:
        image.metadata.name = name
        return ops.create(image)
    image.metadata.CopyFrom(old.metadata)
    # Update without a precondition. Nodes write the status all the time, which would cause conflicts.
    image.metadata.ClearField("resource_version")
    return ops.update(image)


async def _upload(
    client: Client, chunks: AsyncIterable[bytes], start: UploadImageRequest.Start
) -> list[LoadedImageSpec]:
    call = await client.upload_image()

    async def exchange(request: UploadImageRequest | None) -> UploadImageResponse:
        try:
            if request is not None:
                await call.write(request)
            response = await call.read()
        except UnavailableError as error:
            raise UploadBrokenError(error.message) from error
        if response is None:
            raise UploadBrokenError("the apiserver has ended the call")
        return response

    try:
        # The apiserver sends an empty response first, once it has authorized the upload.
        await exchange(None)
        await exchange(UploadImageRequest(start=start))
        # `waiting` has the bytes that are not sent yet, and `limit` is the size of the next message.
        waiting, limit = bytearray(), _SMALLEST_CHUNK_BYTES
        async for chunk in chunks:
            waiting += chunk
            while len(waiting) >= limit:
                began = client.clock.monotonic()
                await exchange(UploadImageRequest(data=bytes(waiting[:limit])))
                del waiting[:limit]
                limit = _next_limit(limit, client.clock.monotonic() - began)
        await exchange(UploadImageRequest(data=bytes(waiting)))
        return list((await exchange(UploadImageRequest(end=True))).images)
    finally:
        call.cancel()


def _next_limit(limit: int, seconds: float) -> int:
    if seconds > _SLOW_SECONDS:
        return max(limit // 2, _SMALLEST_CHUNK_BYTES)
    return min(limit * 2, CHUNK_BYTES) if seconds < _FAST_SECONDS else limit


async def remove_images(client: Client, names: Iterable[str]) -> None:
    """Remove loaded images by the names that pods use, all or none. Raises NotFoundError."""
    objects = dict.fromkeys(map(loaded_images.object_name, names))
    await client.commit([ops.delete(LoadedImage, name) for name in objects])


@dataclass
class Distribution:
    """Which nodes have an image.

    Each node is in one of the first five fields. The dictionaries map the name of a node to the reason.
    """

    loaded: list[str] = field(default_factory=list)
    #: These have the archive, but cannot run the image.
    kept: dict[str, str] = field(default_factory=dict)
    failed: dict[str, str] = field(default_factory=dict)
    pending: dict[str, str] = field(default_factory=dict)
    #: These are not ready, and get the image when they are.
    away: list[str] = field(default_factory=list)
    #: Whether the loss of one machine would leave the archive on another, if the cluster has another.
    is_redundant: bool = False


def distribution(image: LoadedImage, nodes: Sequence[core_pb2.Node]) -> Distribution:
    """Return what the nodes' reports about an image add up to."""
    result = Distribution()
    ready = {node.metadata.name for node in loaded_images.ready_nodes(nodes)}
    for node in sorted(nodes, key=lambda node: node.metadata.name):
        name = node.metadata.name
        report = loaded_images.report_of(image, name)
        if report is not None and report.state == LOADED:
            result.loaded.append(name)
        elif report is not None and report.state == KEPT:
            result.kept[name] = report.message
        elif name not in ready:
            result.away.append(name)
        elif report is not None and report.state == FAILED:
            result.failed[name] = report.message
        else:
            result.pending[name] = f"it is still {report.state.lower()}" if report else "it has not answered"
    copies = {*loaded_images.holders(image)} & {node.metadata.name for node in nodes}
    result.is_redundant = len(copies) >= min(loaded_images.COPIES, len(nodes))
    return result


async def wait_for_nodes(client: Client, image: LoadedImage, *, deadline: float) -> Distribution:
    """Wait until every ready node has the image or has failed, or until the client's monotonic clock shows
    `deadline`. Raises ConflictError if somebody removes or replaces the image meanwhile."""
    while True:
        current, _ = await client.look_up(LoadedImage, image.metadata.name)
        if current is None or current.spec.archive != image.spec.archive:
            raise ConflictError(f"somebody has removed or replaced {image.spec.image} meanwhile")
        found = distribution(current, (await client.list(core_pb2.Node)).items)
        if not found.pending or client.clock.monotonic() >= deadline:
            return found
        await asyncio.sleep(_POLL_SECONDS)
