"""Decides whether a new server founds the cluster or joins it, if its own address is in its `--join` list.

All servers may have the same list. Then the first one in the list founds the cluster, unless there is one
already.

Whether there is one cannot be known for certain: if the first server has lost its disk and reaches no other
one, it founds a new cluster. A server whose own address is not in its list never does.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Collection, Sequence
from enum import Enum

from h9s.client.joining import fetch_certificate
from h9s.clock import Clock
from h9s.errors import TimeoutExpiredError, UnavailableError
from h9s.machine.checks.connections import is_listening
from h9s.machine_parts.settings import MachineSettings
from h9s.network.local_address import is_local

logger = logging.getLogger(__name__)

#: The timeout of one connection.
_TIMEOUT_SECONDS = 2.0
#: The pause between two rounds of connections.
_INTERVAL_SECONDS = 0.5
#: How long this server keeps asking the others before it founds a cluster. The short time applies if all of
#: them refuse the connection: they are up, and have no cluster. The long time applies if one is silent: it
#: may have a cluster and still be starting.
_REFUSED_SECONDS = 2.0
_SILENT_SECONDS = 10.0


class Answer(Enum):
    """What another server's join address does."""

    CLUSTER = "cluster"
    REFUSED = "refused"
    SILENT = "silent"


class Decision(Enum):
    """What a new server does."""

    FOUND = "found"
    JOIN = "join"
    ASK_AGAIN = "ask again"


def decide(*, is_first: bool, answers: Collection[Answer], seconds: float) -> Decision:
    """Decide whether this server joins, founds the cluster, or asks again. `answers` are those of the other
    servers, which have been asked for `seconds`."""
    if Answer.CLUSTER in answers or not is_first:
        return Decision.JOIN
    longest = _SILENT_SECONDS if Answer.SILENT in answers else _REFUSED_SECONDS
    # Without answers, the list has no other server, so there is nobody to wait for.
    return Decision.ASK_AGAIN if answers and seconds < longest else Decision.FOUND


async def other_servers(settings: MachineSettings) -> tuple[str, ...]:
    """Return the addresses of `settings.join` that are not this machine's own."""
    own = [await _is_own(address, settings) for address in settings.join]
    return tuple(address for address, is_own in zip(settings.join, own, strict=True) if not is_own)


async def founds_cluster(settings: MachineSettings, others: Sequence[str], *, clock: Clock) -> bool:
    """Return whether this server founds the cluster instead of joining one of the others."""
    # This server's own address is not in its list.
    if len(others) == len(settings.join):
        return False
    started = clock.monotonic()
    while True:
        answers = await asyncio.gather(*(_ask(address) for address in others))
        decision = decide(
            is_first=settings.join[0] not in others, answers=answers, seconds=clock.monotonic() - started
        )
        if decision is Decision.FOUND:
            logger.info("this server creates the cluster, because no other server has one")
        if decision is not Decision.ASK_AGAIN:
            return decision is Decision.FOUND
        await asyncio.sleep(_INTERVAL_SECONDS)


async def _ask(address: str) -> Answer:
    try:
        await fetch_certificate(address, timeout=_TIMEOUT_SECONDS)
    except TimeoutExpiredError:
        # A server that is only slow must not get a second cluster beside it.
        return Answer.CLUSTER if await is_listening(address, timeout=_TIMEOUT_SECONDS) else Answer.SILENT
    except UnavailableError as error:
        return Answer.REFUSED if isinstance(error.__cause__, ConnectionError) else Answer.SILENT
    return Answer.CLUSTER


async def _is_own(address: str, settings: MachineSettings) -> bool:
    """Return whether the address leads to this machine's own join port."""
    host, _, port = address.rpartition(":")
    if int(port) != settings.ports.join:
        return False
    try:
        found = await asyncio.get_running_loop().getaddrinfo(
            host.strip("[]"), int(port), type=socket.SOCK_STREAM
        )
    except OSError:
        # A name that does not resolve is not this machine's, since a machine can always resolve its own.
        return False
    # The virtual address moves between machines, so it does not identify this one.
    hosts = {str(address_info[0]) for *_, address_info in found} - {settings.vip}
    if settings.external_address in hosts:
        return True
    # In a thread, because it may ask the kernel with an event loop of its own.
    return any([await asyncio.to_thread(is_local, host) for host in hosts])
