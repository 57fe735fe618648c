"""Installs h9s on bare hosts."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable, Sequence

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.wheels import HOSTS_WHEELS, SOURCE
from cluster.lab.machines import MachineError

_CHECKOUT = "/tmp/h9s"
#: Where `scripts/install` writes.
_INSTALLED = ("opt/h9s", "usr/local/bin")


def install(lab: BareLaboratory, names: Iterable[str], wheel: str = "") -> bytes:
    """Install this checkout, or a wheel that `provide_wheels` returned, on the first of these hosts as a user
    does, and copy the result to the others, which is faster. Return it for `copy_installation`. Raises
    MachineError."""
    first, *others = names
    if not wheel:
        (own,) = lab.layout.wheels_dir.glob("h9s-*.whl")
        wheel = str(HOSTS_WHEELS / own.name)
    _copy_checkout(lab, first)
    lab.run(first, f"{_CHECKOUT}/scripts/install", wheel, timeout=300)
    archive = _run(lab.command(first, ["tar", "--create", "--directory=/", *_INSTALLED]))
    copy_installation(lab, others, archive)
    return archive


def copy_installation(lab: BareLaboratory, names: Iterable[str], archive: bytes) -> None:
    """Copy what `install` returned, maybe in another laboratory, to these hosts. Raises MachineError."""
    for name in names:
        if lab.topology.host(name).guest and not lab.has_own_disk(name):
            # Before its first start, this machine can do that for a guest, and much faster.
            _run(["tar", "--extract", f"--directory={lab.layout.host_dir(name)}/upper"], archive)
        else:
            _run(lab.command(name, ["tar", "--extract", "--directory=/"]), archive)


def _copy_checkout(lab: BareLaboratory, name: str) -> None:
    """Give a host the source, as `git clone` does."""
    files = ["--exclude=__pycache__", "h9s", "scripts", "pyproject.toml", "README.md", "LICENSE"]
    archive = _run(["tar", "--create", f"--directory={SOURCE}", *files])
    lab.run(name, "mkdir", "-p", _CHECKOUT)
    _run(lab.command(name, ["tar", "--extract", f"--directory={_CHECKOUT}"]), archive)


def _run(command: Sequence[str], stdin: bytes = b"") -> bytes:
    done = subprocess.run(command, input=stdin, capture_output=True)
    if done.returncode != 0:
        raise MachineError(f"{' '.join(command)}: {done.stderr.decode(errors='replace')[-1000:].strip()}")
    return done.stdout
