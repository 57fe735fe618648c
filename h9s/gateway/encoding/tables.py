"""The parts of a `Table`, which `kubectl get` prints: the definitions of columns and the cells of a row."""

from __future__ import annotations

from typing import Any

import orjson

from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.presentation.columns.registry import columns_of


def column_definitions(kind: Kind | None) -> list[dict[str, Any]]:
    """Return the `columnDefinitions` of a kind, or of one without objects if `kind` is None. Columns of
    priority 1 are for `-o wide`."""
    if kind is None:
        return [{"name": "Name", "type": "string", "format": "name", "description": "", "priority": 0}]
    return [
        {
            "name": column.name,
            "type": column.type,
            "format": "name" if column.name == "Name" and not column.description else column.format,
            "description": column.description or f"{column.name} of the {kind.kind}.",
            "priority": int(column.wide),
        }
        for column in columns_of(kind, "kubectl")
    ]


class RowCells:
    """The cells of one revision of an object. It keeps their JSON and the times to count from, not the
    object."""

    __slots__ = ("_template", "_timed")

    def __init__(self, message: ApiObject, kind: Kind | None = None) -> None:
        """Compute the cells of the object. A custom object needs its `kind`, which has the definition."""
        cells = [column.cell(message) for column in columns_of(kind or kind_of(message), "kubectl")]
        # A cell that shows an age is a function from the present time to its text.
        self._timed = tuple(filter(callable, cells))
        # The template is for the operator %. A cell that depends on the time is filled in later.
        escaped: list[object] = []
        for cell in cells:
            if isinstance(cell, str):
                escaped.append(cell.replace("%", "%%"))
            elif callable(cell):
                escaped.append("%s")
            else:
                escaped.append(cell)
        self._template = orjson.dumps(escaped).decode()

    def at(self, now: float) -> bytes:
        """Return the cells as a JSON array, with ages as of `now` (seconds since 1970)."""
        timed = self._timed
        texts = timed[0](now) if len(timed) == 1 else tuple(text(now) for text in timed)
        return (self._template % texts).encode()
