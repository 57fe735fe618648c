"""Heartbeats of a node: one stream to any replica. Its reports of bad paths go to the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import TypeAlias

from h9s._pb import api_pb2
from h9s.client.connection.calls import Calls
from h9s.client.connection.hangs import HEARTBEATS
from h9s.client.connection.transport import HEARTBEAT_STREAM, REPORT_PATHS, Duplex
from h9s.client.retry import is_retriable
from h9s.concurrency.periods import until_beat
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, TimeoutExpiredError, UnavailableError

_Stream: TypeAlias = Duplex[api_pb2.HeartbeatRequest, api_pb2.HeartbeatResponse]

#: The interval between two checks of the node's health.
_CHECK_SECONDS = 1.0
#: How long a replica may take to accept a stream.
_OPEN_SECONDS = 4.0
#: That time doubles after each timeout, up to this limit.
_LONGEST_OPEN_SECONDS = 16.0
#: How long to wait until the replica has received the last message.
_LAST_MESSAGE_SECONDS = 0.5


class HeartbeatStreams:
    """The heartbeat streams of one client."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._open_seconds = _OPEN_SECONDS

    async def hold(
        self, node_name: str, *, is_healthy: Callable[[], bool], on_accepted: Callable[[], None]
    ) -> None:
        """Send heartbeats until `is_healthy` returns False, or until cancelled.

        The last message tells the replica whether the node is unhealthy or the howbelet is only stopping. The
        difference matters, because a stopped howbelet leaves its pods running.
        `on_accepted` is called once a replica has accepted the stream.

        Raises NotFoundError if there is no such Node, and the error that ended the stream, also if the
        replica hangs; the next call uses another replica.
        """
        calls = self._calls
        server = calls.servers.for_reading()
        assert server is not None
        started = calls.clock.monotonic()
        try:
            await self._run_stream(server, node_name, is_healthy, on_accepted)
        except H9sError as error:
            if isinstance(error, TimeoutExpiredError):
                self._open_seconds = min(2 * self._open_seconds, _LONGEST_OPEN_SECONDS)
            if is_retriable(error):
                calls.record_failure(server, error, started=started)
            raise

    async def report_paths(self, report: api_pb2.PathReport, *, timeout: float) -> None:
        """Tell the leader what the node measures on the paths to other nodes. This needs a call of its own,
        because the stream may lead through the very replica whose paths are bad."""
        await self._calls.call_leader(REPORT_PATHS, report, timeout=timeout)

    async def _run_stream(
        self, server: str, node_name: str, is_healthy: Callable[[], bool], on_accepted: Callable[[], None]
    ) -> None:
        clock = self._calls.clock
        request = api_pb2.HeartbeatRequest(node_name=node_name)
        stream: _Stream = self._calls.duplex(server, HEARTBEAT_STREAM, HEARTBEATS)
        end: asyncio.Task[api_pb2.HeartbeatResponse | None] | None = None
        try:
            interval = await _open(stream, request, server, self._open_seconds)
            self._open_seconds = _OPEN_SECONDS
            on_accepted()
            # The replica answers only the first message, so this read returns when the stream ends.
            end = asyncio.create_task(stream.read())
            due = clock.monotonic() + interval
            while is_healthy():
                await asyncio.wait({end}, timeout=until_beat(_CHECK_SECONDS, now=clock.monotonic()))
                if end.done():
                    end.result()
                    raise UnavailableError(f"{server} ended the heartbeats")
                if clock.monotonic() >= due:
                    due += interval
                    # If the call has ended, reading from it raises the reason.
                    with suppress(UnavailableError):
                        await stream.write(request)
            last = api_pb2.HeartbeatRequest(node_name=node_name, unhealthy=True)
            await _send_last(stream, last, end)
        except asyncio.CancelledError:
            if end is not None:
                last = api_pb2.HeartbeatRequest(node_name=node_name, stopping=True)
                await _send_last(stream, last, end)
            raise
        finally:
            stream.cancel()
            if end is not None:
                await cancel_and_wait(end)


async def _open(stream: _Stream, request: api_pb2.HeartbeatRequest, server: str, seconds: float) -> float:
    """Send the first message. Returns the interval between messages, in seconds."""
    try:
        async with time_limit(seconds):
            with suppress(UnavailableError):
                await stream.write(request)
            answer = await stream.read()
    except TimeoutError:
        raise TimeoutExpiredError(f"{server} accepts no heartbeats: no answer in {seconds:g} s") from None
    if answer is None:
        raise UnavailableError(f"{server} ended the heartbeats")
    return answer.interval_ms / 1000


async def _send_last(
    stream: _Stream,
    message: api_pb2.HeartbeatRequest,
    end: asyncio.Task[api_pb2.HeartbeatResponse | None],
) -> None:
    with suppress(H9sError, TimeoutError):
        async with time_limit(_LAST_MESSAGE_SECONDS):
            await stream.write(message)
            # The replica ends the stream once it has read the message.
            await asyncio.wait({end})
