"""Commits to one server that share a stream, for a client that writes repeatedly.

A separate call costs a server five turns of its event loop, a message on an open stream only two: writes are
a quarter faster. A client that writes rarely keeps no stream open. A Commit means the same either way; when
the stream breaks, the Commits in progress fail as separate calls would.

`h9s.client.batching` is for thousands of Commits at a time; it also follows the leader and retries.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeAlias

from h9s._pb import access_pb2, api_pb2
from h9s.client.connection.grpc_errors import to_error
from h9s.client.connection.transport import Duplex
from h9s.clock import Clock
from h9s.errors import H9sError, TimeoutExpiredError, UnavailableError

_Stream: TypeAlias = Duplex[api_pb2.CommitStreamRequest, api_pb2.CommitStreamResponse]
_Answer: TypeAlias = asyncio.Future[api_pb2.CommitResponse]

#: A stream is opened for a Commit that follows another within this time.
_NEXT_SECONDS = 1.0
#: The stream is closed after this time without a Commit.
_IDLE_SECONDS = 10.0
#: Larger Commits get a call of their own: a message that is too large for a server ends the stream for all.
_COMMIT_BYTES = 64 * 1024
#: The most Commits in one message.
_MESSAGE_ITEMS = 64
#: In a busy gateway, a message with fewer Commits than this waits briefly for more.
_ENOUGH_ITEMS = 12
#: It waits for this many turns of the event loop, which is about what a REST request needs to get here.
_GATHER_TURNS = 6


class SharedCommitStream:
    """The stream for one client's Commits to one server. It belongs to one event loop."""

    def __init__(self, open_stream: Callable[[], _Stream], server: str, *, clock: Clock) -> None:
        self._open_stream = open_stream
        self._server = server
        self._clock = clock
        self._last_commit_at = -_NEXT_SECONDS
        self._session: _StreamSession | None = None

    def accepts(self, request: api_pb2.CommitRequest) -> bool:
        """Return whether to `send` this Commit, instead of making a separate call.

        Call this once for each Commit. It records the time, on which the answer for the next one depends.
        """
        before, self._last_commit_at = self._last_commit_at, self._clock.monotonic()
        is_next = self._is_open() or self._last_commit_at - before < _NEXT_SECONDS
        return is_next and request.ByteSize() <= _COMMIT_BYTES

    async def send(
        self, request: api_pb2.CommitRequest, *, timeout: float, info: access_pb2.RequestInfo | None = None
    ) -> api_pb2.CommitResponse:
        """Send one Commit and return its answer. `info` describes the REST request that it is for.

        Raises the server's error, TimeoutExpiredError, or the error that ended the stream.
        """
        session = self._session
        if session is None or session.has_ended:
            session = self._session = _StreamSession(self._open_stream(), self._server)
            self._close_when_idle(session)
        return await session.commit(request, info, timeout)

    def drain(self) -> None:
        """Close the stream once the Commits in progress are answered."""
        session, self._session = self._session, None
        if session is not None:
            session.drain()

    def close(self) -> None:
        """Close the stream. Commits in progress fail."""
        session, self._session = self._session, None
        if session is not None:
            session.close()

    def _is_open(self) -> bool:
        return self._session is not None and not self._session.has_ended

    def _close_when_idle(self, session: _StreamSession) -> None:
        if self._session is not session or session.has_ended:
            return
        left = self._last_commit_at + _IDLE_SECONDS - self._clock.monotonic()
        if left > 0:
            asyncio.get_running_loop().call_later(left, self._close_when_idle, session)
        else:
            self.drain()


class _StreamSession:
    """One stream from its start to its end."""

    def __init__(self, stream: _Stream, server: str) -> None:
        self._stream = stream
        self._server = server
        #: The last tag in use. A tag is the number by which an answer refers to its Commit.
        self._tag = 0
        self._unsent: list[api_pb2.CommitStreamRequest.Item] = []
        #: The answers that callers wait for, by tag.
        self._answers: dict[int, _Answer] = {}
        self._has_unsent = asyncio.Event()
        self._sending = asyncio.create_task(self._send(), name="commits-sending")
        self._receiving = asyncio.create_task(self._receive(), name="commits-receiving")
        self._is_draining = False
        #: Whether the last Commit was for a REST request, and came while others were in progress.
        self._expects_more = False
        self.has_ended = False

    async def commit(
        self, request: api_pb2.CommitRequest, info: access_pb2.RequestInfo | None, timeout: float
    ) -> api_pb2.CommitResponse:
        """Send a Commit and return its answer. Raises as `SharedCommitStream.send`."""
        self._tag = tag = self._tag + 1
        loop = asyncio.get_running_loop()
        answer: _Answer = loop.create_future()
        timer = loop.call_later(timeout, self._expire, answer, timeout)
        self._expects_more = info is not None and bool(self._answers)
        self._answers[tag] = answer
        self._unsent.append(api_pb2.CommitStreamRequest.Item(tag=tag, commit=request, request=info))
        self._has_unsent.set()
        try:
            return await answer
        finally:
            timer.cancel()
            self._answers.pop(tag, None)
            if self._is_draining:
                self.drain()

    def drain(self) -> None:
        """Accept no more Commits, and close once all are answered."""
        self._is_draining = True
        if not self._answers and not self.has_ended:
            self.close()

    def close(self) -> None:
        """Cancel the stream."""
        self._fail(UnavailableError(f"{self._server}: the call was cancelled"))
        self._sending.cancel()
        self._receiving.cancel()
        self._stream.cancel()

    async def _send(self) -> None:
        try:
            while await self._has_unsent.wait():
                if self._expects_more:
                    await self._gather()
                # Skip Commits whose caller has given up, because it has timed out or was cancelled.
                items = [item for item in self._unsent[:_MESSAGE_ITEMS] if item.tag in self._answers]
                del self._unsent[:_MESSAGE_ITEMS]
                if not self._unsent:
                    self._has_unsent.clear()
                if items:
                    await self._stream.write(api_pb2.CommitStreamRequest(items=items))
        except H9sError:
            # The stream has ended; reading from it raises the reason.
            return

    async def _gather(self) -> None:
        """Wait briefly for more Commits to send in one message.

        REST requests arrive one by one, and each message may cost all replicas a log entry and a sync.
        """
        for _ in range(_GATHER_TURNS):
            if len(self._unsent) >= _ENOUGH_ITEMS:
                return
            await asyncio.sleep(0)

    async def _receive(self) -> None:
        failure: H9sError = UnavailableError(f"{self._server} ended the stream")
        try:
            while (message := await self._stream.read()) is not None:
                for item in message.items:
                    answer = self._answers.get(item.tag)
                    if answer is None or answer.done():
                        continue
                    if item.HasField("error"):
                        answer.set_exception(to_error(item.error))
                    else:
                        answer.set_result(item.response)
        except H9sError as error:
            failure = error
        finally:
            # Whatever the reason: no caller may wait for this stream, or use it again.
            self._fail(failure)
            self._sending.cancel()

    def _expire(self, answer: _Answer, timeout: float) -> None:
        if not answer.done():
            message = f"{self._server}: no answer to the commit in {timeout:.1f} s"
            answer.set_exception(TimeoutExpiredError(message))

    def _fail(self, error: H9sError) -> None:
        self.has_ended = True
        for answer in self._answers.values():
            if not answer.done():
                answer.set_exception(error)
