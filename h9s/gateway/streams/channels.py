"""Several streams on one connection, and Kubernetes' way to carry them over WebSocket.

The clients have no flow control for a single channel. So while one channel is full, nothing is read from
the connection.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import logging
from abc import ABC, abstractmethod
from collections.abc import Coroutine
from typing import Any

from h9s.client.http.streams import CHUNK_BYTES
from h9s.concurrency.time_limit import is_set_within
from h9s.gateway.streams.byte_streams import ProtocolError, running
from h9s.gateway.streams.protocol_switches import WebSocket

logger = logging.getLogger(__name__)

V5 = "v5.channel.k8s.io"
#: In version 5, a message on this channel ends the input of the channel that it names.
_CLOSE = 255
#: How long input that has arrived is still delivered after the client has closed.
_FLUSH_SECONDS = 5.0
#: How often to ping a client that is not being read: only a write shows that it has left.
_PING_SECONDS = 2.0


class Channel:
    """A ByteStream within a connection."""

    def __init__(self, connection: Multiplexer, number: int) -> None:
        self.number = number
        #: Set when the client wants nothing more of this channel.
        self.is_reset = asyncio.Event()
        self._connection = connection
        self._input = bytearray()
        #: Whether the input has ended. Output may go on.
        self._has_ended = False
        self._readable = asyncio.Event()
        self._has_room = asyncio.Event()

    async def read(self) -> bytes:
        """Wait for input and return all that has arrived. Return b"" when the input has ended."""
        if not self._has_ended:
            await self._readable.wait()
        data = bytes(self._input)
        self._input.clear()
        self._readable.clear()
        self._has_room.set()
        return data

    async def write(self, data: bytes) -> None:
        if not self.is_reset.is_set():
            await self._connection.send(self.number, data)

    async def feed(self, data: bytes) -> None:
        """Add input, as fast as it is read. After `end_input` it is dropped."""
        for start in range(0, len(data), CHUNK_BYTES):
            while len(self._input) >= CHUNK_BYTES and not self._has_ended:
                await self._wait_for_room()
            if self._has_ended:
                return
            self._input += data[start : start + CHUNK_BYTES]
            self._readable.set()

    def end_input(self) -> None:
        """Take no more input. What has arrived can still be read."""
        self._has_ended = True
        self._readable.set()
        self._has_room.set()

    def reset(self) -> None:
        """Take no more input, and drop all output."""
        self.end_input()
        self.is_reset.set()

    async def _wait_for_room(self) -> None:
        self._has_room.clear()
        if not await is_set_within(self._has_room, _PING_SECONDS):
            await self._connection.ping()


class Multiplexer(ABC):
    """A connection with channels."""

    def __init__(self) -> None:
        self.channels: dict[int, Channel] = {}

    async def serve(self, work: Coroutine[Any, Any, None], *, flush: bool = False) -> None:
        """Feed the channels until `work` ends, or the client leaves or breaks the protocol; then close.

        With `flush`, when the client closes, `work` has a moment to deliver the last input.
        """
        try:
            await self._close(await self._run(work, flush=flush))
        except ConnectionError as error:
            logger.debug("the client of a stream has left: %s", error)

    async def _run(self, work: Coroutine[Any, Any, None], *, flush: bool) -> str:
        """Feed the channels while `work` runs. Return how the client broke the protocol, or "" if it did
        not."""
        try:
            async with running(work, self._receive()) as (working, receiving):
                await asyncio.wait([working, receiving], return_when=asyncio.FIRST_COMPLETED)
                if receiving.done():
                    receiving.result()
                    if flush:
                        for channel in self.channels.values():
                            channel.reset()
                        await asyncio.wait([working], timeout=_FLUSH_SECONDS)
                if working.done():
                    working.result()
        except ProtocolError as error:
            logger.info("closing a client's stream: %s", error)
            return str(error)
        return ""

    @abstractmethod
    async def send(self, number: int, data: bytes) -> None:
        """Write to a channel. Raises ConnectionError."""

    @abstractmethod
    async def ping(self) -> None:
        """Send a ping, to find out whether the client is still there. Raises ConnectionError."""

    @abstractmethod
    async def _receive(self) -> None:
        """Feed the channels until the client closes. Raises ProtocolError."""

    @abstractmethod
    async def _close(self, cause: str) -> None:
        """End the connection. `cause` says how the client broke the protocol, or is ""."""


class WebSocketChannels(Multiplexer):
    """The channels of a WebSocket. Each message starts with the number of its channel: a byte, or with base64
    a digit."""

    def __init__(self, socket: WebSocket, count: int) -> None:
        super().__init__()
        self._socket = socket
        self.channels = {number: Channel(self, number) for number in range(count)}

    async def send(self, number: int, data: bytes) -> None:
        await self._socket.write(
            data, prefix=bytes([number + ord("0") if self._socket.is_base64 else number])
        )

    async def ping(self) -> None:
        await self._socket.response.ping()

    async def _receive(self) -> None:
        while message := await self._socket.read():
            number, data = self._decode(message)
            if number == _CLOSE and self._socket.protocol == V5:
                if len(data) != 1 or data[0] not in self.channels:
                    raise ProtocolError("a close signal must name one channel")
                self.channels[data[0]].end_input()
            # Kubernetes ignores other channels too; clients use them to keep a connection alive.
            elif number in self.channels:
                await self.channels[number].feed(data)

    def _decode(self, message: bytes) -> tuple[int, bytes]:
        if not self._socket.is_base64:
            return message[0], message[1:]
        try:
            return message[0] - ord("0"), base64.b64decode(
                message[1:].translate(None, b"\r\n"), validate=True
            )
        except binascii.Error as error:
            raise ProtocolError(f"a message is not base64: {error}") from error

    async def _close(self, cause: str) -> None:
        await self._socket.close(cause)
