"""Regular expressions that users write: Go's syntax, matched by RE2 in time linear in the text."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Protocol, cast

import re2

#: For one compiled pattern with its automata.
_MEMORY_BYTES = 2 * 2**20


class PatternError(ValueError):
    """The text is no regular expression, or too large a one."""


class Match(Protocol):
    def group(self) -> str: ...

    def span(self) -> tuple[int, int]: ...


class Pattern(Protocol):
    def search(self, text: str) -> Match | None: ...

    def finditer(self, text: str) -> Iterator[Match]: ...


@lru_cache(maxsize=256)
def compile_pattern(pattern: str) -> Pattern:
    """Raises PatternError. As in Go, there are no backreferences and no lookarounds."""
    options = re2.Options()
    options.log_errors = False
    options.never_capture = True
    options.max_mem = _MEMORY_BYTES
    try:
        return cast("Pattern", re2.compile(pattern, options))
    except re2.error as error:
        cause = error.args[0]
        raise PatternError(
            f"error parsing regexp: {cause.decode(errors='replace') if isinstance(cause, bytes) else cause}"
        ) from None
