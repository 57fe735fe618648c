"""The DNS server for UDP and TCP at one address; the resolver computes the responses.

No query may crash the process: an unexpected error is logged, and the response is SERVFAIL.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Coroutine
from typing import Any, Self

import dns.rcode
from dns.message import Message

from h9s.clock import Clock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.proxy.dns import metrics
from h9s.proxy.dns.messages import RefusedError, bare_reply, read_query, to_wire, udp_limit
from h9s.proxy.dns.packet_cache import PacketCache
from h9s.proxy.dns.resolver import Resolver

logger = logging.getLogger(__name__)

_MAX_CONNECTIONS = 1_000
#: The most UDP queries that may wait for upstream servers. Queries for the same answer each count.
_MAX_WAITING = 5_000
#: An idle connection is closed after this time.
_IDLE_SECONDS = 15.0
_MAX_MESSAGE_BYTES = 65_535
_BUFFER_BYTES = 1 << 20
_FAILED = "cannot answer a query: %s"


class DnsServer:
    """A server that answers until it is closed. `DnsServer.open` makes one."""

    def __init__(self, resolver: Resolver, *, clock: Clock) -> None:
        self._resolver = resolver
        self._clock = clock
        self._tasks: set[asyncio.Task[None]] = set()
        self._packet_cache = PacketCache(resolver)
        self._transport: asyncio.DatagramTransport | None = None
        self._listener: asyncio.Server | None = None
        self._connections = 0
        #: The address and port at which the server listens.
        self.address: tuple[str, int] = ("", 0)

    @classmethod
    async def open(cls, resolver: Resolver, *, host: str, port: int, clock: Clock) -> Self:
        """Listen for UDP and TCP, where other processes may listen too. Port 0 means any. Raises OSError."""
        server = cls(resolver, clock=clock)
        with_udp = _bound(socket.SOCK_DGRAM, host, port)
        try:
            with_tcp = _bound(socket.SOCK_STREAM, host, with_udp.getsockname()[1])
        except OSError:
            with_udp.close()
            raise
        server.address = with_udp.getsockname()[:2]
        loop = asyncio.get_running_loop()
        server._transport, _ = await loop.create_datagram_endpoint(
            lambda: _Datagrams(server.answer_datagram), sock=with_udp
        )
        server._listener = await asyncio.start_server(server._serve_connection, sock=with_tcp)
        return server

    async def close(self) -> None:
        """Stop listening, and cancel all queries."""
        if self._transport is not None:
            self._transport.close()
        if self._listener is not None:
            self._listener.close()
        await cancel_and_wait(*self._tasks)

    def answer_datagram(self, wire: bytes, reply: Callable[[bytes], None], client: str = "") -> None:
        """Answer a UDP query from the address `client`, now or later. Only the socket calls this."""
        cached = self._packet_cache.get(wire)
        if cached is not None and self._resolver.shared.rehearsal_of(client) is None:
            reply(cached)
            return
        try:
            query = read_query(wire)
        except RefusedError as error:
            _count("udp", error)
            if error.reply:
                reply(error.reply)
            return
        limit = udp_limit(query)
        try:
            answer = self._resolver.answer_now(query, client)
            if answer is not None:
                response = to_wire(answer, limit=limit)
                self._packet_cache.put(wire, response, answer)
                metrics.QUERIES.labels("udp", dns.rcode.to_text(answer.rcode())).inc()
                reply(response)
                return
        except Exception:
            logger.exception(_FAILED, wire.hex())
            reply(_failure(wire, "udp"))
            return
        if len(self._tasks) >= _MAX_WAITING:
            reply(_failure(wire, "udp"))
            return
        self._start(self._answer_later(query, wire, limit, reply, client))

    async def _answer_later(
        self, query: Message, wire: bytes, limit: int, reply: Callable[[bytes], None], client: str
    ) -> None:
        try:
            reply(to_wire(await self._answer(query, "udp", client), limit=limit))
        except Exception:
            logger.exception(_FAILED, wire.hex())
            reply(_failure(wire, "udp"))

    async def _answer(self, query: Message, protocol: str, client: str) -> Message:
        started = self._clock.monotonic()
        answer = await self._resolver.answer(query, client)
        metrics.SECONDS.observe(self._clock.monotonic() - started)
        metrics.QUERIES.labels(protocol, dns.rcode.to_text(answer.rcode())).inc()
        return answer

    async def _serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._connections >= _MAX_CONNECTIONS:
            writer.close()
            return
        self._connections += 1
        metrics.CONNECTIONS.set(self._connections)
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        try:
            while await self._serve_message(reader, writer):
                pass
        except (OSError, asyncio.IncompleteReadError) as error:
            logger.debug("a connection ended: %r", error)
        except asyncio.CancelledError:
            # The server is closing; asyncio's streams would report a cancelled task as an error.
            logger.debug("a connection was cancelled")
        finally:
            self._tasks.discard(task)
            self._connections -= 1
            metrics.CONNECTIONS.set(self._connections)
            writer.close()

    async def _serve_message(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
        """Answer the next query. Returns False if the connection must be closed."""
        async with time_limit(_IDLE_SECONDS):
            length = int.from_bytes(await reader.readexactly(2), "big")
            wire = await reader.readexactly(length)
        try:
            query = read_query(wire)
            client = (writer.get_extra_info("peername") or ("",))[0]
            response = to_wire(await self._answer(query, "tcp", client), limit=_MAX_MESSAGE_BYTES)
        except RefusedError as error:
            _count("tcp", error)
            if not error.reply:
                return False
            response = error.reply
        except Exception:
            logger.exception(_FAILED, wire.hex())
            response = _failure(wire, "tcp")
        if writer.is_closing():
            # The client has reset the connection meanwhile. uvloop would raise RuntimeError for a write.
            return False
        writer.write(len(response).to_bytes(2, "big") + response)
        async with time_limit(_IDLE_SECONDS):
            await writer.drain()
        return True

    def _start(self, coroutine: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


class _Datagrams(asyncio.DatagramProtocol):
    """The UDP socket."""

    def __init__(self, on_datagram: Callable[[bytes, Callable[[bytes], None], str], None]) -> None:
        self._on_datagram = on_datagram
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]  # a protocol of datagrams gets no other

    def datagram_received(self, data: bytes, addr: tuple[Any, ...]) -> None:
        self._on_datagram(data, lambda response: self._send(response, addr), addr[0])

    def error_received(self, exc: Exception) -> None:
        """Log that a client is gone or unreachable."""
        logger.debug("cannot send a response: %r", exc)

    def _send(self, response: bytes, addr: tuple[Any, ...]) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.sendto(response, addr)


def _bound(kind: socket.SocketKind, host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    bound = socket.socket(family, kind)
    try:
        bound.setblocking(False)
        # During an upgrade, the old and the new proxy may both listen for a while.
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if kind is socket.SOCK_STREAM:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        else:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
        bound.bind((host, port))
    except OSError:
        bound.close()
        raise
    return bound


def _failure(wire: bytes, protocol: str) -> bytes:
    metrics.QUERIES.labels(protocol, dns.rcode.to_text(dns.rcode.SERVFAIL)).inc()
    return bare_reply(wire, dns.rcode.SERVFAIL)


def _count(protocol: str, error: RefusedError) -> None:
    metrics.QUERIES.labels(protocol, dns.rcode.to_text(error.rcode) if error.reply else "dropped").inc()
