"""Connections between replicas: length-prefixed messages over mutually authenticated TLS.

Each pair of replicas has one connection. The replica whose id sorts first dials; the other one dials only if
it has waited in vain. A certificate proves who the other side is (subject CN, role `h9s:replica`), not its
address. Any replica of the cluster may connect; whether it is a member is checked elsewhere. This module does
not read the messages, except for the first from each side: the Hello, in which a replica names itself and its
cluster.
"""

from __future__ import annotations

import asyncio
import logging
import random
import socket
import ssl
import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from google.protobuf.message import DecodeError

from h9s._pb import log_pb2
from h9s.concurrency.time_limit import time_limit
from h9s.errors import UsageError
from h9s.monitoring.certificates import TLS_FAILURES
from h9s.raft.members.feature_levels import PeerHello
from h9s.raft.metrics import CONNECTIONS, RECEIVED_BYTES, SENT_BYTES
from h9s.raft.transport.protocol import PeerHandler
from h9s.raft.transport.refused_connections import RefusedConnections

PROTOCOL_VERSION = 1
REPLICA_ROLE = "h9s:replica"
SERVER_NAME = "h9s-apiserver"

_LENGTH = struct.Struct("<I")
_MAX_MESSAGE_BYTES = 16 << 20
#: A peer is disconnected if more than this waits in the buffer to be sent to it.
_MAX_WAITING_BYTES = 32 << 20
_CONNECT_TIMEOUT = 1.0
#: A connection is dead if data is not acknowledged for so many milliseconds.
_TCP_USER_TIMEOUT_MS = 2000
#: The pause between two attempts to connect doubles from the first of these to the second, in seconds.
_RETRY_MIN = 0.02
_RETRY_MAX = 0.5
#: The replica whose id sorts last waits at least this long before it dials, in seconds.
_SECOND_DIAL_DELAY = 1.0
_SHUTTING_DOWN = "this replica is shutting down"

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class TlsFiles:
    """The PEM files of a replica: the cluster's CA, and the replica's certificate and key."""

    ca: Path
    certificate: Path
    key: Path

    def context(self, purpose: ssl.Purpose) -> ssl.SSLContext:
        """Return a TLS context that also requires a certificate from the other side."""
        context = ssl.SSLContext(
            ssl.PROTOCOL_TLS_SERVER if purpose is ssl.Purpose.CLIENT_AUTH else ssl.PROTOCOL_TLS_CLIENT
        )
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(self.ca)
        context.load_cert_chain(self.certificate, self.key)
        return context


class TlsPeerConnections:
    """This replica's connections. Call `open` before a node uses them, and `close` at the end."""

    def __init__(
        self,
        *,
        cluster_id: str,
        replica_id: str,
        listen: str,
        tls: TlsFiles,
        loop: asyncio.AbstractEventLoop,
        rng: random.Random,
        hello: PeerHello,
    ) -> None:
        """Prepare the connections. `hello` is what this replica says of itself; its addresses may differ from
        `listen`."""
        self.cluster_id = cluster_id
        self.replica_id = replica_id
        self.hello = hello
        self.listen = listen
        self._peers: dict[str, tuple[str, ...]] = {}
        self._tls = tls
        self._loop = loop
        self._rng = rng
        self._handler: PeerHandler | None = None
        self._connections: dict[str, _Connection] = {}
        #: All connections, also those that have not sent their Hello yet.
        self._open: set[_Connection] = set()
        self._dialling: dict[str, asyncio.Task[None]] = {}
        self._server: asyncio.Server | None = None
        self._closed = False
        #: The TLS contexts for new connections.
        self._contexts: dict[ssl.Purpose, ssl.SSLContext] = {}
        self.refusals = RefusedConnections(monotonic=loop.time)

    async def open(self) -> None:
        """Listen for the other replicas. Raises UsageError if the address is not available."""
        host, port = split_address(self.listen)
        self.reload_certificates()
        context = self._tls.context(ssl.Purpose.CLIENT_AUTH)
        context.sni_callback = self._choose_context
        try:
            self._server = await self._loop.create_server(
                lambda: _Connection(self, expected=None), host, port, ssl=context
            )
        except OSError as error:
            raise UsageError(f"cannot listen for the other replicas on {self.listen}: {error}") from error

    def reload_certificates(self) -> None:
        """Read the certificate files again, for new connections."""
        for purpose in (ssl.Purpose.CLIENT_AUTH, ssl.Purpose.SERVER_AUTH):
            self._contexts[purpose] = self._tls.context(purpose)

    def _choose_context(self, connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        """Give a new connection the certificates that were read last. Otherwise it would get those with which
        the listening socket was opened."""
        connection.context = self._contexts[ssl.Purpose.CLIENT_AUTH]

    def start(self, handler: PeerHandler) -> None:
        self._handler = handler
        self._dial_all()

    def set_peers(self, addresses: Mapping[str, Sequence[str]]) -> None:
        """Set the peers and their possible addresses. Existing connections stay open."""
        self._peers = {name: tuple(places) for name, places in sorted(addresses.items()) if places}
        if self._handler is not None and not self._closed:
            self._dial_all()

    def _dial_all(self) -> None:
        for name in self._peers:
            if name not in self._dialling or self._dialling[name].done():
                self._dialling[name] = self._loop.create_task(self._dial(name))

    def send(self, replica_id: str, data: bytes) -> bool:
        connection = self._connections.get(replica_id)
        return connection is not None and connection.send(data)

    async def close(self) -> None:
        """Close all connections, and stop listening."""
        self._closed = True
        if self._server is not None:
            self._server.close()
        for task in self._dialling.values():
            task.cancel()
        await asyncio.gather(*self._dialling.values(), return_exceptions=True)
        for connection in list(self._open):
            connection.abort(_SHUTTING_DOWN)

    # --- connections -------------------------------------------------------------------------

    async def _dial(self, name: str) -> None:
        """Keep a connection to the replica `name` for as long as it is a peer."""
        # `attempt` chooses the address. It grows by one at the end of each pass, so `attempt - 1` below
        # repeats an address, and -1 leads to the first.
        wait, attempt = _RETRY_MIN, 0
        await self._wait_until_should_dial(name)
        while places := self._peers.get(name):
            address = places[attempt % len(places)]
            host, port = split_address(address)
            connection = _Connection(self, expected=name)
            try:
                async with time_limit(_CONNECT_TIMEOUT):
                    await self._loop.create_connection(
                        lambda connection=connection: connection,  # type: ignore[misc]
                        host,
                        port,
                        ssl=self._contexts[ssl.Purpose.SERVER_AUTH],
                        server_hostname=SERVER_NAME,
                    )
                began = self._loop.time()
                await connection.lost
                # After a connection that worked, dial the same address again soon. A short one does not
                # count: a peer that refuses this replica closes the connection right after its Hello.
                if connection.was_established and self._loop.time() - began > _RETRY_MAX:
                    wait, attempt = _RETRY_MIN, attempt - 1
            except ssl.SSLCertVerificationError as error:
                TLS_FAILURES.labels("peer").inc()
                self.refusals.refused(name, f"the certificate shown at {address}: {error.verify_message}")
            except (OSError, TimeoutError) as error:
                log.debug("replica %s at %s cannot be reached: %s", name, address, error)
            if self._peers.get(name) != places:
                # The addresses have changed, so begin again with the first one.
                wait, attempt = _RETRY_MIN, -1
            await asyncio.sleep(wait * self._rng.uniform(0.5, 1.0))
            wait = min(2 * wait, _RETRY_MAX)
            attempt = attempt + 1
            await self._wait_until_should_dial(name)

    async def _wait_until_should_dial(self, name: str) -> None:
        """Wait until there is no connection, and this replica should dial. The one whose id sorts first
        dials at once. The other one waits, in case the first does not know it or its address."""
        while name in self._connections:
            await self._connections[name].lost
        if self.replica_id > name:
            await asyncio.sleep(_SECOND_DIAL_DELAY * self._rng.uniform(1.0, 2.0))
            while name in self._connections:
                await self._connections[name].lost

    def opened(self, connection: _Connection) -> None:
        """Keep track of a connection whose TLS handshake is done, or abort it during a shutdown."""
        self._open.add(connection)
        if self._closed:
            connection.abort(_SHUTTING_DOWN)

    def closed(self, connection: _Connection) -> None:
        """Forget a connection that is closed."""
        self._open.discard(connection)

    def established(self, connection: _Connection, name: str, hello: PeerHello) -> str:
        """Accept a connection whose other side has proven who it is. Return why it is refused, or "" if it is
        accepted."""
        if self._closed or self._handler is None:
            return "this replica is not ready"
        rejection = self._handler.peer_rejection(name, hello)
        if rejection:
            return rejection
        previous = self._connections.get(name)
        if previous is not None:
            previous.abort("a newer connection took its place")
        self._connections[name] = connection
        CONNECTIONS.labels(name).inc()
        log.info("connected with replica %s", name)
        self._handler.peer_connected(name, hello)
        return ""

    def received(self, name: str, data: bytes) -> None:
        """Pass a whole message on to the handler."""
        if self._handler is not None and not self._closed:
            self._handler.peer_sent(name, data)

    def lost(self, connection: _Connection, name: str) -> None:
        """Tell the handler that an established connection is closed, unless a newer one has replaced it."""
        if self._connections.get(name) is connection:
            del self._connections[name]
            log.info("lost the connection with replica %s", name)
            if self._handler is not None and not self._closed:
                self._handler.peer_disconnected(name)


class _Connection(asyncio.Protocol):
    """One TLS connection: a Hello from each side, then messages."""

    def __init__(self, owner: TlsPeerConnections, *, expected: str | None) -> None:
        self._owner = owner
        #: The replica that was dialled; None if the other side has dialled.
        self._expected = expected
        #: The replica at the other end, once its Hello is accepted.
        self._name = ""
        self._buffer = bytearray()
        self._transport: asyncio.Transport | None = None
        self._sent = SENT_BYTES.labels("?")
        self._received = RECEIVED_BYTES.labels("?")
        self.was_established = False
        self.lost: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def send(self, data: bytes) -> bool:
        """Write one message. Return False if the connection is closing, or the peer accepts nothing."""
        transport = self._transport
        if transport is None or transport.is_closing():
            return False
        if transport.get_write_buffer_size() > _MAX_WAITING_BYTES:
            self.abort("it takes nothing")
            return False
        transport.write(_LENGTH.pack(len(data)) + data)
        self._sent.inc(len(data))
        return True

    def abort(self, reason: str) -> None:
        """Close the connection at once."""
        if self._transport is not None and not self._transport.is_closing():
            log.info("dropping the connection with replica %s: %s", self._name or "?", reason)
            self._transport.abort()
        self._gone()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send this replica's Hello once the TLS handshake is done. See `asyncio.Protocol`."""
        self._transport = cast(asyncio.Transport, transport)
        self._owner.opened(self)
        raw = transport.get_extra_info("socket")
        if raw is not None:
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _TCP_USER_TIMEOUT_MS)
        hello = log_pb2.Hello(
            cluster_id=self._owner.cluster_id,
            replica_id=self._owner.replica_id,
            protocol_version=PROTOCOL_VERSION,
            **self._owner.hello._asdict(),
        )
        self.send(log_pb2.PeerMessage(hello=hello).SerializeToString())

    def data_received(self, data: bytes) -> None:
        """Split the stream into messages. See `asyncio.Protocol`."""
        buffer = self._buffer
        buffer += data
        offset = 0
        while len(buffer) - offset >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(buffer, offset)
            if length > _MAX_MESSAGE_BYTES:
                self.abort(f"a message of {length} bytes is too long")
                return
            end = offset + _LENGTH.size + length
            if end > len(buffer):
                break
            message = bytes(memoryview(buffer)[offset + _LENGTH.size : end])
            offset = end
            if not self._take(message):
                return
        del buffer[:offset]

    def connection_lost(self, error: Exception | None) -> None:  # noqa: ARG002
        self._owner.closed(self)
        self._gone()

    def _take(self, message: bytes) -> bool:
        """Handle one message, of which the first is the Hello. Return False if the connection is refused."""
        if self._name:
            self._received.inc(len(message))
            self._owner.received(self._name, message)
            return True
        assert self._transport is not None
        name, role = subject_of(self._transport.get_extra_info("peercert"))
        problem = self._introduce(message, name, role)
        if problem:
            self._owner.refusals.refused(name, problem)
            self._transport.abort()
            self._gone()
        else:
            self._owner.refusals.accepted(name)
        return not problem

    def _introduce(self, message: bytes, name: str, role: str) -> str:
        """Check the Hello against the certificate, and if it fits, offer the connection to the owner. Return
        why the connection is refused, or "" if it is accepted."""
        try:
            hello = log_pb2.PeerMessage.FromString(message).hello
        except DecodeError as error:
            return f"it does not speak our protocol: {error}"
        if role != REPLICA_ROLE or name != hello.replica_id:
            return f"it calls itself {hello.replica_id!r}, its certificate says {name!r} ({role!r})"
        if hello.cluster_id != self._owner.cluster_id:
            return f"it belongs to the cluster {hello.cluster_id!r}, not to {self._owner.cluster_id!r}"
        if hello.protocol_version != PROTOCOL_VERSION:
            return f"it speaks version {hello.protocol_version} of the protocol, not {PROTOCOL_VERSION}"
        try:
            # A Hello need not announce an address. This replica's own then stands in, so the check passes.
            split_address(hello.peer_address or self._owner.listen)
        except UsageError as error:
            return f"the address that it announces is invalid: {error}"
        if self._expected is not None and name != self._expected:
            return f"at the address of {self._expected} there is {name}"
        self._name = name
        self._sent = SENT_BYTES.labels(name)
        self._received = RECEIVED_BYTES.labels(name)
        # A Hello without a feature level counts as level 1, the lowest.
        said = PeerHello(
            max(1, hello.feature_level), hello.api_address, hello.peer_address, hello.incarnation
        )
        rejection = self._owner.established(self, name, said)
        if rejection:
            self._name = ""
        self.was_established = not rejection
        return rejection

    def _gone(self) -> None:
        if not self.lost.done():
            self.lost.set_result(None)
        if self._name:
            name, self._name = self._name, ""
            self._owner.lost(self, name)


def subject_of(certificate: Mapping[str, Any] | None) -> tuple[str, str]:
    """Return the common name and the organization in the answer of `SSLSocket.getpeercert()`. A missing one
    is empty."""
    fields = {key: value for part in (certificate or {}).get("subject", ()) for key, value in part}
    return fields.get("commonName", ""), fields.get("organizationName", "")


def split_address(address: str) -> tuple[str, int]:
    """Split "host:port" or "[v6]:port". Raises UsageError."""
    host, _, port = address.rpartition(":")
    if not host or not port.isdigit():
        raise UsageError(f"expected an address such as 10.0.0.1:7401, got {address!r}")
    return host.strip("[]"), int(port)
