"""The gateway's HTTPS server: passes each request and its user to a handler, and measures it."""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from typing import NoReturn, cast
from weakref import WeakKeyDictionary

from aiohttp import web
from prometheus_client import Gauge, Histogram

from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.gateway.connection import Connection, refusal_of_long_lists
from h9s.gateway.passthrough import Passthrough
from h9s.gateway.tls import ClientCertificate, TlsAcceptor
from h9s.gateway.web.certificate import PageCertificate
from h9s.monitoring.certificates import infos
from h9s.monitoring.metrics import LATENCY_BUCKETS, REGISTRY
from h9s.pki import Identity

#: The user is None if the client has no valid certificate. A handler is cancelled when its client leaves.
Handler = Callable[[web.BaseRequest, Identity | None], Awaitable[web.StreamResponse]]

_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})
_WATCH, _CONNECT, _OTHER = "WATCH", "CONNECT", "other"
_WATCH_PATH = re.compile(r"/(api|apis/[^/]+)/[^/]+/watch/|/apis/h9s\.io/v1/changes/?$")
#: In metrics, the code of a request that was cancelled. Proxies use the same.
_CANCELLED = 499
#: When the server stops: how long cancelled handlers may clean up, and clients may read what is left.
_CLEANUP_SECONDS = 0.5

_REQUEST_SECONDS = Histogram(
    "h9s_gateway_request_seconds",
    "How long requests took, by verb (the HTTP method, WATCH or CONNECT) and status code (499: cancelled)",
    ["verb", "code"],
    buckets=LATENCY_BUCKETS,
    registry=REGISTRY,
)
_IN_PROGRESS = Gauge(
    "h9s_gateway_requests_in_progress", "Requests that are being served, by verb", ["verb"], registry=REGISTRY
)
#: This is cached, because `labels` checks its arguments and takes a lock at each call.
_seconds_of = cache(_REQUEST_SECONDS.labels)
_CONNECTIONS = Gauge("h9s_gateway_connections", "Open connections of clients", registry=REGISTRY)


@dataclass(frozen=True)
class Limits:
    """The limits on the time and the handshakes that slow clients can use up."""

    handshake_seconds: float = 32.0
    #: With more handshakes in progress, the oldest is ended.
    handshakes: int = 1024
    #: For the URL and the headers of one request.
    head_seconds: float = 32.0
    #: For requests in progress when the server stops. Watches and upgraded connections end at once.
    stop_seconds: float = 2.0


class Server:
    """The HTTPS server of a gateway. It belongs to one event loop."""

    def __init__(
        self,
        handler: Handler,
        config: ClientConfig,
        *,
        clock: Clock,
        limits: Limits = Limits(),
        apiservers: Callable[[], Sequence[str]] | None = None,
    ) -> None:
        """Prepare to serve. Raises UsageError.

        `config` has the certificate to show, and the CAs of clients. `apiservers` returns their current
        addresses; by default, they are those of `config`.
        """
        self._handler = handler
        self._clock = clock
        self._limits = limits
        self._http = web.Server(self._handle, handler_cancellation=True)
        self._acceptor = TlsAcceptor(
            config,
            lambda: Connection(self._http, head_seconds=limits.head_seconds),
            passthrough=Passthrough(apiservers or (lambda: config.servers)),
            handshake_seconds=limits.handshake_seconds,
            max_handshakes=limits.handshakes,
            clock=clock,
        )
        self._trusted = config.ca
        #: The key ids of CAs that were trusted earlier.
        self._removed_cas: set[str] = set()
        #: The client certificate of each connection, from its first request on. None: it has no usable one.
        self._certificates: WeakKeyDictionary[Connection, ClientCertificate | None] = WeakKeyDictionary()
        #: The verbs of the requests in progress. Their tasks also send the responses.
        self._requests: dict[asyncio.Task[object], str] = {}
        self._is_stopping = False

    def use(self, config: ClientConfig) -> None:
        """Use this certificate and these CAs from now on. Running requests continue. Raises UsageError."""
        self._acceptor.use(config)
        self._removed_cas |= {info.key_id for info in infos(self._trusted)}
        self._removed_cas -= {info.key_id for info in infos(config.ca)}
        self._trusted = config.ca

    def use_for_page(self, page: PageCertificate | None) -> None:
        """Show this certificate for the page's names. Raises UsageError."""
        self._acceptor.use_for_page(page)

    async def run(self, listening: socket.socket) -> NoReturn:
        """Serve until cancelled, then close the socket and all connections."""
        _CONNECTIONS.set_function(lambda: len(self._http.connections))
        for verb in (*_METHODS, _WATCH, _CONNECT, _OTHER):
            _IN_PROGRESS.labels(verb).set_function(partial(self._count_requests, verb))
        try:
            await self._acceptor.run(listening)
        finally:
            await self._stop()

    def _count_requests(self, verb: str) -> int:
        return list(self._requests.values()).count(verb)

    async def _stop(self) -> None:
        self._is_stopping = True
        connections = cast(list[Connection], self._http.connections)
        transports = [each.transport for each in connections if each.transport is not None]
        for connection in connections:
            if not connection.is_busy:
                connection.force_close()
        for task, verb in self._requests.items():
            if verb in (_WATCH, _CONNECT):
                task.cancel()
        if self._requests:
            await asyncio.wait(self._requests, timeout=self._limits.stop_seconds)
        for task in self._requests:
            task.cancel()
        await self._http.shutdown(_CLEANUP_SECONDS)
        if connections:
            await asyncio.wait([each.closed for each in connections], timeout=_CLEANUP_SECONDS)
        for transport in transports:
            # Debian 12's Python raises this for a TLS transport that was closed twice; later ones do nothing.
            with suppress(AttributeError):
                transport.abort()
        await asyncio.sleep(0)

    async def _handle(self, http: web.BaseRequest) -> web.StreamResponse:
        connection = cast(Connection, http.protocol)
        connection.begin_request(http)
        if (refusal := refusal_of_long_lists(http)) is not None:
            return refusal
        verb = _verb(http)
        code = 500
        started = self._clock.monotonic()
        task = asyncio.current_task()
        assert task is not None
        self._requests[task] = verb
        task.add_done_callback(self._requests.pop)
        try:
            response = await self._handler(http, self._user(connection))
            code = response.status
            if self._is_stopping or code == web.HTTPUnauthorized.status_code:
                # A client can show another certificate only on a new connection.
                response.force_close()
            return response
        except (asyncio.CancelledError, ConnectionError):
            code = _CANCELLED
            if self._is_stopping and verb == _WATCH and http.writer.output_size:
                # End the watch's response properly, so that the client simply watches again. Some clients
                # would report a broken connection as an error.
                await http.writer.write_eof()
            raise
        finally:
            _seconds_of(verb, code).observe(self._clock.monotonic() - started)

    def _user(self, connection: Connection) -> Identity | None:
        """Return the owner of the connection's client certificate, or None if it has no valid one. A
        connection may last longer than its certificate, or than the trust in its CA."""
        if connection not in self._certificates:
            if connection.transport is None or connection.transport.is_closing():
                raise ConnectionResetError("the client has left")
            self._certificates[connection] = ClientCertificate.of(connection.transport)
        shown = self._certificates[connection]
        if shown is None or shown.info.authority_key_id in self._removed_cas:
            return None
        return shown.user if self._clock.wall() <= shown.info.not_after else None


def _verb(http: web.BaseRequest) -> str:
    if "Upgrade" in http.headers:
        return _CONNECT
    has_flag = http.query.get("watch", "0").lower() not in ("0", "false")
    if http.method == "GET" and (has_flag or _WATCH_PATH.match(http.rel_url.raw_path)):
        return _WATCH
    return http.method if http.method in _METHODS else _OTHER
