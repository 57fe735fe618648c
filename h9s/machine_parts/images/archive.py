"""An image's root file system as the archive that `docker import` takes."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Sequence
from pathlib import Path
from typing import IO

from h9s.machine_parts.images.debian import package_files
from h9s.machine_parts.images.recipes import Recipe

_FOLDERS = (
    "bin",
    "dev",
    "etc",
    "proc",
    "root",
    "run",
    "sbin",
    "sys",
    "tmp",
    "usr",
    "usr/bin",
    "usr/sbin",
    "var",
    "var/lib",
    "var/log",
    "www",
)
#: If one of these folders already has a program, busybox gets no link of that name.
_PROGRAM_FOLDERS = ("bin", "sbin", "usr/bin", "usr/sbin")


class RootArchive:
    """A root file system that is being written. If a path is added twice, the first entry is kept."""

    def __init__(self, archive: tarfile.TarFile) -> None:
        self._archive = archive
        self._paths: set[str] = set()

    def has(self, path: str) -> bool:
        return path in self._paths

    def add(self, entry: tarfile.TarInfo, content: IO[bytes] | None = None) -> None:
        if entry.name not in self._paths:
            self._paths.add(entry.name)
            self._archive.addfile(entry, content)

    def add_folder(self, path: str) -> None:
        entry = tarfile.TarInfo(path)
        entry.type = tarfile.DIRTYPE
        entry.mode = 0o1777 if path == "tmp" else 0o755
        self.add(entry)

    def add_file(self, path: str, content: bytes, mode: int) -> None:
        entry = tarfile.TarInfo(path)
        entry.size, entry.mode = len(content), mode
        self.add(entry, io.BytesIO(content))

    def add_link(self, path: str, target: str) -> None:
        entry = tarfile.TarInfo(path)
        entry.type, entry.linkname = tarfile.SYMTYPE, target
        self.add(entry)


def write_root_archive(
    output: IO[bytes], busybox: bytes, applets: Sequence[str], recipe: Recipe, packages: Sequence[Path] = ()
) -> None:
    """Write the archive of an image: the recipe's own files, those of the packages, and busybox for what they
    lack. `applets` are the commands that busybox provides. The same input gives the same bytes."""
    with tarfile.open(fileobj=output, mode="w") as archive:
        root = RootArchive(archive)
        for path, text in sorted(recipe.files.items()):
            root.add_file(path, text.encode(), 0o755 if text.startswith("#!") else 0o644)
        for path, target in sorted(recipe.links.items()):
            root.add_link(path, target)
        users = {"root": 0, **recipe.users}
        passwd = "".join(f"{name}:x:{number}:{number}:{name}:/:/bin/sh\n" for name, number in users.items())
        root.add_file("etc/passwd", passwd.encode(), 0o644)
        group = "".join(f"{name}:x:{number}:\n" for name, number in users.items())
        root.add_file("etc/group", group.encode(), 0o644)
        for package in packages:
            for entry, content in package_files(package):
                if not entry.name.startswith(recipe.left_out):
                    root.add(entry, content)
        for folder in _FOLDERS:
            root.add_folder(folder)
        root.add_file("bin/busybox", busybox, 0o755)
        for applet in sorted(applets):
            if not any(root.has(f"{folder}/{applet}") for folder in _PROGRAM_FOLDERS):
                root.add_link(f"bin/{applet}", "busybox")
