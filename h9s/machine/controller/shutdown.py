"""The machine controller's part in a shutdown: the machine hands over its roles before its pods stop.

The supervisor gives all components the notice at once. The apiserver transfers the leadership, and the
holders of Leases release them. The machine controller moves the virtual addresses, waits for the new leader,
and then tells the supervisor to go on. In this order, the leader that hears of the shutdown is the one that
stays, and no request waits at an address that is about to move.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import AsyncExitStack

from h9s.client import Client
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError
from h9s.machine.address_handover import addresses_given_up
from h9s.machine_parts.layout import Layout
from h9s.programs.shutdown_notice import until_machine_shuts_down
from h9s.virtual_ip.virtual_addresses import VirtualAddresses

logger = logging.getLogger(__name__)

#: How long to wait for another leader, and how often to look for one, in seconds.
_TRANSFER_SECONDS = 1.5
_LOOK_SECONDS = 0.05


async def hand_over_at_shutdown(
    client: Client,
    addresses: VirtualAddresses,
    layout: Layout,
    *,
    own_server: str,
    has_other_gateway: Callable[[], bool],
    on_done: Callable[[], None],
) -> None:
    """Wait until the machine shuts down, hand over, and call `on_done`. `own_server` is the address of this
    machine's apiserver, and "" on a worker."""
    await until_machine_shuts_down()
    async with AsyncExitStack() as moving:
        # The last server keeps its addresses to the end.
        if has_other_gateway():
            await moving.enter_async_context(addresses_given_up(addresses, layout, hurries=True))
        if own_server:
            await _wait_for_other_leader(client, own_server)
        on_done()


async def _wait_for_other_leader(client: Client, own_server: str) -> None:
    """Return when another server leads, when there is none that could, or when that takes too long."""
    try:
        async with time_limit(_TRANSFER_SECONDS):
            while True:
                status = await client.cluster_status(own_server)
                is_alone = sum(each.connected and each.voter for each in status.replicas) <= 1
                if is_alone or status.leader_id not in ("", status.replica_id):
                    return
                await asyncio.sleep(_LOOK_SECONDS)
    except TimeoutError:
        logger.warning("no other server has taken the leadership over")
    except H9sError as error:
        logger.warning("cannot tell whether another server leads: %s", error.message)
