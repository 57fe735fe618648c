"""The proxy modes: `--mode`, and the choice of `auto`."""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import os
import random
from contextlib import suppress

from h9s.clock import Clock
from h9s.errors import UsageError
from h9s.network.links import LinkError
from h9s.network.nftables import NftablesError
from h9s.proxy.backend import Backend, Warn
from h9s.proxy.nftables.backend import NftablesBackend, clean_up
from h9s.proxy.service_rules import Machine
from h9s.proxy.userspace.backend import UserspaceBackend

logger = logging.getLogger(__name__)

MODES = ("auto", "nftables", "userspace")
_LOOPBACK = ipaddress.IPv4Network("127.0.0.0/8")


async def open_backend(
    mode: str, machine: Machine, *, table: str, clock: Clock, rng: random.Random, warn: Warn
) -> Backend:
    """Return the backend for `--mode`. Raises UsageError if the requested mode does not work.

    `auto` chooses userspace if Services have loopback addresses, because then pods are processes of this
    machine. Otherwise it chooses nftables if that works.
    """
    if mode == "auto" and machine.service_range and _is_loopback(machine.service_range):
        mode = "userspace"
    if mode != "userspace":
        try:
            return NftablesBackend(table, warn)
        except (NftablesError, OSError) as error:
            reason = error.message if isinstance(error, NftablesError) else str(error)
            if mode == "nftables":
                raise UsageError(f"--mode nftables does not work on this machine: {reason}") from error
            logger.warning("nftables does not work on this machine (%s)", reason)
    else:
        # pyroute2 cannot work in a thread whose event loop runs.
        await asyncio.to_thread(_remove_table, table)
    return UserspaceBackend(clock=clock, rng=rng, warn=warn)


def _remove_table(table: str) -> None:
    """Remove the rules of an earlier run in nftables mode: they would go on forwarding."""
    if os.geteuid() == 0:
        with suppress(NftablesError, LinkError, OSError):
            clean_up(table)


def _is_loopback(service_range: str) -> bool:
    return ipaddress.IPv4Network(service_range).subnet_of(_LOOPBACK)
