"""`howbectl api-resources`."""

from __future__ import annotations

import click

from h9s.api.kinds import KINDS, Kind
from h9s.cli.options import command, no_headers_option, output_option, pass_session
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.client.objects.discovery import categories_of


@command("api-resources")
@click.option(
    "--namespaced",
    type=bool,
    help="If true, list only namespaced kinds. If false, list only cluster-scoped kinds.",
)
@click.option("--api-group", metavar="GROUP", help="List only kinds in this API group.")
@click.option(
    "--categories",
    default="",
    metavar="CATEGORY,...",
    help="List only kinds that are in all of these categories.",
)
@no_headers_option
@output_option("name", "wide")
@pass_session
def api_resources_command(
    session: Session,
    namespaced: bool | None,
    api_group: str | None,
    categories: str,
    no_headers: bool,
    output: str | None,
) -> None:
    """List the kinds of objects and their names, including the cluster's custom resources."""
    session.kinds.try_cluster()
    wanted = set(filter(None, categories.split(",")))
    kinds = [
        kind
        for kind in (*KINDS, *session.kinds.custom_kinds())
        if not kind.internal
        and namespaced in (None, kind.namespaced)
        and api_group in (None, kind.group)
        and wanted <= set(categories_of(kind))
    ]
    if output == "name":
        click.echo("".join(f"{kind.resource}\n" for kind in kinds), nl=False)
        return
    header = [] if no_headers else [["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND", "CATEGORIES"]]
    # Only `-o wide` shows the last column, CATEGORIES.
    click.echo(align(row if output else row[:-1] for row in [*header, *map(_row, kinds)]), nl=False)


def _row(kind: Kind) -> list[str]:
    names = [kind.plural, ",".join(kind.short_names), kind.api_version]
    return [*names, str(kind.namespaced).lower(), kind.kind, ",".join(categories_of(kind))]
