"""pods/exec and pods/attach, over WebSocket and SPDY."""

from __future__ import annotations

import contextlib
from typing import Any

import orjson
from aiohttp import web

from h9s._pb import api_pb2
from h9s.client.connection.transport import Duplex
from h9s.client.http.streams import CallWriter
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, UnavailableError
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request
from h9s.gateway.streams.byte_streams import ProtocolError, run_with
from h9s.gateway.streams.channels import V5, Channel, WebSocketChannels
from h9s.gateway.streams.pod_calls import check
from h9s.gateway.streams.protocol_switches import WebSocket, accept_spdy, wanted_upgrade
from h9s.gateway.streams.spdy import SpdyConnection

_SPDY_PROTOCOLS = ("v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io")
_WEBSOCKET_PROTOCOLS = (V5, *_SPDY_PROTOCOLS, "v4.base64.channel.k8s.io", "base64.channel.k8s.io")
#: SPDY's names of the streams, in the order of WebSocket's channels.
_STREAMS = ("stdin", "stdout", "stderr", "error", "resize")
#: How long a client may take to open its streams.
_OPEN_SECONDS = 30.0
#: How long the start waits for the terminal's size. Not every client sends one.
_SIZE_SECONDS = 0.25
#: How much input is buffered in search of the end of one terminal size.
_MAX_SIZE_BYTES = 1024

_Call = Duplex[api_pb2.ExecRequest, api_pb2.ExecResponse]


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Connect the client to a new command, or to the container's own. Nothing runs if the upgrade fails."""
    command = _RemoteCommand(request)
    await check(command.start(dry_run=True))
    if wanted_upgrade(request.http) == "websocket":
        return await _serve_websocket(request.http, command)
    return await _serve_spdy(request.http, command)


async def _serve_websocket(http: web.BaseRequest, command: _RemoteCommand) -> web.StreamResponse:
    socket = await WebSocket.accept(http, _WEBSOCKET_PROTOCOLS)
    connection = WebSocketChannels(socket, len(_STREAMS))
    channels = {}
    for name, channel in zip(_STREAMS, connection.channels.values(), strict=True):
        if name in command.streams:
            channels[name] = channel
        else:
            channel.reset()

    async def work() -> None:
        # An empty message tells the client that the connection is ready.
        first_output = channels.get("stdout") or channels.get("stderr") or channels["error"]
        await first_output.write(b"")
        await command.run(channels, socket.protocol)

    # Before version 5, closing is a client's only way to end its input. With `flush`, the command still gets
    # the last input after that.
    await connection.serve(work(), flush="stdin" in channels and "resize" not in channels)
    return socket.response


async def _serve_spdy(http: web.BaseRequest, command: _RemoteCommand) -> web.StreamResponse:
    transport, protocol = await accept_spdy(http, _SPDY_PROTOCOLS)
    connection = SpdyConnection(transport, format_error=lambda cause: _failure(protocol, cause))
    # The stream for the terminal's size exists only from version 3 on.
    expected = command.streams if protocol.startswith(("v3", "v4")) else command.streams - {"resize"}

    async def work() -> None:
        await command.run(await _accept_streams(connection, expected), protocol)

    await connection.serve(work())
    return transport.response


async def _accept_streams(connection: SpdyConnection, expected: set[str]) -> dict[str, Channel]:
    channels: dict[str, Channel] = {}
    try:
        async with time_limit(_OPEN_SECONDS):
            while missing := expected - channels.keys():
                channel, headers = await connection.accept()
                if (name := headers.get("streamtype", "")) in missing:
                    channels[name] = channel
                else:
                    channel.end_input()
    except TimeoutError as error:
        raise ProtocolError(f"the client did not open the streams {', '.join(sorted(missing))}") from error
    return channels


class _RemoteCommand:
    """The exec or attach that a request asks for. It is the same over WebSocket and over SPDY."""

    def __init__(self, request: ApiRequest) -> None:
        self._request = request
        #: The names of the streams in use, out of `_STREAMS`. "resize" is among them if there is a terminal.
        self.streams = {name for name in ("stdin", "stdout", "stderr") if request.flag(name)}
        if not self.streams:
            raise bad_request("you must specify at least 1 of stdin, stdout, stderr")
        self.streams.add("error")
        if request.flag("tty"):
            # A terminal has one output.
            self.streams = (self.streams - {"stderr"}) | {"resize"}

    async def start(self, *, dry_run: bool = False, size: api_pb2.TerminalSize | None = None) -> _Call:
        request = self._request
        start = api_pb2.ExecRequest.Start(
            namespace=request.namespace,
            pod=request.name,
            container=request.query.get("container", ""),
            stdin="stdin" in self.streams,
            tty="resize" in self.streams,
            size=size,
            dry_run=dry_run,
            # If the call ended while input is still written, gRPC would drop the output that is not read yet.
            keep_open=True,
        )
        if request.subresource == "attach":
            return await request.client.attach(start)
        start.command.extend(request.query.getall("command", ()))
        return await request.client.exec(start)

    async def run(self, channels: dict[str, Channel], protocol: str) -> None:
        """Copy input and output until the program ends. Then report its outcome on the error channel."""
        for name in channels.keys() - {"stdin", "resize"}:
            channels[name].end_input()
        sizes = _TerminalSizes(channels.get("resize"))
        size = None
        with contextlib.suppress(TimeoutError):
            async with time_limit(_SIZE_SECONDS):
                size = await sizes.read()
        try:
            call = await self.start(size=size)
            try:
                writer = CallWriter(call)
                await run_with(
                    self._copy_output(call, channels, protocol),
                    _copy_input(channels.get("stdin"), writer),
                    _copy_sizes(sizes, writer),
                )
            finally:
                call.cancel()
        except H9sError as error:
            await channels["error"].write(_failure(protocol, error.message))

    async def _copy_output(self, call: _Call, channels: dict[str, Channel], protocol: str) -> None:
        while (response := await call.read()) is not None:
            name = response.WhichOneof("message")
            if name == "exit_code":
                # After an attach, clients read the exit code from the pod; a failure would mean to them that
                # they could not attach.
                code = response.exit_code if self._request.subresource == "exec" else 0
                if status := _exit_status(protocol, code):
                    await channels["error"].write(status)
                return
            if name in channels:
                await channels[name].write(response.stdout or response.stderr)
        raise UnavailableError("the connection to the container broke")


async def _copy_input(stdin: Channel | None, writer: CallWriter[api_pb2.ExecRequest]) -> None:
    if stdin is not None:
        while data := await stdin.read():
            await writer.write(api_pb2.ExecRequest(stdin=data))
        await writer.write(api_pb2.ExecRequest(stdin_eof=True))


async def _copy_sizes(sizes: _TerminalSizes, writer: CallWriter[api_pb2.ExecRequest]) -> None:
    while (size := await sizes.read()) is not None:
        await writer.write(api_pb2.ExecRequest(resize=size))


class _TerminalSizes:
    """Reads a series of `{"Width": 80, "Height": 24}`, however it is cut into messages."""

    def __init__(self, channel: Channel | None) -> None:
        self._channel = channel
        self._buffer = b""

    async def read(self) -> api_pb2.TerminalSize | None:
        """Return the next size, or None at the end. Raises ProtocolError."""
        while b"}" not in self._buffer and len(self._buffer) <= _MAX_SIZE_BYTES:
            if self._channel is None or not (data := await self._channel.read()):
                return None
            self._buffer += data
        text, brace, self._buffer = self._buffer.partition(b"}")
        try:
            fields = {name.lower(): value for name, value in orjson.loads(text + brace).items()}
            size = api_pb2.TerminalSize(columns=fields.get("width", 0), rows=fields.get("height", 0))
        except (ValueError, TypeError, AttributeError) as error:
            raise ProtocolError(f"a terminal size must be JSON with Width and Height: {error}") from error
        if max(size.columns, size.rows) > 0xFFFF:
            raise ProtocolError("a terminal size must be at most 65535")
        return size


def _exit_status(protocol: str, code: int) -> bytes:
    if code == 0:
        return _status(protocol, status="Success")
    return _status(
        protocol,
        status="Failure",
        message=f"command terminated with non-zero exit code: {code}",
        reason="NonZeroExitCode",
        details={"causes": [{"reason": "ExitCode", "message": str(code)}]},
    )


def _failure(protocol: str, message: str) -> bytes:
    return _status(protocol, status="Failure", message=message, reason="InternalError", code=500)


def _status(protocol: str, **fields: Any) -> bytes:
    """Return what the error channel carries: a Status, or before version 4 only its message."""
    if protocol.startswith(("v4", "v5")):
        return orjson.dumps({"metadata": {}, **fields})
    return str(fields.get("message", "")).encode()
