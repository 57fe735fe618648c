"""`h9s image`: makes a container image of the installed version."""

from __future__ import annotations

import asyncio

import click

from h9s import __version__
from h9s.cli.cluster_status import format_size
from h9s.clock import SystemClock
from h9s.errors import H9sError, UsageError
from h9s.machine.image.build import SCRATCH, build, pull, python_image
from h9s.syntax.image_names import is_reference


@click.command()
@click.option(
    "--tag",
    "names",
    multiple=True,
    metavar="NAME",
    help="The name and tag of the image. Repeatable.  [default: h9s:VERSION and h9s:latest]",
)
@click.option(
    "--base",
    metavar="IMAGE",
    help=f"The base image, which must contain Python. `{SCRATCH}` uses this machine's Python.  [default: "
    f"python:VERSION-slim for the Python that runs h9s, or {SCRATCH} if no registry has it]",
)
def command(names: tuple[str, ...], base: str | None) -> None:
    """Build a container image of the installed version in this machine's Docker Engine.

    Its entry point is `h9s`.

    In your own Compose file, a server needs no privileges, only `--no-worker` and volumes at `/var/lib/h9s`
    and `/etc/h9s`. A worker in a container has the following limitations.

    It sees only the paths that its `volumes` mount at the same location. Add the paths of `hostPath` volumes,
    `/var/log` for log collectors, and Docker's data directory so that unused images are removed.

    `/var/lib/h9s` must be on a shared mount. Without systemd, run `mount --make-rshared /` first.

    Its pods cannot use NFS volumes or GPUs, and are not stopped gracefully when the machine shuts down. Set
    Docker's `live-restore` yourself, so that they survive a restart of Docker.
    """
    # Tags have no "+".
    names = names or (f"h9s:{__version__.replace('+', '-')}", "h9s:latest")
    for name in (*names, base or SCRATCH):
        if not is_reference(name):
            raise UsageError(f"{name!r} is not a valid image name")
    size = _build(names, base)
    click.echo(f"{' '.join(names)}: {format_size(size)}")


def _build(names: tuple[str, ...], base: str | None) -> int:
    try:
        return _build_on(names, base or python_image())
    except H9sError as error:
        if base is not None:
            raise
        click.echo(f"{error.message}: using this machine's Python", err=True)
        return _build_on(names, SCRATCH)


def _build_on(names: tuple[str, ...], base: str) -> int:
    if base != SCRATCH:
        asyncio.run(pull(base, clock=SystemClock()))
    return build(names, base=base)
