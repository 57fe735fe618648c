"""The arguments that the commands of `howbectl stack` share."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

import click

from h9s._pb.core_pb2 import Pod
from h9s._pb.services_pb2 import Service
from h9s.api.kinds import ApiObject
from h9s.cli.completion import complete_stacks, names_with_prefix, quick_session
from h9s.cli.errors import print_warning
from h9s.cli.options import timeout_option
from h9s.cli.session import Session
from h9s.errors import ForbiddenError
from h9s.programs.command_line import combined
from h9s.stacks.members import (
    Stack,
    plain_name,
    read_members,
)

if TYPE_CHECKING:
    from h9s.client.client import Client

T = TypeVar("T")

waiting_options = combined(
    click.option("-d", "--detach", is_flag=True, help="Return immediately instead of waiting for the pods."),
    timeout_option(300.0, "How long to wait. The default is 5m, and 0 means no limit."),
)


def named_stack(session: Session, name: str) -> Stack:
    """Return the stack in the namespace that -n names, or else in the namespace of the stack's name."""
    return Stack(name, session.explicit_namespace or plain_name(name))


async def existing_stack(
    session: Session, client: Client, name: str, *, needs: type[ApiObject] = Service
) -> Stack:
    """Return the stack as `named_stack` does. Without -n, a user who may not list the kind `needs` in the
    namespace of the stack's name gets the stack in their own namespace, where `stack ls` looks."""
    stack = named_stack(session, name)
    if not session.explicit_namespace:
        try:
            await read_members(client, stack, (needs,))
        except ForbiddenError:
            return Stack(name, session.namespace)
    return stack


async def in_listed_namespaces(session: Session, read: Callable[[str], Awaitable[T]]) -> T:
    """Return what `read` finds in the namespace of -n, or else in all namespaces, which it gets as "". A
    user who may not list all namespaces gets their own, with a warning."""
    try:
        return await read(session.explicit_namespace or "")
    except ForbiddenError:
        if session.explicit_namespace:
            raise
    found = await read(session.namespace)
    print_warning(f"you may not list all namespaces: these are the stacks in {session.namespace}")
    return found


def complete_services(ctx: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of a service, in a command that has `stack_argument`."""
    from h9s.cli.stacks.containers import read_services

    session = quick_session(ctx)

    async def work(client: Client) -> list[str]:
        stack = await existing_stack(session, client, ctx.params.get("name") or "", needs=Pod)
        services, _ = await read_services(client, stack)
        return [each.name for each in services]

    return names_with_prefix(session, work, incomplete)


stack_argument = click.argument("name", metavar="STACK", shell_complete=complete_stacks)
services_argument = click.argument(
    "services", nargs=-1, metavar="[SERVICE...]", shell_complete=complete_services
)
index_option = click.option(
    "--index",
    type=click.IntRange(min=1),
    metavar="NUMBER",
    help="Choose one replica of the service, by the number that it has in `howbectl stack logs`.",
)
