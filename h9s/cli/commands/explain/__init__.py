"""`howbectl explain`."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Sequence

import click

from h9s.api.kinds import Kind
from h9s.cli.commands.explain.fields import FieldHelp, Help
from h9s.cli.commands.explain.messages import explain_message
from h9s.cli.commands.explain.schemas import explain_schema
from h9s.cli.options import command, pass_session
from h9s.cli.printers.tables import ColumnWidths, align
from h9s.cli.session import Session
from h9s.client.objects.discovery import Discovery, built_in_kind
from h9s.errors import InvalidError, UsageError
from h9s.syntax.control_characters import printable

_INDENT = "  "
_WIDTH = 100


@command("explain")
@click.argument("path", metavar="KIND[.FIELD...]")
@click.option("--recursive", is_flag=True, help="Also show all nested fields.")
@click.option(
    "--api-version",
    default="",
    metavar="GROUP/VERSION",
    help="The API version to show, for a custom resource.",
)
@pass_session
def explain_command(session: Session, path: str, recursive: bool, api_version: str) -> None:
    """Show the fields of a kind and their types.

    Fields that have no effect in h9s are marked. For a custom resource, the fields come from its schema.

    \b
    howbectl explain pod.spec.containers
    howbectl explain svc.spec --recursive
    howbectl explain widgets.spec --api-version=example.com/v2
    """
    parts = path.split(".")
    if not all(parts):
        raise UsageError(f"{path!r}: use KIND or KIND.FIELD.FIELD")
    # Rewrite the kind as KIND.VERSION.GROUP, which selects that version of a custom kind.
    if api_version:
        group, _, version = api_version.rpartition("/")
        # The user may have written the group after the kind already, as in `widgets.example.com.spec`.
        rest = ".".join(parts[1:]).removeprefix(group).split(".")
        parts = [f"{parts[0]}.{version}.{group}", *filter(None, rest)] if group else parts
    kind, fields = _split_path(parts, session.kinds)
    if api_version not in ("", kind.api_version):
        raise UsageError(f"{api_version!r} has no kind {kind.kind}: it is in {kind.api_version!r}")
    if (defined := kind.declared_version) is None:
        _print(kind, explain_message(kind, fields, recursive=recursive))
    else:
        schema = json.loads(defined.schema.open_api_v3_schema.raw or b"{}")
        _print(kind, explain_schema(kind, schema, fields, recursive=recursive))


def _split_path(parts: list[str], known: Discovery) -> tuple[Kind, Sequence[str]]:
    """Return the kind, whose name may have dots too, and the fields that follow it."""
    # Try the longest name first, and all built-in kinds before the cluster is asked.
    names = {length: ".".join(parts[:length]) for length in range(len(parts), 0, -1)}
    for length, name in names.items():
        kind = built_in_kind(name)
        if kind is not None and (not parts[length:] or _may_be_field(kind, parts[length:])):
            return kind, parts[length:]
    for length, name in names.items():
        try:
            return known.find(name), parts[length:]
        except InvalidError:
            if length == 1:
                raise
    raise AssertionError("unreachable: the last name is found or raises")


def _may_be_field(kind: Kind, rest: Sequence[str]) -> bool:
    """Return whether `rest` may be a path of fields, and not a group as in `services.serving.knative.dev`. A
    single word is never a group, because groups have a dot."""
    return len(rest) == 1 or rest[0] in kind.message.DESCRIPTOR.fields_by_camelcase_name


def _print(kind: Kind, explanation: Help) -> None:
    head = [["KIND:", kind.kind], ["VERSION:", kind.api_version]]
    if explanation.path:
        head.append(["FIELD:", f"{'.'.join(explanation.path)} <{explanation.type}>"])
    if explanation.remark:
        head.append(["NOTE:", f"it has no effect: {explanation.remark}"])
    head += ([f"{name}:", value] for name, value in explanation.limits)
    click.echo(align(head), nl=False)
    if explanation.description:
        click.echo(f"\nDESCRIPTION:\n{_wrapped(explanation.description, _INDENT)}")
    if explanation.fields:
        click.echo("\nFIELDS:")
    for field, line in zip(
        explanation.fields, ColumnWidths().align(map(_row, explanation.fields)), strict=True
    ):
        click.echo(line)
        if field.enum:
            click.echo(_wrapped(f"enum: {', '.join(field.enum)}", _INDENT * (field.depth + 3)))
        if field.description:
            click.echo(_wrapped(field.description, _INDENT * 3))


def _row(field: FieldHelp) -> list[str]:
    remark = ""
    if field.remark:
        remark = f"no effect: {field.remark}"
    elif field.required:
        remark = "required"
    return [f"{_INDENT * (field.depth + 1)}{field.name}", f"<{field.type}>", remark]


def _wrapped(text: str, indent: str) -> str:
    return "\n".join(
        textwrap.fill(line, _WIDTH, initial_indent=indent, subsequent_indent=indent)
        for line in printable(text).strip().splitlines()
    )
