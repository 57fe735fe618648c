"""`howbectl worker`."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING

import click

from h9s._pb import core_pb2
from h9s.cli.options import DURATION, group, pass_session
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.client.connection.reachability import first_reachable
from h9s.presentation.columns.nodes import worker_rows

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How long a replica may take to accept a connection, in seconds. After that, the join command gets the
#: address of another replica.
_REPLICA_TIMEOUT = 0.5
_ONE_HOUR = 3600.0


@group("worker", invoke_without_command=True)
@pass_session
def worker_command(session: Session) -> None:
    """List the workers. `worker join` prints the command that adds another machine.

    CPU and MEMORY show how much of each worker's capacity its pods request.
    """
    if click.get_current_context().invoked_subcommand is not None:
        return

    async def work(client: Client) -> list[list[str]]:
        nodes, pods = await asyncio.gather(client.list(core_pb2.Node), client.list(core_pb2.Pod))
        return worker_rows(nodes.items, pods.items, session.now)

    rows = session.run(work)
    if len(rows) > 1:
        click.echo(align(rows), nl=False)
    else:
        click.echo("There are no workers yet.", err=True)
    click.echo(
        "\nTo add a machine, run `howbectl worker join` here, then run the command that it prints on that "
        "machine.",
        err=True,
    )


@dataclass(frozen=True)
class _JoinCommand:
    """The token and the address with which a new machine joins."""

    token: str
    address: str

    @property
    def command(self) -> str:
        """The command to run on the new machine."""
        # The token is piped in, because all users of a machine can see the arguments of its processes. `echo`
        # is built into the shell, so it starts no process.
        return f"echo {self.token} | howbelet --join {self.address} --token-file -"


async def _create_join_command(client: Client, ttl: float) -> _JoinCommand:
    created = await client.create_join_token(round(ttl))
    address = await first_reachable(created.join_addresses, timeout=_REPLICA_TIMEOUT)
    return _JoinCommand(created.token, address)


_ttl_option = click.option(
    "--ttl",
    type=DURATION,
    default=_ONE_HOUR,
    metavar="DURATION",
    help="How long the token is valid; default 1h.",
)


@worker_command.command("join")
@_ttl_option
@pass_session
def _join(session: Session, ttl: float) -> None:
    """Print the command that adds a machine, with a new token.

    Keep the token secret. It pins the cluster's CA, so the machine trusts only this cluster.
    """
    invitation = session.run(lambda client: _create_join_command(client, ttl))
    click.echo(invitation.command)
    if invitation.address.startswith(("127.", "localhost:", "[::1]")):
        where = f"{invitation.address} can be reached only from this machine"
        click.echo(
            f"warning: {where}: to add other machines, set another joinAddress for the apiservers", err=True
        )
    click.echo("Also run howbe-proxy there, so that services can be reached.", err=True)


@worker_command.command("token")
@_ttl_option
@pass_session
def _token(session: Session, ttl: float) -> None:
    """Print only a new token."""
    click.echo(session.run(lambda client: _create_join_command(client, ttl)).token)
