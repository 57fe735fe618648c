"""The client's side of HTTP/1.1 over a stream that need not be a socket."""

from __future__ import annotations

import asyncio

import h11

from h9s.client.http.streams import CHUNK_BYTES, ByteStream
from h9s.errors import UnavailableError

#: One read can hold thousands of tiny chunks. After so many, other tasks get a turn.
_EVENTS_PER_TURN = 50


class Exchange:
    """One task may send the request while another reads the response. Reading raises H9sError."""

    def __init__(self, stream: ByteStream) -> None:
        self.stream = stream
        #: Whether any byte of the response has arrived.
        self.is_answered = False
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=CHUNK_BYTES)
        self._events = 0

    async def send(self, *events: h11.Request | h11.Data | h11.EndOfMessage) -> None:
        """Send parts of the request."""
        if data := b"".join(self._http.send(event) or b"" for event in events):
            await self.stream.write(data)

    async def read_head(self) -> h11.Response | h11.InformationalResponse:
        """The final response, or the one that switches protocols."""
        while True:
            event = await self._next_event()
            assert isinstance(event, h11.Response | h11.InformationalResponse), "h11 lets no other come first"
            if event.status_code == 101 or isinstance(event, h11.Response):
                return event

    async def read_body(self) -> bytes:
        """The next part; empty at the end."""
        if self._http.their_state is not h11.SEND_BODY:
            return b""
        event = await self._next_event()
        return bytes(event.data) if isinstance(event, h11.Data) else b""

    def after_upgrade(self) -> bytes:
        """What has already been read of the new protocol."""
        return self._http.trailing_data[0]

    def prepare_next(self) -> bool:
        """Make the connection ready for another request. False if it cannot take one."""
        http = self._http
        if http.our_state is not h11.DONE or http.their_state is not h11.DONE or any(http.trailing_data):
            return False
        http.start_next_cycle()
        self.is_answered, self._events = False, 0
        return True

    async def _next_event(self) -> object:
        self._events += 1
        if not self._events % _EVENTS_PER_TURN:
            await asyncio.sleep(0)
        data = None
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                self._http.receive_data(data := await self.stream.read())
                self.is_answered |= bool(data)
        except h11.RemoteProtocolError as error:
            if data == b"":
                raise UnavailableError(
                    "the server closed the connection before its answer was complete"
                ) from error
            raise UnavailableError(f"the server's answer is not HTTP: {error!s:.200}") from error
        return event
