"""`howbectl cluster add|promote|remove|transfer-leader`: changes the members of the control plane."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import click

from h9s._pb import cluster_pb2
from h9s.cli.options import command, pass_session, timeout_option
from h9s.cli.session import Session
from h9s.concurrency.time_limit import time_limit
from h9s.errors import CommandError, NotFoundError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How often to check whether a new replica has caught up, in seconds.
_POLL_INTERVAL = 0.2

_ID = click.argument("replica_id", metavar="ID")


@command("add")
@_ID
@click.option("--api-address", required=True, metavar="HOST:PORT", help="The address for clients.")
@click.option(
    "--peer-address", required=True, metavar="HOST:PORT", help="The address for the other replicas."
)
@click.option("--wait", is_flag=True, help="Wait until it has caught up and can be promoted.")
@timeout_option(300.0, "How long to wait; default 5m.")
@pass_session
def add_command(
    session: Session, replica_id: str, api_address: str, peer_address: str, wait: bool, timeout: float
) -> None:
    """Add a replica as a learner, which copies the data but does not vote yet.

    Prepare it with `howbe-apiserver init --join` and start it, before or after this command. Adding the same
    replica again has no effect.
    """

    async def work(client: Client) -> bool:
        replicas = await client.members.add(replica_id, api_address=api_address, peer_address=peer_address)
        if wait:
            await _wait_until_caught_up(client, replica_id, timeout=timeout)
        return any(replica.voter for replica in replicas if replica.id == replica_id)

    votes = session.run(work)
    click.echo(f"replica/{replica_id} added{' and has caught up' if wait else ''}")
    if votes:
        click.echo("it is already a voter", err=True)
    else:
        click.echo(f"it is a learner; `howbectl cluster promote {replica_id}` makes it a voter", err=True)


@command("promote")
@_ID
@pass_session
def promote_command(session: Session, replica_id: str) -> None:
    """Promote a learner that has caught up to a voter."""
    replicas = session.run(lambda client: client.members.promote(replica_id))
    voters = [replica.id for replica in replicas if replica.voter]
    click.echo(f"replica/{replica_id} promoted")
    if len(voters) % 2 == 0:
        click.echo(f"{len(voters)} voters tolerate no more failures than {len(voters) - 1}", err=True)


@command("remove")
@_ID
@pass_session
def remove_command(session: Session, replica_id: str) -> None:
    """Remove a replica permanently. It stops, and must be prepared and added again before it can rejoin.

    The removal is refused if the remaining reachable voters would not be a majority. If the replica is the
    leader, it transfers its leadership first.
    """

    async def work(client: Client) -> None:
        status = await _leader_status(client)
        known = [replica.id for replica in status.replicas]
        if status.role == "leader" and replica_id not in known:
            raise NotFoundError(
                f"there is no replica {replica_id} in this cluster; the replicas are {', '.join(known)}"
            )
        await client.members.remove(replica_id)

    session.run(work)
    click.echo(f"replica/{replica_id} removed")


@command("transfer-leader")
@click.argument("replica_id", metavar="[ID]", default="")
@pass_session
def transfer_leader_command(session: Session, replica_id: str) -> None:
    """Transfer the leadership to this replica, or to any replica that is up to date."""

    async def work(client: Client) -> str:
        await client.members.transfer_leadership(replica_id)
        if replica_id:
            return replica_id
        status = await _leader_status(client)
        return status.replica_id if status.role == "leader" else ""

    leader = session.run(work)
    click.echo(f"replica/{leader} leads" if leader else "another replica leads")


async def _wait_until_caught_up(client: Client, replica_id: str, *, timeout: float) -> None:
    try:
        async with time_limit(timeout):
            while not _has_caught_up(await _leader_status(client), replica_id):  # noqa: ASYNC110
                await asyncio.sleep(_POLL_INTERVAL)
    except TimeoutError:
        raise CommandError(
            f"replica {replica_id} was added, but has not caught up within {timeout:g} s; is it running?"
        ) from None


async def _leader_status(client: Client) -> cluster_pb2.ClusterStatusResponse:
    """Return the status of the leader, or of the replica that was asked first if that one knows no leader.
    Raises H9sError."""
    status = await client.cluster_status()
    addresses = [replica.api_address for replica in status.replicas if replica.id == status.leader_id]
    if status.role == "leader" or not addresses:
        return status
    return await client.cluster_status(addresses[0])


def _has_caught_up(status: cluster_pb2.ClusterStatusResponse, replica_id: str) -> bool:
    return any(replica.caught_up for replica in status.replicas if replica.id == replica_id)
