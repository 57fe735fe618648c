"""Prints objects with the user's own template: `-o jsonpath` and `-o custom-columns`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path as File
from typing import Any, TypeAlias

import click

from h9s.api.manifests.codec import list_to_dict, to_dict
from h9s.cli.printers.tables import ColumnWidths, align
from h9s.cli.resources.files import decode_text
from h9s.cli.resources.read import ReadResult
from h9s.errors import UsageError
from h9s.presentation.jsonpath import Path, Template, as_text

_NONE = "<none>"


@dataclass(frozen=True)
class CustomColumns:
    """The titles of the columns, and the paths to their values."""

    titles: tuple[str, ...]
    paths: tuple[Path, ...]

    @classmethod
    def parse(cls, text: str) -> CustomColumns:
        """Parse `NAME:.metadata.name,NODE:.spec.nodeName`. Raises UsageError."""
        columns = [column.partition(":") for column in _split(text)]
        for title, _, path in columns:
            if not title.strip() or not path.strip():
                raise UsageError(
                    "-o custom-columns: use TITLE:.PATH,..., such as NAME:.metadata.name,NODE:.spec.nodeName"
                )
        paths = tuple(Path.parse(path) for _, _, path in columns)
        return cls(tuple(title.strip() for title, _, _ in columns), paths)

    def row(self, document: Any) -> list[str]:
        """Return the cells of one object."""
        found = (path.find(document, document) for path in self.paths)
        return [",".join(map(as_text, values)) or _NONE for values in found]


def _split(text: str) -> Sequence[str]:
    """Split at commas that are not in brackets."""
    parts, depth = [""], 0
    for char in text:
        if char == "[":
            depth += 1
        elif char == "]":
            depth -= 1
        if char == "," and depth == 0:
            parts.append("")
        else:
            parts[-1] += char
    return parts


#: A parsed template.
OutputTemplate: TypeAlias = Template | CustomColumns


def parse_template(name: str, text: str) -> OutputTemplate:
    """Parse the text of `-o NAME=TEXT`; `name` is one of `TEMPLATE_FORMATS`. Raises UsageError."""
    if name == "custom-columns":
        return CustomColumns.parse(text)
    return Template.parse(_read(text) if name == "jsonpath-file" else text)


def _read(path: str) -> str:
    try:
        return decode_text(File(path).read_bytes(), path).rstrip("\r\n")
    except OSError as error:
        raise UsageError(f"-o jsonpath-file: cannot read {path}: {error}") from error


def print_with_template(
    template: OutputTemplate, document: Any, items: Sequence[Any], *, headers: bool
) -> None:
    """Print a document that is not a stored object. `items` are its items if it is a list, or else the
    document itself. Custom columns have a row for each of them."""
    if isinstance(template, Template):
        click.echo(template.render(document), nl=False)
    else:
        titles = [template.titles] if headers else []
        click.echo(align([*titles, *map(template.row, items)]), nl=False)


def template_printer(
    template: OutputTemplate, *, headers: bool, single: bool
) -> Callable[[Sequence[ReadResult], bool, str], None]:
    """Return a function `show(results, final, event)` that prints objects with the template.

    `final` says that these results are the whole output. `event` is the type of the watch event that wraps
    each object for a jsonpath template, or "" for none. `single` says that the user asked for one object by
    name.
    """
    widths = ColumnWidths()
    titles = [template.titles] if isinstance(template, CustomColumns) and headers else []

    def show(found: Sequence[ReadResult], final: bool, event: str) -> None:
        objects = [message for each in found for message in each.objects]
        if isinstance(template, Template):
            is_list = final and not single
            documents = [list_to_dict(objects)] if is_list else map(to_dict, objects)
            for document in documents:
                click.echo(
                    template.render({"type": event, "object": document} if event else document), nl=False
                )
        else:
            rows = [template.row(to_dict(message)) for message in objects]
            click.echo("".join(f"{line}\n" for line in widths.align([*titles, *rows])), nl=False)
            # The header is printed only once, also in a watch.
            titles.clear()

    return show
