"""Finds the columns of a kind."""

from __future__ import annotations

from functools import cache
from itertools import starmap
from operator import attrgetter
from typing import Any

from h9s.api.kinds import Kind
from h9s.presentation.columns import (
    batch,
    certificates,
    config,
    custom_resources,
    events,
    extensions,
    images,
    networking,
    nodes,
    pods,
    rbac,
    snapshots,
    syncs,
    volumes,
    workloads,
)
from h9s.presentation.columns.column import AGE, NAME, NONE, Cell, Column, Program, joined

#: The columns of the kinds whose cells are computed. All other kinds list plain fields in `Kind.columns`.
_COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    **pods.COLUMNS,
    **nodes.COLUMNS,
    **events.COLUMNS,
    **config.COLUMNS,
    **workloads.COLUMNS,
    **certificates.COLUMNS,
    **rbac.COLUMNS,
    **snapshots.COLUMNS,
    **batch.COLUMNS,
    **volumes.COLUMNS,
    **networking.COLUMNS,
    **extensions.COLUMNS,
    **images.COLUMNS,
    **syncs.COLUMNS,
}


def columns_of(kind: Kind, program: Program) -> tuple[Column, ...]:
    """Return the columns that a program shows for a kind, in order, the wide ones too.

    A custom kind has the `additionalPrinterColumns` of its definition. If `kind` carries none, it gets the
    columns for name and age.
    """
    if kind.is_custom:
        return custom_resources.printer_columns(kind) or (NAME, AGE)
    return _built_in_columns(kind, program)


@cache
def _built_in_columns(kind: Kind, program: Program) -> tuple[Column, ...]:
    columns = _COLUMNS.get(kind.message) or (NAME, *starmap(_field_column, kind.columns.items()), AGE)
    return tuple(each for each in columns if each.only in (None, program))


def _field_column(title: str, path: str) -> Column:
    """Return a column of `Kind.columns`. It shows the field at `path`: a text, a number, a boolean or a
    list."""
    value_of = attrgetter(path)

    def cell(message: object) -> Cell:
        value = value_of(message)
        if isinstance(value, str):
            return value or NONE
        return value if isinstance(value, int | float) else joined(map(str, value))

    return Column(title, cell)
