"""Shell completion: kinds, and the names of objects in the cluster.

If the cluster does not answer quickly, the shell offers no names.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from h9s.cli.session import Session
from h9s.errors import ForbiddenError, H9sError

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from h9s.api.kinds import Kind
    from h9s.client.client import Client

_TIMEOUT_SECONDS = 1.0


def complete_objects(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Complete `KIND NAME`, `KIND/NAME` and `KIND,KIND`."""
    from h9s.api.kinds import KINDS
    from h9s.cli.resources.stack_kind import means_stacks

    known = quick_session(ctx).kinds
    given: list[str] = list(ctx.params.get(param.name or "") or ())

    def names_of(kind_name: str, prefix: str) -> list[str]:
        if means_stacks(kind_name, known):
            return complete_stacks(ctx, param, prefix)
        return _object_names(ctx, known.find_without_schema(kind_name), prefix)

    try:
        if "/" in incomplete:
            kind_name, _, prefix = incomplete.partition("/")
            return [f"{kind_name}/{name}" for name in names_of(kind_name, prefix)]
        if given and "/" not in given[0]:
            return names_of(given[0], incomplete)
    except H9sError:
        return []
    before, comma, last = incomplete.rpartition(",")
    plurals = [kind.plural for kind in KINDS if not kind.internal]
    if ctx.command.name == "get" and not comma:
        plurals.append("stacks")
    with suppress(H9sError, OSError):
        plurals += [kind.resource for kind in known.custom_kinds()]
    return [before + comma + plural for plural in plurals if plural.startswith(last.lower())]


def complete_pods(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of a pod, or KIND/NAME."""
    if "/" in incomplete:
        return complete_objects(ctx, param, incomplete)
    return _names_of_kind(ctx, "pod", incomplete)


def complete_stacks(ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of a stack. Without -n, all namespaces count, or else the user's own."""
    from h9s.stacks.listing import list_stacks

    session = quick_session(ctx)

    async def work(client: Client) -> list[str]:
        try:
            stacks = await list_stacks(client, session.explicit_namespace or "")
        except ForbiddenError:
            stacks = await list_stacks(client, session.namespace)
        return sorted({each.name for each in stacks})

    return names_with_prefix(session, work, incomplete)


def complete_nodes(ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of a node."""
    return _names_of_kind(ctx, "node", incomplete)


def complete_users(ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of a user."""
    return _names_of_kind(ctx, "user", incomplete)


def complete_namespaces(ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the value of -n."""
    return _names_of_kind(ctx, "namespace", incomplete)


def complete_contexts(ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of a context."""
    from h9s.cli.contexts import list_contexts
    from h9s.config import ClientConfig

    session = ctx.find_object(Session)
    assert session is not None
    try:
        names = list_contexts(ClientConfig.load(session.find_config()))
    except H9sError:
        return []
    return [name for name in names if name.startswith(incomplete)]


def complete_files(_ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Let the shell complete file names."""
    from click.shell_completion import CompletionItem

    return [CompletionItem(incomplete, type="file")]


def complete_containers(ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the value of -c, once a pod is named."""
    from h9s.cli.resources.object_arguments import parse_pod_argument
    from h9s.cli.resources.pods import find_pods

    # While -c has no value, click does not parse the arguments before it.
    argument = next(iter(ctx.args), "")
    session = quick_session(ctx)

    async def work(client: Client) -> list[str]:
        pods = await find_pods(client, parse_pod_argument(argument), session.namespace)
        if not pods:
            return []
        return [each.name for each in (*pods[0].spec.containers, *pods[0].spec.init_containers)]

    return names_with_prefix(session, work, incomplete) if argument else []


def _names_of_kind(ctx: click.Context, kind: str, prefix: str) -> list[str]:
    from h9s.api.kinds import find_kind

    return _object_names(ctx, find_kind(kind), prefix)


def _object_names(ctx: click.Context, kind: Kind, prefix: str) -> list[str]:
    session = quick_session(ctx)

    async def work(client: Client) -> list[str]:
        listing = await client.list(kind, session.namespace, stale_ok=True, metadata_only=True)
        return [message.metadata.name for message in listing.items]

    return names_with_prefix(session, work, prefix)


def quick_session(ctx: click.Context) -> Session:
    """Return the session, with a timeout that is short enough for a person who has pressed Tab."""
    session = ctx.find_object(Session)
    assert session is not None
    session.request_timeout = _TIMEOUT_SECONDS
    return session


def names_with_prefix(
    session: Session, work: Callable[[Client], Coroutine[Any, Any, list[str]]], prefix: str
) -> list[str]:
    """Return the names from `work` that begin with `prefix`. Errors give no names, because a message would
    disturb the command line."""
    try:
        return [name for name in session.run(work) if name.startswith(prefix)]
    except (H9sError, OSError):
        return []


def completion_script(command: click.Command, shell: str) -> str:
    """Return the script that makes a shell complete howbectl's command lines."""
    from click.shell_completion import get_completion_class

    completion = get_completion_class(shell)
    assert completion is not None
    return completion(command, {}, "howbectl", "_HOWBECTL_COMPLETE").source()
