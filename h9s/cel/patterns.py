"""Regular expressions that users write: Go's syntax, matched by RE2 in time linear in the text."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Protocol, cast

import re2

#: The memory limits for one compiled pattern. RE2's automata grow until they reach the limit, so a pattern
#: gets the larger one only if it needs it. Some do: RE2 matches bytes, so `\pL{1,256}`, which is small in Go,
#: is large here.
_USUAL_MEMORY_BYTES = 2 * 2**20
_MOST_MEMORY_BYTES = 32 * 2**20


class PatternError(ValueError):
    """The text is no regular expression, or too large a one."""


class PatternSizeError(PatternError):
    """The pattern is too large, and finding that out has taken about a second."""


class Match(Protocol):
    """The part of RE2's match objects that h9s uses."""

    def group(self) -> str: ...

    def span(self) -> tuple[int, int]: ...


class Pattern(Protocol):
    """The part of RE2's compiled patterns that h9s uses."""

    #: The number of its instructions.
    programsize: int

    def search(self, text: str) -> Match | None: ...

    def finditer(self, text: str) -> Iterator[Match]: ...


@lru_cache(maxsize=256)
def compile_pattern(pattern: str) -> Pattern:
    """Compile a pattern, or raise PatternError. As in Go, there are no backreferences and no lookarounds."""
    try:
        return _compile(pattern, _USUAL_MEMORY_BYTES)
    except PatternSizeError:
        return _compile(pattern, _MOST_MEMORY_BYTES)


def _compile(pattern: str, memory_bytes: int) -> Pattern:
    options = re2.Options()
    options.log_errors = False
    options.never_capture = True
    options.max_mem = memory_bytes
    try:
        return cast("Pattern", re2.compile(pattern, options))
    except re2.error as error:
        cause = error.args[0]
        text = cause.decode(errors="replace") if isinstance(cause, bytes) else cause
        kind = PatternSizeError if text.startswith("pattern too large") else PatternError
        # RE2's message repeats the pattern, which may be long.
        raise kind(f"error parsing regexp: {text[:200]}") from None
