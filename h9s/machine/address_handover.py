"""Moves this machine's virtual addresses to other machines, before it reboots or shuts down.

No connection survives the move of its address, so as few as possible should be open then. New ones are held
back by dropping their first packet, which their clients repeat to the new holder. Open ones get time to end.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress

from h9s.concurrency.time_limit import time_limit
from h9s.machine.maintenance import cut
from h9s.machine_parts.layout import INGRESS, Layout
from h9s.network.nftables import Nftables, NftablesError
from h9s.programs.processes import record_of
from h9s.virtual_ip.virtual_addresses import VirtualAddresses

logger = logging.getLogger(__name__)

#: How long open requests get to finish before a virtual address moves.
_FINISH_SECONDS = 2
#: How long the move may take.
_MOVE_SECONDS = 2
#: How long TCP handshakes that have begun get to complete, before HAProxy is told to stop.
_ACCEPT_SECONDS = 0.4
#: How often to look whether HAProxy has finished.
_LOOK_SECONDS = 0.05


@asynccontextmanager
async def addresses_given_up(
    addresses: VirtualAddresses, layout: Layout, *, hurries: bool
) -> AsyncIterator[None]:
    """Give up all addresses, and take none again. The block begins then, and it ends no sooner than other
    machines have had the time to take them.

    If the machine `hurries`, it waits only for the requests that its Ingress serves.
    """
    held = addresses.held
    is_holding_back = bool(held) and await _hold_back_connections(held)
    try:
        if is_holding_back:
            with suppress(TimeoutError):
                async with time_limit(_FINISH_SECONDS):
                    await _finish_ingress_requests(layout)
                    await asyncio.sleep(0 if hurries else _FINISH_SECONDS)
        addresses.stand_aside(aside=True)
        yield
        await asyncio.sleep(_MOVE_SECONDS if held else 0)
    finally:
        if is_holding_back:
            await _remove_rules()


async def _hold_back_connections(addresses: frozenset[str]) -> bool:
    """Hold back new connections to these addresses, and return whether that has worked."""
    try:
        await run_nft(cut.no_new_connections(_FINISH_SECONDS + _MOVE_SECONDS, addresses=addresses))
    except NftablesError as error:
        logger.warning("requests may fail while the virtual addresses move: %s", error.message)
        return False
    return True


async def _remove_rules() -> None:
    """The rules have ended by themselves, but an uninstallation must not leave their table."""
    try:
        await run_nft(cut.removal("inet"))
    except NftablesError as error:
        logger.warning("the table %s of nftables stays until the reboot: %s", cut.TABLE, error.message)


async def _finish_ingress_requests(layout: Layout) -> None:
    """Have HAProxy close each connection after its next response, and wait until it has none left.
    howbe-ingress then starts it again."""
    # Imported here, since it would register the Ingress' metrics in this process.
    from h9s.ingress.haproxy import running_haproxies

    await asyncio.sleep(_ACCEPT_SECONDS)
    processes = list(running_haproxies(layout.data(INGRESS)))
    for process in processes:
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGUSR1)
    while any(record_of(process) is not None for process in processes):  # noqa: ASYNC110  they are not ours to wait for
        await asyncio.sleep(_LOOK_SECONDS)


async def run_nft(commands: str) -> str:
    """Run commands of nftables in a thread, and return their output. Raises NftablesError."""

    def run() -> str:
        with closing(Nftables()) as nftables:
            return nftables.run(commands)

    return await asyncio.to_thread(run)
