"""`howbectl events`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject, find_kind
from h9s.cli.options import (
    all_namespaces_option,
    command,
    no_headers_option,
    object_output_option,
    pass_session,
)
from h9s.cli.printers.objects import print_objects
from h9s.cli.printers.table_printer import TableOptions, TablePrinter
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_argument
from h9s.cli.resources.read import Query, ReadResult, read_argument, watch_query
from h9s.cli.session import Session
from h9s.presentation.columns.events import event_order

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("events")
@click.option("--for", "about", metavar="KIND/NAME", help="Show only the events of this object.")
@click.option(
    "--types", default="", metavar="TYPE,...", help="Show only events of these types: Normal, Warning."
)
@click.option("-w", "--watch", is_flag=True, help="Keep printing new events.")
@all_namespaces_option
@no_headers_option
@object_output_option("wide", "yaml", "json")
@pass_session
def events_command(
    session: Session,
    about: str | None,
    types: str,
    watch: bool,
    all_namespaces: bool,
    no_headers: bool,
    output: str | None,
) -> None:
    """List events, oldest first.

    \b
    howbectl events --for pod/web
    howbectl events -A --types=Warning -w
    """
    subject = parse_object_argument([about], session.kinds) if about else None
    # An object without a namespace does not say in which namespace its events are.
    everywhere = all_namespaces or (subject is not None and not subject.kind.namespaced)
    wanted_types = {name.strip().lower() for name in types.split(",") if name.strip()}
    query = Query("" if everywhere else session.namespace, field_selector=_selector(subject))
    argument = ObjectArgument(find_kind("events"))
    style = TableOptions(wide=output == "wide", headers=not no_headers, namespaces=everywhere)
    printer = TablePrinter(style, clock=session.clock)

    def is_wanted(event: ApiObject) -> bool:
        assert isinstance(event, core_pb2.Event)
        return not wanted_types or event.type.lower() in wanted_types

    def show(events: list[ApiObject], empty_message: str) -> None:
        if output in ("yaml", "json"):
            print_objects(events, output, single=False)
        else:
            printer.show([ReadResult(argument, tuple(events))], empty_message=empty_message)

    async def work(client: Client) -> None:
        found = await read_argument(client, argument, query)
        events = sorted((event for event in found.objects if is_wanted(event)), key=_sort_key)
        scope = "" if everywhere else f" in {session.namespace} namespace"
        show(events, "" if watch else f"No events found{scope}.")
        if watch:
            await watch_query(
                client, found, query, lambda event, _: show([event], "") if is_wanted(event) else None
            )

    session.run(work)


def _selector(subject: ObjectArgument | None) -> str:
    if subject is None:
        return ""
    return f"involvedObject.kind={subject.kind.kind},involvedObject.name={subject.name}"


def _sort_key(event: ApiObject) -> tuple[int, int, str]:
    assert isinstance(event, core_pb2.Event)
    return event_order(event)
