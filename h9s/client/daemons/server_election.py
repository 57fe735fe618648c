"""The election of the one server that does a job, such as backups."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from h9s._pb.core_pb2 import Node
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.client.client import Client
from h9s.client.election import LeaderElection, LeaseTimings
from h9s.client.informer import Informer


async def lead_among_servers(
    client: Client, lead: Callable[[], Awaitable[object]], *, lease: str, server: str, timings: LeaseTimings
) -> None:
    """Run `lead()` while this server holds the Lease, as `LeaderElection.run` does. A server whose node is
    lost is replaced."""
    nodes = Informer(client, Node, label_selector=SERVER_LABEL)
    # The identity of a server is the name of its node.
    election = LeaderElection(
        client, lease, server, timings=timings, nodes=nodes, node_of=str, acts_outside=True
    )
    async with asyncio.TaskGroup() as group:
        watching = group.create_task(nodes.run(), name="nodes of servers")
        await election.run(lead)
        watching.cancel()
