"""The root of an image, as an archive with files of this machine."""

from __future__ import annotations

import importlib.util
import tarfile
from pathlib import Path, PurePosixPath

from h9s.machine_parts.images.archive import RootArchive

_COMPILED = "__pycache__"


class ImageRoot:
    """Writes an archive. All files belong to root, and all users may read them. Paths in the image are
    relative to its root; a path that is added twice keeps its first content."""

    def __init__(self, archive: tarfile.TarFile) -> None:
        """Write into `archive`, which must be opened with `dereference`."""
        self._archive = archive
        self._root = RootArchive(archive)

    def add_file(self, path: str, text: str, *, mode: int = 0o644) -> None:
        """Add a text file."""
        self._add_parents(path)
        self._root.add_file(path, text.encode(), mode)

    def add_link(self, path: str, target: str) -> None:
        """Add a symbolic link."""
        self._add_parents(path)
        self._root.add_link(path, target)

    def add_folder(self, path: str) -> None:
        """Add a folder, and those that it is in."""
        self._add_parents(f"{path}/")

    def copy(self, source: Path, path: str = "") -> None:
        """Copy a file, or what a link leads to, to `path`, or by default to the same place. A Python module
        is copied with its compiled form. If there is no such file, do nothing."""
        path = path or str(source).lstrip("/")
        if not source.is_file() or _COMPILED in source.parts:
            return
        self._copy(source, path)
        if source.suffix == ".py":
            compiled = Path(importlib.util.cache_from_source(str(source)))
            if compiled.is_file():
                self._copy(compiled, f"{PurePosixPath(path).parent}/{_COMPILED}/{compiled.name}")

    def copy_tree(self, source: Path, path: str = "", *, without: tuple[str, ...] = ()) -> None:
        """Copy all files below a folder, except those whose names match a pattern in `without`."""
        for entry in sorted(source.iterdir()):
            if any(entry.match(pattern) for pattern in without):
                continue
            target = f"{path}/{entry.name}" if path else ""
            if entry.is_dir():
                self.copy_tree(entry, target, without=without)
            else:
                self.copy(entry, target)

    def _copy(self, source: Path, path: str) -> None:
        self._add_parents(path)
        entry = self._archive.gettarinfo(source, path)
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = ""
        entry.mode = 0o755 if entry.mode & 0o111 else 0o644
        with source.open("rb") as content:
            self._root.add(entry, content)

    def _add_parents(self, path: str) -> None:
        # Appending "x" turns "a/b/" into "a/b/x", so that the folder "a/b" is added too. `add_folder` relies
        # on this. The last of the parents is ".", which is left out.
        for parent in reversed(PurePosixPath(f"{path}x").parents[:-1]):
            self._root.add_folder(str(parent))
