"""The client's side of HTTP/1.1 over a stream that need not be a socket."""

from __future__ import annotations

import asyncio
import math
import string
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, closing
from typing import Any
from urllib.parse import quote

import h11

from h9s.client.http.streams import CHUNK_BYTES, ByteStream, SocketConnection
from h9s.errors import UnavailableError

#: One read can hold thousands of tiny chunks. After so many, other tasks get a turn.
_EVENTS_PER_TURN = 50
#: How much of a response `Exchange.beginning` keeps.
_BEGINNING_BYTES = 4096


class NotHttpError(UnavailableError):
    """The server's answer breaks the rules of HTTP."""


class Exchange:
    """A request and its response on one connection.

    One task may send the request while another reads the response. Reading raises H9sError.
    """

    def __init__(self, stream: ByteStream) -> None:
        self.stream = stream
        #: The first bytes of the response; empty until any has arrived.
        self.beginning = b""
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=CHUNK_BYTES)
        self._events = 0

    async def send(self, *events: h11.Request | h11.Data | h11.EndOfMessage) -> None:
        """Send parts of the request."""
        if data := b"".join(self._http.send(event) or b"" for event in events):
            await self.stream.write(data)

    async def read_head(self, *, is_final: bool = True) -> h11.Response | h11.InformationalResponse:
        """Return the final response, or the one that switches protocols.

        With `is_final=False`, return the next response even if it is informational, such as 100 Continue.
        """
        while True:
            event = await self._next_event()
            assert isinstance(event, h11.Response | h11.InformationalResponse), "h11 lets no other come first"
            if event.status_code == 101 or isinstance(event, h11.Response) or not is_final:
                return event

    async def read_body(self) -> bytes:
        """Return what has arrived of the body; empty at the end."""
        parts: list[bytes] = []
        while self._http.their_state is h11.SEND_BODY:
            event = await self._next_event(may_wait=not parts)
            if not isinstance(event, h11.Data):
                break
            parts.append(event.data)
        return b"".join(parts)

    async def read_all(self, most_bytes: float = math.inf) -> bytes:
        """Return the whole body.

        Reading stops early once there are more than `most_bytes`, so a longer result means "too large".
        """
        body = bytearray()
        while len(body) <= most_bytes and (data := await self.read_body()):
            body += data
        return bytes(body)

    def after_upgrade(self) -> bytes:
        """Return what has already been read of the new protocol."""
        return self._http.trailing_data[0]

    def prepare_next(self) -> bool:
        """Make the connection ready for another request, and return whether it can take one."""
        http = self._http
        # `trailing_data` is a pair: the bytes that came after the response, and whether the server has closed
        # the connection. Either one rules out another request.
        if http.our_state is not h11.DONE or http.their_state is not h11.DONE or any(http.trailing_data):
            return False
        http.start_next_cycle()
        self.beginning, self._events = b"", 0
        return True

    async def _next_event(self, *, may_wait: bool = True) -> object:
        self._events += 1
        if not self._events % _EVENTS_PER_TURN:
            await asyncio.sleep(0)
        data = None
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA and may_wait:
                data = await self.stream.read()
                self._http.receive_data(data)
                self.beginning += data[: _BEGINNING_BYTES - len(self.beginning)]
        except h11.RemoteProtocolError as error:
            # h11 reports an early end of the stream as a protocol error too.
            if data == b"":
                raise UnavailableError(
                    "the server closed the connection before its answer was complete"
                ) from error
            raise NotHttpError(f"the server's answer is not HTTP: {error!s:.200}") from error
        return event


@asynccontextmanager
async def get(
    host: str, port: int, target: str, headers: Iterable[tuple[str, str]], **tls: Any
) -> AsyncIterator[Exchange]:
    """Send a GET over a connection that ends with the block. The call has no timeout.

    `headers` must have Host. `tls` is passed to `asyncio.open_connection`. Raises OSError, and
    h11.LocalProtocolError for a bad header.
    """
    raw = [(name.encode(), value.encode(errors="replace").strip()) for name, value in headers]
    target = quote(target, safe=string.punctuation, errors="replace")
    request = h11.Request(method="GET", target=target, headers=[*raw, (b"Connection", b"close")])
    with closing(SocketConnection(*await asyncio.open_connection(host, port, **tls))) as connection:
        exchange = Exchange(connection)
        await exchange.send(request)
        yield exchange


def status_line(head: h11.Response | h11.InformationalResponse) -> str:
    """Return the status line of a response, for messages."""
    return (b"HTTP/%b %d %b" % (head.http_version, head.status_code, head.reason)).decode("latin-1").strip()
