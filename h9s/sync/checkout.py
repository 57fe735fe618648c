"""The files of one commit, as the readers of Compose files and manifests get them.

Nothing outside can be read. What sops decrypts is handed out as random placeholders, which only become values
inside a Secret. So no other object and no message can have such a value.
"""

from __future__ import annotations

import os
import random
import stat
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from h9s.api.objects import object_name
from h9s.client.reporter import CollectingReporter
from h9s.compose import Conversion, files
from h9s.compose.decrypting_source import DecryptingSource, Placeholders, new_prefix
from h9s.errors import H9sError, InvalidError
from h9s.sync import sops
from h9s.sync.budget import Budget
from h9s.sync.checkout_disk import CheckoutDisk, is_in_home
from h9s.sync.git import Entry

R = TypeVar("R")

_LFS_POINTER = b"version https://git-lfs.github.com/spec/"


class Checkout:
    """`entries`: what git has written to `root`."""

    def __init__(self, root: Path, entries: Mapping[str, Entry], age_key: str, rng: random.Random) -> None:
        self.prefix = new_prefix(rng)
        self.root, self._entries, self.age_key = root, entries, age_key
        self.disk = CheckoutDisk(root)
        self.budget = Budget()
        #: The plain content of encrypted files, by what is stored.
        self.decrypted: dict[bytes, bytes] = {}
        #: What has no content here, and the folders around it, each with the reason.
        self._hollow: dict[str, str] = {}
        for name, entry in entries.items():
            path = root / name
            if entry.kind == "commit":
                self._note_hollow(name, "a submodule")
            elif entry.size > files.MAX_BYTES:
                # A deploy tells by its time whether a large file has changed.
                os.utime(path, (0, 10**9 + int(entry.object_id[:7], 16)), follow_symlinks=False)
            elif (
                100 < entry.size < 1024
                and not self.disk.is_link(path)
                and self.disk.read(path).startswith(_LFS_POINTER)
            ):
                self._note_hollow(name, "stored in Git LFS")

    def _note_hollow(self, name: str, what: str) -> None:
        for each in (name, *map(str, Path(name).parents)):
            self._hollow.setdefault(each, f"{name} is {what}, which a sync does not fetch")

    def name(self, path: str | Path) -> str:
        """Return the path relative to the repository."""
        return os.path.relpath(path, self.root)

    def resolve(self, path: str | Path) -> str:
        """Return the `name` of what the path leads to. Raises InvalidError if that is outside."""
        return str(self.disk.resolve(path))

    def require_content(self, path: str | Path) -> None:
        """As `resolve`; also raises InvalidError for submodules and the files of Git LFS."""
        name = self.resolve(path)
        outer = (
            it
            for it in map(str, Path(name).parents)
            if it in self._entries and self._entries[it].kind == "commit"
        )
        if problem := self._hollow.get(next(outer, name)):
            raise InvalidError(problem)

    def version(self, name: str) -> str:
        """Return git's mode and id of what this path leads to, or "" if there is nothing."""
        try:
            entry = self._entries.get(self.resolve(self.root / name))
        except InvalidError:
            return "outside"
        return entry.mode + entry.object_id if entry else ""

    def size(self, path: Path) -> int:
        """Return the size of the file that a path leads to, or 0. Raises InvalidError if that is outside."""
        entry = self._entries.get(self.resolve(path))
        return entry.size if entry else 0

    def decrypt(self, path: str | Path, stored: bytes) -> bytes:
        """Return the plain content of an encrypted file. Raises InvalidError."""
        if stored not in self.decrypted:
            self.decrypted[stored] = sops.decrypt(stored, self.name(path), self.age_key)
        return self.decrypted[stored]


@dataclass
class Findings(Placeholders):
    """All that a `FolderSource` learns while files are read."""

    #: The files, relative to the repository. Also what was looked for in vain.
    inputs: set[str] = field(default_factory=set)


class FolderSource(DecryptingSource):
    """Serves one folder's deploy, and notes what that has read."""

    found: Findings

    def __init__(self, checkout: Checkout, owner: tuple[int, int] = (0, 0)) -> None:
        super().__init__(checkout.prefix, Findings())
        self.checkout, self.disk, self.owner = checkout, checkout.disk, owner
        #: Takes the warnings for the folder's status.
        self.reporter = CollectingReporter()

    def compute(self, work: Callable[[], R], *, size: int = 0) -> R:
        """Return the result of pure work on the folder's files, which is done in another process, within the
        checkout's budget. Of its effects, only warnings and `found` come back. Raises H9sError."""
        decrypted = self.checkout.decrypted

        def job() -> tuple[R | H9sError, Findings, list[str], dict[bytes, bytes]]:
            warned_before = len(self.reporter.warnings)
            known = set(decrypted)
            outcome: R | H9sError
            try:
                outcome = work()
            except H9sError as error:
                # Its message may have placeholders, and a change of the inputs may repair it.
                outcome = error
            warnings = self.reporter.warnings[warned_before:]
            return outcome, self.found, warnings, {it: decrypted[it] for it in decrypted.keys() - known}

        outcome, self.found, warnings, newly_decrypted = self.checkout.budget.run(job, size=size)
        decrypted.update(newly_decrypted)
        self.reporter.warnings += warnings
        if isinstance(outcome, H9sError):
            raise outcome
        return outcome

    def admit(self, path: str | Path) -> None:
        if is_in_home(path):
            return
        name = self.checkout.name(path)
        if Path(path).is_relative_to(self.checkout.root):
            is_covered = (
                not self.found.inputs.isdisjoint(map(str, Path(name).parents))
                and self.checkout.resolve(path) == name
            )
            self.found.inputs.update(() if is_covered else [name])
        self.checkout.require_content(path)
        if ".." in Path(path).parts:
            # After a link, `..` leads to another file than the name says.
            self.found.inputs.add(self.checkout.resolve(path))

    def name(self, path: str | Path) -> str:
        return self.checkout.name(path)

    def decrypted(self, path: str | Path, stored: bytes) -> bytes | None:
        return self.checkout.decrypt(path, stored) if sops.is_encrypted(stored) else None

    def readable(self, message: str) -> str:
        """Return a message without placeholders and without paths of the server."""
        root = str(self.checkout.root)
        named = super().readable(message)
        return named.replace(f"{root}/", "").replace(root, ".").replace(str(Path.home()), "~")

    def check(self, conversion: Conversion) -> None:
        """Also refuse paths of the checkout in objects, and encrypted files that would go into a volume."""
        super().check(conversion)
        for each in conversion.objects:
            if bytes(self.checkout.root.parents[1]) in each.SerializeToString():
                raise InvalidError(
                    f"{object_name(each)} would get a path of the checkout, which exists on no node: replace"
                    " $PWD or the relative path with an absolute one"
                )
        for folder in conversion.folders:
            for _, path, status in files.walk(folder.path, folder.holes):
                if stat.S_ISREG(status.st_mode) and sops.is_encrypted(self.disk.read(path)):
                    raise InvalidError(
                        f"{path} is encrypted, and would go into a volume: mount it separately with :ro, or "
                        "as a secret"
                    )
