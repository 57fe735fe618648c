"""Serves HTTP on one docker.sock. Its clients run in a container and are not trusted, so their connections
are limited and they cannot hold up the howbelet's event loop."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncGenerator
from contextlib import aclosing
from http import HTTPStatus
from typing import NoReturn

import h11
import orjson

from h9s.concurrency.tasks import cancel_and_wait
from h9s.kubelet.docker_view.api import API_VERSION, CallError, DockerApi

_MAX_CONNECTIONS = 64
_READ_BYTES = 16 * 1024
_HEADERS = [("Api-Version", API_VERSION), ("Ostype", "linux"), ("Server", "h9s")]


async def serve(listener: socket.socket, api: DockerApi) -> NoReturn:
    """Answer calls until cancelled, and then close all connections. Raises OSError if accepting a connection
    fails.

    The event loop's own server is not used. It would look for the socket's file at the address to which the
    socket was bound, and that path, through /proc/self/fd, is no longer valid.
    """
    tasks: set[asyncio.Task[None]] = set()
    listener.setblocking(False)
    try:
        while True:
            connection, _ = await asyncio.get_running_loop().sock_accept(listener)
            reader, writer = await asyncio.open_unix_connection(sock=connection)
            if len(tasks) < _MAX_CONNECTIONS:
                task = _Connection(reader, writer).start(api)
                tasks.add(task)
                task.add_done_callback(tasks.discard)
            else:
                writer.close()
    finally:
        await cancel_and_wait(*tasks)


class _Connection:
    """Serves the HTTP requests of one client of the socket."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._http = h11.Connection(h11.SERVER)

    def start(self, api: DockerApi) -> asyncio.Task[None]:
        # Without a write buffer, the task ends only when all is sent. So a client that does not read its
        # answer still counts towards `_MAX_CONNECTIONS`.
        self._writer.transport.set_write_buffer_limits(0)
        task = asyncio.create_task(self._run(api), name="a client of a docker.sock")
        task.add_done_callback(
            lambda _: self._writer.transport.abort() if task.cancelled() else self._writer.close()
        )
        return task

    async def _run(self, api: DockerApi) -> None:
        try:
            while isinstance(request := await self._next(), h11.Request):
                await self._answer(api, request)
                # The body of a refused write is read, or its client would see a broken pipe in place of the
                # answer.
                while self._http.their_state is h11.SEND_BODY:
                    await self._next()
                if self._http.states != {h11.CLIENT: h11.DONE, h11.SERVER: h11.DONE}:
                    return
                self._http.start_next_cycle()
        except (ConnectionError, h11.RemoteProtocolError):
            # The client has left, or does not speak HTTP.
            return

    async def _next(self) -> object:
        # Let other tasks run, even if the client has sent many requests at once.
        await asyncio.sleep(0)
        while (event := self._http.next_event()) is h11.NEED_DATA:
            self._http.receive_data(await self._reader.read(_READ_BYTES))
        return event

    async def _answer(self, api: DockerApi, request: h11.Request) -> None:
        status, is_head = HTTPStatus.OK, request.method == b"HEAD"
        try:
            answer = api.answer(request.method.decode(), request.target.decode())
        except CallError as error:
            status, answer = error.status, {"message": str(error).encode(errors="replace").decode()}
        headers = [
            *_HEADERS,
            ("Content-Type", "text/plain" if isinstance(answer, str) else "application/json"),
        ]
        if isinstance(answer, AsyncGenerator):
            await self._send(
                h11.Response(status_code=status, reason="OK", headers=[*headers, ("Connection", "close")])
            )
            if not is_head:
                await self._stream(answer)
            await self._send(h11.EndOfMessage())
            return
        body = answer.encode() if isinstance(answer, str) else _line(answer)
        headers.append(("Content-Length", str(len(body))))
        response = h11.Response(status_code=status, reason=status.phrase, headers=headers)
        await self._send(response, h11.Data(b"" if is_head else body), h11.EndOfMessage())

    async def _stream(self, events: AsyncGenerator[object, None]) -> None:
        """Send events until they end or the client leaves."""

        async def send_all() -> None:
            async with aclosing(events):
                async for event in events:
                    await self._send(h11.Data(_line(event)))

        # The read returns when the client closes the connection or sends more. Either ends the stream.
        tasks = asyncio.create_task(send_all()), asyncio.create_task(self._reader.read(1))
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            await asyncio.gather(*done)
        finally:
            await cancel_and_wait(*tasks)

    async def _send(self, *events: h11.Event) -> None:
        if self._writer.is_closing():
            raise ConnectionResetError("the client has left")
        self._writer.write(b"".join(self._http.send(each) or b"" for each in events))
        await self._writer.drain()


def _line(value: object) -> bytes:
    return orjson.dumps(value, option=orjson.OPT_APPEND_NEWLINE)
