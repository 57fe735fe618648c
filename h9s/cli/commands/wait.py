"""`howbectl wait`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click

from h9s.api.kinds import ApiObject, Kind
from h9s.api.manifests.codec import to_dict
from h9s.cli.options import (
    all_option,
    command,
    objects_argument,
    pass_session,
    selector_option,
    timeout_option,
)
from h9s.cli.printers.objects import object_name
from h9s.cli.resources.delete import wait_until_deleted
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_arguments
from h9s.cli.resources.read import (
    Query,
    ReadResult,
    check_query,
    read_arguments,
    read_arguments_or_errors,
    watch_object,
)
from h9s.cli.resources.waiting import first, waiting_for
from h9s.cli.session import Session
from h9s.concurrency.bounded import MAX_WATCHES, gather_bounded
from h9s.errors import CommandError, NotFoundError, UsageError
from h9s.presentation.jsonpath import Path, as_text

if TYPE_CHECKING:
    from h9s.client.client import Client


def _complete_goals(_ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    goals = ("condition=Ready", "condition=Available", "condition=Complete", "create", "delete", "jsonpath=")
    return [goal for goal in goals if goal.startswith(incomplete)]


@command("wait")
@objects_argument("KIND NAME... | KIND/NAME...", required=True)
@click.option(
    "--for",
    "goal",
    required=True,
    metavar="condition=TYPE[=STATUS] | jsonpath='{.FIELD}'[=VALUE] | create | delete",
    shell_complete=_complete_goals,
    help="What to wait for.",
)
@timeout_option(30.0, "How long to wait; default 30s, 0 means no limit.")
@all_option
@selector_option
@pass_session
def wait_command(
    session: Session, arguments: tuple[str, ...], goal: str, timeout: float, all_of_kind: bool, selector: str
) -> None:
    """Wait until objects meet a condition, exist, or are deleted. Fails after the timeout.

    \b
    howbectl wait --for=condition=Ready pod/web
    howbectl wait --for=condition=Available deploy/web --timeout=60s
    howbectl wait --for=jsonpath='{.status.phase}'=Bound pvc/data
    howbectl wait --for=create cm/settings
    howbectl wait --for=delete pod -l app=web
    """
    wanted = parse_object_arguments(arguments, session.kinds)
    query = Query(session.namespace, selector)
    check_query(wanted, query)
    if not all_of_kind and not selector and any(not argument.name for argument in wanted):
        raise UsageError("specify the objects by name, or select them with --all or -l")
    if goal == "create" and any(not argument.name for argument in wanted):
        raise UsageError("--for=create needs the names of the objects")
    is_met = None if goal in ("create", "delete") else _parse_goal(goal)

    async def work(client: Client) -> None:
        if goal == "create":
            await _wait_for_creation(client, wanted, query, timeout)
        elif is_met is None:
            await _wait_for_deletion(client, wanted, query, timeout)
        else:
            await _wait_for_condition(client, wanted, query, is_met, timeout)

    session.run(work)


def _parse_goal(goal: str) -> Callable[[Any], bool]:
    return _field_condition(goal) if goal.startswith("jsonpath=") else _status_condition(goal)


def _field_condition(goal: str) -> Callable[[Any], bool]:
    """Parse `jsonpath={.FIELD}[=VALUE]`: the field must exist, or have this value. Raises UsageError."""
    text = goal.removeprefix("jsonpath=")
    # The path ends with its closing brace, or without braces before the "=". `rest` is "=VALUE" or empty.
    end = text.find("}") + 1 if text.startswith("{") else text.find("=")
    path_text, rest = (text[:end], text[end:]) if end > 0 else (text, "")
    if rest and not rest.startswith("="):
        raise UsageError(f"--for={goal}: write jsonpath='{{.FIELD}}'=VALUE")
    path = JsonPathField.parse(path_text)

    def is_met(message: Any) -> bool:
        found = path.find(message)
        return found is not None and (not rest or found == rest[1:])

    return is_met


def _status_condition(goal: str) -> Callable[[Any], bool]:
    """Parse `condition=TYPE[=STATUS]`. Raises UsageError."""
    word, _, rest = goal.partition("=")
    name, _, status = rest.partition("=")
    if word != "condition" or not name:
        raise UsageError(
            f"--for={goal}: use condition=TYPE, condition=TYPE=STATUS, jsonpath='{{.FIELD}}'=VALUE, create "
            "or delete"
        )
    expected = (status or "True").lower()

    def is_met(message: Any) -> bool:
        object_status: Any = to_dict(message).get("status")
        conditions = object_status.get("conditions") if isinstance(object_status, dict) else None
        if not isinstance(conditions, list):
            return False
        for condition in conditions:
            if isinstance(condition, dict) and str(condition.get("type")).lower() == name.lower():
                # A condition for an older generation of the spec does not count.
                observed = condition.get("observedGeneration") or object_status.get("observedGeneration")
                is_old = isinstance(observed, int) and 0 < observed < message.metadata.generation
                return str(condition.get("status")).lower() == expected and not is_old
        return False

    return is_met


async def _wait_for_condition(
    client: Client, wanted: list[ObjectArgument], query: Query, is_met: Callable[[Any], bool], timeout: float
) -> None:
    found = await read_arguments(client, wanted, query)
    waiting = {(each.argument.kind, m.metadata.name): m for each in found for m in each.objects}
    if not waiting:
        raise CommandError("there are no such objects to wait for")

    async def wait(kind: Kind, message: ApiObject) -> None:
        metadata = message.metadata
        states = watch_object(client, kind, metadata.name, metadata.namespace)
        if await first(states, lambda current: current is None or is_met(current)) is None:
            raise NotFoundError(f"{object_name(message)} was deleted before it met the condition")
        del waiting[kind, metadata.name]
        click.echo(f"{object_name(message)} condition met")

    async with waiting_for(
        lambda: f"the condition on {', '.join(map(object_name, waiting.values()))}", timeout
    ):
        await gather_bounded(
            (wait(kind, message) for (kind, _), message in waiting.copy().items()), limit=MAX_WATCHES
        )


async def _wait_for_creation(
    client: Client, wanted: list[ObjectArgument], query: Query, timeout: float
) -> None:
    waiting = {str(argument): argument for argument in wanted}

    async def wait(name: str, argument: ObjectArgument) -> None:
        states = watch_object(client, argument.kind, argument.name, query.namespace)
        await first(states, lambda current: current is not None)
        del waiting[name]
        click.echo(f"{name} condition met")

    async with waiting_for(lambda: f"{', '.join(waiting)} to be created", timeout):
        await gather_bounded((wait(*each) for each in waiting.copy().items()), limit=MAX_WATCHES)


async def _wait_for_deletion(
    client: Client, wanted: list[ObjectArgument], query: Query, timeout: float
) -> None:
    found = [
        each for each in await read_arguments_or_errors(client, wanted, query) if isinstance(each, ReadResult)
    ]
    objects = [message for each in found for message in each.objects]
    await wait_until_deleted(client, objects, timeout=timeout)
    for name in dict.fromkeys([*map(object_name, objects), *(str(each) for each in wanted if each.name)]):
        click.echo(f"{name} condition met")


@dataclass(frozen=True)
class JsonPathField:
    """A path to a single value, such as `{.status.containerStatuses[0].ready}`."""

    path: Path

    @classmethod
    def parse(cls, text: str) -> JsonPathField:
        """Parse a path, with or without braces. Raises UsageError."""
        return cls(Path.parse(text))

    def find(self, message: ApiObject) -> str | None:
        """Return the value as text; None if there is no field, or not exactly one value."""
        found = self.path.find(to_dict(message))
        if len(found) != 1 or isinstance(found[0], dict | list):
            return None
        return as_text(found[0])
