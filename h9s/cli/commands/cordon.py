"""`howbectl cordon`, and what `uncordon` shares with it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject
from h9s.cli.completion import complete_nodes
from h9s.cli.options import HowbectlCommand, command, pass_session
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.concurrency.bounded import gather_bounded

if TYPE_CHECKING:
    from h9s.client.client import Client


def unschedulable_command(name: str, *, unschedulable: bool, done: str, help: str) -> HowbectlCommand:  # noqa: A002
    """Make a command that sets `spec.unschedulable` of nodes."""

    @command(name, help=help)
    @click.argument("nodes", nargs=-1, required=True, shell_complete=complete_nodes)
    @pass_session
    def run(session: Session, nodes: tuple[str, ...]) -> None:
        names = [node.removeprefix("node/") for node in nodes]

        def change(node: core_pb2.Node) -> None:
            node.spec.unschedulable = unschedulable

        async def work(client: Client) -> list[tuple[ApiObject, str]]:
            found = await gather_bounded(get_object(client, core_pb2.Node, node, "") for node in names)
            return await update_objects(
                client, found, change, session=session, done=done, unchanged=f"already {done}"
            )

        print_reports(session.run(work))

    return run


cordon_command = unschedulable_command(
    "cordon",
    unschedulable=True,
    done="cordoned",
    help="Mark nodes as unschedulable. Their existing pods keep running.",
)
