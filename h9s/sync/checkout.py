"""The files of one commit, as the readers of Compose files and manifests get them.

Nothing outside can be read. What sops decrypts is handed out as random placeholders, which only become values
inside a Secret. So no other object and no message can have such a value.
"""

from __future__ import annotations

import os
import random
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from h9s.api.stacks.syncs import SOPS_MARK
from h9s.client.reporter import CollectingReporter
from h9s.compose import files
from h9s.errors import H9sError, InvalidError
from h9s.sync import sops
from h9s.sync.budget import Budget
from h9s.sync.checkout_disk import CheckoutDisk, is_in_home
from h9s.sync.git import Entry

R = TypeVar("R")

_LFS_POINTER = b"version https://git-lfs.github.com/spec/"
_USUAL_NAME = re.compile(r"[a-zA-Z_][-._a-zA-Z0-9]{0,252}")
_ASSIGNMENT = re.compile(rb"(?m)^(?:\xef\xbb\xbf)?(?:export +)?([\w.-]+) *=(ENC\[)?")


class Checkout:
    """`entries`: what git has written to `root`."""

    def __init__(self, root: Path, entries: Mapping[str, Entry], age_key: str, rng: random.Random) -> None:
        #: It is random, so that no file of the repository can contain a placeholder.
        self.prefix = f"sops{rng.randbytes(8).hex()}x"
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
class Findings:
    """All that a `FolderSource` learns while files are read."""

    #: The files, relative to the repository. Also what was looked for in vain.
    inputs: set[str] = field(default_factory=set)
    #: For each placeholder: what messages call it, and its value.
    hidden: list[tuple[str, bytes]] = field(default_factory=list)
    #: By encrypted file: the variables that it names openly, each with whether its value is readable too.
    named: dict[str, dict[bytes, bool]] = field(default_factory=dict)


class FolderSource(files.Source):
    """Serves one folder's deploy, and notes what that has read."""

    def __init__(self, checkout: Checkout, owner: tuple[int, int] = (0, 0)) -> None:
        self.checkout, self.disk, self.owner = checkout, checkout.disk, owner
        self.found = Findings()
        #: Takes the warnings for the folder's status.
        self.reporter = CollectingReporter()
        self._prefix = checkout.prefix
        self._placeholder = re.compile(rf"{self._prefix}(\d+)x".encode(), re.IGNORECASE)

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

    def content(self, path: str | Path, stored: bytes) -> bytes:
        if not sops.is_encrypted(stored):
            return stored
        named = self.found.named[str(path)] = {}
        for name, mark in _ASSIGNMENT.findall(stored):
            named[name] = named.get(name, True) and not mark
        return self.hide(f"the file {self.checkout.name(path)}", self.checkout.decrypt(path, stored)).encode()

    def variable(self, path: str | Path, name: str, value: str) -> str:
        file, named = self.checkout.name(path), self.found.named.get(str(path))
        if named is not None and name.encode() not in named and not _USUAL_NAME.fullmatch(name):
            # It is a line of a key, for example. Only usual names can be keys of a Secret; others would show.
            raise InvalidError(
                f"a variable of {file} has no valid name: put a value of several lines in quotes"
            )
        if named is None or named.get(name.encode()) or not value:
            if SOPS_MARK in value:
                raise InvalidError(f"{file}: {name} is encrypted, but the file has no sops metadata")
            if named and "\n" in value:
                # The lines that it has swallowed may have decrypted values.
                raise InvalidError(
                    f"{file}: {name} has several lines: close its quote, or move it to a file that is not"
                    " encrypted"
                )
            return value
        if name in ("COMPOSE_FILE", "COMPOSE_PROFILES", "COMPOSE_PROJECT_NAME"):
            raise InvalidError(f"{file}: {name} determines which objects exist, so it must not be encrypted")
        # A name that only the decrypted file has can be a line of a key.
        shown = f"${{{name}}}" if name.encode() in named else f"a variable of {file}"
        return self.hide(shown, self.reveal(value.encode()))

    def is_placeholder(self, text: str) -> bool:
        return bool(self._placeholder.fullmatch(text.strip().encode(errors="replace")))

    def reveal(self, content: bytes) -> bytes:
        if (
            sum(len(self.found.hidden[int(it)][1]) for it in self._placeholder.findall(content))
            > files.MAX_BYTES
        ):
            raise InvalidError("a value is larger than 1 MiB with its encrypted variables")
        return self._placeholder.sub(lambda found: self.found.hidden[int(found[1])][1], content)

    def hidden_in(self, content: str | bytes) -> str:
        """Return the name of the first encrypted variable or file in it, or ""."""
        found = self._placeholder.search(
            content.encode(errors="replace") if isinstance(content, str) else content
        )
        return self.found.hidden[int(found[1])][0] if found else ""

    def readable(self, message: str) -> str:
        """Return a message without placeholders and without paths of the server."""
        named = self._placeholder.sub(
            lambda found: f"{self.found.hidden[int(found[1])][0]} (encrypted)".encode(errors="replace"),
            message.encode(errors="replace"),
        )
        root = str(self.checkout.root)
        return named.decode().replace(f"{root}/", "").replace(root, ".").replace(str(Path.home()), "~")

    def hide(self, name: str, value: bytes) -> str:
        """Return a new placeholder for the value. Messages show `name` in its place."""
        self.found.hidden.append((name, value))
        return f"{self._prefix}{len(self.found.hidden) - 1}x"
