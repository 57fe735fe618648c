"""The arguments that the commands of `howbectl stack` share."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s._pb.services_pb2 import Service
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


waiting_options = combined(
    click.option("-d", "--detach", is_flag=True, help="Return immediately instead of waiting for the pods."),
    timeout_option(300.0, "How long to wait. The default is 5m, and 0 means no limit."),
)


def named_stack(session: Session, name: str) -> Stack:
    """Return the stack in the namespace that -n names, or else in the namespace of the stack's name."""
    return Stack(name, session.explicit_namespace or plain_name(name))


async def existing_stack(session: Session, client: Client, name: str) -> Stack:
    """Return the stack as `named_stack` does. Without -n, a user who may not read the namespace of the
    stack's name gets the stack in their own namespace, where `stack ls` looks."""
    stack = named_stack(session, name)
    if not session.explicit_namespace:
        try:
            await read_members(client, stack, (Service,))
        except ForbiddenError:
            return Stack(name, session.namespace)
    return stack
