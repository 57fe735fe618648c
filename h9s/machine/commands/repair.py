"""`h9s repair`, for an installation that can still start. If it cannot, the launcher script repairs it."""

from __future__ import annotations

import shlex
import sys

import click

from h9s.errors import UsageError
from h9s.machine.launchers import own_version
from h9s.machine.repair import newer_python, repair_with


@click.command()
@click.option("--find-links", multiple=True, metavar="DIR", help="A folder of wheels for pip.")
@click.option("--add", multiple=True, metavar="PACKAGE", help="Also install this Python package. Repeatable.")
@click.option("--python", metavar="PROGRAM", help="The Python interpreter to use.  [default: the system's]")
def command(find_links: tuple[str, ...], add: tuple[str, ...], python: str | None) -> None:
    """Reinstall this version of h9s after a system upgrade has replaced Python.

    It uses the wheel that h9s has kept, downloads the libraries, and restarts the components on this machine.
    Pods keep running. If the installation still works and Python has not changed, it only adds packages.
    """
    if (folder := own_version()) is None:
        pip = "pipx inject h9s" if "pipx" in sys.prefix else f"{sys.prefix}/bin/pip install"
        advice = f"run `{pip} {shlex.join(add)}`" if add else "reinstall it in the same way"
        raise UsageError(f"h9s is installed in {sys.prefix}, not by scripts/install: {advice}")
    repair_with(python or str(newer_python() or sys.executable), folder, find_links=find_links, add=add)
