"""Finds leftovers: old files at the destination of a transfer that the transfer does not overwrite."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path

from h9s.api.stacks.stack_volumes import END_OF_NAMES
from h9s.compose import files
from h9s.errors import InvalidError

_MOST_NAMED = 10
#: The suffixes of database journals. A database would replay an old journal into its new file, and corrupt
#: it.
_JOURNALS = ("-wal", "-journal", ".wal")


class Leftovers:
    """The files that were at the destination before a transfer, and stay. If a whole folder stays, only the
    folder is named."""

    def __init__(self) -> None:
        self._named: list[str] = []
        self._count = 0

    def add(self, name: str) -> None:
        """Note a file. Journals come first, since they do the most harm."""
        self._count += 1
        names = sorted((*self._named, name), key=lambda each: (not each.endswith(_JOURNALS), each))
        self._named = names[:_MOST_NAMED]

    def __str__(self) -> str:
        """Return the first few names and the number of the others, or "" if nothing stays."""
        more = self._count - len(self._named)
        names = ", ".join(self._named)
        return f"{names} and {more} more" if more else names


class ClaimListing:
    """Finds the leftovers in a claim to which a local `folder` is pushed. Before a node unpacks the pushed
    files, it sends the names of the files that the claim already has."""

    def __init__(self, folder: Path | None) -> None:
        """Compare the claim with `folder`. Without a folder, all that the claim has counts as a leftover."""
        self._folder = folder
        # The beginning of a name that the next piece completes. Each name ends with a zero byte.
        self._rest = b""
        self.leftovers = Leftovers()
        #: Whether the node has sent all names. A node that does not run as root may be unable to read some.
        self.is_complete = False

    async def take(self, piece: bytes) -> None:
        """Read the names in the next piece of the node's output."""
        *names, self._rest = (self._rest + piece).split(b"\0")
        for name in map(os.fsdecode, names):
            if name == END_OF_NAMES:
                self.is_complete = True
            elif name != "lost+found" and self._stays(name):
                self.leftovers.add(name.encode(errors="replace").decode())

    def _stays(self, name: str) -> bool:
        """Return whether this entry of the claim is a leftover. Entries inside a leftover folder do not
        count."""
        if self._folder is None:
            return "/" not in name
        path = self._folder / name
        disk = files.disk()
        try:
            is_pushed = disk.is_link(path) or disk.is_file(path) or disk.is_folder(path)
            return not is_pushed and disk.is_folder(path.parent)
        except InvalidError:
            # The path leads through a link out of a sync's checkout. The link itself is pushed.
            return False


def not_written(folder: Path, written: Collection[Path]) -> Leftovers:
    """Return what a local folder has beside these paths. Raises InvalidError."""
    leftovers = Leftovers()
    for name, path, _ in files.walk(folder):
        if path not in written and path.parent in written:
            leftovers.add(name.encode(errors="replace").decode())
    return leftovers
