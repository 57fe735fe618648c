"""Reads and watches the objects that the arguments of a command name.

Custom objects come in the version of the kind that is asked for, with their defaults.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from h9s.api.fields import FieldSelector
from h9s.api.kinds import ApiObject, ClassOrKind, Kind, M
from h9s.api.labels import Selector
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.client.objects.served_objects import as_served, get_object, is_undefined
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import CompactedError, FutureRevisionError, InvalidError, NotFoundError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class Query:
    """A namespace to look in, and the selectors for objects. An empty namespace means all namespaces."""

    namespace: str
    label_selector: str = ""
    field_selector: str = ""
    #: A past revision; 0 means now.
    revision: int = 0

    @property
    def selects(self) -> bool:
        """Whether there is a selector."""
        return bool(self.label_selector or self.field_selector)


@dataclass(frozen=True)
class ReadResult:
    """The objects of one argument, and the revision of the list (0 for a single object)."""

    argument: ObjectArgument
    objects: tuple[ApiObject, ...]
    revision: int = 0


def check_query(arguments: Sequence[ObjectArgument], query: Query) -> None:
    """Check that names, selectors and --all-namespaces go together. Raises UsageError, and InvalidError
    for a selector that cannot be parsed."""
    Selector.parse(query.label_selector)
    fields = FieldSelector.parse(query.field_selector)
    for argument in arguments:
        split_fields(argument.kind, query.field_selector)
        fields.check(argument.kind)
    named = any(argument.name for argument in arguments)
    if named and query.selects:
        raise UsageError("specify names or a selector, not both")
    if named and not query.namespace and any(argument.kind.namespaced for argument in arguments):
        raise UsageError("an object's name is unique only in its namespace, so a name cannot be used with -A")


def split_fields(kind: Kind, field_selector: str) -> tuple[str, FieldSelector]:
    """Split a field selector into the part that the apiservers apply, and the part that howbectl applies
    after converting custom objects to the requested version."""
    if not field_selector or not kind.is_custom:
        return field_selector, FieldSelector()
    from h9s.api.custom_resources.field_selection import split_selector

    server_selector, own_selector = split_selector(kind, FieldSelector.parse(field_selector))
    return str(server_selector), own_selector


def nothing_found(results: Sequence[ReadResult], namespace: str) -> str:
    """Return the message for empty results. An empty `namespace` stands for all namespaces."""
    is_scoped = namespace and any(each.argument.kind.namespaced for each in results)
    return f"No resources found in {namespace} namespace." if is_scoped else "No resources found"


async def read_argument(client: Client, argument: ObjectArgument, query: Query) -> ReadResult:
    """Read the objects of one argument. Raises NotFoundError if it names an object that does not exist."""
    kind = argument.kind
    namespace = query.namespace if argument.kind.namespaced else ""
    if argument.name:
        found = await get_object(client, kind, argument.name, namespace, revision=query.revision)
        return ReadResult(argument, (found,))
    server_selector, own_selector = split_fields(kind, query.field_selector)
    listing = await client.list(
        kind,
        namespace,
        label_selector=query.label_selector,
        field_selector=server_selector,
        revision=query.revision,
    )
    objects = await as_served(client, kind, listing.items)
    return ReadResult(
        argument, tuple(filter(own_selector.matches, objects) if own_selector else objects), listing.revision
    )


async def read_arguments(
    client: Client, arguments: Sequence[ObjectArgument], query: Query
) -> list[ReadResult]:
    """Read all arguments at once, and return a result for each. Raises the first NotFoundError."""
    results = await read_arguments_or_errors(client, arguments, query)
    for result in results:
        if isinstance(result, NotFoundError):
            raise result
    return [result for result in results if isinstance(result, ReadResult)]


async def read_objects(client: Client, arguments: Sequence[ObjectArgument], query: Query) -> list[ApiObject]:
    """Read the objects of all arguments into one list. Raises the first NotFoundError."""
    return [message for each in await read_arguments(client, arguments, query) for message in each.objects]


async def read_arguments_or_errors(
    client: Client, arguments: Sequence[ObjectArgument], query: Query
) -> list[ReadResult | NotFoundError]:
    """Read all arguments at once, and return an error in place of each object that does not exist."""
    return await gather_bounded(read_argument_or_error(client, argument, query) for argument in arguments)


async def read_argument_or_error(
    client: Client, argument: ObjectArgument, query: Query
) -> ReadResult | NotFoundError:
    """Read the objects of one argument, but return the NotFoundError instead of raising it."""
    try:
        return await read_argument(client, argument, query)
    except NotFoundError as error:
        return error


async def watch_query(
    client: Client, initial: ReadResult, query: Query, changed: Callable[[ApiObject, str], None]
) -> None:
    """Call `changed` with every change after `initial` was read, without end: with the object, and ADDED,
    MODIFIED or DELETED. A deleted object comes in its last state.

    If the history of the cluster no longer has the last revision, list the objects again and go on.
    """
    argument = initial.argument
    kind = argument.kind
    namespace = query.namespace if argument.kind.namespaced else ""
    if argument.name:
        query = replace(query, field_selector=f"metadata.name={argument.name}")
    server_selector, own_selector = split_fields(kind, query.field_selector)
    seen = _by_identity(initial.objects)
    revision = initial.revision
    while True:
        # There is no revision to watch from, after reading a single object or after a broken watch. List the
        # objects, and report how they differ from those seen so far.
        if not revision:
            listed = await read_argument(client, ObjectArgument(kind), replace(query, revision=0))
            revision = listed.revision
            before = seen
            seen = _by_identity(listed.objects)
            for message, event_type in _differences(before, seen):
                changed(message, event_type)
        changes = client.watch(
            kind,
            namespace,
            label_selector=query.label_selector,
            field_selector=server_selector,
            after_revision=revision,
        )
        try:
            async with aclosing(changes) as batches:
                async for batch in batches:
                    messages = await as_served(client, kind, [event.object for event in batch.events])
                    for event, message in zip(batch.events, messages, strict=True):
                        was_selected = seen.pop(_identity(message), None) is not None
                        if event.type.name != "DELETED" and (
                            not own_selector or own_selector.matches(message)
                        ):
                            seen[_identity(message)] = message
                            changed(message, "MODIFIED" if was_selected else "ADDED")
                        # It was deleted, or no longer matches the selector that howbectl applies itself.
                        # An object that this selector has always hidden is not reported.
                        elif was_selected or not own_selector:
                            changed(message, "DELETED")
        except (CompactedError, FutureRevisionError):
            revision = 0


def _by_identity(objects: Sequence[ApiObject]) -> dict[str, ApiObject]:
    return {_identity(message): message for message in objects}


def _differences(before: dict[str, ApiObject], after: dict[str, ApiObject]) -> list[tuple[ApiObject, str]]:
    """Return the events that lead from one list to another. An object with another uid is another object."""
    kept = {
        key for key in before.keys() & after.keys() if before[key].metadata.uid == after[key].metadata.uid
    }
    events = [(message, "DELETED") for key, message in before.items() if key not in kept]
    for key, message in after.items():
        if key not in kept:
            events.append((message, "ADDED"))
        elif before[key].metadata.resource_version != message.metadata.resource_version:
            events.append((message, "MODIFIED"))
    return events


def _identity(message: ApiObject) -> str:
    return f"{message.metadata.namespace}/{message.metadata.name}"


async def watch_object(
    client: Client, cls: ClassOrKind[M], name: str, namespace: str
) -> AsyncGenerator[M | None, None]:
    """Yield an object now and after each change; None while it does not exist. Close the generator to stop
    (`contextlib.aclosing`)."""
    from h9s.client.results import EventType

    while True:
        try:
            listing = await client.list(cls, namespace, field_selector=f"metadata.name={name}")
            yield next(iter(await as_served(client, cls, listing.items)), None)
            changes = client.watch(cls, namespace, name=name, after_revision=listing.revision)
            async with aclosing(changes) as batches:
                async for batch in batches:
                    for event in batch.events:
                        if event.type is EventType.DELETED:
                            yield None
                        else:
                            (converted,) = await as_served(client, cls, [event.object])
                            yield converted
        except (CompactedError, FutureRevisionError):
            continue
        except InvalidError as error:
            # The definition of the custom kind is gone, and so is the object. A caller that goes on waiting
            # gets the error.
            if is_undefined(cls, error):
                yield None
            raise


async def watch_selected(
    client: Client, cls: type[M], namespace: str, label_selector: str
) -> AsyncGenerator[list[M], None]:
    """Yield the selected objects now and after each change. Close the generator to stop."""
    from h9s.client.results import EventType

    while True:
        listing = await client.list(cls, namespace, label_selector=label_selector)
        current = {message.metadata.name: message for message in listing.items}
        yield list(current.values())
        changes = client.watch(cls, namespace, label_selector=label_selector, after_revision=listing.revision)
        try:
            async with aclosing(changes) as batches:
                async for batch in batches:
                    for event in batch.events:
                        if event.type is EventType.DELETED:
                            current.pop(event.object.metadata.name, None)
                        else:
                            current[event.object.metadata.name] = event.object
                    yield list(current.values())
        except (CompactedError, FutureRevisionError):
            continue
