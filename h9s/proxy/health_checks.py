"""The HTTP servers at Services' healthCheckNodePorts: they tell load balancers whether this machine has
endpoints."""

from __future__ import annotations

import asyncio
import json
import logging
import socket
from typing import NoReturn

from h9s.concurrency.time_limit import time_limit
from h9s.proxy.service_rules import HealthCheck, ServiceKey

logger = logging.getLogger(__name__)

_REQUEST_SECONDS = 5.0
_RETRY_SECONDS = 2.0
#: IP_FREEBIND of ip(7): listen at an address that this machine does not have yet.
_FREEBIND = 15


class HealthChecks:
    """The health check servers, which listen at the addresses of this machine's nodes.

    A failure to listen is logged once and retried.
    """

    def __init__(self, *, retry_seconds: float = _RETRY_SECONDS) -> None:
        self._retry_seconds = retry_seconds
        self._lock = asyncio.Lock()
        self._checks: dict[ServiceKey, HealthCheck] = {}
        #: The addresses and ports to listen at.
        self._wanted: set[tuple[str, int]] = set()
        self._servers: dict[tuple[str, int], asyncio.Server] = {}
        #: The wanted addresses and ports for which a failure has been logged.
        self._failed: set[tuple[str, int]] = set()

    async def update(self, changed: dict[ServiceKey, HealthCheck | None], addresses: frozenset[str]) -> None:
        """Change the checks of these Services. `addresses` are all addresses to listen at from now on."""
        for service, check in changed.items():
            if check is None:
                self._checks.pop(service, None)
            else:
                self._checks[service] = check
        async with self._lock:
            self._wanted = {(address, check.port) for check in self._checks.values() for address in addresses}
            for gone in self._servers.keys() - self._wanted:
                self._servers.pop(gone).close()
            self._failed &= self._wanted
            await self._listen()

    async def run(self) -> NoReturn:
        """Retry until cancelled: a machine that boots may get its address later than this process."""
        while True:
            await asyncio.sleep(self._retry_seconds)
            async with self._lock:
                await self._listen()

    async def _listen(self) -> None:
        for place in self._wanted - self._servers.keys():
            try:
                self._servers[place] = await asyncio.start_server(self._answer, sock=_listener(*place))
                self._failed.discard(place)
            except OSError as error:
                if place not in self._failed:
                    logger.warning("cannot answer health checks at %s:%d: %s", *place, error)
                self._failed.add(place)

    def close(self) -> None:
        """Stop listening."""
        for server in self._servers.values():
            server.close()
        self._servers = {}

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with time_limit(_REQUEST_SECONDS):
                await reader.readuntil(b"\r\n\r\n")
                port = writer.get_extra_info("sockname")[1]
                writer.write(self._response(port))
                await writer.drain()
        except (OSError, TimeoutError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
            return
        finally:
            writer.close()

    def _response(self, port: int) -> bytes:
        found = [(service, check) for service, check in self._checks.items() if check.port == port]
        if not found:
            return b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        (namespace, name), check = found[0]
        status = "200 OK" if check.local_endpoints else "503 Service Unavailable"
        body = json.dumps(
            {
                "service": {"namespace": namespace, "name": name},
                "localEndpoints": check.local_endpoints,
            }
        )
        return (
            f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n"
            f"Connection: close\r\n\r\n{body}"
        ).encode()


def _listener(address: str, port: int) -> socket.socket:
    """Return a socket that is bound to the address, even if another machine holds that address for now.

    Raises OSError.
    """
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.IPPROTO_IP, _FREEBIND, 1)
        listener.bind((address, port))
    except OSError:
        listener.close()
        raise
    return listener
