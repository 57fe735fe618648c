"""Heartbeat streams of nodes to this replica, which reports the nodes to the leader.

An open stream costs nothing: gRPC's own pings detect a lost machine. Once a second this replica sends the
names of all its nodes to the leader in one message. If this replica hangs, its nodes notice that themselves
(`h9s.client.connection.hangs`).
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import NoReturn

from h9s._pb import api_pb2
from h9s.apiserver.commit.object_metadata import NODE
from h9s.apiserver.errors import not_found
from h9s.apiserver.nodes.node_monitor import NodeMonitor
from h9s.client.connection.transport import REPORT_HEARTBEATS, Transport
from h9s.clock import Clock
from h9s.concurrency.periods import until_beat
from h9s.concurrency.tasks import abandon
from h9s.concurrency.time_limit import is_set_within, time_limit
from h9s.errors import H9sError, TimeoutExpiredError, UnavailableError
from h9s.store.protocol import Leadership, Store

_REPORTS_PER_GRACE_PERIOD = 5
#: A change is reported after this delay, together with others of the same moment.
_BATCH_SECONDS = 0.05
#: How often a howbelet sends a message, in grace periods.
_MESSAGE_INTERVAL = 4
#: After so many intervals without a message, a howbelet counts as hung.
_MAX_MISSED_MESSAGES = 2


class HeartbeatStreams:
    """The open streams. `run` reports them to the leader. `grace_period` is the number of seconds without a
    heartbeat after which the leader marks a node as not ready."""

    def __init__(
        self, store: Store, monitor: NodeMonitor, *, transport: Transport, clock: Clock, grace_period: float
    ) -> None:
        self._store = store
        self._monitor = monitor
        self._transport = transport
        self._clock = clock
        self._grace_period = grace_period
        #: How often a howbelet should send a message, in seconds.
        self.interval = _MESSAGE_INTERVAL * grace_period
        #: The open streams, by node. Setting an exception on the future ends the stream.
        self._open: dict[str, asyncio.Future[str]] = {}
        #: The nodes whose stream has ended since the last report. Each has the name of the field of
        #: `HeartbeatReport` that says why: "lost", "stopping" or "unhealthy".
        self._ended: dict[str, str] = {}
        self._changed = asyncio.Event()
        #: Since when reports fail, monotonic.
        self._failing_since: float | None = None
        #: While a report is on its way: the replica that it is for, and the limit that ends the wait.
        self._delivery: tuple[str, asyncio.Timeout] | None = None
        store.on_leadership_change(self._follow_leader)

    async def serve(self, node_name: str, requests: AsyncIterator[api_pb2.HeartbeatRequest]) -> None:
        """Report the node as alive until its howbelet ends the stream.

        Raises UnavailableError if the howbelet must connect to another replica, and
        NotFoundError if there is no Node object.
        """
        end: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._open[node_name] = end
        self._ended.pop(node_name, None)
        self._changed.set()
        reading = asyncio.create_task(self._read(node_name, requests))
        end_reason = "lost"
        try:
            await asyncio.wait({reading, end}, return_when=asyncio.FIRST_COMPLETED)
            end_reason = (end if end.done() else reading).result()
        except asyncio.CancelledError:
            # This replica may have ended the stream at the same moment.
            abandon(end)
            raise
        finally:
            reading.cancel()
            if self._open.get(node_name) is end:
                del self._open[node_name]
                self._ended[node_name] = end_reason
                self._changed.set()

    async def _read(self, node_name: str, requests: AsyncIterator[api_pb2.HeartbeatRequest]) -> str:
        """Read until the howbelet ends the stream. Return the field of a report that says why."""
        while True:
            try:
                async with time_limit(_MAX_MISSED_MESSAGES * self.interval):
                    request = await anext(requests, None)
            except TimeoutError:
                raise UnavailableError(f"node {node_name!r} has sent no message for too long") from None
            if request is None:
                return "lost"
            if request.stopping or request.unhealthy:
                return "stopping" if request.stopping else "unhealthy"

    async def run(self) -> NoReturn:
        """Report the nodes to the leader, until cancelled."""
        while True:
            self._changed.clear()
            await self._report()
            pause = until_beat(self._grace_period / _REPORTS_PER_GRACE_PERIOD, now=self._clock.wall())
            if not await is_set_within(self._changed, pause):
                continue
            await asyncio.sleep(_BATCH_SECONDS)

    async def _report(self) -> None:
        ended, self._ended = self._ended, {}
        report = api_pb2.HeartbeatReport(alive=self._open)
        for name, field in ended.items():
            if name not in self._open:
                getattr(report, field).append(name)
        if not report.ByteSize():
            return
        try:
            missing = await self._deliver(report)
        except H9sError as error:
            self._ended = ended | self._ended
            self._on_report_failed(error)
            return
        self._failing_since = None
        for name in missing:
            self._end(name, not_found(NODE, "", name))

    async def _deliver(self, report: api_pb2.HeartbeatReport) -> Sequence[str]:
        """Send the report to the leader, which may be this replica. Return the nodes without a Node
        object."""
        leadership = self._store.leadership()
        if leadership.leader_id in ("", leadership.replica_id):
            return self._monitor.report(report)
        try:
            # This limit has no deadline. `_follow_leader` makes it expire when another replica leads.
            async with time_limit(None) as limit:
                self._delivery = (leadership.leader_id, limit)
                answer = await self._transport.unary(
                    leadership.leader_api_address, REPORT_HEARTBEATS, report, timeout=self._grace_period
                )
        except TimeoutError:
            raise TimeoutExpiredError(f"{leadership.leader_id} no longer leads") from None
        finally:
            self._delivery = None
        return answer.missing

    def _follow_leader(self, leadership: Leadership) -> None:
        """Stop waiting for a leader that was replaced. If it hangs, the wait would last for the whole grace
        period that the new leader gives the nodes."""
        if self._delivery is None:
            return
        receiver, limit = self._delivery
        if leadership.leader_id not in ("", receiver) and not limit.expired():
            limit.reschedule(0)

    def _on_report_failed(self, error: H9sError) -> None:
        """End all streams if this replica cannot reach the leader: the nodes then connect to another replica.
        That does not help if the leader is only slow."""
        if isinstance(error, TimeoutExpiredError):
            return
        now = self._clock.monotonic()
        if self._failing_since is None:
            self._failing_since = now
        if now - self._failing_since > self._grace_period / 2:
            failure = UnavailableError(f"this replica cannot report heartbeats to a leader: {error.message}")
            for name in list(self._open):
                self._end(name, failure)

    def _end(self, node_name: str, error: H9sError) -> None:
        end = self._open.get(node_name)
        if end is not None and not end.done():
            end.set_exception(error)
