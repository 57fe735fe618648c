"""TCP connections as streams of bytes: to a pod through its howbelet, or to an address."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Generic, Protocol, TypeVar

from google.protobuf.message import Message

from h9s._pb import api_pb2
from h9s.client.connection.transport import Duplex
from h9s.errors import H9sError, UnavailableError
from h9s.syntax.addresses import format_address, is_ip

Q = TypeVar("Q", bound=Message)

#: How much is read, buffered or sent at a time.
CHUNK_BYTES = 64 * 1024

#: DNS lookups have their own threads, so that a name server that hangs cannot block the default executor.
_RESOLVERS = ThreadPoolExecutor(max_workers=8, thread_name_prefix="dns")
#: The lookups in progress, by host. Callers share them, so that one name takes at most one thread.
_LOOKUPS: dict[str, Future[list[str] | Exception]] = {}


class ByteStream(Protocol):
    """A stream of bytes in both directions. One task may read while others write."""

    async def read(self) -> bytes:
        """Return the next bytes; empty at the end."""
        ...

    async def write(self, data: bytes) -> None:
        """Write the data, and return when there is room for more."""
        ...


class Connection(ByteStream, Protocol):
    """A ByteStream that can be closed.

    Reading raises H9sError if the connection breaks. Writing ignores that, because the reader reports it.
    """

    def close(self) -> None:
        """End the connection at once."""
        ...


class CallWriter(Generic[Q]):
    """A writer that lets several tasks write to one call.

    It ignores failed writes, because reading from the call raises their cause.
    """

    def __init__(self, call: Duplex[Q, Any]) -> None:
        self._call = call
        self._lock = asyncio.Lock()

    async def write(self, request: Q) -> None:
        """Write the request, and return when the call takes more."""
        async with self._lock:
            with contextlib.suppress(H9sError):
                await self._call.write(request)


class PodConnection:
    """A Connection to a TCP port of a pod."""

    def __init__(self, call: Duplex[api_pb2.PortForwardRequest, api_pb2.PortForwardResponse]) -> None:
        self._call = call
        self._writer = CallWriter(call)

    @classmethod
    async def accepted(
        cls, call: Duplex[api_pb2.PortForwardRequest, api_pb2.PortForwardResponse]
    ) -> PodConnection:
        """Return the connection of a call whose start was sent, once the pod has accepted it.

        Otherwise cancels the call and raises H9sError.
        """
        connection = cls(call)
        try:
            # The first answer has no data: it says that the pod has accepted.
            await connection.read()
        except BaseException:
            connection.close()
            raise
        return connection

    async def read(self) -> bytes:
        """Return the next bytes. Raises H9sError if the connection breaks."""
        response = await self._call.read()
        if response is None:
            raise UnavailableError("the connection to the pod broke")
        return response.data

    async def write(self, data: bytes) -> None:
        await self._writer.write(api_pb2.PortForwardRequest(data=data))

    async def write_eof(self) -> None:
        """Tell the pod that no more comes."""
        await self._writer.write(api_pb2.PortForwardRequest(eof=True))

    async def wait_closed(self) -> None:
        """Wait until the pod has been given everything. Call this after both directions have ended."""
        await self._call.read()

    def close(self) -> None:
        """Reset the connection, unless it has ended."""
        self._call.cancel()


class SocketConnection:
    """A Connection over a socket of this machine."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self.writer = writer

    @classmethod
    async def open(cls, host: str, port: int) -> SocketConnection:
        """Connect to the first address of the host that accepts, without a timeout.

        Raises UnavailableError.
        """
        cause = "it has no address"
        for address in await _addresses_of(host):
            try:
                return cls(*await asyncio.open_connection(address, port, limit=CHUNK_BYTES))
            except OSError as error:
                cause = _cause_of(error)
        raise UnavailableError(f"cannot connect to {format_address(host, port)}: {cause}")

    async def read(self) -> bytes:
        try:
            return await self._reader.read(CHUNK_BYTES)
        except OSError as error:
            raise UnavailableError(f"the connection broke: {_cause_of(error)}") from error

    async def write(self, data: bytes) -> None:
        if not self.writer.is_closing():
            with contextlib.suppress(OSError):
                self.writer.write(data)
                await self.writer.drain()

    def close(self) -> None:
        self.writer.transport.abort()


async def _addresses_of(host: str) -> list[str]:
    if is_ip(host):
        return [host]
    lookup = _LOOKUPS.get(host)
    if lookup is None:
        lookup = _LOOKUPS[host] = _RESOLVERS.submit(_look_up, host)
        lookup.add_done_callback(lambda _: _LOOKUPS.pop(host))
    found = await asyncio.shield(asyncio.wrap_future(lookup))
    if isinstance(found, Exception):
        raise UnavailableError(f"cannot find the address of {host}: {found}") from found
    return found


def _look_up(host: str) -> list[str] | Exception:
    """Return the addresses of a host, or the error.

    The error is not raised, because all callers may have given up, and asyncio would log it as unhandled.
    """
    try:
        return [str(found[4][0]) for found in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    except (OSError, UnicodeError) as error:
        return error


def _cause_of(error: OSError) -> str:
    return (
        os.strerror(error.errno).lower()
        if error.errno and not isinstance(error, ssl.SSLError)
        else str(error)
    )
