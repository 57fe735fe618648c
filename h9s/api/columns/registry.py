"""Finds the columns of a kind."""

from __future__ import annotations

from functools import cache
from typing import Any

from h9s.api.columns import batch, config, events, networking, nodes, pods, rbac, storage, workloads
from h9s.api.columns.column import AGE, NAME, Column, Program
from h9s.api.kinds import Kind

_COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    **pods.COLUMNS,
    **nodes.COLUMNS,
    **events.COLUMNS,
    **config.COLUMNS,
    **workloads.COLUMNS,
    **rbac.COLUMNS,
    **batch.COLUMNS,
    **storage.COLUMNS,
    **networking.COLUMNS,
}
#: For every other kind.
_DEFAULT_COLUMNS = (NAME, AGE)


@cache
def columns_of(kind: Kind, program: Program) -> tuple[Column, ...]:
    """Return the columns that a program shows for a kind, in order, the wide ones too."""
    return tuple(
        each for each in _COLUMNS.get(kind.message, _DEFAULT_COLUMNS) if each.only in (None, program)
    )
