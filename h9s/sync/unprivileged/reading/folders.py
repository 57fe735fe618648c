"""A folder of a commit that has something to deploy."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.options import Options


@dataclass(frozen=True)
class Folder:
    """A stack, or a set of manifests, as the search has found it. None of its files is parsed yet."""

    #: What the status and the options call it. That is the path of a Compose file, if the options make this
    #: file a stack of its own.
    path: str
    directory: Path
    #: The files that lie directly in it.
    files: Sequence[Path] = ()
    options: Options = field(default_factory=Options)
    is_stack: bool = False
    manifests: Sequence[Path] = ()
    #: Compose files whose names Compose would not look for.
    other_compose_files: Sequence[Path] = ()
    #: Why it is left out on purpose, or "".
    skip_reason: str = ""
    #: What is wrong with its options, or with those of a folder around it, or "".
    options_error: str = ""

    def fingerprint(self, checkout: Checkout, inputs: Iterable[str]) -> str:
        """Return a hash that changes with its files, with these inputs, and with its options.

        Statuses store it. If a release computed it differently, every folder would be deployed again.
        """
        names = {*inputs, *map(checkout.name, self.files)}
        versions = [(name, checkout.version(name)) for name in sorted(names)]
        # The defaults are left out, so that an option of a later release changes no hash.
        given_options = sorted(vars(self.options).items() - vars(Options()).items())
        facts = [given_options, self.options_error, versions]
        return hashlib.sha256(ascii(facts).encode()).hexdigest()[:16]
