"""Answers Prometheus as a kubelet does: over HTTPS, for a token with `get` on `nodes/metrics`.

It serves none of a kubelet's other paths. An apiserver checks the token of each request, so a revoked token
stops working at once. The TLS certificate is requested only when the first connection comes.
"""

from __future__ import annotations

import asyncio
import gzip
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import NoReturn

import h11

from h9s.client.client import Client
from h9s.client.http.tls import load_credential
from h9s.concurrency.time_limit import time_limit
from h9s.concurrency.waiting import until_readable
from h9s.errors import H9sError
from h9s.monitoring.exposition import CONTENT_TYPE
from h9s.pki import make_csr

logger = logging.getLogger(__name__)

PATHS = ("metrics", "metrics/cadvisor", "metrics/probes", "metrics/resource")
#: With more connections than this, the oldest one is closed.
MAX_CONNECTIONS = 32
_MAX_HEAD_BYTES = 32 * 1024
_CONNECTION_SECONDS = 60.0
#: The timeout of a call to an apiserver. A scrape makes up to two, which must fit into Prometheus' default
#: timeout, so that Prometheus can show the reason of a failure.
_CALL_SECONDS = 4.0
#: When the certificate for metrics is renewed. It is valid for a day.
_RENEW_SECONDS = 6 * 3600.0
#: How soon to ask again if no certificate could be had.
_RETRY_SECONDS = 10.0
#: The pause between two connections, so that a flood of them leaves time for heartbeats.
_PAUSE_SECONDS = 0.01


class ScrapeServer:
    """Answers one request on each connection."""

    def __init__(self, client: Client, gzipped: Callable[[str], Awaitable[bytes]]) -> None:
        """Create the server. `gzipped` returns the body for one of `PATHS`."""
        self._client = client
        self._gzipped = gzipped
        #: The TLS context, the certificate that the node had when that context was made, and the time at
        #: which the context must be renewed.
        self._tls: tuple[ssl.SSLContext, bytes, float] | None = None

    async def run(self, listening: socket.socket) -> NoReturn:
        """Serve until cancelled."""
        listening.setblocking(False)
        tasks: list[asyncio.Task[None]] = []
        async with asyncio.TaskGroup() as group:
            while True:
                await until_readable(listening.fileno())
                try:
                    tls = await self._context()
                    tasks.append(group.create_task(self._serve(listening.accept()[0], tls), name="scrape"))
                except OSError as error:
                    logger.warning("cannot accept a connection for metrics: %s", error)
                    await asyncio.sleep(1)
                tasks = [task for task in tasks if not task.done()]
                if len(tasks) > MAX_CONNECTIONS:
                    tasks.pop(0).cancel()
                await asyncio.sleep(_PAUSE_SECONDS)

    async def _context(self) -> ssl.SSLContext:
        """Return the TLS context, with a new certificate if one is due. One is also due when the node's own
        certificate has changed, because the cluster's certificate authority may have changed with it."""
        config, now = self._client.config, self._client.clock.wall()
        if self._tls is None or self._tls[1] != config.certificate or now >= self._tls[2]:
            key, request = make_csr("metrics")
            seconds = _RENEW_SECONDS
            try:
                certificate = await self._client.access.issue_metrics_certificate(
                    request, timeout=_CALL_SECONDS
                )
            except H9sError as error:
                logger.warning(
                    "serving metrics with a certificate that lacks this address: %s", error.message
                )
                certificate, key, seconds = config.certificate, config.key, _RETRY_SECONDS
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.options |= ssl.OP_NO_RENEGOTIATION
            load_credential(context, certificate, key)
            self._tls = context, config.certificate, now + seconds
        return self._tls[0]

    async def _serve(self, connection: socket.socket, tls: ssl.SSLContext) -> None:
        reader, transport = asyncio.StreamReader(_MAX_HEAD_BYTES), None
        try:
            async with time_limit(_CONNECTION_SECONDS):
                transport, _ = await asyncio.get_running_loop().connect_accepted_socket(
                    lambda: asyncio.StreamReaderProtocol(reader), connection.dup(), ssl=tls
                )
                transport.write(await self._response(await reader.readuntil(b"\r\n\r\n")))
                transport.close()
                # Wait until the connection has closed, or the `abort` below would drop the response.
                await reader.read(1)
        except (OSError, EOFError, asyncio.LimitOverrunError, h11.ProtocolError) as error:
            logger.debug("a connection for metrics has ended: %r", error)
        except Exception:  # a failed measurement must not end the node
            logger.exception("unexpected error in a request for metrics")
        finally:
            # The transport got a duplicate of the socket, because event loops differ in what they close after
            # a failure. So the original is always closed here.
            connection.close()
            if transport is not None:
                transport.abort()

    async def _response(self, head: bytes) -> bytes:
        http = h11.Connection(h11.SERVER)
        http.receive_data(head)
        request = http.next_event()
        assert isinstance(request, h11.Request)
        headers = [("Content-Type", CONTENT_TYPE), ("Connection", "close")]
        status, body = await self._answer(request)
        if isinstance(body, str):
            body = f"{body}\n".encode()
        elif b"gzip" in dict(request.headers).get(b"accept-encoding", b""):
            headers.append(("Content-Encoding", "gzip"))
        else:
            body = await asyncio.to_thread(gzip.decompress, body)
        headers.append(("Content-Length", str(len(body))))
        start = http.send(h11.Response(status_code=status, reason=status.phrase, headers=headers))
        return start if request.method == b"HEAD" else start + body

    async def _answer(self, request: h11.Request) -> tuple[HTTPStatus, bytes | str]:
        """Return the status, with the compressed metrics or the reason why there are none."""
        path = request.target.decode().partition("?")[0].strip("/")
        scheme, _, token = dict(request.headers).get(b"authorization", b"").decode("latin-1").partition(" ")
        if path not in PATHS:
            return HTTPStatus.NOT_FOUND, f"this port has only /{', /'.join(PATHS)}"
        if request.method not in (b"GET", b"HEAD"):
            return HTTPStatus.METHOD_NOT_ALLOWED, "metrics can only be read"
        if scheme.lower() != "bearer":
            return HTTPStatus.UNAUTHORIZED, "send the token of an account that may get nodes/metrics"
        try:
            review = await self._client.access.review_scrape(token.strip(), timeout=_CALL_SECONDS)
            if not review.allowed:
                return (
                    HTTPStatus.FORBIDDEN if review.authenticated else HTTPStatus.UNAUTHORIZED,
                    review.reason,
                )
            return HTTPStatus.OK, await self._gzipped(path)
        except H9sError as error:
            return HTTPStatus.SERVICE_UNAVAILABLE, error.message
