"""The server's side of a SPDY connection: the client opens streams, and says in headers what each is for.

Kubernetes' clients neither send nor obey SPDY's window updates, so there are none here.
"""

from __future__ import annotations

import asyncio
import contextlib
import zlib
from collections.abc import Callable

from h9s.client.http.streams import CHUNK_BYTES, ByteStream
from h9s.concurrency.time_limit import time_limit
from h9s.gateway.streams.byte_streams import ProtocolError, discard
from h9s.gateway.streams.channels import Channel, Multiplexer
from h9s.gateway.streams.protocol_switches import CLOSE_SECONDS
from h9s.gateway.streams.spdy_frames import (
    DICTIONARY,
    Frame,
    FrameParser,
    FrameType,
    control_frame,
    data_frame,
)

#: The most streams that may be open at a time. A forwarded connection takes two.
MAX_STREAMS = 2048
# Statuses of GOAWAY and RST_STREAM.
_PROTOCOL_ERROR = 1
_REFUSED_STREAM = 3
_CANCEL = 5
#: A server's pings have even numbers.
_OWN_PING = 2


class SpdyConnection(Multiplexer):
    """The server's side of one SPDY connection. Each stream is a channel."""

    def __init__(self, transport: ByteStream, *, format_error: Callable[[str], bytes] = str.encode) -> None:
        """Begin without streams. `format_error` makes what is written on the client's error streams if it
        breaks the protocol."""
        super().__init__()
        self._transport = transport
        self._format_error = format_error
        self._compressor = zlib.compressobj(zdict=DICTIONARY)
        self._opened: asyncio.Queue[tuple[Channel, dict[str, str]]] = asyncio.Queue()
        #: The numbers of the streams on which the client expects errors.
        self._error_streams: set[int] = set()
        #: The numbers of the streams whose output has neither ended nor been reset.
        self._writable: set[int] = set()
        #: The highest number of an accepted stream, which GOAWAY must name.
        self._last_stream = 0
        self._client_has_closed = False

    async def accept(self) -> tuple[Channel, dict[str, str]]:
        """Return the next stream that the client opens, and its headers with names in lower case."""
        return await self._opened.get()

    async def send(self, number: int, data: bytes) -> None:
        for start in range(0, len(data), CHUNK_BYTES):
            await self._transport.write(data_frame(number, data[start : start + CHUNK_BYTES]))

    async def ping(self) -> None:
        await self._transport.write(control_frame(FrameType.PING, _OWN_PING))

    async def end_output(self, *channels: Channel) -> None:
        """Tell the client that no more comes on these streams."""
        for channel in channels:
            if channel.number in self._writable:
                self._writable.remove(channel.number)
                await self._transport.write(data_frame(channel.number, b"", is_last=True))

    async def release(self, *channels: Channel) -> None:
        """Forget these streams. One whose output has not ended is reset."""
        for channel in channels:
            channel.reset()
            del self.channels[channel.number]
            self._error_streams.discard(channel.number)
            if channel.number in self._writable:
                self._writable.remove(channel.number)
                await self._transport.write(control_frame(FrameType.RST_STREAM, channel.number, _CANCEL))

    async def _receive(self) -> None:
        parser = FrameParser()
        while not self._client_has_closed and (data := await self._transport.read()):
            for count, frame in enumerate(parser.feed(data), 1):
                await self._handle(frame)
                if count % 256 == 0:
                    # A flood of tiny frames must not hold up other clients.
                    await asyncio.sleep(0)
        self._client_has_closed = True

    async def _handle(self, frame: Frame) -> None:
        if frame.type == FrameType.SYN_STREAM:
            await self._open(frame)
        channel = self.channels.get(frame.number)
        match frame.type:
            case FrameType.DATA | FrameType.SYN_STREAM | FrameType.HEADERS if channel:
                await channel.feed(frame.data)
                if frame.is_last:
                    channel.end_input()
            case FrameType.RST_STREAM if channel:
                self._writable.discard(frame.number)
                channel.reset()
            # Only the client's own pings, which have odd numbers, are answered.
            case FrameType.PING if frame.number % 2:
                await self._transport.write(control_frame(FrameType.PING, frame.number))
            case FrameType.GOAWAY:
                self._client_has_closed = True

    async def _open(self, frame: Frame) -> None:
        number = frame.number
        # A client's streams have odd numbers of 31 bits.
        if number % 2 == 0 or number >> 31 or number in self.channels:
            raise ProtocolError(f"a client cannot open SPDY stream {number}")
        if len(self.channels) >= MAX_STREAMS:
            await self._transport.write(control_frame(FrameType.RST_STREAM, number, _REFUSED_STREAM))
            return
        self._last_stream = max(self._last_stream, number)
        channel = self.channels[number] = Channel(self, number)
        self._writable.add(number)
        if frame.headers.get("streamtype") == "error":
            self._error_streams.add(number)
            channel.end_input()
        # A block of headers begins with their number in four bytes, which is 0 here.
        no_headers = self._compressor.compress(bytes(4)) + self._compressor.flush(zlib.Z_SYNC_FLUSH)
        await self._transport.write(control_frame(FrameType.SYN_REPLY, number, rest=no_headers))
        self._opened.put_nowait((channel, frame.headers))

    async def _close(self, cause: str) -> None:
        if self._client_has_closed:
            return
        if cause:
            # The client has broken the protocol. GOAWAY has no room for a text, so the error streams get it.
            for number in self._error_streams & self._writable:
                await self.send(number, self._format_error(cause))
            await self._transport.write(control_frame(FrameType.GOAWAY, self._last_stream, _PROTOCOL_ERROR))
            return
        await self.end_output(*self.channels.values())
        with contextlib.suppress(TimeoutError):
            async with time_limit(CLOSE_SECONDS):
                await discard(self._transport)
