"""Calls of the Pods service as the handlers need them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable
from typing import Any, Generic, TypeVar

from google.protobuf.message import Message

from h9s._pb import api_pb2
from h9s.client.client import Client
from h9s.client.transport import Duplex
from h9s.errors import H9sError, UnavailableError

Q = TypeVar("Q", bound=Message)

_MAX_PORT = 65535


def parse_port(text: str) -> int | None:
    """None unless `text` is the number of a port."""
    is_number = text.isascii() and text.isdecimal() and len(text) <= len(str(_MAX_PORT))
    return int(text) if is_number and 1 <= int(text) <= _MAX_PORT else None


async def check(dry_run: Awaitable[Duplex[Any, Any]]) -> None:
    """Raise what the apiserver has against a call, while HTTP can still give it a status code."""
    call = await dry_run
    try:
        await call.read()
    finally:
        call.cancel()


class CallWriter(Generic[Q]):
    """Lets several tasks write to a call. A failure is left to the call's reader, which learns the cause."""

    def __init__(self, call: Duplex[Q, Any]) -> None:
        self._call = call
        self._lock = asyncio.Lock()

    async def write(self, request: Q) -> None:
        """Returns when the call takes more."""
        async with self._lock:
            with contextlib.suppress(H9sError):
                await self._call.write(request)


class PodConnection:
    """A ByteStream to a TCP port of a pod."""

    def __init__(self, call: Duplex[api_pb2.PortForwardRequest, api_pb2.PortForwardResponse]) -> None:
        self._call = call
        self._writer = CallWriter(call)

    async def read(self) -> bytes:
        """Raises H9sError if the connection breaks."""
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
        """After the end of both directions: wait until the pod has been given everything."""
        await self._call.read()


@contextlib.asynccontextmanager
async def connect(client: Client, namespace: str, pod: str, port: int) -> AsyncIterator[PodConnection]:
    """A connection that the pod has accepted. It is reset unless it has closed when the block ends."""
    call = await client.port_forward(
        api_pb2.PortForwardRequest.Start(namespace=namespace, pod=pod, port=port)
    )
    try:
        connection = PodConnection(call)
        # The first answer has no data: it says that the pod has accepted.
        await connection.read()
        yield connection
    finally:
        call.cancel()
