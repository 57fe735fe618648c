"""Builds the image of h9s in a Docker Engine: on Python's own image, or with this machine's Python."""

from __future__ import annotations

import json
import sys
import tarfile
import tempfile
from collections.abc import Sequence
from typing import IO

import docker
from docker.models.containers import Container

from h9s.clock import Clock
from h9s.errors import H9sError
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.images import Images
from h9s.machine.checks.engine import engine_address
from h9s.machine.image.packages import PYTHON, add_packages
from h9s.machine.image.root import ImageRoot
from h9s.machine.image.system import add_system
from h9s.machine_parts.images.engine import open_engine
from h9s.syntax.image_names import parse_reference

#: Docker's name for an empty base image. With it, this machine's Python is copied into the image.
SCRATCH = "scratch"
#: Where Python's image has its interpreter.
_INTERPRETER = "/usr/local/bin/python3"
#: What workers need for the network of pods, and Python's image lacks.
_INSTALL = (
    "apt-get update && apt-get install --yes --no-install-recommends iptables libnftables1"
    " git openssh-client"
    " && rm -rf /var/lib/apt/lists/*"
)
_SETTINGS = (
    "ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    f"ENTRYPOINT {json.dumps(['h9s'])}",
    "CMD []",
)
#: Loads the components with all their libraries.
_LOAD = (
    "import h9s.apiserver.__main__, h9s.scheduler.__main__, h9s.controllers.__main__, "
    "h9s.gateway.__main__, h9s.kubelet.__main__, h9s.proxy.__main__"
)
_TIMEOUT_SECONDS = 300


class ImageError(H9sError):
    """The image cannot be built; the message says why."""


def python_image() -> str:
    """Return the name of Python's own image of this minor version, for which the installed packages were
    built."""
    return f"python:{sys.version_info.major}.{sys.version_info.minor}-slim"


async def pull(image: str, *, clock: Clock) -> None:
    """Pull an image, unless the engine has it. Raises RuntimeFailureError if no registry gives it; the
    engine waits 15 s for one that does not answer."""
    engine = DockerClient(engine_address(), clock=clock)
    try:
        await engine.connect()
        await Images(engine, clock=clock).ensure(image, "IfNotPresent")
    finally:
        await engine.close()


def build(names: Sequence[str], *, base: str) -> int:
    """Build an image of the installed version, and return its size in bytes. It gets its names once it works.

    `base` is Python's own image, which the engine has, or SCRATCH for this machine's Python. Raises
    EngineError, ImageError, UsageError.
    """
    with (
        open_engine(timeout=_TIMEOUT_SECONDS) as client,
        tempfile.TemporaryFile(prefix="h9s-image-") as archive,
    ):
        _write(archive, base)
        archive.seek(0)
        image_id = _import(client, archive) if base == SCRATCH else _extend(client, base, archive)
        try:
            _check(client, image_id)
        except ImageError:
            client.images.remove(image_id)
            raise
        image = client.images.get(image_id)
        for name in names:
            # The arguments are the repository, which includes any registry, and the tag.
            image.tag(*parse_reference(name)[1:])
        return int(image.attrs["Size"])


def _write(archive: IO[bytes], base: str) -> None:
    """Write the archive with h9s and its packages. For SCRATCH, it also has this machine's Python and system
    files."""
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as opened:
        root = ImageRoot(opened)
        add_packages(root, interpreter=add_system(root) if base == SCRATCH else _INTERPRETER)


def _import(client: docker.DockerClient, archive: IO[bytes]) -> str:
    """Make an image of an archive; return its id."""
    answer = client.api.import_image_from_data(archive, changes=list(_SETTINGS))
    return str(json.loads(answer.splitlines()[-1])["status"])


def _extend(client: docker.DockerClient, base: str, archive: IO[bytes]) -> str:
    """Add an archive, and what workers need, to an image; return the id of the new one."""
    container = client.containers.create(base, ["-c", _INSTALL], entrypoint="/bin/sh", user="root")
    try:
        container.put_archive("/", archive)
        _run(container, finding=f"packages cannot be installed in {base}")
        return str(container.commit(changes=list(_SETTINGS)).id)
    finally:
        container.remove(force=True)


def _check(client: docker.DockerClient, image_id: str) -> None:
    container = client.containers.create(image_id, ["-c", _LOAD], entrypoint=PYTHON, network_mode="none")
    try:
        _run(container, finding="h9s does not run in the image")
    finally:
        container.remove(force=True)


def _run(container: Container, *, finding: str) -> None:
    """Run a container to its end. If it fails, raise ImageError with this text and its last line."""
    container.start()
    if container.wait()["StatusCode"] != 0:
        lines = container.logs().decode(errors="replace").strip().splitlines()
        raise ImageError(f"{finding}: {lines[-1] if lines else 'it printed nothing'}")
