"""Gets programs from Debian's packages, without installing them and without root.

apt is told that nothing is installed, so it downloads all dependencies too. The files of the packages are
taken as they are, and their installation scripts are not run.
"""

from __future__ import annotations

import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from subprocess import PIPE
from typing import IO

from h9s.errors import H9sError
from h9s.programs.runner import run_to_end

#: These folders are not unpacked, because programs run without them.
_LEFT_OUT = (
    "usr/share/doc/",
    "usr/share/man/",
    "usr/share/info/",
    "usr/share/lintian/",
    "usr/share/locale/",
    "usr/share/bug/",
)


class PackageError(H9sError):
    """A package could not be downloaded or unpacked. The message says why."""


class Packages:
    """Debian's packages, fetched into a folder once each."""

    def __init__(self, folder: Path) -> None:
        missing = [tool for tool in ("apt-get", "dpkg-deb") if shutil.which(tool) is None]
        if missing:
            raise PackageError(f"the images need Debian's packages, and this machine has no {missing[0]}")
        self._folder = folder
        # apt needs these folders. `none` is a cache of packages that stays empty; see `_download`.
        for name in ("lists/partial", "cache/archives/partial", "none/partial"):
            (folder / name).mkdir(parents=True, exist_ok=True)
        # An empty status file tells apt that nothing is installed, so it downloads every dependency.
        (folder / "status").touch()
        self._has_lists = False
        self._fetched: dict[tuple[str, ...], list[Path]] = {}

    def fetch(self, names: Sequence[str]) -> list[Path]:
        """Return the packages and all that they depend on, each after its dependencies. Raises
        PackageError."""
        if (key := tuple(names)) not in self._fetched:
            self._fetched[key] = self._download(names)
        return list(self._fetched[key])

    def _download(self, names: Sequence[str]) -> list[Path]:
        if not self._has_lists:
            self._apt("update")
            self._has_lists = True
        install = ("install", "--no-install-recommends", "--yes", "-qq", *names)
        # --print-uris omits the packages that are already in the cache. With an empty cache, it lists all.
        nowhere = ("-o", f"Dir::Cache::archives={self._folder / 'none'}")
        listed = self._apt("--print-uris", *nowhere, *install)
        files = [line.split()[1] for line in listed.splitlines() if line]
        self._apt("--download-only", *install)
        return [self._folder / "cache" / "archives" / file for file in files]

    def _apt(self, *arguments: str) -> str:
        options = {
            "Dir::State::Lists": self._folder / "lists",
            "Dir::State::status": self._folder / "status",
            "Dir::Cache": self._folder / "cache",
            # Containers turn this cache off. Without it, each call reads all lists again for a second.
            "Dir::Cache::pkgcache": "pkgcache.bin",
            # This keeps apt from switching to its own user, so it downloads as whoever runs it.
            "APT::Sandbox::User": "root",
            "Debug::NoLocking": "true",
        }
        settings = [word for key, value in options.items() for word in ("-o", f"{key}={value}")]
        command = ["apt-get", *settings, *arguments]
        return run_to_end(command, error=PackageError, what=f"apt-get {arguments[0]} failed")


@contextmanager
def debian_packages() -> Iterator[Packages]:
    """Yield a `Packages` in a temporary folder, which is removed after the block."""
    with tempfile.TemporaryDirectory(prefix="h9s-packages-") as folder:
        yield Packages(Path(folder))


def package_files(package: Path) -> Iterator[tuple[tarfile.TarInfo, IO[bytes] | None]]:
    """Yield the entries of a package, with paths relative to the root, and the contents of its files. Use
    each entry before you take the next. Raises PackageError."""
    with (
        subprocess.Popen(["dpkg-deb", "--fsys-tarfile", package], stdout=PIPE) as unpacking,
        tarfile.open(fileobj=unpacking.stdout, mode="r|") as archive,
    ):
        for entry in archive:
            entry.name = entry.name.removeprefix("./").removeprefix("/")
            if entry.name not in ("", ".") and not f"{entry.name}/".startswith(_LEFT_OUT):
                yield entry, archive.extractfile(entry) if entry.isreg() else None
    if unpacking.returncode != 0:
        raise PackageError(f"{package.name} cannot be unpacked")
