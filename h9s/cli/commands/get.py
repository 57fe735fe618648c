"""`howbectl get`."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject
from h9s.cli.errors import format_error
from h9s.cli.history.revisions import parse_past_options, past_options, revision_at
from h9s.cli.options import (
    all_namespaces_option,
    command,
    filename_option,
    no_headers_option,
    objects_argument,
    pass_session,
    selector_option,
    show_managed_fields_option,
)
from h9s.cli.printers.formats import Format, FormatType
from h9s.cli.printers.objects import print_objects, print_watch_event
from h9s.cli.printers.table_printer import TableOptions, TablePrinter
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_arguments
from h9s.cli.resources.read import Query, ReadResult, check_query, nothing_found, read_argument_or_error
from h9s.cli.resources.stack_kind import means_stacks
from h9s.cli.session import Session
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import H9sError, NotFoundError, UsageError
from h9s.presentation.columns.events import event_order

if TYPE_CHECKING:
    from h9s.client.client import Client

_PATH = re.compile(r"\{?\.?([A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]+)*)\}?")


@command("get")
@objects_argument("KIND [NAME]... | KIND/NAME...")
@filename_option(required=False)
@click.option(
    "-o",
    "--output",
    "given_format",
    type=FormatType(),
    metavar="wide|yaml|json|name|jsonpath=TEMPLATE|jsonpath-file=FILE|custom-columns=TITLE:.PATH,...",
    help="The output format.",
)
@click.option("-w", "--watch", is_flag=True, help="After listing the objects, watch for changes.")
@click.option("--watch-only", is_flag=True, help="Watch for changes without listing the objects first.")
@click.option(
    "--output-watch-events",
    is_flag=True,
    help="With --watch, show the type of each change: ADDED, MODIFIED or DELETED.",
)
@selector_option
@click.option(
    "--field-selector",
    default="",
    metavar="SELECTOR",
    help="A field selector, such as spec.nodeName=n1,status.phase!=Running.",
)
@all_namespaces_option
@no_headers_option
@click.option("--show-labels", is_flag=True, help="Show all labels in the last column.")
@click.option(
    "-L", "--label-columns", multiple=True, metavar="KEY,...", help="Show a column for each of these labels."
)
@click.option("--sort-by", metavar="PATH", help="A field to sort by, such as .metadata.creationTimestamp.")
@click.option("--ignore-not-found", is_flag=True, help="Do not fail for objects that do not exist.")
@show_managed_fields_option
@past_options
@pass_session
def get_command(
    session: Session,
    arguments: tuple[str, ...],
    filenames: tuple[str, ...],
    given_format: Format | None,
    watch: bool,
    watch_only: bool,
    output_watch_events: bool,
    selector: str,
    field_selector: str,
    all_namespaces: bool,
    no_headers: bool,
    show_labels: bool,
    label_columns: tuple[str, ...],
    sort_by: str | None,
    ignore_not_found: bool,
    at_revision: int | None,
    at: str | None,
) -> None:
    """Display one or more objects.

    \b
    howbectl get pods                    all pods in the namespace
    howbectl get deploy/web -o yaml      one Deployment, as YAML
    howbectl get deploy,rs,pods -l a=b   several kinds, by label
    howbectl get pods -w                 list them, then watch for changes
    howbectl get pods --at 10m           as they were ten minutes ago
    howbectl get stacks                  the stacks of all namespaces
    howbectl get pods -o jsonpath='{.items[*].metadata.name}'
    howbectl get pods -o custom-columns=NAME:.metadata.name,NODE:.spec.nodeName
    """
    stacks = None if filenames else _stack_names(arguments, session)
    if stacks is not None:
        # This is imported here, because other kinds are listed sooner without it.
        from h9s.cli.commands.stack.get import print_stacks, read_stacks

        if watch or watch_only or output_watch_events:
            raise UsageError("stacks cannot be watched; watch their pods: howbectl get pods -n STACK -w")
        if selector or field_selector or show_labels or label_columns:
            raise UsageError("stacks have no labels, and are selected only by their names and with -n")
        point = parse_past_options(at_revision, at, now=session.now)
        found = read_stacks(session, stacks, point, all_namespaces=all_namespaces)
        if sort_by:
            found.documents.sort(key=_sort_key_at(sort_by))
        print_stacks(found, given_format, headers=not no_headers)
        if not ignore_not_found:
            _fail_if_any(found.missing)
        return
    query = Query("" if all_namespaces else session.namespace, selector, field_selector)
    # `places` pairs each argument with the query that says where to look for its objects.
    if filenames:
        if arguments or query.selects or all_namespaces:
            raise UsageError("-f cannot be used with kinds, names, selectors or -A")
        from h9s.cli.resources.manifests import arguments_of_manifests

        places = arguments_of_manifests(filenames, session)
    else:
        places = [(argument, query) for argument in parse_object_arguments(arguments, session.kinds)]
    wanted = [argument for argument, _ in places]
    check_query(wanted, query)
    watch = watch or watch_only
    if output_watch_events and not watch:
        raise UsageError("--output-watch-events needs --watch or --watch-only")
    if watch and len(wanted) > 1:
        raise UsageError("--watch can watch only one kind, or one object")
    point = parse_past_options(at_revision, at, now=session.now)
    if watch and not point.is_now:
        raise UsageError("--watch cannot be used with --at or --at-revision")
    style = TableOptions(
        wide=given_format == "wide",
        headers=not no_headers,
        namespaces=all_namespaces,
        labels=show_labels,
        label_columns=tuple(key for keys in label_columns for key in keys.split(",") if key),
        qualified=len({argument.kind for argument in wanted}) > 1,
    )

    async def work(client: Client) -> None:
        objects, missing = await _read(client, places, await revision_at(client, point))
        objects = [replace(each, objects=_sort(each.objects, sort_by)) for each in objects]
        show = _printer(session, style, given_format, single=_is_single(wanted))
        if not watch_only:
            # The second argument is `final`: these results are the whole output.
            show(objects, not watch and not missing, "ADDED" if output_watch_events else "")
        if not ignore_not_found:
            _fail_if_any(missing)
        if watch and objects:
            from h9s.cli.resources.read import watch_query

            await watch_query(
                client,
                objects[0],
                places[0][1],
                lambda message, event: show(
                    [ReadResult(wanted[0], (message,))], False, event if output_watch_events else ""
                ),
            )

    session.run(work)


def _stack_names(arguments: Sequence[str], session: Session) -> list[str] | None:
    """Return the names in `stacks [NAME]...` or `stack/NAME...`, or None if the arguments are others."""
    if not arguments:
        return None
    if not any("/" in argument for argument in arguments):
        return list(arguments[1:]) if means_stacks(arguments[0], session.kinds) else None
    names = []
    for argument in arguments:
        kind, _, name = argument.partition("/")
        if not name or not means_stacks(kind, session.kinds):
            return None
        names.append(name)
    return names


def _fail_if_any(errors: Sequence[H9sError]) -> None:
    for error in errors:
        click.echo(format_error(error), err=True)
    if errors:
        raise click.exceptions.Exit(1)


async def _read(
    client: Client, places: Sequence[tuple[ObjectArgument, Query]], revision: int
) -> tuple[list[ReadResult], list[NotFoundError]]:
    """Read each argument with its query. Return the results, and an error for each missing object."""
    results = await gather_bounded(
        read_argument_or_error(client, argument, replace(query, revision=revision))
        for argument, query in places
    )
    objects = [result for result in results if isinstance(result, ReadResult)]
    missing = [result for result in results if isinstance(result, NotFoundError)]
    return objects, missing


def _sort(objects: Sequence[ApiObject], path: str | None) -> tuple[ApiObject, ...]:
    """Sort by `path` if it is given, else events by time; other objects are sorted by name already."""
    if path:
        return sort_objects(objects, path)
    return tuple(
        sorted(objects, key=lambda each: event_order(each) if isinstance(each, core_pb2.Event) else ())
    )


def _is_single(wanted: Sequence[ObjectArgument]) -> bool:
    """Return whether the user has named exactly one object, which is then printed without a list."""
    return len(wanted) == 1 and bool(wanted[0].name)


def _printer(
    session: Session, style: TableOptions, output: Format | None, *, single: bool
) -> Callable[[Sequence[ReadResult], bool, str], None]:
    """Return a function `show(results, final, event)` that prints objects.

    `final` says that these results are the whole output. `event` is the type of the watch event to print with
    each object, or "" for none.
    """
    if output is not None and not isinstance(output, str):
        from h9s.cli.printers.templates import template_printer

        return template_printer(output, headers=style.headers, single=single)
    printer = TablePrinter(style, clock=session.clock)
    namespace = "" if style.namespaces else session.namespace

    def show(found: Sequence[ReadResult], final: bool, event: str) -> None:
        objects: list[ApiObject] = [message for each in found for message in each.objects]
        if event and output in ("yaml", "json"):
            for message in objects:
                print_watch_event(event, message, output)
        elif output in ("yaml", "json", "name"):
            if single or not final:
                for number, message in enumerate(objects):
                    if output == "yaml" and (number or not final):
                        click.echo("---")
                    print_objects([message], output, single=True)
            else:
                print_objects(objects, output, single=False)
        else:
            printer.show(found, empty_message=nothing_found(found, namespace) if final else "", event=event)

    return show


def sort_objects(objects: Sequence[ApiObject], path: str) -> tuple[ApiObject, ...]:
    """Sort by the field at a path such as `.metadata.name` or `{.status.startTime}`, ascending.

    Objects without the field come first, then numbers, then texts. Raises UsageError for another kind of
    path.
    """
    from h9s.api.manifests.codec import to_dict

    key = _sort_key_at(path)
    return tuple(sorted(objects, key=lambda message: key(to_dict(message))))


def _sort_key_at(path: str) -> Callable[[Any], tuple[int, float, str]]:
    """Return the function that gives a document its place in the order of `sort_objects`."""
    match = _PATH.fullmatch(path)
    if match is None:
        raise UsageError(f"--sort-by takes the path of a field, such as .metadata.name, not {path!r}")
    return lambda document: _sort_key(_value(document, match[1].split(".")))


def _value(document: Any, names: Sequence[str]) -> Any:
    for name in names:
        if not isinstance(document, dict):
            return None
        document = document.get(name)
    return document


def _sort_key(value: Any) -> tuple[int, float, str]:
    if value is None:
        return (0, 0.0, "")
    if isinstance(value, (int, float)):
        return (1, float(value), "")
    return (2, 0.0, str(value))
