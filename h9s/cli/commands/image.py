"""`howbectl image`."""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterable, Mapping, Sequence
from typing import IO, TYPE_CHECKING

import click

from h9s._pb import core_pb2
from h9s._pb.images_pb2 import LoadedImage
from h9s.api import loaded_images, pods
from h9s.api.columns.column import age
from h9s.api.image_names import short_name
from h9s.api.suggestions import suggestion
from h9s.cli.errors import CommandError
from h9s.cli.options import DURATION, HowbectlGroup, pass_session
from h9s.cli.printers.tables import align, printable
from h9s.cli.session import Session
from h9s.errors import ForbiddenError, InvalidError, NotFoundError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.client.images import Distribution

_WAIT_SECONDS = 600.0
#: How often a file is sent if apiservers are lost meanwhile.
_ATTEMPTS = 3
_NAMES_SHOWN = 5


@click.group("image", cls=HowbectlGroup)
def COMMAND() -> None:
    """Put images on all nodes, without a registry."""


@COMMAND.command("load")
@click.argument("file", type=click.File("rb"))
@click.option("--name", default="", metavar="NAME:TAG", help="Load the archive's one image under this name.")
@click.option(
    "--timeout",
    type=DURATION,
    default=_WAIT_SECONDS,
    metavar="DURATION",
    help="How long to wait for the nodes after the upload; default 10m.",
)
@pass_session
def _load(session: Session, file: IO[bytes], name: str, timeout: float) -> None:
    """Load the images of an archive (-: standard input) on every node, also on those that join later.

    \b
      howbectl image load shop.tar
      docker save shop:1.4 | howbectl image load -

    Pods never ask a registry for a loaded image. Loading a name again replaces it for new containers.
    """
    if name and (fault := loaded_images.name_fault(name)):
        raise UsageError(f"--name: {fault}")
    if file.isatty():
        raise UsageError("the input is a terminal: use `docker save IMAGE | howbectl image load -`")
    source = "standard input" if file.fileno() == 0 else file.name

    async def work(client: Client) -> None:
        await _wait_and_report(client, await _send_file(client, file, source=source, name=name), timeout)

    session.run(work)


async def load_and_wait(client: Client, chunks: AsyncIterable[bytes], *, source: str) -> list[LoadedImage]:
    """Load an archive as `image load` does, and print the outcome. `source`: its name in messages. Raises
    CommandError unless all ready nodes have its images."""
    images = await _send(client, lambda: chunks, source=source)
    await _wait_and_report(client, images, _WAIT_SECONDS)
    return images


async def _send_file(client: Client, file: IO[bytes], *, source: str, name: str) -> list[LoadedImage]:
    descriptor = file.fileno()
    status = os.fstat(descriptor)
    if stat.S_ISFIFO(status.st_mode) or stat.S_ISSOCK(status.st_mode):
        return await _send(client, lambda: _pipe_chunks(descriptor), source=source, name=name)
    return await _send(
        client,
        lambda: _file_chunks(descriptor),
        source=source,
        name=name,
        size=status.st_size,
        attempts=_ATTEMPTS,
    )


async def _send(
    client: Client,
    read: Callable[[], AsyncIterable[bytes]],
    *,
    source: str,
    name: str = "",
    size: int = 0,
    attempts: int = 1,
) -> list[LoadedImage]:
    from h9s.client.images import UploadBrokenError, load_archive

    while True:
        try:
            return await load_archive(client, read(), name=name, size_bytes=size)
        except OSError as error:
            raise CommandError(f"cannot read {source}: {error.strerror}") from error
        except InvalidError as error:
            raise CommandError(f"cannot load {source}: {printable(error.message)}") from error
        except UploadBrokenError as error:
            attempts -= 1
            if not attempts:
                raise CommandError(
                    f"the apiserver was lost during the upload ({error.message}). Nothing was loaded: run the"
                    " command again"
                ) from error
            click.echo("The apiserver was lost during the upload; starting again.", err=True)


async def _file_chunks(descriptor: int) -> AsyncGenerator[bytes, None]:
    offset = 0
    while chunk := await asyncio.to_thread(os.pread, descriptor, loaded_images.CHUNK_BYTES, offset):
        offset += len(chunk)
        yield chunk


async def _pipe_chunks(descriptor: int) -> AsyncGenerator[bytes, None]:
    """Not in a thread: Ctrl-C could not end one that waits for the writer."""
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    while True:
        readable.clear()
        loop.add_reader(descriptor, readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(descriptor)
        if not (chunk := os.read(descriptor, loaded_images.CHUNK_BYTES)):
            return
        yield chunk


async def _wait_and_report(client: Client, images: Sequence[LoadedImage], timeout: float) -> None:
    from h9s.client.images import wait_for_nodes

    deadline, faults = client.clock.monotonic() + timeout, []
    for image in images:
        name, found = image.spec.image, await wait_for_nodes(client, image, deadline=deadline)
        count = len(found.loaded)
        click.echo(f"{name} loaded on {count} node{'' if count == 1 else 's'}")
        for line in _by_cause(found.kept):
            click.echo(f"warning: {name} cannot run on {line}", err=True)
        if found.away:
            click.echo(f"warning: {name} goes to {_some(found.away)} later: not ready now", err=True)
        faults += _faults(name, found)
    if faults:
        raise CommandError(f"{'; '.join(faults)}. The nodes keep trying: see `howbectl image ls`")


def _faults(name: str, found: Distribution) -> list[str]:
    faults = [f"{name} is not on {line}" for line in _by_cause(found.failed | found.pending)]
    if not faults and not found.is_redundant:
        return [f"no second node has {name} yet, so it would be lost with one machine"]
    return faults


def _by_cause(causes: Mapping[str, str]) -> list[str]:
    """`n1, n2: the cause`, for each cause."""
    nodes: dict[str, list[str]] = {}
    for node, cause in causes.items():
        nodes.setdefault(cause, []).append(node)
    return [f"{_some(names)}: {printable(cause)}" for cause, names in nodes.items()]


def _some(names: Sequence[str]) -> str:
    more = len(names) - _NAMES_SHOWN
    return ", ".join(names[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")


@COMMAND.command("ls")
@pass_session
def _list(session: Session) -> None:
    """List the loaded images, and the nodes that lack them.

    SIZE: of the archive, which the images of one `image load` share.
    """
    from h9s.client.images import distribution

    async def work(client: Client) -> tuple[list[LoadedImage], list[core_pb2.Node]]:
        return (await client.list(LoadedImage)).items, (await client.list(core_pb2.Node)).items

    images, nodes = session.run(work)
    if not images:
        click.echo("No images are loaded. `howbectl image load FILE` loads one.", err=True)
        return
    rows = [["IMAGE", "ID", "PLATFORMS", "SIZE", "NODES", "AGE", "MISSING ON"]]
    for image in sorted(images, key=lambda image: image.spec.image):
        spec, found = image.spec, distribution(image, nodes)
        missing = found.failed | found.pending | found.kept | dict.fromkeys(found.away, "not ready")
        rows.append(
            [
                spec.image,
                ",".join(each.id[7:19] for each in spec.platforms),
                loaded_images.platforms_text(spec),
                loaded_images.size_text(spec.size_bytes),
                f"{len(found.loaded)}/{len(nodes)}",
                age(spec.load_time, session.now),
                "; ".join(_by_cause(missing)) or "<none>",
            ]
        )
    click.echo(align(rows), nl=False)


@COMMAND.command("rm")
@click.argument("images", nargs=-1, required=True, metavar="IMAGE...")
@click.option("--force", is_flag=True, help="Also if pods use it. They run on, but may not start again.")
@pass_session
def _remove(session: Session, images: tuple[str, ...], force: bool) -> None:
    """Remove loaded images from every node; from those that are away, when they return."""
    from h9s.client.images import remove_images

    names = list(dict.fromkeys(map(short_name, images)))

    async def work(client: Client) -> None:
        loaded = [image.spec.image for image in (await client.list(LoadedImage)).items]
        for name in names:
            if name not in loaded:
                hint = suggestion(name, loaded) or "; `howbectl image ls` lists what is"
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
        raise CommandError(f"cannot see whether pods use it ({error.message}): use --force") from error
    for name in names:
        users = [
            f"{pod.metadata.namespace}/{pod.metadata.name}"
            for pod in active
            if any(
                short_name(each.image) == name for each in (*pod.spec.init_containers, *pod.spec.containers)
            )
        ]
        if users:
            raise CommandError(
                f"pods use {name}: {_some(users)}. Without it they may not start again; --force removes it"
                " all the same"
            )


def _is_ending(pod: core_pb2.Pod) -> bool:
    return pods.is_terminal(pod) or pod.metadata.HasField("deletion_timestamp")
