"""pods/portforward. Each TCP connection has a channel for data and one for errors.

With SPDY, alone or inside a WebSocket, the client opens such pairs as it needs them. With WebSocket's channel
protocol there is one connection for each port that the request names.
"""

from __future__ import annotations

import asyncio
import logging

from aiohttp import web

from h9s._pb import api_pb2
from h9s.client.http.streams import ByteStream, PodConnection
from h9s.errors import H9sError
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request
from h9s.gateway.streams.byte_streams import ProtocolError, copy, run_with, running, until_first_ends
from h9s.gateway.streams.channels import Channel, WebSocketChannels
from h9s.gateway.streams.pod_calls import check, connect, parse_port
from h9s.gateway.streams.protocol_switches import WebSocket, accept_spdy, header_values, wanted_upgrade
from h9s.gateway.streams.spdy import SpdyConnection

logger = logging.getLogger(__name__)

_SPDY_PROTOCOL = "portforward.k8s.io"
_TUNNEL_PROTOCOL = f"SPDY/3.1+{_SPDY_PROTOCOL}"
_CHANNEL_PROTOCOLS = ("v4.channel.k8s.io", "v4.base64.channel.k8s.io")
#: Each port takes two channels, and with base64 a channel's number must be one ASCII character from "0" on.
#: There are 80 such characters, which is enough for 40 ports.
_MAX_PORTS = 40
#: How long a pod has to read the rest and close after the client has reset its stream.
_RESET_SECONDS = 1.0


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Forward connections until the client leaves. One that fails does not end the others."""
    # A dry run comes first, so that a refusal is an ordinary HTTP error, before the protocol is switched.
    start = api_pb2.PortForwardRequest.Start(namespace=request.namespace, pod=request.name, dry_run=True)
    await check(request.client.port_forward(start))
    if wanted_upgrade(request.http) != "websocket":
        transport, _ = await accept_spdy(request.http, [_SPDY_PROTOCOL])
        await _serve_spdy(request, transport)
        return transport.response
    if _TUNNEL_PROTOCOL in header_values(request.http, "Sec-WebSocket-Protocol"):
        socket = await WebSocket.accept(request.http, [_TUNNEL_PROTOCOL])
        await _serve_spdy(request, socket)
        return socket.response
    return await _serve_channels(request)


async def _serve_channels(request: ApiRequest) -> web.StreamResponse:
    ports = _requested_ports(request)
    socket = await WebSocket.accept(request.http, _CHANNEL_PROTOCOLS)
    connection = WebSocketChannels(socket, 2 * len(ports))
    channels = list(connection.channels.values())

    async def work() -> None:
        # The protocol begins each channel with the number of its port.
        for channel in channels:
            await channel.write(ports[channel.number // 2].to_bytes(2, "little"))
        pairs = zip(ports, channels[::2], channels[1::2], strict=True)
        async with running(*(_forward_channel(request, *pair) for pair in pairs)) as tasks:
            await asyncio.gather(*tasks)

    await connection.serve(work(), flush=True)
    return socket.response


def _requested_ports(request: ApiRequest) -> list[int]:
    ports = []
    for text in ",".join(request.query.getall("ports", ())).split(","):
        if (port := parse_port(text)) is None:
            raise bad_request(f'query parameter "ports" must list numbers from 1 to 65535, not {text!r}')
        ports.append(port)
    if len(ports) > _MAX_PORTS:
        raise bad_request(f"one WebSocket forwards at most {_MAX_PORTS} ports")
    return ports


async def _forward_channel(request: ApiRequest, port: int, data: Channel, errors: Channel) -> None:
    errors.end_input()
    try:
        async with connect(request.client, request.namespace, request.name, port) as pod:
            await run_with(copy(pod, data), _copy_to_pod(data, pod))
    except H9sError as error:
        await errors.write(error.message.encode())
    finally:
        data.end_input()


async def _copy_to_pod(data: Channel, pod: PodConnection) -> None:
    await copy(data, pod)
    await pod.write_eof()


async def _serve_spdy(request: ApiRequest, transport: ByteStream) -> None:
    connection = SpdyConnection(transport)
    await connection.serve(_SpdyForwarder(request, connection).run())


class _SpdyForwarder:
    """Forwards the TCP connections of one SPDY connection, each of which is a pair of streams."""

    def __init__(self, request: ApiRequest, connection: SpdyConnection) -> None:
        self._request = request
        self._connection = connection
        #: By request id and type: streams whose partner is not open yet.
        self._unpaired: dict[str, dict[str, Channel]] = {}

    async def run(self) -> None:
        """Forward each pair of streams that the client opens. Raises ProtocolError and ConnectionError."""
        try:
            async with asyncio.TaskGroup() as tasks:
                while True:
                    tasks.create_task(self._forward(*await self._accept_pair()))
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    async def _accept_pair(self) -> tuple[int, Channel, Channel]:
        while True:
            channel, headers = await self._connection.accept()
            kind = headers.get("streamtype", "")
            request_id = headers.get("requestid", "")
            if (port := parse_port(headers.get("port", ""))) is None:
                raise ProtocolError("a stream needs the header port, with a number from 1 to 65535")
            pair = self._unpaired.setdefault(request_id, {})
            if kind not in ("data", "error") or kind in pair:
                raise ProtocolError("each requestID needs one stream of streamType data and one of error")
            pair[kind] = channel
            if len(pair) == 2:
                del self._unpaired[request_id]
                return port, pair["data"], pair["error"]

    async def _forward(self, port: int, data: Channel, errors: Channel) -> None:
        request = self._request
        try:
            async with connect(request.client, request.namespace, request.name, port) as pod:
                await until_first_ends(self._copy(pod, data, errors), _after_reset(data))
        except H9sError as error:
            await errors.write(error.message.encode())
        await self._connection.end_output(errors)
        await self._connection.release(data, errors)

    async def _copy(self, pod: PodConnection, data: Channel, errors: Channel) -> None:
        try:
            async with running(_copy_to_pod(data, pod)):
                await copy(pod, data)
                # kubectl closes its side only when both the data stream and the error stream have ended.
                await self._connection.end_output(data, errors)
                await pod.wait_closed()
        except H9sError as error:
            # The error is only logged, and the client sees a reset. If it were written to the error stream,
            # kubectl would end all its connections.
            logger.info("a forwarded connection broke: %s", error.message)


async def _after_reset(channel: Channel) -> None:
    await channel.is_reset.wait()
    await asyncio.sleep(_RESET_SECONDS)
