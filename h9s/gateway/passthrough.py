"""TLS passthrough for gRPC clients.

Port 443 of the Service `kubernetes` led to the apiservers before there were gateways. Clients that still use
it ask for the apiservers' name in their TLS handshake, and the gateway forwards their bytes unread.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Sequence
from contextlib import closing

from h9s.concurrency.time_limit import time_limit
from h9s.server_names import APISERVER_NAME

logger = logging.getLogger(__name__)

#: The entry of the extension server_name (RFC 6066): type, length, name.
_SERVER_NAME = b"\0" + len(APISERVER_NAME).to_bytes(2, "big") + APISERVER_NAME.encode()
_CONNECT_SECONDS = 0.5
_READ_BYTES = 64 * 1024


def is_for_apiserver(client_hello: bytes) -> bool:
    """Return whether the first bytes of a TLS connection ask for an apiserver."""
    return _SERVER_NAME in client_hello


class Passthrough:
    """Forwards connections to the apiservers in turn. `servers` returns their addresses."""

    def __init__(self, servers: Callable[[], Sequence[str]]) -> None:
        self._servers = servers
        #: The index of the apiserver that the last connection has tried first.
        self._turn = 0

    async def forward(self, connection: socket.socket) -> None:
        """Forward the connection to an apiserver. Return when either side ends, or if no apiserver accepts.
        Raises OSError."""
        servers = self._servers()
        self._turn = first = (self._turn + 1) % len(servers)
        for server in (*servers[first:], *servers[:first]):
            host, _, port = server.rpartition(":")
            try:
                async with time_limit(_CONNECT_SECONDS):
                    from_server, to_server = await asyncio.open_connection(host.strip("[]"), int(port))
            except OSError as error:
                logger.debug("cannot forward a gRPC client to %s: %r", server, error)
                continue
            with closing(to_server):
                from_client, to_client = await asyncio.open_connection(sock=connection.dup())
                await asyncio.gather(_copy(from_client, to_server), _copy(from_server, to_client))
            return


async def _copy(source: asyncio.StreamReader, destination: asyncio.StreamWriter) -> None:
    with closing(destination):
        while (data := await source.read(_READ_BYTES)) and not destination.is_closing():
            destination.write(data)
            await destination.drain()
