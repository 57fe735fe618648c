"""The files of one commit. All folders of a run share them.

- A file's *name* is its path relative to the repository, and its *version* is git's id of its content.
- A submodule or a file of Git LFS has no content here. Using one is an error, so that no service gets an
  empty folder or a pointer in its place.
- Each encrypted file is decrypted only once in a run, and the result stays in memory.
"""

from __future__ import annotations

import os
import random
from collections.abc import Mapping
from pathlib import Path

from h9s.compose import files
from h9s.compose.decrypting_source import new_prefix
from h9s.errors import InvalidError
from h9s.sync.unprivileged.reading import sops
from h9s.sync.unprivileged.reading.budget import Budget
from h9s.sync.unprivileged.reading.checkout_disk import CheckoutDisk
from h9s.sync.unprivileged.reading.git import TreeEntry

_LFS_POINTER = b"version https://git-lfs.github.com/spec/"
_LFS_POINTER_SIZES = range(101, 1024)


class Checkout:
    """A commit that git has written to `root`. `tree` has its entries by their names."""

    def __init__(self, root: Path, tree: Mapping[str, TreeEntry], age_key: str, rng: random.Random) -> None:
        self.root = root
        self.age_key = age_key
        #: The beginning of this run's placeholders for decrypted values.
        self.prefix = new_prefix(rng)
        self.disk = CheckoutDisk(root)
        self.budget = Budget()
        #: The plain content of encrypted files, by their encrypted content.
        self.decrypted: dict[bytes, bytes] = {}
        self._tree = tree
        #: What has no content here, and the folders around it, each with the reason.
        self._not_fetched: dict[str, str] = {}
        for name, entry in tree.items():
            if entry.is_submodule:
                self._note_not_fetched(name, "a submodule")
            elif entry.size > files.MAX_BYTES:
                self._give_steady_time(name, entry)
            elif self._is_lfs_pointer(name, entry):
                self._note_not_fetched(name, "stored in Git LFS")

    def name(self, path: str | Path) -> str:
        """Return the path relative to the repository."""
        return os.path.relpath(path, self.root)

    def resolve(self, path: str | Path) -> str:
        """Return the name of what the path leads to. Raises InvalidError if that is outside."""
        return str(self.disk.resolve(path))

    def require_content(self, path: str | Path) -> None:
        """Raise InvalidError if the path leads outside, or to something whose content was not fetched."""
        name = self.resolve(path)
        for parent in names_around(name):
            if parent in self._tree and self._tree[parent].is_submodule:
                raise InvalidError(self._not_fetched[parent])
        if name in self._not_fetched:
            raise InvalidError(self._not_fetched[name])

    def version(self, name: str) -> str:
        """Return git's mode and id of what this name leads to, or "" if there is nothing."""
        try:
            entry = self._tree.get(self.resolve(self.root / name))
        except InvalidError:
            return "outside"
        return entry.mode + entry.object_id if entry else ""

    def size(self, path: Path) -> int:
        """Return the size of the file that a path leads to, or 0. Raises InvalidError if that is outside."""
        entry = self._tree.get(self.resolve(path))
        return entry.size if entry else 0

    def rough_text(self, file: Path) -> str:
        """Return the first MiB of a file, good enough to search for ASCII even if the file is in UTF-16.

        A link that leads outside or nowhere gives "".
        """
        try:
            return self.disk.read(file, files.MAX_BYTES).replace(b"\0", b"").decode("ascii", "ignore")
        except (InvalidError, OSError):
            return ""

    def decrypt(self, path: str | Path, stored: bytes) -> bytes:
        """Return the plain content of an encrypted file. Raises InvalidError."""
        if stored not in self.decrypted:
            self.decrypted[stored] = sops.decrypt(stored, self.name(path), self.age_key)
        return self.decrypted[stored]

    def _note_not_fetched(self, name: str, what: str) -> None:
        for each in (name, *names_around(name)):
            self._not_fetched.setdefault(each, f"{name} is {what}, which a sync does not fetch")

    def _give_steady_time(self, name: str, entry: TreeEntry) -> None:
        """Derive a large file's time from its content, since a deploy tells by the time whether it is new."""
        modified = 10**9 + int(entry.object_id[:7], 16)
        os.utime(self.root / name, (0, modified), follow_symlinks=False)

    def _is_lfs_pointer(self, name: str, entry: TreeEntry) -> bool:
        path = self.root / name
        if entry.size not in _LFS_POINTER_SIZES or self.disk.is_link(path):
            return False
        return self.disk.read(path).startswith(_LFS_POINTER)


def names_around(name: str) -> list[str]:
    """Return the names of the folders around a file, the innermost first."""
    return [str(parent) for parent in Path(name).parents]
