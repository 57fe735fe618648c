"""Prints objects as tables, one table per kind, also while they change."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import click

from h9s.api.kinds import ApiObject, Kind
from h9s.cli.printers.objects import object_name
from h9s.cli.printers.tables import ColumnWidths
from h9s.cli.resources.read import ReadResult
from h9s.clock import Clock
from h9s.presentation.columns.column import NONE, Column, cell_text, label_text
from h9s.presentation.columns.registry import columns_of


@dataclass(frozen=True)
class TableOptions:
    """The choice of what a table shows in addition to the columns of the kind."""

    wide: bool = False
    headers: bool = True
    namespaces: bool = False
    labels: bool = False
    label_columns: tuple[str, ...] = ()
    #: Show names with their kind (`pod/web`), for output with several kinds.
    qualified: bool = False


class TablePrinter:
    """Prints tables. Further objects of a kind continue the table of that kind."""

    def __init__(self, style: TableOptions, *, clock: Clock) -> None:
        self._style = style
        self._clock = clock
        # A kind is in here once its table has begun.
        self._widths: dict[Kind, ColumnWidths] = {}

    def show(self, found: Sequence[ReadResult], *, empty_message: str = "", event: str = "") -> None:
        """Print one table for each kind that has objects. If none has, print `empty_message` on stderr.

        `event` is the type of a watch event, which is shown in a first column.
        """
        by_kind: dict[Kind, list[ApiObject]] = {}
        for each in found:
            by_kind.setdefault(each.argument.kind, []).extend(each.objects)
        tables = [(kind, objects) for kind, objects in by_kind.items() if objects]
        if not tables and empty_message:
            click.echo(empty_message, err=True)
        for number, (kind, objects) in enumerate(tables):
            if number:
                click.echo()
            self._show_kind(kind, objects, event)

    def _show_kind(self, kind: Kind, objects: Sequence[ApiObject], event: str) -> None:
        first = kind not in self._widths
        widths = self._widths.setdefault(kind, ColumnWidths())
        # The event is padded to the longest type of event, so that the columns of later rows do not shift.
        before = [event.ljust(len("MODIFIED"))] if event else []
        rows = [before + self._row(kind, message) for message in objects]
        if first and self._style.headers:
            rows.insert(0, (["EVENT"] if event else []) + self._header(kind))
        click.echo("".join(f"{line}\n" for line in widths.align(rows)), nl=False)

    def _header(self, kind: Kind) -> list[str]:
        style = self._style
        titles = ["NAMESPACE"] if style.namespaces and kind.namespaced else []
        titles += [column.name.upper() for column in self._columns(kind)]
        titles += [key.rpartition("/")[2].upper() for key in style.label_columns]
        return titles + (["LABELS"] if style.labels else [])

    def _row(self, kind: Kind, message: ApiObject) -> list[str]:
        style = self._style
        metadata = message.metadata
        cells = [metadata.namespace] if style.namespaces and kind.namespaced else []
        now = self._clock.wall()
        for column in self._columns(kind):
            qualify = style.qualified and column.name == "Name"
            cells.append(object_name(message) if qualify else cell_text(column.cell(message), now))
        cells += [metadata.labels.get(key) or "" for key in style.label_columns]
        return cells + ([label_text(metadata.labels) or NONE] if style.labels else [])

    def _columns(self, kind: Kind) -> list[Column]:
        return [column for column in columns_of(kind, "howbectl") if self._style.wide or not column.wide]
