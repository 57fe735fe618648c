"""`howbectl image`."""

from __future__ import annotations

import asyncio
import os
import stat
import sys
from collections.abc import AsyncGenerator, Iterable
from functools import partial
from typing import IO, TYPE_CHECKING

import click

from h9s._pb import core_pb2
from h9s._pb.images_pb2 import LoadedImage
from h9s.api.images import loaded_images
from h9s.api.workloads import pods
from h9s.cli.options import group, pass_session, timeout_option
from h9s.cli.printers.tables import align
from h9s.cli.resources.images import WAIT_SECONDS, by_cause, load_and_wait, some
from h9s.cli.session import Session
from h9s.concurrency.waiting import until_readable
from h9s.errors import CommandError, ForbiddenError, NotFoundError, UsageError
from h9s.presentation.columns.column import age
from h9s.syntax.image_names import short_name
from h9s.syntax.suggestions import suggestion

if TYPE_CHECKING:
    from h9s.client.client import Client


@group("image")
def image_command() -> None:
    """Load images onto all nodes, without a registry."""


@image_command.command("load")
@click.argument("file", type=click.File("rb"))
@click.option(
    "--name",
    default="",
    metavar="NAME:TAG",
    help="Load the image under this name. The archive must contain only one image.",
)
@timeout_option(WAIT_SECONDS, "How long to wait for the nodes after the upload; default 10m.")
@pass_session
def _load(session: Session, file: IO[bytes], name: str, timeout: float) -> None:
    """Load the images from an archive (- for standard input) onto all nodes, including those that join later.

    \b
      howbectl image load shop.tar
      docker save shop:1.4 | howbectl image load -

    Pods never pull a loaded image from a registry. If you load the same name again, new containers use the
    new image.

    `load` succeeds when all ready nodes have the image. Otherwise it lists the nodes that failed and why, and
    those nodes keep retrying. An invalid archive or an interrupted upload changes nothing.

    Images that are already in a node's Docker keep their tags. If the name is taken, the loaded image may
    appear there as `h9s/loaded`. Loaded images stay in Docker after `h9s down --wipe` and `h9s uninstall`.

    Archives from `docker save` and `podman save` and OCI archives are supported, with up to 100 image names.
    They can be compressed with gzip, bzip2 or xz. Podman's image names begin with `localhost/`.

    An image that matches no node's architecture is rejected. If your nodes have different architectures, load
    one archive that contains all of them:

    \b
      docker buildx build --platform linux/amd64,linux/arm64 \\
        -t shop:1.4 -o type=oci,dest=shop.tar .
    """
    if name and (problem := loaded_images.name_problem(name)):
        raise UsageError(f"--name: {problem}")
    if file.isatty():
        raise UsageError("the input is a terminal: use `docker save IMAGE | howbectl image load -`")
    source = "standard input" if file.fileno() == 0 else file.name

    status = os.fstat(file.fileno())
    is_pipe = stat.S_ISFIFO(status.st_mode) or stat.S_ISSOCK(status.st_mode)
    if is_pipe and sys.platform == "win32":
        raise UsageError("on Windows, the archive must be a file: write it with `docker save -o FILE IMAGE`")
    session.run(
        partial(
            load_and_wait,
            read=partial(_pipe_chunks if is_pipe else _file_chunks, file.fileno()),
            source=source,
            name=name,
            size_bytes=0 if is_pipe else status.st_size,
            can_repeat=not is_pipe,
            timeout=timeout,
        )
    )


async def _file_chunks(descriptor: int) -> AsyncGenerator[bytes, None]:
    offset = 0
    while chunk := await _read_at(descriptor, offset):
        offset += len(chunk)
        yield chunk


async def _read_at(descriptor: int, offset: int) -> bytes:
    if sys.platform == "win32":
        # Windows has no pread. Do not use a thread: after a retry of the upload, a thread of the old attempt
        # could still move the file position.
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.read(descriptor, loaded_images.CHUNK_BYTES)
    return await asyncio.to_thread(os.pread, descriptor, loaded_images.CHUNK_BYTES, offset)


async def _pipe_chunks(descriptor: int) -> AsyncGenerator[bytes, None]:
    """Yield the data of a pipe as it arrives. No thread is used, because Ctrl-C could not end one that waits
    for the writer."""
    while True:
        await until_readable(descriptor)
        if not (chunk := os.read(descriptor, loaded_images.CHUNK_BYTES)):
            return
        yield chunk


@image_command.command("ls")
@pass_session
def _list(session: Session) -> None:
    """List the loaded images, and the nodes that do not have them.

    SIZE is the size of the archive, which is shared by all images of one `image load`.
    """
    from h9s.client.images import distribution

    async def work(client: Client) -> tuple[list[LoadedImage], list[core_pb2.Node]]:
        return (await client.list(LoadedImage)).items, (await client.list(core_pb2.Node)).items

    images, nodes = session.run(work)
    if not images:
        click.echo("No images are loaded. Use `howbectl image load FILE` to load one.", err=True)
        return
    rows = [["IMAGE", "ID", "PLATFORMS", "SIZE", "NODES", "AGE", "MISSING ON"]]
    for image in sorted(images, key=lambda image: image.spec.image):
        spec, spread = image.spec, distribution(image, nodes)
        # `kept` nodes have the archive but cannot run the image, and `away` nodes are not ready.
        missing = spread.failed | spread.pending | spread.kept | dict.fromkeys(spread.away, "not ready")
        rows.append(
            [
                spec.image,
                # The 12 digits after `sha256:`, as Docker shows them.
                ",".join(each.id[7:19] for each in spec.platforms),
                loaded_images.platforms_text(spec),
                loaded_images.size_text(spec.size_bytes),
                f"{len(spread.loaded)}/{len(nodes)}",
                age(spec.load_time, session.now),
                "; ".join(by_cause(missing)) or "<none>",
            ]
        )
    click.echo(align(rows), nl=False)


@image_command.command("rm")
@click.argument("images", nargs=-1, required=True, metavar="IMAGE...")
@click.option(
    "--force",
    is_flag=True,
    help="Remove images even if pods use them. The pods keep running, but may fail to restart.",
)
@pass_session
def _remove(session: Session, images: tuple[str, ...], force: bool) -> None:
    """Remove loaded images from all nodes. Nodes that are offline remove them when they return."""
    from h9s.client.images import remove_images

    names = list(dict.fromkeys(map(short_name, images)))

    async def work(client: Client) -> None:
        loaded = [image.spec.image for image in (await client.list(LoadedImage)).items]
        for name in names:
            if name not in loaded:
                hint = suggestion(name, loaded) or "; `howbectl image ls` lists the loaded images"
                raise NotFoundError(f"the image {name} is not loaded{hint}")
        if not force:
            await _require_unused(client, names)
        await remove_images(client, names)

    session.run(work)
    for name in names:
        click.echo(f"{name} removed")


async def _require_unused(client: Client, names: Iterable[str]) -> None:
    try:
        active = [pod for pod in (await client.list(core_pb2.Pod)).items if not _is_ending(pod)]
    except ForbiddenError as error:
        raise CommandError(f"cannot check whether pods use it ({error.message}): use --force") from error
    for name in names:
        using_pods = [
            f"{pod.metadata.namespace}/{pod.metadata.name}"
            for pod in active
            if loaded_images.uses_image(pod, name)
        ]
        if using_pods:
            raise CommandError(
                f"pods use {name}: {some(using_pods)}. Without it they may fail to restart; use --force to "
                "remove it anyway"
            )


def _is_ending(pod: core_pb2.Pod) -> bool:
    return pods.is_terminal(pod) or pod.metadata.HasField("deletion_timestamp")
