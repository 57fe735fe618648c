"""Copies the streams of exec, attach and port-forward between a gRPC call and a container.

Nothing is read from one side before the other has taken what came before.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from typing import Any

import grpc.aio

from h9s._pb import api_pb2
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.errors import RefusedError
from h9s.kubelet.runtime.interface import ExecOutput, ExecSession

#: How long `drain_requests` goes on reading a caller's input before the caller is sent an error.
_DRAIN_SECONDS = 0.5

_Context = grpc.aio.ServicerContext[Any, Any]


async def relay_exec(
    session: ExecSession, requests: AsyncIterator[api_pb2.ExecRequest], context: _Context
) -> None:
    """Copy input to the program and output to the caller, until the program ends."""
    feeding = asyncio.create_task(_feed(session, requests))
    try:
        async with aclosing(session.output()) as pieces:
            async for piece in pieces:
                await context.write(_response(piece))
        await context.write(api_pb2.ExecResponse(exit_code=await session.exit_code()))
    finally:
        feeding.cancel()
        await asyncio.wait([feeding])
    if not feeding.cancelled() and feeding.exception() is not None:
        raise feeding.exception()  # type: ignore[misc]


async def drain_requests(requests: AsyncIterator[api_pb2.ExecRequest]) -> None:
    """Read what the caller still writes, for a moment, before an error is sent. If a call ends while its
    caller writes, gRPC reports a broken connection instead of the error."""
    try:
        async with time_limit(_DRAIN_SECONDS):
            async for _ in requests:
                pass
    except TimeoutError:
        return


async def whole_input(requests: AsyncIterator[api_pb2.ExecRequest]) -> AsyncIterator[bytes]:
    """Yield the caller's input. Raises RefusedError if the call ends before the caller has said that the
    input is complete."""
    async for request in requests:
        if request.stdin_eof:
            return
        yield request.stdin
    raise RefusedError("the input was cut short")


async def _feed(session: ExecSession, requests: AsyncIterator[api_pb2.ExecRequest]) -> None:
    async for request in requests:
        match request.WhichOneof("message"):
            case "stdin":
                await session.write(request.stdin)
            case "stdin_eof":
                await session.close_stdin()
            case "resize":
                await session.resize(request.resize.columns, request.resize.rows)


def _response(piece: ExecOutput) -> api_pb2.ExecResponse:
    if piece.is_stderr:
        return api_pb2.ExecResponse(stderr=piece.data)
    return api_pb2.ExecResponse(stdout=piece.data)


#: The size of one message.
_CHUNK_BYTES = 64 * 1024
#: Lingering is on, for 0 seconds, so that closing resets the connection.
_NO_LINGER = struct.pack("ii", 1, 0)

Send = Callable[[api_pb2.PortForwardResponse], Awaitable[None]]


async def relay(
    connection: socket.socket, requests: AsyncIterator[api_pb2.PortForwardRequest], send: Send
) -> None:
    """Forward a TCP connection until both sides have sent everything. Closes the connection; raises
    OSError if it breaks. If the caller disconnects, the pod's connection is reset."""
    reader, writer = await asyncio.open_connection(sock=connection, limit=_CHUNK_BYTES)
    sending = asyncio.create_task(_to_pod(requests, writer))
    is_done = False
    try:
        await send(api_pb2.PortForwardResponse(connected=True))
        while data := await reader.read(_CHUNK_BYTES):
            await send(api_pb2.PortForwardResponse(data=data))
        await send(api_pb2.PortForwardResponse(eof=True))
        await sending
        is_done = True
    finally:
        await cancel_and_wait(sending)
        if not is_done:
            # Reset the connection, so that the pod notices that it did not end normally.
            with contextlib.suppress(OSError):
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
            writer.transport.abort()
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def _to_pod(requests: AsyncIterator[api_pb2.PortForwardRequest], writer: asyncio.StreamWriter) -> None:
    async for request in requests:
        if request.eof or writer.is_closing():
            break
        writer.write(request.data)
        await writer.drain()
    if writer.is_closing():
        # uvloop would raise RuntimeError for a write.
        raise ConnectionResetError("the pod has closed the connection")
    writer.write_eof()
