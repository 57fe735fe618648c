"""Opens TCP connections to a pod, from inside its network namespace where the howbelet may enter it."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Sequence
from pathlib import Path

from h9s.concurrency.time_limit import time_limit
from h9s.network.namespaces import run_inside

#: How long a connection attempt may take.
_CONNECT_SECONDS = 10.0
_LOOPBACK = ("127.0.0.1", "::1")


async def connect_inside(namespace: Path, address: str, port: int) -> socket.socket:
    """Connect as a program of the pod would: to its loopback address, or else to its `address` ("" if it has
    none).

    Raises OSError as connect(2) does; PermissionError or FileNotFoundError if the namespace cannot be
    entered.
    """
    ipv4, ipv6 = _LOOPBACK
    hosts = [ipv4, address, ipv6] if address else [ipv4, ipv6]
    sockets = await asyncio.to_thread(run_inside, namespace, lambda: _sockets(hosts))
    return await _first_connected(sockets, port)


async def connect(address: str, port: int) -> socket.socket:
    """Connect from this process's own network. Raises OSError as connect(2) does."""
    return await _first_connected(_sockets([address]), port)


def _sockets(hosts: Sequence[str]) -> list[tuple[str, socket.socket]]:
    """Return one socket for each host. On a machine without IPv6, "::1" is left out."""
    made = []
    for host in hosts:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            made.append((host, socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)))
        except OSError:
            if host != "::1":
                raise
    return made


async def _first_connected(sockets: Sequence[tuple[str, socket.socket]], port: int) -> socket.socket:
    """Return the first socket that connects, and close the others. If none connects, raise the first
    error."""
    with contextlib.ExitStack() as stack:
        for _, each in sockets:
            stack.callback(each.close)
        refusal: OSError | None = None
        for host, each in sockets:
            try:
                async with time_limit(_CONNECT_SECONDS):
                    await asyncio.get_running_loop().sock_connect(each, (host, port))
            except OSError as error:
                refusal = refusal or error
            else:
                return each.dup()
        assert refusal is not None, "there is an address at least"
        raise refusal
