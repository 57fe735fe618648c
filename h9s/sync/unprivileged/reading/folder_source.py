"""Serves the files of a checkout to the readers of one folder's Compose files or manifests.

- Nothing outside of the checkout can be read.
- What sops decrypts is handed out as random placeholders, which only become values inside a Secret. So no
  other object and no message can have such a value.
- Each file that is read or looked for is noted as an *input*. A commit that changes an input changes the
  folder, wherever in the repository that file is.
"""

from __future__ import annotations

import stat
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Generic, TypeVar

from h9s.api.objects import object_name
from h9s.client.reporter import CollectingReporter
from h9s.compose import Conversion, files
from h9s.compose.decrypting_source import DecryptingSource, Placeholders
from h9s.errors import H9sError, InvalidError
from h9s.sync.unprivileged.reading import sops
from h9s.sync.unprivileged.reading.checkout import Checkout, names_around
from h9s.sync.unprivileged.reading.checkout_disk import is_in_home

R = TypeVar("R")


@dataclass
class Findings(Placeholders):
    """All that a `FolderSource` learns while files are read."""

    #: The names of the inputs. That of a folder stands for all that is in it.
    inputs: set[str] = field(default_factory=set)


@dataclass(frozen=True)
class _ForkResult(Generic[R]):
    """What comes back from work in a fork."""

    outcome: R | H9sError
    found: Findings
    new_warnings: list[str]
    newly_decrypted: dict[bytes, bytes]


class FolderSource(DecryptingSource):
    """The source of one folder. `owner` has the user and group of the files that go into volumes."""

    found: Findings

    def __init__(self, checkout: Checkout, owner: tuple[int, int] = (0, 0)) -> None:
        super().__init__(checkout.prefix, Findings())
        self.checkout = checkout
        self.disk = checkout.disk
        self.owner = owner
        #: Takes the warnings for the folder's status.
        self.reporter = CollectingReporter()

    def compute(self, work: Callable[[], R], *, size: int = 0) -> R:
        """Do pure work on the folder's files in a fork, within the checkout's budget. Raises H9sError.

        Besides its result, only its warnings and findings come back. `size` is as for `Budget.run`.
        """
        result = self.checkout.budget.run(partial(self._work_in_fork, work), size=size)
        self.found = result.found
        self.reporter.warnings += result.new_warnings
        self.checkout.decrypted.update(result.newly_decrypted)
        if isinstance(result.outcome, H9sError):
            raise result.outcome
        return result.outcome

    def _work_in_fork(self, work: Callable[[], R]) -> _ForkResult[R]:
        decrypted = self.checkout.decrypted
        decrypted_before = set(decrypted)
        warnings_before = len(self.reporter.warnings)
        outcome: R | H9sError
        try:
            outcome = work()
        except H9sError as error:
            # The findings count after an error too: its message may have placeholders, and a change of the
            # inputs may repair it.
            outcome = error
        newly_decrypted = {stored: decrypted[stored] for stored in decrypted.keys() - decrypted_before}
        return _ForkResult(outcome, self.found, self.reporter.warnings[warnings_before:], newly_decrypted)

    def admit(self, path: str | Path) -> None:
        """Note the path as an input. Raises InvalidError if it must not be read."""
        if is_in_home(path):
            return
        if Path(path).is_relative_to(self.checkout.root) and not self._is_within_input(path):
            self.found.inputs.add(self.name(path))
        self.checkout.require_content(path)
        if ".." in Path(path).parts:
            # After a link, `..` leads to another file than the name says.
            self.found.inputs.add(self.checkout.resolve(path))

    def _is_within_input(self, path: str | Path) -> bool:
        """Return whether a folder around the path is an input already, and no link leads out of that."""
        name = self.name(path)
        if self.found.inputs.isdisjoint(names_around(name)):
            return False
        return self.checkout.resolve(path) == name

    def name(self, path: str | Path) -> str:
        return self.checkout.name(path)

    def decrypted(self, path: str | Path, stored: bytes) -> bytes | None:
        return self.checkout.decrypt(path, stored) if sops.is_encrypted(stored) else None

    def readable(self, message: str) -> str:
        """Return the message without placeholders and without paths of the server."""
        root = str(self.checkout.root)
        message = super().readable(message)
        return message.replace(f"{root}/", "").replace(root, ".").replace(str(Path.home()), "~")

    def check(self, conversion: Conversion) -> None:
        """Also refuse paths of the checkout in objects, and encrypted files that would go into a volume."""
        super().check(conversion)
        self._require_no_scratch_path(conversion)
        self._require_no_encrypted_data(conversion)

    def _require_no_scratch_path(self, conversion: Conversion) -> None:
        scratch = bytes(self.checkout.root.parents[1])
        for each in conversion.objects:
            if scratch in each.SerializeToString():
                raise InvalidError(
                    f"{object_name(each)} would get a path of the checkout, which exists on no node: replace"
                    " $PWD or the relative path with an absolute one"
                )

    def _require_no_encrypted_data(self, conversion: Conversion) -> None:
        for folder in conversion.folders:
            for _, path, status in files.walk(folder.path, folder.holes):
                if stat.S_ISREG(status.st_mode) and sops.is_encrypted(self.disk.read(path)):
                    raise InvalidError(
                        f"{path} is encrypted, and would go into a volume: mount it separately with :ro, or "
                        "as a secret"
                    )
