"""Keeps a node Ready while its components restart at a new address.

The leader finds nothing at the old address, and would otherwise hand the node's volumes and pods to other
machines within five seconds.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from dataclasses import replace

from h9s._pb import core_pb2
from h9s.api.machines.machine_names import OWN
from h9s.client.client import Client
from h9s.client.cluster.control_plane import load_members
from h9s.client.daemons.configuration import load_checked
from h9s.clock import SystemClock, system_random
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError
from h9s.machine_parts.forking import fork
from h9s.machine_parts.layout import HOWBELET, Layout

logger = logging.getLogger(__name__)

#: How long heartbeats are sent. The node's pods cannot be reached meanwhile, so it gets no more time than a
#: machine that is merely busy.
_LONGEST_SECONDS = 20.0
_INTERVAL_SECONDS = 0.5
_FAILURE = "no heartbeats are sent until the howbelet runs again"


def start_interim_heartbeats(node_name: str, former: str, layout: Layout) -> None:
    """Run `beat_until_moved` in a process that ends by itself. `former` is the address that is gone."""

    async def beat() -> None:
        config = load_checked(layout.client_config(HOWBELET))
        known = load_members(config) or config.servers
        if others := tuple(each for each in known if not each.startswith(f"{former}:")):
            # Without a path, the client neither reads nor writes the file that lists the members.
            config = replace(config, servers=others, path=None)
            async with Client(config, clock=SystemClock(), rng=system_random(), name="h9s") as client:
                await beat_until_moved(client, node_name, former)

    def detach() -> None:
        # Close the inherited files, so that this process does not keep the supervisor's lock. It also stops
        # sending the machine's name and address with its calls, or it would be refused as a clone once the
        # Node has its new address.
        os.closerange(3, os.sysconf("SC_OPEN_MAX"))
        OWN.claimant = None
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        # After a second fork, the process is not the supervisor's child, so nobody has to wait for it.
        fork(lambda: asyncio.run(beat()), failure=_FAILURE)

    try:
        os.waitpid(fork(detach, failure=_FAILURE), 0)
    except OSError as error:
        logger.warning("%s: %s", _FAILURE, error)


async def beat_until_moved(client: Client, node_name: str, former: str) -> None:
    """Send a node's heartbeats until it no longer has its former address, or for 20 s at most."""
    try:
        async with time_limit(_LONGEST_SECONDS):
            while True:
                await client.heartbeat(node_name, timeout=_LONGEST_SECONDS)
                node = await client.get(core_pb2.Node, node_name)
                if all(each.address != former for each in node.status.addresses):
                    return
                await asyncio.sleep(_INTERVAL_SECONDS)
    except (H9sError, TimeoutError) as error:
        logger.warning("the cluster does not have this node's new address yet: %r", error)
