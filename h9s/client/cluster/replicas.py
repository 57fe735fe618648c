"""Asks all replicas of the apiserver for their status."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s.errors import ForbiddenError, H9sError

if TYPE_CHECKING:
    from h9s.client.client import Client

logger = logging.getLogger(__name__)


async def ask_replicas(
    client: Client, *, recent_seconds: int, timeout: float, grace: float
) -> dict[str, ClusterStatusResponse]:
    """Ask all replicas at once, and return the answers by address.

    After the first answer, the others have `grace` seconds. Raises ForbiddenError.
    """
    answers: dict[str, ClusterStatusResponse] = {}
    refusals: list[ForbiddenError] = []
    tasks: dict[str, asyncio.Task[None]] = {}

    async def ask(server: str) -> None:
        try:
            answers[server] = await client.cluster_status(
                server, timeout=timeout, recent_seconds=recent_seconds
            )
        except ForbiddenError as error:
            refusals.append(error)
        except H9sError as error:
            logger.debug("%s does not answer: %s", server, error.message)

    deadline = client.clock.monotonic() + timeout
    async with asyncio.TaskGroup() as group:
        while True:
            # A member may have been added since the client last learned of them. One without an address
            # cannot be asked, and nobody is asked twice.
            named = {member.api_address for answer in answers.values() for member in answer.replicas}
            for server in sorted(named.union(client.servers) - {"", *tasks}):
                tasks[server] = group.create_task(ask(server))
            now = client.clock.monotonic()
            pending = [task for task in tasks.values() if not task.done()]
            if answers:
                deadline = min(deadline, now + grace)
            if not pending or now >= deadline:
                break
            await asyncio.wait(pending, timeout=deadline - now, return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
    if refusals and not answers:
        raise refusals[0]
    return answers
