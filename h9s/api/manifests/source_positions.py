"""Where the values of a manifest were written, so that later errors can name the place."""

from __future__ import annotations

from typing import Any, NamedTuple


class Mark(NamedTuple):
    """The place where a value was written: its key's line, counted from 1, and the text of a scalar."""

    line: int
    text: str


class MarkedDict(dict[str, Any]):
    """A mapping with the marks of its values."""

    def __init__(self, line: int) -> None:
        super().__init__()
        self.line = line
        self.marks: dict[str, Mark] = {}


def location(source: str, line: int) -> str:
    """Return what an error's text begins with: `web.yaml:12: `, `line 12: `, or as much as is known."""
    if not line:
        return f"{source}: " if source else ""
    return f"{source}:{line}: " if source else f"line {line}: "
