"""Forwards UDP: a client's datagrams go to one endpoint as long as it keeps sending, and answers come
back. This pairing of a client with an endpoint is called a *flow*."""

from __future__ import annotations

import asyncio
import socket
from collections import OrderedDict
from typing import Any, TypeAlias

from h9s.clock import Clock
from h9s.proxy import metrics
from h9s.proxy.service_rules import EndpointAddress, FrontendKey
from h9s.proxy.userspace.load_balancer import LoadBalancer

_Address: TypeAlias = tuple[str, int]

#: A flow ends after so long without a datagram in either direction.
_IDLE_SECONDS = 60.0
_MAX_FLOWS = 4096
#: The most datagrams to keep until the socket to the endpoint is open.
_MAX_UNSENT = 64
_BUFFER_BYTES = 1 << 20


class _Datagrams(asyncio.DatagramProtocol):
    """A socket. It buffers datagrams that cannot be sent yet; when the buffer is full, it drops them."""

    def __init__(self) -> None:
        self._transport: asyncio.DatagramTransport | None = None
        self._is_full = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]

    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False

    def _send(self, data: bytes, address: _Address | None = None) -> None:
        if self._transport is not None and not self._transport.is_closing() and not self._is_full:
            self._transport.sendto(data, address)


class UdpListener(_Datagrams):
    """A listener for datagrams at one address and port."""

    def __init__(self, key: FrontendKey, load_balancer: LoadBalancer, *, clock: Clock) -> None:
        super().__init__()
        self.key = key
        self.load_balancer = load_balancer
        self._clock = clock
        #: The flows by client. The most recently active one is last.
        self._flows: OrderedDict[_Address, _Flow] = OrderedDict()

    async def open(self) -> None:
        """Start listening. Raises OSError."""
        loop = asyncio.get_running_loop()
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        try:
            sock.setblocking(False)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
            sock.bind((self.key.address, self.key.port))
            await loop.create_datagram_endpoint(lambda: self, sock=sock)
        except BaseException:
            sock.close()
            raise

    def endpoints_changed(self) -> None:
        """End the flows to removed endpoints, so that their clients get another one."""
        for flow in [
            flow for flow in self._flows.values() if not self.load_balancer.has_endpoint(flow.endpoint)
        ]:
            flow.end()

    def close(self) -> None:
        """Stop receiving and answering."""
        for flow in list(self._flows.values()):
            flow.end()
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        """Close the listener. UDP has no connections that could go on."""
        self.close()

    @property
    def is_idle(self) -> bool:
        """Whether no connection is left to wait for after `close`. UDP never has one."""
        return True

    def datagram_received(self, data: bytes, addr: Any) -> None:
        client: _Address = addr[0], addr[1]
        now = self._clock.monotonic()
        self._end_idle_flows(now)
        flow = self._flows.get(client)
        if flow is None:
            endpoints = self.load_balancer.endpoints_for(client[0])
            if not endpoints:
                metrics.REFUSALS.inc()
                return
            self.load_balancer.record(client[0], endpoints[0])
            flow = _Flow(self, client, endpoints[0])
            if len(self._flows) >= _MAX_FLOWS:
                next(iter(self._flows.values())).end()
        self.mark_active(client, flow)
        flow.send(data)

    def error_received(self, exc: Exception) -> None:
        """Ignore that a client is gone. Its flow ends when it is idle."""

    def mark_active(self, client: _Address, flow: _Flow) -> None:
        """Record that the flow had a datagram, in either direction."""
        flow.last_active = self._clock.monotonic()
        self._flows[client] = flow
        self._flows.move_to_end(client)

    def answer(self, data: bytes, client: _Address) -> None:
        """Send an endpoint's answer to its client."""
        self._send(data, client)

    def remove(self, client: _Address, flow: _Flow) -> None:
        """Forget a flow that has ended."""
        if self._flows.get(client) is flow:
            del self._flows[client]

    def _end_idle_flows(self, now: float) -> None:
        while self._flows:
            flow = next(iter(self._flows.values()))
            if now - flow.last_active < _IDLE_SECONDS:
                return
            flow.end()


class _Flow(_Datagrams):
    """One client's datagrams to one endpoint, with their own socket."""

    def __init__(self, listener: UdpListener, client: _Address, endpoint: EndpointAddress) -> None:
        super().__init__()
        self.endpoint = endpoint
        self.last_active = 0.0
        self._listener = listener
        self._client = client
        self._unsent: list[bytes] = []
        self._has_ended = False
        self._task = asyncio.get_running_loop().create_task(self._open())

    def send(self, data: bytes) -> None:
        """Send a datagram to the endpoint."""
        if self._transport is not None:
            self._send(data)
        elif len(self._unsent) < _MAX_UNSENT:
            self._unsent.append(data)

    def end(self) -> None:
        """Close the flow. The client's next datagram starts a new one, perhaps to another endpoint."""
        self._has_ended = True
        self._listener.remove(self._client, self)
        if self._transport is not None:
            self._transport.close()

    async def _open(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            await loop.create_datagram_endpoint(lambda: self, remote_addr=self.endpoint)
        except OSError:
            metrics.FAILED_CONNECTS.inc()
            self.end()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if self._has_ended:
            transport.close()
            return
        for data in self._unsent:
            self.send(data)
        self._unsent = []

    def datagram_received(self, data: bytes, addr: Any) -> None:
        del addr
        if not self._has_ended:
            self._listener.mark_active(self._client, self)
            self._listener.answer(data, self._client)

    def error_received(self, exc: Exception) -> None:
        del exc
        # The endpoint does not listen: the next datagram goes to another.
        metrics.FAILED_CONNECTS.inc()
        self.end()
