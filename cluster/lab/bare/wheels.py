"""The Python packages that bare hosts can install: they reach no package index."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from zipfile import ZipFile

from cluster.lab.bare.system import SUITE, cached, python_of
from cluster.lab.layout import LabLayout
from cluster.lab.machines import run_here
from h9s.machine.installation import Pip
from h9s.machine.libraries import FOLDER, versions_in

#: This checkout.
SOURCE = Path(__file__).resolve().parents[3]
#: Where the hosts see the wheels.
HOSTS_WHEELS = Path("/mnt/wheels")
_PIP = (sys.executable, "-m", "pip")
_UV_PIP = (sys.executable, "-m", "uv", "pip")


def provide_wheels(layout: LabLayout, *, source: Path = SOURCE, folder: str = "", suite: str = SUITE) -> str:
    """Build h9s from a checkout, and give the hosts its wheel and those of all that it needs. Return the path
    of its wheel on the hosts.

    Builds of the same version need different folders. Only one process may do so at a time. Raises H9sError.
    """
    name, content = _build(source)
    wheel = layout.wheels_dir / folder / name
    wheel.parent.mkdir(parents=True, exist_ok=True)
    wheel.write_bytes(content)
    _provide_dependencies(wheel, layout.wheels_dir, cache=layout.dependencies_dir, suite=suite)
    return str(HOSTS_WHEELS / folder / name)


def publish_as_pypi(layout: LabLayout) -> None:
    """Take away the wheels that were built here for the hosts, and give them the sources that PyPI has
    instead. Raises H9sError."""
    files = [SOURCE / FOLDER / name for name in ("sources.txt", "build.txt")]

    def download(folder: Path) -> None:
        requirements = (f"--requirement={file}" for file in files)
        run_here([*_PIP, "download", "--no-deps", f"--dest={folder}", *requirements])

    for name, _ in versions_in(files[0].read_text()):
        for wheel in layout.wheels_dir.glob(f"{name}-*.whl"):
            wheel.unlink()
    for file in cached("sources", tuple(file.read_text() for file in files), download).iterdir():
        if not (layout.wheels_dir / file.name).exists():
            shutil.copy(file, layout.wheels_dir)


def _provide_dependencies(wheel: Path, folder: Path, *, cache: Path, suite: str) -> None:
    needed, constraints = _requirements(wheel)
    # This process may run another Python than the hosts.
    python = python_of(suite)
    ready = cache / hashlib.sha256(needed + constraints + python.encode()).hexdigest()[:16]
    if not ready.exists():
        with TemporaryDirectory() as scratch:
            wheels = Path(scratch, "wheels")
            _download(_resolve(wheel, constraints, python, Path(scratch)), python, wheels)
            cache.mkdir(exist_ok=True)
            shutil.copytree(wheels, f"{ready}.new", dirs_exist_ok=True)
            Path(f"{ready}.new").rename(ready)
    for file in ready.iterdir():
        with contextlib.suppress(FileExistsError):
            os.link(file, folder / file.name)


def _resolve(wheel: Path, constraints: bytes, python: str, scratch: Path) -> Path:
    """Return a file with the exact packages that the wheel needs in this version of Python. That takes uv,
    because pip would choose them for the Python that it runs in."""
    wanted, limits, pins = (scratch / name for name in ("wanted.txt", "constraints.txt", "pins.txt"))
    # setuptools: for those who install from source.
    wanted.write_text(f"h9s @ {wheel.absolute().as_uri()}\nsetuptools\nwheel\n")
    limits.write_bytes(constraints)
    options = [f"--python-version={python}", f"--constraints={limits}", f"--output-file={pins}"]
    run_here([*_UV_PIP, "compile", "--system-certs", "--no-emit-package=h9s", *options, str(wanted)])
    return pins


def _download(pins: Path, python: str, wheels: Path) -> None:
    """Get a wheel of each package. The few that publish none have no compiled code, and are built here."""
    options = ["--no-deps", f"--python-version={python}", f"--dest={wheels}"]
    run_here([*_PIP, "download", *options, f"--requirement={pins}"])
    for source in list(wheels.glob("*.tar.gz")):
        run_here([*_PIP, "wheel", "--no-deps", f"--wheel-dir={wheels}", str(source)])
        source.unlink()


@functools.cache
def _build(source: Path) -> tuple[str, bytes]:
    with TemporaryDirectory() as scratch:
        wheel = Pip(Path(scratch), [], sys.executable).build(str(source))
        return wheel.name, wheel.read_bytes()


def _requirements(wheel: Path) -> tuple[bytes, bytes]:
    """Return what a wheel of h9s needs, and the exact versions that it is installed with. Old ones have only
    the former."""
    with ZipFile(wheel) as archive:
        names = archive.namelist()
        (metadata,) = (name for name in names if name.endswith(".dist-info/METADATA"))
        constraints = "h9s/constraints.txt"
        lines = archive.read(metadata).splitlines(keepends=True)
        needed = b"".join(line for line in lines if line.startswith(b"Requires-Dist:"))
        return needed, archive.read(constraints) if constraints in names else b""
