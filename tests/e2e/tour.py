"""Reads docs/tour.md: its commands, and the output that it shows. Pure.

A block `sh` has commands, a block `text` what they print; with `second-terminal`, both belong to that one.
Shown lines must come in their order, but others may be between them, and each may go on. ‹Marked› text stands
for any word, ‹...› for any words. Within a block, a marked name of `web` is always the same object, and
another name is another one.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs" / "tour.md"

_BLOCK = re.compile(r"^ *```([^\n]*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_INFO = re.compile(r"(sh|text)( second-terminal)?")
_PART = re.compile(r"(‹[^›]*›| +)")
_OTHER_LINES = r"(?:.*\n)*?"


@dataclass(frozen=True)
class Block:
    """Commands, or their output. `line`: where it begins in the page."""

    line: int
    text: str
    is_commands: bool
    in_second_terminal: bool


def blocks_of(page: str) -> list[Block]:
    """All blocks. Raises ValueError for one of another kind, which no test would check."""
    blocks = []
    for found in _BLOCK.finditer(page):
        line = page.count("\n", 0, found.start()) + 1
        info = _INFO.fullmatch(found[1])
        if info is None:
            raise ValueError(f"line {line}: a block {found[1]!r} is neither commands nor output")
        blocks.append(Block(line, found[2], info[1] == "sh", info[2] is not None))
    return blocks


def failures_in(shown: str) -> int:
    """How many commands fail according to the shown output."""
    return len(re.findall(r"^[Ee]rror\b", shown, re.MULTILINE))


def end_of(shown: str, output: str) -> int | None:
    """Where in `output` the shown lines end; None if it does not have them."""
    names: list[str] = []

    def pattern(part: str) -> str:
        if part.isspace():
            return " +"
        if not part.startswith("‹"):
            return re.escape(part)
        if not part.startswith("‹web-"):
            return ".+" if part == "‹...›" else r"\S+"
        if part in names:
            return f"(?P=name{names.index(part)})"
        differs = "".join(f"(?!(?P=name{number})\\s)" for number in range(len(names)))
        names.append(part)
        return rf"{differs}(?P<name{len(names) - 1}>web-\S+)(?=\s)"

    lines = ("".join(map(pattern, _PART.split(line.strip()))) for line in shown.splitlines())
    found = re.match("".join(rf"{_OTHER_LINES} *{line}(?!\w).*\n" for line in lines), output)
    return None if found is None else found.end()
