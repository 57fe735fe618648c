"""`h9s bundle`: packs h9s and all its libraries, for machines without internet access."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

import click

from h9s.errors import usage_error_from_os
from h9s.files.durable import ORDINARY, replacing
from h9s.machine.bundle import ARCHITECTURES, download_libraries, pack
from h9s.machine.installation import NEWEST_PYTHON, OLDEST_PYTHON, Pip, Wheel
from h9s.machine.own_wheel import own_wheel

_PYTHONS = tuple(f"3.{minor}" for minor in range(OLDEST_PYTHON[1], NEWEST_PYTHON[1] + 1))


@click.command()
@click.option(
    "--output",
    "-o",
    type=click.Path(path_type=Path, dir_okay=False),
    default="h9s-bundle.tar",
    show_default=True,
    metavar="FILE",
    help="The archive to write.",
)
@click.option(
    "--python",
    "pythons",
    type=click.Choice(_PYTHONS),
    multiple=True,
    help="A version of Python that the machines have. Repeatable.  [default: all]",
)
@click.option(
    "--architecture",
    "architectures",
    type=click.Choice(ARCHITECTURES),
    multiple=True,
    help="A CPU architecture that the machines have. Repeatable.  [default: all]",
)
def command(output: Path, pythons: tuple[str, ...], architectures: tuple[str, ...]) -> None:
    """Pack this version of h9s and all its libraries into an archive, for machines without internet access.

    Give the archive to `h9s setup --bundle`. Or unpack it on a machine, and run h9s-bundle/install as root.
    """
    pythons, architectures = pythons or _PYTHONS, architectures or ARCHITECTURES
    click.echo(f"downloading the libraries for Python {', '.join(pythons)} on {', '.join(architectures)} ...")
    # The file is opened first, so that a wrong path is refused before the downloads.
    with (
        usage_error_from_os(f"cannot write {output}"),
        replacing(output, sync="content", mode=ORDINARY) as file,
        TemporaryDirectory(prefix="h9s-bundle-") as scratch,
    ):
        wheel, folder = Wheel.read(own_wheel(Path(scratch))), Path(scratch, "libraries")
        minors = [int(each.removeprefix("3.")) for each in pythons]
        pip = Pip(Path(scratch), find_links=[], python="")
        download_libraries(wheel, folder, pip, minors=minors, architectures=architectures)
        size = file.write(pack(wheel.path, sorted(folder.iterdir())))
    click.echo(f"{output} contains h9s {wheel.version} and its libraries ({size >> 20} MiB)")
