"""pods/log, as a plain response or over WebSocket."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing

from aiohttp import WSCloseCode, web
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2
from h9s.api.workloads import pods
from h9s.errors import FieldError, H9sError, InvalidError
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError, bad_request, invalid
from h9s.gateway.streams.byte_streams import ProtocolError, discard, until_first_ends
from h9s.gateway.streams.protocol_switches import WebSocket, wanted_upgrade

logger = logging.getLogger(__name__)

_WEBSOCKET_PROTOCOLS = ("binary.k8s.io", "base64.binary.k8s.io")


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Answer with the log of a container. The headers go out as soon as the node has found the log, even if
    it has no line yet."""
    limit = _at_least(request, "limitBytes", 1)
    async with aclosing(request.client.logs(_logs_request(request))) as responses:
        try:
            first = await anext(responses, None)
        except InvalidError:
            if await _waits_for_node(request):
                return web.Response(status=204)
            raise
        log = _Log(first, responses, limit)
        if wanted_upgrade(request.http) == "websocket":
            return await _serve_websocket(request.http, log)
        response = web.StreamResponse(headers={"Content-Type": "text/plain"})
        await response.prepare(request.http)
        await log.copy_to(response.write)
        return response


class _Log:
    """A container's log, cut off after `limit` bytes. `first` is the response that has been read already,
    and `rest` yields the others."""

    def __init__(
        self, first: api_pb2.LogsResponse | None, rest: AsyncIterator[api_pb2.LogsResponse], limit: int | None
    ) -> None:
        self._first = first
        self._rest = rest
        self._limit = limit

    async def copy_to(self, write: Callable[[bytes], Awaitable[None]]) -> None:
        response = self._first
        left = self._limit
        while response is not None:
            if data := response.data[:left]:
                await write(data)
            if left is not None:
                left -= len(data)
                if left == 0:
                    return
            response = await anext(self._rest, None)


async def _serve_websocket(http: web.BaseRequest, log: _Log) -> web.StreamResponse:
    socket = await WebSocket.accept(http, _WEBSOCKET_PROTOCOLS)

    try:
        # An empty message tells the client that the connection is ready.
        await socket.write(b"")
        await until_first_ends(log.copy_to(socket.write), discard(socket))
    except H9sError as error:
        await socket.close(error.message, WSCloseCode.INTERNAL_ERROR)
    except (ProtocolError, ConnectionError) as error:
        logger.info("closing a client's log: %s", error)
    return socket.response


def _logs_request(request: ApiRequest) -> api_pb2.LogsRequest:
    logs = api_pb2.LogsRequest(
        namespace=request.namespace,
        pod=request.name,
        container=request.query.get("container", ""),
        follow=request.flag("follow"),
        previous=request.flag("previous"),
        timestamps=request.flag("timestamps"),
        tail_lines=_at_least(request, "tailLines", 0),
        since_seconds=_at_least(request, "sinceSeconds", 1),
        # Ask for an empty first response as soon as the log is found.
        confirm=True,
    )
    if text := request.query.get("sinceTime"):
        since = Timestamp()
        try:
            since.FromJsonString(text)
        except ValueError as error:
            raise bad_request(
                f"sinceTime must be a time such as 2030-01-31T12:00:00Z, not {text!r}"
            ) from error
        if logs.HasField("since_seconds"):
            raise _invalid(request, "sinceTime", "at most one of sinceTime or sinceSeconds may be specified")
        logs.since_ms = max(since.ToMilliseconds(), 0)
    if request.query.get("stream", "All") not in ("All", ""):
        raise _invalid(request, "stream", "must be All: stdout and stderr are one log")
    return logs


def _at_least(request: ApiRequest, name: str, minimum: int) -> int | None:
    value = request.integer(name)
    if value is not None and value < minimum:
        raise _invalid(request, name, f"Invalid value: {value}: must be greater than or equal to {minimum}")
    return value


def _invalid(request: ApiRequest, field: str, message: str) -> StatusError:
    # "" is the core API group.
    return invalid("", "PodLogOptions", request.name, [FieldError(field, message)])


async def _waits_for_node(request: ApiRequest) -> bool:
    """Return whether the container exists and its pod has no node yet. Kubernetes then sends an empty log."""
    pod = await request.client.get(core_pb2.Pod, request.name, request.namespace)
    container = request.query.get("container")
    exists = container in pods.container_names(pod) if container else len(pod.spec.containers) == 1
    return exists and not pod.spec.node_name
