"""Aligns text in columns."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s.syntax.control_characters import printable

_GAP = 3


class ColumnWidths:
    """Aligns rows that arrive one after the other, as with `get --watch`.

    A column gets wider if a later row needs it, never narrower.
    """

    def __init__(self) -> None:
        self._widths: list[int] = []

    def align(self, rows: Iterable[Sequence[str]]) -> list[str]:
        """Return one line per row, without trailing blanks. All rows of an instance must have the same
        length."""
        cells = [[_one_line(cell) for cell in row] for row in rows]
        for row in cells:
            self._widths.extend([0] * (len(row) - len(self._widths)))
            for index, cell in enumerate(row):
                self._widths[index] = max(self._widths[index], len(cell))
        return [
            "".join(cell.ljust(width + _GAP) for cell, width in zip(row, self._widths, strict=True)).rstrip()
            for row in cells
        ]


def _one_line(cell: str) -> str:
    return cell if cell.isprintable() else printable(cell.replace("\n", " "))


def align(rows: Iterable[Sequence[str]]) -> str:
    """Return a whole table; each line ends in a newline."""
    return "".join(f"{line}\n" for line in ColumnWidths().align(rows))
