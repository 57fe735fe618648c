"""Takes an uploaded archive: decompresses it, checks that it is whole, and keeps it."""

from __future__ import annotations

from collections.abc import AsyncIterable, Sequence
from contextlib import AsyncExitStack, aclosing

from h9s._pb import images_pb2
from h9s.api.images import loaded_images
from h9s.concurrency.threads import in_thread, steps_in_thread
from h9s.errors import InvalidError
from h9s.kubelet.images.archive import ArchivedImage, read_images, verify_layers
from h9s.kubelet.images.formats import HEAD_BYTES, compression_of, decompressed
from h9s.kubelet.images.store import ArchiveStore
from h9s.syntax.image_names import short_name

#: All names of an archive are written in one transaction.
MAX_NAMES = 100


async def receive(
    store: ArchiveStore, start: images_pb2.UploadImageRequest.Start, chunks: AsyncIterable[bytes]
) -> list[images_pb2.LoadedImageSpec]:
    """Keep the archive, and return a spec for each of its names. Raises InvalidError, DiskFullError and
    OSError, and then leaves no file."""
    async with AsyncExitStack() as files:
        archive = await files.enter_async_context(store.receiving(start.size_bytes))
        head = b""
        async for chunk in chunks:
            if len(head) < HEAD_BYTES:
                head += chunk[:HEAD_BYTES]
                if len(head) >= HEAD_BYTES:
                    # This refuses a wrong file before all of it has come.
                    compression_of(head)
            await archive.write(chunk)
        if compression := compression_of(head):
            compressed = archive
            archive = await files.enter_async_context(store.receiving())
            async with aclosing(steps_in_thread(decompressed(compressed.path, compression))) as plain:
                async for chunk in plain:
                    await archive.write(chunk)
        images = await in_thread(read_images, archive.path)
        specs = specs_of(images, name=start.name, platforms=start.platforms)
        # The steps yield no data. A damaged layer raises InvalidError.
        async for _ in steps_in_thread(verify_layers(archive.path, images)):
            pass
        await store.keep(archive, is_upload=True)
    for spec in specs:
        spec.archive, spec.size_bytes = archive.digest, archive.size
    return specs


def specs_of(
    images: Sequence[ArchivedImage], *, name: str, platforms: Sequence[str]
) -> list[images_pb2.LoadedImageSpec]:
    """Return a spec for each name in an archive. `name`, if given, replaces the archive's own. `platforms`
    are those of the nodes. Raises InvalidError."""
    # One name can stand for only one image on each platform. If there are more images than platforms, some
    # platform has two.
    if name and len({(image.platform, image.id) for image in images}) > len({i.platform for i in images}):
        raise InvalidError("the archive has several images, and --name is for one")
    # For each name, the id of its image by platform.
    ids_by_name: dict[str, dict[str, str]] = {}
    ids_with_names = {image.id for image in images if image.names}
    for image in images:
        if not name and image.id not in ids_with_names:
            raise InvalidError(
                f"the image {image.id[7:19]} has no name: save it by its name (docker save shop:1.4), or"
                " give it one with --name"
            )
        names = (name,) if name else image.names
        for each in names:
            if problem := loaded_images.name_problem(each):
                raise InvalidError(problem)
            ids_by_name.setdefault(short_name(each), {}).setdefault(image.platform, image.id)
    if len(ids_by_name) > MAX_NAMES:
        raise InvalidError(
            f"the archive has {len(ids_by_name)} names, and at most {MAX_NAMES} can be loaded at a time"
        )
    for each, by_platform in ids_by_name.items():
        if platforms and not by_platform.keys() & {*platforms}:
            raise InvalidError(
                f"{each} is for {', '.join(by_platform)}, and the nodes are {', '.join(platforms)}: build it"
                f" with --platform {platforms[0]}"
            )
    return [
        images_pb2.LoadedImageSpec(
            image=each,
            platforms=[
                images_pb2.PlatformImage(platform=key, id=value) for key, value in by_platform.items()
            ],
        )
        for each, by_platform in sorted(ids_by_name.items())
    ]
