"""Connections that leave HTTP, for WebSocket or for another protocol."""

from __future__ import annotations

import asyncio
import base64
import sys
from collections.abc import Awaitable, Mapping, Sequence

from aiohttp import WebSocketError, WSCloseCode, WSMsgType, web

from h9s.client.http.streams import CHUNK_BYTES
from h9s.concurrency.tasks import shielded
from h9s.gateway.status import StatusError, bad_request
from h9s.gateway.streams.byte_streams import ProtocolError

#: How long a client may take to read the rest and close. Closing before it does can destroy unread output.
CLOSE_SECONDS = 300.0
#: The prefix of a WebSocket protocol name that carries a bearer token.
TOKEN_PROTOCOL = "base64url.bearer.authorization.k8s.io."
#: As in Kubernetes: some clients send a whole file as one message.
_MAX_MESSAGE_BYTES = 32 * 1024 * 1024
#: The most data in one message to a client, as in Kubernetes. httpx-ws (kr8s) closes above 64 KiB.
_PIECE_BYTES = 32 * 1024
#: What fits in a close frame.
_MAX_REASON_BYTES = 123
_SPDY_PROTOCOL_HEADER = "X-Stream-Protocol-Version"


def header_values(http: web.BaseRequest, name: str) -> list[str]:
    """Return the items of a header that may be repeated, or be a list with commas."""
    return [
        item.strip() for line in http.headers.getall(name, ()) for item in line.split(",") if item.strip()
    ]


def websocket_protocols(http: web.BaseRequest) -> list[str]:
    """Return the protocols that the client offers, without its token."""
    offered = header_values(http, "Sec-WebSocket-Protocol")
    return [protocol for protocol in offered if not protocol.startswith(TOKEN_PROTOCOL)]


def require_protocol_beside_token(http: web.BaseRequest, supported: Sequence[str]) -> None:
    """Raise StatusError if the client offers a token but no supported protocol beside it.

    Call this before a WebSocket is accepted, to keep the token out of the log: aiohttp reads only the
    header's first line, and logs that line if it has none of the supported protocols.
    """
    line = http.headers.get("Sec-WebSocket-Protocol", "")
    if TOKEN_PROTOCOL in line and not any(each.strip() in supported for each in line.split(",")):
        raise bad_request("a token in Sec-WebSocket-Protocol needs a real protocol beside it")


def wanted_upgrade(http: web.BaseRequest) -> str:
    """Return the protocol that the client wants to switch to, in lower case; "" if none."""
    if "upgrade" not in map(str.lower, header_values(http, "Connection")):
        return ""
    return http.headers.get("Upgrade", "").strip().lower()


def _negotiate(offered: Sequence[str], supported: Sequence[str]) -> str:
    for protocol in offered:
        if protocol in supported:
            return protocol
    raise StatusError(
        403,
        "Forbidden",
        f"unable to upgrade: the client speaks {', '.join(offered)}, the server {', '.join(supported)}",
    )


async def _shielded(write: Awaitable[None]) -> None:
    """Wait for a write without passing a cancellation on to it. All writers of a connection wait for one
    future of aiohttp's, so cancelling one would cancel the others."""
    task = asyncio.ensure_future(write)
    # Retrieve the task's error, so that asyncio does not log it if the caller was cancelled meanwhile.
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    await shielded(task)


class _WebSocketResponse(web.WebSocketResponse):
    """aiohttp's WebSocket, changed so that it tells the client why it closes."""

    async def close(self, *, code: int = WSCloseCode.OK, message: bytes = b"", drain: bool = True) -> bool:
        # aiohttp calls this while it handles a broken frame, and would send the code without the cause.
        if isinstance(error := sys.exception(), WebSocketError):
            message = str(error).encode()
        # The cut may split a character. Decoding drops its remains, so that the reason is valid UTF-8.
        reason = message[:_MAX_REASON_BYTES].decode(errors="ignore").encode()
        return await super().close(code=code, message=reason, drain=drain)


class WebSocket:
    """A ByteStream that reads and writes whole messages."""

    def __init__(self, response: web.WebSocketResponse) -> None:
        self.response = response
        #: "" if the client named none.
        self.protocol = response.ws_protocol or ""
        self.is_base64 = "base64." in self.protocol
        self._writing = asyncio.Lock()

    @classmethod
    async def accept(cls, http: web.BaseRequest, protocols: Sequence[str]) -> WebSocket:
        """Upgrade the connection, with the client's first choice among `protocols`. Raises StatusError."""
        if offered := websocket_protocols(http):
            # This only refuses a client without a supported protocol. aiohttp makes the choice below.
            _negotiate(offered, protocols)
        require_protocol_beside_token(http, protocols)
        response = _WebSocketResponse(
            protocols=protocols,
            compress=False,
            autoclose=False,
            timeout=CLOSE_SECONDS,
            max_msg_size=_MAX_MESSAGE_BYTES,
        )
        try:
            await response.prepare(http)
        except web.HTTPBadRequest as error:
            raise bad_request(f"unable to upgrade to WebSocket: {error.text}") from error
        return cls(response)

    async def read(self) -> bytes:
        """Return the next message that is not empty, or b"" at the end. Raises ProtocolError."""
        async for message in self.response:
            if message.type is WSMsgType.ERROR:
                raise ProtocolError(f"broken WebSocket frame: {message.data}")
            if message.data:
                return message.data.encode() if message.type is WSMsgType.TEXT else bytes(message.data)
        return b""

    async def write(self, data: bytes, *, prefix: bytes = b"") -> None:
        """Send at least one message; each begins with `prefix`, and has its data in the protocol's encoding.
        Raises ConnectionError."""
        kind = WSMsgType.TEXT if self.is_base64 else WSMsgType.BINARY

        async def send() -> None:
            # A tunneled SPDY frame must stay whole, whoever else writes and whoever is cancelled.
            async with self._writing:
                for start in range(0, len(data) or 1, _PIECE_BYTES):
                    piece = data[start : start + _PIECE_BYTES]
                    message = prefix + (base64.b64encode(piece) if self.is_base64 else piece)
                    await self.response.send_frame(message, kind)

        await _shielded(send())

    async def close(self, cause: str = "", code: int = WSCloseCode.PROTOCOL_ERROR) -> None:
        """Close normally, or with `code` if there is a `cause`."""
        await self.response.close(code=code if cause else WSCloseCode.OK, message=cause.encode())


class RawConnection:
    """A ByteStream of all that follows `101 Switching Protocols`. It closes when the handler returns."""

    def __init__(self, http: web.BaseRequest, headers: Mapping[str, str]) -> None:
        if http.transport is None:
            raise ConnectionResetError("the client has left")
        self.response = web.StreamResponse(status=101, headers=headers)
        self.response.headers["Connection"] = "Upgrade"
        self.response.force_close()
        self._writer = http.writer
        self._reader = asyncio.StreamReader(CHUNK_BYTES)
        self._reader.set_transport(http.transport)

    @classmethod
    async def accept(cls, http: web.BaseRequest, headers: Mapping[str, str]) -> RawConnection:
        """Upgrade the connection, and answer with these headers."""
        connection = cls(http, headers)
        http.protocol.set_parser(connection)  # type: ignore[arg-type]  # it needs only the two `feed` methods
        await connection.response.prepare(http)
        return connection

    def feed_data(self, data: bytes) -> tuple[bool, bytes]:
        """Take data from aiohttp. Return that the connection goes on, and that nothing is left over."""
        self._reader.feed_data(data)
        return False, b""

    def feed_eof(self) -> None:
        """Take the end of the input from aiohttp."""
        self._reader.feed_eof()

    async def read(self) -> bytes:
        return await self._reader.read(CHUNK_BYTES)

    async def write(self, data: bytes) -> None:
        """Send the data. Raises ConnectionError."""
        await _shielded(self._writer.write(data))


async def accept_spdy(http: web.BaseRequest, protocols: Sequence[str]) -> tuple[RawConnection, str]:
    """Upgrade to SPDY. Return the connection, and the client's first choice among `protocols`. Raises
    StatusError."""
    if wanted_upgrade(http) != "spdy/3.1":
        raise bad_request("Upgrade request required")
    if not (offered := header_values(http, _SPDY_PROTOCOL_HEADER)):
        raise bad_request(f"unable to upgrade: {_SPDY_PROTOCOL_HEADER} is required")
    protocol = _negotiate(offered, protocols)
    return await RawConnection.accept(
        http, {"Upgrade": "SPDY/3.1", _SPDY_PROTOCOL_HEADER: protocol}
    ), protocol
