"""One HTTP/1.1 exchange with a pod, with or without TLS, over a stream that is not a socket."""

from __future__ import annotations

import functools
import ssl

import h11

from h9s.errors import UnavailableError
from h9s.gateway.streams.byte_streams import CHUNK_BYTES, ByteStream


class Exchange:
    """One task may send the request while another reads the response. Reading raises H9sError."""

    def __init__(self, stream: ByteStream) -> None:
        self.stream = stream
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=CHUNK_BYTES)

    async def send(self, event: h11.Request | h11.Data | h11.EndOfMessage) -> None:
        """Send a part of the request."""
        if data := self._http.send(event):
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

    async def _next_event(self) -> object:
        data = None
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                self._http.receive_data(data := await self.stream.read())
        except h11.RemoteProtocolError as error:
            if data == b"":
                raise UnavailableError(
                    "the pod closed the connection before its answer was complete"
                ) from error
            raise UnavailableError(f"the pod's answer is not HTTP: {error!s:.200}") from error
        return event


@functools.cache
def _tls_context() -> ssl.SSLContext:
    # As in Kubernetes, a pod's certificate is not checked: no authority is known that would have signed it.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


class TlsStream:
    """A TLS client's ByteStream inside another. Raises H9sError."""

    def __init__(self, stream: ByteStream) -> None:
        self._stream = stream
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = _tls_context().wrap_bio(self._incoming, self._outgoing)

    async def handshake(self) -> TlsStream:
        """Comes first. Returns this stream."""
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._receive()
            except ssl.SSLError as error:
                raise _failed(error) from error
            else:
                return self

    async def read(self) -> bytes:
        while True:
            try:
                return self._tls.read(CHUNK_BYTES)
            except ssl.SSLWantReadError:
                await self._receive()
            except ssl.SSLError as error:
                # Many servers close without telling TLS. HTTP notices if something is missing.
                if self._incoming.eof:
                    return b""
                raise _failed(error) from error

    async def write(self, data: bytes) -> None:
        try:
            self._tls.write(data)
        except ssl.SSLError as error:
            raise _failed(error) from error
        await self._stream.write(self._outgoing.read())

    async def _receive(self) -> None:
        if self._outgoing.pending:
            await self._stream.write(self._outgoing.read())
        if data := await self._stream.read():
            self._incoming.write(data)
        else:
            self._incoming.write_eof()


def _failed(error: ssl.SSLError) -> UnavailableError:
    return UnavailableError(f"TLS with the pod failed: {error.reason or error}")
