"""Checks whether a server accepts connections."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Sequence
from typing import Any, TypeVar

from h9s.concurrency.time_limit import time_limit
from h9s.errors import UnavailableError

T = TypeVar("T")

#: If work takes longer than this many seconds, `fail_early_if_unreachable` checks whether any server accepts
#: connections. If all servers refuse in every check, the cluster is taken to be stopped. An election does not
#: look like that, because the remaining servers accept connections.
_CHECK_INTERVAL = 1.0
_CHECKS = 2


async def fail_early_if_unreachable(work: Coroutine[Any, Any, T], servers: Sequence[str]) -> T:
    """Run `work`, but raise UnavailableError early if no server accepts connections."""
    task = asyncio.create_task(work)
    try:
        for _ in range(_CHECKS):
            await asyncio.wait([task], timeout=_CHECK_INTERVAL)
            if task.done() or await any_may_be_reachable(servers, timeout=_CHECK_INTERVAL):
                return await task
        raise UnavailableError("connection refused; is it running?")
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def any_may_be_reachable(servers: Sequence[str], *, timeout: float) -> bool:
    """Return False if every server refuses connections. A server that does not answer in `timeout` seconds
    may be reachable."""
    answers = await asyncio.gather(*(_accepts_connections(server, timeout) for server in servers))
    return any(answer is not False for answer in answers)


async def first_reachable(servers: Sequence[str], *, timeout: float) -> str:
    """Return the first server that accepts a connection, or the first of all if none does."""
    answers = await asyncio.gather(*(_accepts_connections(server, timeout) for server in servers))
    return next((server for server, answer in zip(servers, answers, strict=True) if answer), servers[0])


async def _accepts_connections(server: str, timeout: float) -> bool | None:
    """Return whether the server accepts connections, or None if that is unknown."""
    host, _, port = server.rpartition(":")
    try:
        async with time_limit(timeout):
            _, writer = await asyncio.open_connection(host.strip("[]"), int(port))
    except ConnectionRefusedError:
        return False
    except (OSError, ValueError, TimeoutError):
        return None
    writer.close()
    return True
