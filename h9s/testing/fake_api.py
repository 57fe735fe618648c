"""An in-memory cluster of apiservers, as a `Transport`: for unit tests of clients, with fault injection.

All servers share one `FakeObjects`. Calls take a little virtual time. Works with any event loop.

A call remembers the *generation* of its server's connections, a number that changes when they are closed. If
it has changed before the answer, the call fails like one whose connection was reset.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from typing import Any, TypeVar, cast

from google.protobuf.message import Message
from grpc_health.v1 import health_pb2

from h9s._pb import api_pb2, cluster_pb2
from h9s.client.connection import transport as methods
from h9s.client.connection.hangs import HEALTH_CHECK
from h9s.client.connection.transport import Duplex, Method
from h9s.concurrency.time_limit import time_limit
from h9s.errors import (
    FieldError,
    FutureRevisionError,
    InvalidError,
    TimeoutExpiredError,
    UnavailableError,
)
from h9s.testing.fake_servers import LATENCY, FakeServers
from h9s.testing.fake_streams import (
    FakeCommitStream,
    FakeHeartbeatStream,
    FakeReportStream,
    await_withdrawal,
)

Q = TypeVar("Q", bound=Message)
R = TypeVar("R", bound=Message)

#: How often a watch without changes gets a bookmark, in seconds.
BOOKMARK_INTERVAL = 1.0


class FakeApi(FakeServers):
    """A cluster's servers and the transport to them. Tests may change the attributes at any time."""

    async def unary(self, server: str, method: Method[Q, R], request: Q, *, timeout: float) -> R:
        try:
            async with time_limit(timeout):
                generation = await self.reach(server)
                if method.path == methods.AWAIT_WITHDRAWAL.path:
                    self.record(server, method, request)
                    answer = await await_withdrawal(self, server, generation, self.held_pods, request)
                else:
                    answer = self._serve(server, method, request)
                await asyncio.sleep(LATENCY)
                self.check_connected(server, generation)
                if method is methods.COMMIT and self.lost_answers:
                    self.lost_answers -= 1
                    raise UnavailableError(f"{server}: connection reset")
                return cast(R, answer)
        except TimeoutError:
            raise TimeoutExpiredError(f"{server}: no answer in {timeout} s") from None

    async def stream(self, server: str, method: Method[Q, R], request: Q) -> AsyncGenerator[R, None]:
        """Serve a watch. Other streams are refused."""
        if not isinstance(request, api_pb2.WatchRequest):
            raise InvalidError(
                f"{method.name} is not there", field_errors=[FieldError("method", method.name)]
            )
        generation = await self.reach(server)
        self.record(server, method, request)
        position = request.after_revision if request.HasField("after_revision") else self.objects.revision
        while True:
            await self.wait_while_hanging(server)
            self.check_connected(server, generation)
            visible = self.lagging.get(server, self.objects.revision)
            if position > visible:
                raise FutureRevisionError(f"{server} is at revision {visible}")
            for response in self.objects.changes(request, position):
                if response.revision <= visible:
                    yield cast(R, response)
            position = visible
            yield cast(R, api_pb2.WatchResponse(revision=position))
            await self._wait_for_change_or_next_bookmark()

    def duplex(self, server: str, method: Method[Q, R]) -> Duplex[Q, R]:
        """Open a stream of commits, heartbeats or a proxy's reports. There are no others."""
        if method.path == methods.REPORT.path:
            return FakeReportStream(self, server, method)
        if method.path == methods.HEARTBEAT_STREAM.path:
            return FakeHeartbeatStream(self, server, method)
        return FakeCommitStream(self, server, method)

    async def close(self) -> None:
        pass

    def _serve(self, server: str, method: Method[Any, Any], request: Message) -> Message:
        if method is HEALTH_CHECK:
            self.health_checks.append(server)
            return cast(Message, health_pb2.HealthCheckResponse(status="SERVING"))
        self.record(server, method, request)
        if isinstance(request, api_pb2.CommitRequest):
            return self.commit(server, request)
        if isinstance(request, api_pb2.GetRequest):
            return self.objects.get(request)
        if isinstance(request, api_pb2.ListRequest):
            return self.objects.list(request)
        if isinstance(request, api_pb2.HeartbeatRequest):
            self.check_leader(server)
            if request.shutting_down:
                self.last_heartbeats.append((request.node_name, "shutting down"))
            else:
                self.heartbeats.append(request.node_name)
            return api_pb2.HeartbeatResponse(grace_period_ms=5000, interval_ms=1000)
        if isinstance(request, cluster_pb2.ClusterStatusRequest):
            return cluster_pb2.ClusterStatusResponse(replica_id=server, leader_id=self.leader)
        if isinstance(request, cluster_pb2.KeepAliveRequest):
            # This fake does not watch Leases, so their holders write them again each time.
            return cluster_pb2.KeepAliveResponse()
        raise InvalidError(f"{method.name} is not there")

    async def _wait_for_change_or_next_bookmark(self) -> None:
        try:
            async with time_limit(BOOKMARK_INTERVAL):
                await self.wait_for_change()
        except TimeoutError:
            pass
