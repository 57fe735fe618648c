"""How code that howbectl and the daemons share speaks to its user.

Such code never prints. It takes a `Reporter`, and its caller decides where the words go: to a terminal, into
a response, or into a status.
"""

from __future__ import annotations

import math
from collections.abc import Iterable


class Reporter:
    """Takes warnings, remarks and progress. This class drops them all. Any thread may call its methods."""

    #: Whether a person sees remarks. If not, the caller can skip work that only leads to a remark.
    is_watched = False
    #: The least time between two calls of `show_progress`.
    progress_seconds = math.inf

    def warn(self, text: str) -> None:
        """Report something that the user must know, even if nobody is watching now."""

    def warn_of_skipped_file(self, name: str, reason: str) -> None:
        """Report a file of an archive that was not unpacked."""
        self.warn(f"skipped {name}: {reason}")

    def tell(self, text: str) -> None:
        """Make a remark for a person who watches."""

    def show_progress(self, text: str) -> None:
        """Say how far a long task is. The text replaces the previous one."""

    def end_progress(self, text: str) -> None:
        """Say that the task is done. The text replaces that of `show_progress`, and stays."""


class CollectingReporter(Reporter):
    """Keeps the warnings in the list `warnings`, and drops the rest."""

    def __init__(self) -> None:
        self.warnings: list[str] = []

    def warn(self, text: str) -> None:
        self.warnings.append(text)


class ReporterWithoutRepeats(Reporter):
    """Passes everything on to another reporter, but each warning only once, and none of `already_said`."""

    def __init__(self, inner: Reporter, already_said: Iterable[str] = ()) -> None:
        self._inner = inner
        self._warned = set(already_said)
        self.is_watched = inner.is_watched
        self.progress_seconds = inner.progress_seconds

    def warn(self, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            self._inner.warn(text)

    def tell(self, text: str) -> None:
        self._inner.tell(text)

    def show_progress(self, text: str) -> None:
        self._inner.show_progress(text)

    def end_progress(self, text: str) -> None:
        self._inner.end_progress(text)
