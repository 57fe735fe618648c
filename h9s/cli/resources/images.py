"""Loads an image archive into the cluster, and tells the user how that went."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING

import click

from h9s._pb.images_pb2 import LoadedImage
from h9s.errors import CommandError, InvalidError
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.client.images import Distribution

WAIT_SECONDS = 600.0
#: How often an archive is sent if apiservers are lost meanwhile.
_ATTEMPTS = 3
_NAMES_SHOWN = 5


async def load_and_wait(
    client: Client,
    read: Callable[[], AsyncGenerator[bytes, None]],
    *,
    source: str,
    name: str = "",
    size_bytes: int = 0,
    can_repeat: bool = True,
    timeout: float = WAIT_SECONDS,
    quiet: bool = False,
    outlook: str = "The nodes keep trying: see `howbectl image ls`",
) -> list[LoadedImage]:
    """Load an archive, and wait for the nodes. Raises CommandError unless all ready nodes have its images.

    `read` gives the archive; with `can_repeat` it is called again if an apiserver is lost. `source` is what
    messages call the archive. `name` replaces the image names in the archive, and `size_bytes` is the
    archive's length, if known. With `quiet`, only warnings are printed. `outlook` is the last sentence of the
    error if a node lacks an image.
    """
    from h9s.client.images import UploadBrokenError, load_archive

    attempts = _ATTEMPTS if can_repeat else 1
    while True:
        try:
            async with aclosing(read()) as chunks:
                images = await load_archive(client, chunks, name=name, size_bytes=size_bytes)
        except OSError as error:
            raise CommandError(f"cannot read {source}: {error.strerror}") from error
        except InvalidError as error:
            raise CommandError(f"cannot load {source}: {printable(error.message)}") from error
        except UploadBrokenError as error:
            attempts -= 1
            if not attempts:
                raise CommandError(
                    f"the connection to the apiserver was lost during the upload ({error.message}). Nothing "
                    "was loaded: run the command again"
                ) from error
            click.echo(
                "warning: the connection to the apiserver was lost during the upload; starting again",
                err=True,
            )
        else:
            await wait_and_report(client, images, timeout, quiet=quiet, outlook=outlook)
            return images


async def wait_and_report(
    client: Client, images: Sequence[LoadedImage], timeout: float = WAIT_SECONDS, *, quiet: bool, outlook: str
) -> None:
    """Do the second half of `load_and_wait`, for images whose archive the cluster has."""
    from h9s.client.images import wait_for_nodes

    deadline = client.clock.monotonic() + timeout
    problems = []
    for image in images:
        name = image.spec.image
        distribution = await wait_for_nodes(client, image, deadline=deadline)
        count = len(distribution.loaded)
        if not quiet:
            click.echo(f"{name} loaded on {count} node{'' if count == 1 else 's'}")
        # These nodes keep the archive, but cannot run the image.
        for line in by_cause(distribution.kept):
            click.echo(f"warning: {name} cannot run on {line}", err=True)
        if distribution.away:
            click.echo(
                f"warning: {name} will be loaded later on nodes that are not ready now: "
                f"{some(distribution.away)}",
                err=True,
            )
        problems += _problems(name, distribution)
    if problems:
        raise CommandError(f"{'; '.join(problems)}. {outlook}")


def _problems(name: str, distribution: Distribution) -> list[str]:
    problems = [f"{name} is not on {line}" for line in by_cause(distribution.failed | distribution.pending)]
    if not problems and not distribution.is_redundant:
        return [f"no second node has {name} yet, so it would be lost if one machine fails"]
    return problems


def by_cause(causes: Mapping[str, str]) -> list[str]:
    """Return a line such as `n1, n2: the cause` for each cause."""
    nodes: dict[str, list[str]] = {}
    for node, cause in causes.items():
        nodes.setdefault(cause, []).append(node)
    return [f"{some(names)}: {printable(cause)}" for cause, names in nodes.items()]


def some(names: Sequence[str]) -> str:
    """Return the first few names, and how many others there are."""
    more = len(names) - _NAMES_SHOWN
    return ", ".join(names[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
