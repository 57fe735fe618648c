"""A client for programs that write a lot: all commits share one stream to the leader, thousands at a time.

What is submitted within one turn of the event loop is sent as one message. A commit costs a future and an
entry in a dictionary, but no task and no timer. When the stream breaks, all unanswered commits go to the next
leader with their old request ids.
"""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Sequence
from types import TracebackType
from typing import NoReturn, Self, TypeAlias

from h9s._pb import api_pb2
from h9s.client.client import Client
from h9s.client.connection import metrics
from h9s.client.connection.calls import Calls, WriteAttempts
from h9s.client.connection.grpc_errors import to_error
from h9s.client.connection.transport import COMMIT_STREAM, Duplex, Transport
from h9s.client.retry import (
    DEFAULT_POLICY,
    Backoff,
    OutcomeForgottenError,
    RequestIds,
    RetryPolicy,
    is_retriable,
    run_group,
)
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import (
    H9sError,
    NotLeaderError,
    RequestExpiredError,
    TimeoutExpiredError,
    TooLargeError,
    UnavailableError,
)

#: The most commits in one message.
_MESSAGE_ITEMS = 512
#: A message takes no further commit once it has this size.
_MESSAGE_BYTES = 1024 * 1024
#: The size of the largest commit. With `_MESSAGE_BYTES` it keeps a message below the 8 MiB that apiservers
#: accept. A larger message would end the stream, and so disturb all other commits.
_COMMIT_BYTES = 4 * 1024 * 1024
#: How often deadlines and the stream's liveness are checked, in seconds.
_CHECK_SECONDS = 0.1

#: A stream is never given up after a shorter silence than this, in seconds. A new stream must send all
#: pending commits again, and gRPC itself needs this long to detect a dead server.
_MIN_SILENCE_SECONDS = 1.2

_Stream: TypeAlias = Duplex[api_pb2.CommitStreamRequest, api_pb2.CommitStreamResponse]


class BatchingClient(Client):
    """A Client whose commits share one stream. It works only within `async with`.

    Each commit has its own outcome. They are independent, and may be executed in any order.
    """

    def __init__(
        self,
        config: ClientConfig,
        *,
        clock: Clock,
        rng: random.Random,
        retry: RetryPolicy = DEFAULT_POLICY,
        name: str = "client",
        transport: Transport | None = None,
    ) -> None:
        super().__init__(config, clock=clock, rng=rng, retry=retry, name=name, transport=transport)
        self._commits = CommitStream(self._calls, self._request_ids)
        self._running: asyncio.Task[NoReturn] | None = None

    async def __aenter__(self) -> Self:
        loop = asyncio.get_running_loop()
        self._running = loop.create_task(self._commits.run(), name=f"{self.name}-commits")
        self._running.add_done_callback(_report_crash)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Fail all unanswered commits and close all connections."""
        running, self._running = self._running, None
        if running is not None:
            running.cancel()
            await asyncio.wait([running])
        await super().__aexit__(kind, error, trace)

    async def commit(
        self,
        operations: Sequence[api_pb2.Operation],
        *,
        dry_run: bool = False,
        strict: bool = False,
        timeout: float | None = None,
    ) -> api_pb2.CommitResponse:
        return await self.submit(operations, dry_run=dry_run, strict=strict, timeout=timeout)

    def submit(
        self,
        operations: Sequence[api_pb2.Operation],
        *,
        dry_run: bool = False,
        strict: bool = False,
        timeout: float | None = None,
    ) -> asyncio.Future[api_pb2.CommitResponse]:
        """Start a commit without waiting, and return the future of its answer.

        Cancelling the future does not stop the commit.
        """
        if self._running is None or self._running.done():
            raise UnavailableError("this client is not running; use it as `async with`")
        return self._commits.submit(operations, dry_run=dry_run, strict=strict, timeout=timeout)

    def unheard_seconds(self) -> float:
        """Return for how long a commit has waited without any sign that a leader has got it; 0 if none
        waits. A leader gives such signs also while it is overloaded or waits for a webhook."""
        return self._commits.unheard_seconds()


def _report_crash(task: asyncio.Task[NoReturn]) -> None:
    """Pass an error of the stream's task to the loop's exception handler.

    The task should end only when cancelled.
    """
    if task.cancelled() or task.exception() is None:
        return
    context = {"message": "the commit stream crashed", "exception": task.exception(), "task": task}
    task.get_loop().call_exception_handler(context)


class _PendingCommit:
    """A commit without an answer."""

    __slots__ = (
        "attempts",
        "awaits_retry",
        "backoff",
        "deadline",
        "future",
        "has_new_id",
        "item",
        "sent_at",
        "started",
    )

    def __init__(
        self,
        item: api_pb2.CommitStreamRequest.Item,
        future: asyncio.Future[api_pb2.CommitResponse],
        *,
        started: float,
        deadline: float,
    ) -> None:
        self.item = item
        self.future = future
        self.started = started
        self.deadline = deadline
        self.attempts = WriteAttempts()
        #: Whether the request id was replaced, because the first one had expired.
        self.has_new_id = False
        self.backoff: Backoff | None = None
        #: Whether the commit was answered with an error, and waits for its next attempt.
        self.awaits_retry = False
        #: When its last attempt began.
        self.sent_at = started


class CommitStream:
    """A queue of commits. `run` sends them to the leader and receives the answers."""

    def __init__(self, calls: Calls, request_ids: RequestIds) -> None:
        self._calls = calls
        self._clock = calls.clock
        self._request_ids = request_ids
        #: The last tag in use. A tag is the number by which an answer refers to its commit.
        self._tag = 0
        #: All commits without an outcome, by tag, the oldest first.
        self._pending: dict[int, _PendingCommit] = {}
        #: Those of them that are still to be sent on the present stream.
        self._unsent: deque[_PendingCommit] = deque()
        #: Set when there is something to send.
        self._wakeup = asyncio.Event()
        #: Set while there may be unanswered commits.
        self._has_pending = asyncio.Event()
        self._stream: _Stream | None = None
        self._last_received = 0.0
        #: When a message last came from a server that leads.
        self._leader_heard_at = 0.0
        #: How many streams in a row were closed because the server was silent.
        self._silent_streams = 0
        self._observe_ok = metrics.REQUEST_SECONDS.labels(calls.name, COMMIT_STREAM.name, "OK").observe
        self._pending_gauge = metrics.OUTSTANDING_COMMITS.labels(calls.name)

    def submit(
        self,
        operations: Sequence[api_pb2.Operation],
        *,
        dry_run: bool,
        strict: bool = False,
        timeout: float | None,
    ) -> asyncio.Future[api_pb2.CommitResponse]:
        """Start a commit and return the future of its answer.

        Arguments and errors are those of `Client.commit`.
        """
        self._tag = tag = self._tag + 1
        item = api_pb2.CommitStreamRequest.Item(tag=tag)
        request = item.commit
        request.operations.extend(operations)
        request.request_id.CopyFrom(self._request_ids.new())
        if dry_run:
            request.dry_run = True
        if strict:
            request.strict = True
        now = self._clock.monotonic()
        future: asyncio.Future[api_pb2.CommitResponse] = asyncio.get_running_loop().create_future()
        if item.ByteSize() > _COMMIT_BYTES:
            future.set_exception(TooLargeError(f"a commit of {item.ByteSize()} bytes is too large"))
            return future
        deadline = now + (self._calls.policy.deadline if timeout is None else timeout)
        pending = _PendingCommit(item, future, started=now, deadline=deadline)
        self._pending[tag] = pending
        self._unsent.append(pending)
        self._wakeup.set()
        self._has_pending.set()
        return future

    def unheard_seconds(self) -> float:
        """See `BatchingClient.unheard_seconds`."""
        oldest = next((each for each in self._pending.values() if not each.future.done()), None)
        return 0.0 if oldest is None else self._clock.monotonic() - max(oldest.started, self._leader_heard_at)

    async def run(self) -> NoReturn:
        """Run until cancelled; commits that are unanswered then fail with UnavailableError."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._follow_leader())
                group.create_task(self._check_times())
        finally:
            self._fail_all(UnavailableError("the client was closed before the answer came"))
        raise AssertionError("these tasks do not end")

    # -- the stream

    async def _follow_leader(self) -> NoReturn:
        """Keep a stream open to the leader, wherever it moves, while there is something to send."""
        calls = self._calls
        backoff = calls.backoff()
        tried: set[str] = set()
        streams = 0
        while True:
            # The event stays set, so that `_send` of the new stream sees it too. Only `_send` clears it.
            await self._wakeup.wait()
            server = calls.servers.for_writing(tried)
            if server is None:
                tried.clear()
                await asyncio.sleep(backoff.next())
                continue
            streams += 1
            if streams > 1:
                metrics.RECONNECTS.labels(self._calls.name, COMMIT_STREAM.name).inc()
            started = self._last_received = self._clock.monotonic()
            try:
                await run_group(self._run_stream(server))
            except H9sError as error:
                # This stream has worked for a while, so the search for the leader starts afresh.
                if self._last_received > started:
                    backoff.reset()
                    tried.clear()
                # The failed attempt counts from the last answer, or from the stream's start if it had none.
                self._stream_failed(server, error, max(started, self._last_received))
                tried.add(server)

    def _stream_failed(self, server: str, error: H9sError, started: float) -> None:
        if not is_retriable(error):
            self._fail_all(error)
            return
        self._calls.record_failure(server, error, started=started)
        metrics.RETRIES.labels(self._calls.name, COMMIT_STREAM.name, error.reason).inc()
        for pending in self._pending.values():
            pending.attempts.record(error)
        if self._pending:
            self._wakeup.set()

    async def _run_stream(self, server: str) -> NoReturn:
        """Send all pending commits over a new stream, then new ones, until the stream breaks."""
        self._unsent = deque(pending for pending in self._pending.values() if not pending.future.cancelled())
        self._pending = {pending.item.tag: pending for pending in self._unsent}
        for pending in self._unsent:
            pending.awaits_retry = False
        stream = self._stream = self._calls.transport.duplex(server, COMMIT_STREAM)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._send(stream))
                group.create_task(self._receive(stream, server))
        except* H9sError as errors:
            failure = _first(errors)
        finally:
            self._stream = None
            stream.cancel()
        # Neither task ever returns, so the group has ended with an error.
        raise failure

    async def _send(self, stream: _Stream) -> None:
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            while self._unsent:
                message = self._next_message()
                try:
                    if message.items:
                        await stream.write(message)
                except UnavailableError:
                    # The call has ended; reading from it raises the reason.
                    return

    def _next_message(self) -> api_pb2.CommitStreamRequest:
        message = api_pb2.CommitStreamRequest()
        unsent, items, size = self._unsent, message.items, 0
        while unsent and len(items) < _MESSAGE_ITEMS and size < _MESSAGE_BYTES:
            pending = unsent.popleft()
            if not pending.future.done():
                items.append(pending.item)
                size += pending.item.ByteSize()
        return message

    async def _receive(self, stream: _Stream, server: str) -> NoReturn:
        while (message := await stream.read()) is not None:
            now = self._last_received = self._clock.monotonic()
            self._silent_streams = 0
            not_leader: NotLeaderError | None = None
            for item in message.items:
                if item.HasField("error"):
                    error = to_error(item.error)
                    if isinstance(error, NotLeaderError):
                        not_leader = error
                    else:
                        self._commit_failed(item.tag, error)
                    continue
                pending = self._pending.pop(item.tag, None)
                if pending is not None and not pending.future.done():
                    pending.future.set_result(item.response)
                    self._observe_ok(now - pending.started)
            if not_leader is not None:
                raise not_leader
            self._leader_heard_at = now
            self._calls.servers.record_leader(server)
        raise UnavailableError(f"{server} ended the stream")

    # -- failures

    def _commit_failed(self, tag: int, error: H9sError) -> None:
        """Retry a commit that was answered with an error, or pass the error on."""
        pending = self._pending.get(tag)
        if pending is None:
            return
        pending.attempts.record(error)
        renewed = isinstance(error, RequestExpiredError) and self._renew_id(pending, error)
        if renewed or is_retriable(error):
            metrics.RETRIES.labels(self._calls.name, COMMIT_STREAM.name, error.reason).inc()
            pending.backoff = pending.backoff or self._calls.backoff()
            pending.awaits_retry = True
            wait = self._calls.wait_after(error, pending.backoff)
            asyncio.get_running_loop().call_later(wait, self._retry, tag)
        elif isinstance(error, RequestExpiredError) and pending.attempts.maybe_executed:
            self._fail(tag, OutcomeForgottenError.after(error))
        else:
            self._fail(tag, error)

    def _retry(self, tag: int) -> None:
        pending = self._pending.get(tag)
        if pending is not None and pending.awaits_retry and self._stream is not None:
            pending.awaits_retry = False
            pending.sent_at = self._clock.monotonic()
            self._unsent.append(pending)
            self._wakeup.set()

    def _renew_id(self, pending: _PendingCommit, error: RequestExpiredError) -> bool:
        """Replace an expired request id by one with the server's time, and return whether that was done.

        It is done at most once, and only if the commit was certainly not executed. Otherwise the new id could
        make the server execute the commit twice.
        """
        if not error.server_time_ms:
            return False
        self._request_ids.correct(error.server_time_ms)
        if pending.attempts.maybe_executed or pending.has_new_id:
            return False
        pending.item.commit.request_id.CopyFrom(self._request_ids.new())
        pending.has_new_id = True
        return True

    def _fail(self, tag: int, error: H9sError) -> None:
        pending = self._pending.pop(tag)
        if not pending.future.done():
            pending.future.set_exception(error)
        seconds = self._clock.monotonic() - pending.started
        metrics.REQUEST_SECONDS.labels(self._calls.name, COMMIT_STREAM.name, error.reason).observe(seconds)

    def _fail_all(self, error: H9sError) -> None:
        for tag in list(self._pending):
            self._fail(tag, error)

    async def _check_times(self) -> NoReturn:
        """Fail commits after their deadline, and leave a server that is silent."""
        while True:
            if not self._pending:
                self._has_pending.clear()
                await self._has_pending.wait()
            await asyncio.sleep(_CHECK_SECONDS)
            self._pending_gauge.set(len(self._pending))
            now = self._clock.monotonic()
            late = [tag for tag, pending in self._pending.items() if pending.deadline <= now]
            for tag in late:
                self._fail(tag, TimeoutExpiredError("no leader answered the commit in time"))
            if self._stream is not None and self._is_silent(now):
                self._silent_streams += 1
                self._stream.cancel()

    def _is_silent(self, now: float) -> bool:
        """Return whether the server has sent nothing for too long, although a commit waits for its answer."""
        oldest = next((each for each in self._pending.values() if not each.awaits_retry), None)
        if oldest is None:
            return False
        waited = now - max(self._last_received, oldest.sent_at)
        return waited > max(self._calls.policy.next_timeout(self._silent_streams), _MIN_SILENCE_SECONDS)


def _first(errors: BaseExceptionGroup[H9sError]) -> H9sError:
    error: BaseException = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    assert isinstance(error, H9sError)
    return error
