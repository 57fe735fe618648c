"""Asks the kernel from which of its addresses this machine reaches another."""

from __future__ import annotations

import socket


def source_towards(host: str, port: int) -> str:
    """Return the address from which this machine would send to the host, without sending anything.

    Raises OSError if there is no route.
    """
    family, kind, _, _, destination = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
    with socket.socket(family, kind) as probe:
        probe.connect(destination)
        return str(probe.getsockname()[0])
