"""Installs h9s on bare hosts."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.wheels import HOSTS_WHEELS, SOURCE
from cluster.lab.machines import pipe_through
from cluster.slowness import scaled

_CHECKOUT = "/tmp/h9s"
#: Where `scripts/install` writes.
_INSTALLED = ("opt/h9s", "usr/local/bin")
#: This checkout, as the first laboratory of this process has installed it.
_installations: list[bytes] = []


def install_everywhere(lab: BareLaboratory) -> None:
    """Install this checkout on all hosts. Raises MachineError."""
    if _installations:
        copy_installation(lab, lab.topology.hosts, _installations[0])
    else:
        _installations.append(install(lab, lab.topology.hosts))


def install(lab: BareLaboratory, names: Iterable[str], wheel: str = "") -> bytes:
    """Install this checkout, or a wheel that `provide_wheels` returned, on the first of these hosts as a user
    does, and copy the result to the others, which is faster. Return it for `copy_installation`. Raises
    MachineError."""
    first, *others = names
    if not wheel:
        (own,) = lab.layout.wheels_dir.glob("h9s-*.whl")
        wheel = str(HOSTS_WHEELS / own.name)
    _copy_checkout(lab, first)
    lab.run(first, f"{_CHECKOUT}/scripts/install", wheel, timeout=scaled(300))
    archive = pipe_through(lab.command(first, ["tar", "--create", "--directory=/", *_INSTALLED]))
    copy_installation(lab, others, archive)
    return archive


def copy_installation(lab: BareLaboratory, names: Iterable[str], archive: bytes) -> None:
    """Copy what `install` returned, maybe in another laboratory, to these hosts. Raises MachineError."""

    def copy(name: str) -> None:
        if lab.topology.host(name).guest and not lab.has_own_disk(name):
            # Before its first start, this machine can do that for a guest, and much faster.
            pipe_through(["tar", "--extract", f"--directory={lab.layout.host_dir(name)}/upper"], archive)
        else:
            pipe_through(lab.command(name, ["tar", "--extract", "--directory=/"]), archive)

    with ThreadPoolExecutor() as pool:
        list(pool.map(copy, names))


def _copy_checkout(lab: BareLaboratory, name: str) -> None:
    """Give a host the source, as `git clone` does."""
    files = ["--exclude=__pycache__", "h9s", "scripts", "pyproject.toml", "README.md", "LICENSE"]
    files += ["setup.py", "docs", "mkdocs.yml"]
    archive = pipe_through(["tar", "--create", f"--directory={SOURCE}", *files])
    lab.run(name, "mkdir", "-p", _CHECKOUT)
    pipe_through(lab.command(name, ["tar", "--extract", f"--directory={_CHECKOUT}"]), archive)
