"""Asks the leader whether the cluster keeps its majority while a server restarts."""

from __future__ import annotations

import asyncio

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s.client.client import Client
from h9s.machine.server_calls import find_leader
from h9s.machine.upgrade.readiness import restart_problem

#: A healthy server also lags for a moment, after a burst of writes or when the leader has just changed.
_PATIENCE_SECONDS = 5.0
_LOOK_SECONDS = 0.25


async def check_majority(client: Client, replica_id: str) -> tuple[ClusterStatusResponse | None, str]:
    """Return the leader's status, or None if there is no leader, and why the replica must not restart, or "".
    A problem counts only if it lasts for a few seconds."""
    deadline = client.clock.monotonic() + _PATIENCE_SECONDS
    while True:
        leader = await find_leader(client, client.config.servers)
        problem = "" if leader is None else restart_problem(leader, replica_id)
        if not problem or client.clock.monotonic() >= deadline:
            return leader, problem
        await asyncio.sleep(_LOOK_SECONDS)
