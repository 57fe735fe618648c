"""The streams of the in-memory cluster in `h9s.testing.fake_api`: commits, heartbeats and proxies'
reports.

The `generation` of a connection is how often its server had broken its connections when it was made.
`check_connected` compares it with the present count. A stream's is None until the stream has connected.
"""

from __future__ import annotations

import asyncio
from typing import Generic, TypeVar, cast

from google.protobuf.message import Message

from h9s._pb import api_pb2, network_pb2
from h9s.client.connection.transport import Method
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, NotLeaderError, RequestExpiredError, UnavailableError
from h9s.testing.fake_servers import LATENCY, FakeServers

Q = TypeVar("Q", bound=Message)
R = TypeVar("R", bound=Message)


class FakeCommitStream(Generic[Q, R]):
    """A commit stream to one server; each message gets one answer, after a short time."""

    def __init__(self, api: FakeServers, server: str, method: Method[Q, R]) -> None:
        self._api = api
        self._server = server
        self._method = method
        self._generation: int | None = None
        self._answers: asyncio.Queue[api_pb2.CommitStreamResponse | None] = asyncio.Queue()
        self._cancelled = False

    async def write(self, request: Q) -> None:
        assert isinstance(request, api_pb2.CommitStreamRequest)
        await self._connect()
        await asyncio.sleep(LATENCY)
        answer = api_pb2.CommitStreamResponse()
        for item in request.items:
            self._answer(item, answer.items.add(tag=item.tag))
        if self._api.lost_answers:
            self._api.lost_answers -= 1
            self._api.break_connections(self._server)
        self._answers.put_nowait(answer)

    async def done_writing(self) -> None:
        self._answers.put_nowait(None)

    async def read(self) -> R | None:
        """Return the next answer. The wait is cut into short steps, to notice a broken connection."""
        await self._connect()
        while True:
            try:
                async with time_limit(LATENCY * 10):
                    answer = await self._answers.get()
            except TimeoutError:
                answer = None
            await self._wait_while_hanging()
            assert self._generation is not None
            self._api.check_connected(self._server, self._generation)
            if answer is not None:
                return cast(R, answer)

    def cancel(self) -> None:
        self._cancelled = True
        self._api.notify()

    async def _connect(self) -> None:
        if self._generation is None:
            await self._wait_while_hanging()
            self._generation = await self._api.reach(self._server)

    async def _wait_while_hanging(self) -> None:
        """Wait until the server answers again. Raises UnavailableError if the call is cancelled."""
        while self._server in self._api.hanging and not self._cancelled:
            await self._api.wait_for_change()
        if self._cancelled:
            raise UnavailableError(f"{self._server}: the call was cancelled")

    def _answer(
        self, item: api_pb2.CommitStreamRequest.Item, answer: api_pb2.CommitStreamResponse.Item
    ) -> None:
        try:
            self._api.record(self._server, self._method, item)
            answer.response.CopyFrom(self._api.commit(self._server, item.commit))
        except H9sError as error:
            answer.error.reason, answer.error.message = error.reason, error.message
            if error.operation is not None:
                answer.error.operation = error.operation
            if isinstance(error, NotLeaderError):
                answer.error.leader_address = error.leader_address
            if isinstance(error, RequestExpiredError):
                answer.error.server_time_ms = error.server_time_ms
            if isinstance(error, UnavailableError):
                answer.error.retry_after_ms = round(error.retry_after * 1000)


class FakeHeartbeatStream(Generic[Q, R]):
    """A heartbeat stream of one node to one server."""

    def __init__(self, api: FakeServers, server: str, method: Method[Q, R]) -> None:
        self._api = api
        self._server = server
        self._method = method
        self._generation: int | None = None
        self._answered = False
        self._failure: H9sError | None = None

    async def write(self, request: Q) -> None:
        assert isinstance(request, api_pb2.HeartbeatRequest)
        await self._check()
        try:
            self._api.record(self._server, self._method, request)
        except H9sError as error:
            self._end(error)
            return
        if request.stopping or request.unhealthy:
            self._api.last_heartbeats.append(
                (request.node_name, "stopping" if request.stopping else "unhealthy")
            )
            self._end(UnavailableError("ended"))
        else:
            self._api.heartbeats.append(request.node_name)

    async def done_writing(self) -> None:
        pass

    async def read(self) -> R | None:
        """Return the first answer at once. There is no other."""
        await self._check()
        if not self._answered:
            self._answered = True
            return cast(R, api_pb2.HeartbeatResponse(grace_period_ms=5000, interval_ms=1000))
        while True:
            await self._api.wait_for_change()
            await self._check()

    def cancel(self) -> None:
        self._end(UnavailableError(f"{self._server}: the call was cancelled"))

    def _end(self, error: H9sError) -> None:
        self._failure = self._failure or error
        self._api.notify()

    async def _check(self) -> None:
        if self._failure is not None:
            raise self._failure
        if self._generation is None:
            self._generation = await self._api.reach(self._server)
        self._api.check_connected(self._server, self._generation)


class FakeReportStream(Generic[Q, R]):
    """The reports of one proxy to one server; the stream ends when the server is no longer the leader."""

    def __init__(self, api: FakeServers, server: str, method: Method[Q, R]) -> None:
        self._api = api
        self._server = server
        self._method = method
        self._generation: int | None = None
        self._cancelled = False

    async def write(self, request: Q) -> None:
        assert isinstance(request, network_pb2.ProxyReport)
        await self._check()
        self._api.record(self._server, self._method, request)
        self._api.reports.append((self._server, request.name, request.applied_revision))

    async def done_writing(self) -> None:
        pass

    async def read(self) -> R | None:
        while True:
            await self._check()
            await self._api.wait_for_change()

    def cancel(self) -> None:
        self._cancelled = True

    async def _check(self) -> None:
        if self._generation is None:
            self._generation = await self._api.reach(self._server)
        if self._cancelled:
            raise UnavailableError(f"{self._server}: the call was cancelled")
        self._api.check_connected(self._server, self._generation)
        self._api.check_leader(self._server)


async def await_withdrawal(
    api: FakeServers, server: str, generation: int, held_pods: set[str], request: Message
) -> Message:
    """Answer once no proxy sends connections to the pod any more."""
    asked = cast(network_pb2.AwaitWithdrawalRequest, request)
    api.check_leader(server)
    while asked.uid in held_pods:
        await api.wait_for_change()
        api.check_connected(server, generation)
        api.check_leader(server)
    return network_pb2.AwaitWithdrawalResponse(revision=1, lag_ms=api.proxy_lag_ms)
