"""Forwards TCP: accepts connections at one address and copies their bytes, in both directions.

A slow receiver slows its sender down: no more than one buffer is kept. When one side closes its direction,
the other side sees that and may go on sending.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from h9s.concurrency.time_limit import time_limit
from h9s.proxy import metrics
from h9s.proxy.service_rules import EndpointAddress, FrontendKey
from h9s.proxy.userspace.load_balancer import LoadBalancer

logger = logging.getLogger(__name__)

#: How long one endpoint may take to accept a connection.
_CONNECT_SECONDS = 3.0
#: How often a connection that waits for a replacement is tried again, in seconds.
_HOLD_SECONDS = 0.1
#: With more connections than this at one address and port, none of them waits.
_MAX_HELD = 1000
_BACKLOG = 1024
_HIGH_WATER_BYTES = 256 << 10
#: TCP keepalive: after a minute without data, six probes, ten seconds apart.
_KEEPALIVE = {socket.TCP_KEEPIDLE: 60, socket.TCP_KEEPINTVL: 10, socket.TCP_KEEPCNT: 6}


class TcpListener:
    """A listener at one address and port. Open connections continue after `close`, until `abort`."""

    def __init__(self, key: FrontendKey, load_balancer: LoadBalancer) -> None:
        self.key = key
        self.load_balancer = load_balancer
        self._server: asyncio.Server | None = None
        self._connections: set[_Client] = set()

    async def open(self) -> None:
        """Start listening. Raises OSError."""
        loop = asyncio.get_running_loop()
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind((self.key.address, self.key.port))
            self._server = await loop.create_server(
                lambda: _Client(self.load_balancer, self._connections, self._may_hold),
                sock=sock,
                backlog=_BACKLOG,
            )
        except BaseException:
            sock.close()
            raise

    def _may_hold(self) -> bool:
        """Return whether a connection that no endpoint has accepted should wait."""
        is_open = self._server is not None and self._server.is_serving()
        return is_open and self.load_balancer.holds_connections and len(self._connections) <= _MAX_HELD

    def endpoints_changed(self) -> None:
        """Do nothing, because open connections keep their endpoints."""

    def close(self) -> None:
        """Accept no more connections."""
        if self._server is not None:
            self._server.close()

    def abort(self) -> None:
        """Close all connections."""
        for connection in list(self._connections):
            connection.abort()

    @property
    def is_idle(self) -> bool:
        """Whether no connection is open."""
        return not self._connections


class _Side(asyncio.Protocol):
    """One side of a forwarded connection; its bytes go to `other`.

    One side may be closed while the other is still active. Every use of a transport checks that first,
    because methods of a closed one raise.
    """

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self.other: _Side | None = None
        #: Whether this side's peer has closed its direction, and sends no more.
        self.has_ended = False
        #: Data that arrived before `other` was set. Even a paused transport may deliver some.
        self._early: list[bytes] = []

    @property
    def open_transport(self) -> asyncio.Transport | None:
        """The transport of this side, or None if that is closed."""
        return None if self.transport is None or self.transport.is_closing() else self.transport

    def connect(self, other: _Side) -> None:
        """Forward the bytes of both sides to each other from now on."""
        self.other, other.other = other, self
        for side in (self, other):
            side.start()

    def start(self) -> None:
        """Forward the early data, and read on."""
        own = self.open_transport
        if own is not None:
            own.resume_reading()
        early, self._early = self._early, []
        for data in early:
            self.data_received(data)
        if self.has_ended:
            self.eof_received()
        # If this side was closed before the two were connected, close the other side too.
        if own is None and self.other is not None and (there := self.other.open_transport):
            there.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # Not every loop's transports are of asyncio's class.
        self.transport = made = cast("asyncio.Transport", transport)
        made.set_write_buffer_limits(high=_HIGH_WATER_BYTES)
        _enable_keepalive(made)

    def data_received(self, data: bytes) -> None:
        if self.other is None:
            self._early.append(data)
            if own := self.open_transport:
                own.pause_reading()
        elif there := self.other.open_transport:
            there.write(data)

    def eof_received(self) -> bool:
        """Pass the end of this direction on, and return whether the connection stays open for the other
        one.
        """
        self.has_ended = True
        if self.other is None:
            return True
        there = self.other.open_transport
        if there is None:
            return False
        if self.other.has_ended:
            there.close()
            return False
        if there.can_write_eof():
            there.write_eof()
        return True

    def pause_writing(self) -> None:
        if self.other is not None and (there := self.other.open_transport):
            there.pause_reading()

    def resume_writing(self) -> None:
        if self.other is not None and (there := self.other.open_transport):
            there.resume_reading()

    def connection_lost(self, error: Exception | None) -> None:
        if self.other is not None and (there := self.other.open_transport):
            if error is None:
                there.close()
            else:
                there.abort()


class _Client(_Side):
    """The client's side."""

    def __init__(
        self, load_balancer: LoadBalancer, connections: set[_Client], may_hold: Callable[[], bool]
    ) -> None:
        super().__init__()
        self._load_balancer = load_balancer
        self._connections = connections
        self._may_hold = may_hold
        self._task: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._connections.add(self)
        metrics.CONNECTIONS.inc()
        assert self.transport is not None
        # Until there is an endpoint, data stays in the kernel.
        self.transport.pause_reading()
        self._task = asyncio.get_running_loop().create_task(self._connect_endpoint())

    def connection_lost(self, error: Exception | None) -> None:
        self._connections.discard(self)
        metrics.CONNECTIONS.dec()
        if self._task is not None:
            self._task.cancel()
        super().connection_lost(error)

    def abort(self) -> None:
        """Close both sides at once."""
        for side in (self.other, self):
            if side is not None and side.transport is not None:
                side.transport.abort()

    async def _connect_endpoint(self) -> None:
        transport = self.transport
        assert transport is not None
        peer = transport.get_extra_info("peername")
        client = str(peer[0]) if peer else ""
        while not await self._try_endpoints(client):
            if not self._may_hold():
                metrics.REFUSALS.inc()
                transport.abort()
                return
            await asyncio.sleep(_HOLD_SECONDS)

    async def _try_endpoints(self, client: str) -> bool:
        """Forward the connection to the first endpoint that accepts it, and return False if none does."""
        endpoints = self._load_balancer.endpoints_for(client) if client else []
        for endpoint in endpoints:
            server = await _connect(endpoint)
            if server is None:
                continue
            self._load_balancer.record(client, endpoint)
            self.connect(server)
            return True
        return False


def _enable_keepalive(transport: asyncio.Transport) -> None:
    """Let the kernel check whether the peer is still there: the keepalive probes of client and endpoint reach
    only this process, not each other."""
    own = transport.get_extra_info("socket")
    with suppress(OSError):
        own.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in _KEEPALIVE.items():
            own.setsockopt(socket.IPPROTO_TCP, option, value)


async def _connect(endpoint: EndpointAddress) -> _Side | None:
    loop = asyncio.get_running_loop()
    try:
        async with time_limit(_CONNECT_SECONDS):
            _, side = await loop.create_connection(_Side, *endpoint)
    except (OSError, TimeoutError) as error:
        metrics.FAILED_CONNECTS.inc()
        logger.debug("%s:%d does not accept a connection: %s", *endpoint, error)
        return None
    return side
