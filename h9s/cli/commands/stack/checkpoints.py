"""`howbectl stack checkpoints`: the data that a stack had before each of its updates."""

from __future__ import annotations

from typing import TYPE_CHECKING

from h9s.cli.commands.stack.arguments import existing_stack, stack_argument
from h9s.cli.options import command, pass_session
from h9s.cli.session import Session

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("checkpoints")
@stack_argument
@pass_session
def checkpoints_command(session: Session, name: str) -> None:
    """List the checkpoints of a stack, and the volumes that rollbacks with data have replaced.

    A checkpoint has the stack's volumes as they were just before an update gave a service another image.
    `howbectl stack rollback --with-data` restores one, and `howbectl volume rm NAME` deletes one.
    """
    from h9s.cli.stacks.checkpoints import print_checkpoints

    async def work(client: Client) -> None:
        await print_checkpoints(client, await existing_stack(session, client, name), session.now)

    session.run(work)
