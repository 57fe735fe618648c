"""Asks whether a Docker Engine answers, and builds images in it."""

from __future__ import annotations

import os
import socket
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import docker
from docker.errors import DockerException, ImageNotFound

from h9s.errors import H9sError
from h9s.machine_parts.images.archive import write_root_archive
from h9s.machine_parts.images.busybox import find_busybox
from h9s.machine_parts.images.debian import Packages, debian_packages
from h9s.machine_parts.images.recipes import RECIPE_LABEL, Recipe
from h9s.programs.runner import run_to_end

_DEFAULT_ADDRESS = "unix:///var/run/docker.sock"


class EngineError(H9sError):
    """The Docker Engine does not answer, or refuses a request."""


def engine_version() -> str:
    """Return the version of the running engine. Raises EngineError."""
    with open_engine(timeout=5) as client:
        return str(client.version()["Version"])


@contextmanager
def open_engine(*, timeout: int = 60) -> Iterator[docker.DockerClient]:
    """Open a client of the engine at $DOCKER_HOST, or of the local one. Raises EngineError, also for
    errors inside the block."""
    _check_socket(os.environ.get("DOCKER_HOST") or _DEFAULT_ADDRESS)
    try:
        client = docker.from_env(timeout=timeout)
        try:
            yield client
        finally:
            client.close()
    except DockerException as error:
        raise EngineError(f"the request to the Docker Engine failed: {error}") from error


def _check_socket(address: str) -> None:
    """Raise EngineError if no engine listens on a local socket."""
    scheme, _, path = address.partition("://")
    if scheme != "unix":
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.settimeout(5)
        try:
            probe.connect(path)
        except PermissionError:
            raise EngineError(
                "this user is not allowed to use the Docker Engine; is it in the group `docker`?"
            ) from None
        except OSError:
            raise EngineError(f"no Docker Engine responds at {path}") from None


def ensure_images(images: Mapping[str, Recipe]) -> list[str]:
    """Build the images that are missing, or that were built from an older recipe. Return their names.

    An image of the same name that was not built here stays unchanged. Raises EngineError, BusyboxError,
    PackageError.
    """
    with open_engine(timeout=300) as client:
        wanted = [name for name, recipe in images.items() if _is_outdated(client, name, recipe)]
        by_recipe: dict[str, list[str]] = {}
        for name in wanted:
            by_recipe.setdefault(images[name].digest(), []).append(name)
        if by_recipe:
            with ExitStack() as stack:
                builder = _ImageBuilder(client, stack)
                for names in by_recipe.values():
                    builder.make(names, images[names[0]])
        return wanted


class _ImageBuilder:
    """Builds images in one engine. `stack` cleans up the Debian packages that it fetches for them."""

    def __init__(self, client: docker.DockerClient, stack: ExitStack) -> None:
        self._client = client
        self._stack = stack
        self._busybox = find_busybox()
        self._applets = _applets(self._busybox)
        self._packages: Packages | None = None

    def make(self, names: Sequence[str], recipe: Recipe) -> None:
        """Build one image with all of its names."""
        repository, _, tag = names[0].rpartition(":")
        with tempfile.TemporaryFile(prefix="h9s-image-") as archive:
            write_root_archive(archive, self._busybox, self._applets, recipe, self._fetch_packages(recipe))
            archive.seek(0)
            self._client.api.import_image_from_data(archive, repository, tag, changes=recipe.changes())
        image = self._client.images.get(names[0])
        for name in names[1:]:
            repository, _, tag = name.rpartition(":")
            image.tag(repository, tag)

    def _fetch_packages(self, recipe: Recipe) -> Sequence[Path]:
        if not recipe.packages:
            return ()
        if self._packages is None:
            self._packages = self._stack.enter_context(debian_packages())
        return self._packages.fetch(recipe.packages)


def _is_outdated(client: docker.DockerClient, name: str, recipe: Recipe) -> bool:
    """Return whether the image is missing, or was built from another recipe. An image without the recipe's
    label is somebody else's, and is never outdated."""
    try:
        made_from = client.images.get(name).labels.get(RECIPE_LABEL)
    except ImageNotFound:
        return True
    return made_from is not None and made_from != recipe.digest()


def _applets(busybox: bytes) -> list[str]:
    """Return the names of the commands in this busybox."""
    with tempfile.TemporaryDirectory(prefix="h9s-busybox-") as folder:
        program = Path(folder) / "busybox"
        program.write_bytes(busybox)
        program.chmod(0o755)
        return run_to_end([str(program), "--list"]).split()
