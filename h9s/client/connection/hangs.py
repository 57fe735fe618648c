"""Finds out that a server hangs while calls wait for it.

gRPC's own threads accept connections and answer pings even if the server's event loop stands still. So only
an answer to a call shows that a server works. The rule for all calls that may be silent for long:

1. Each answer of a server counts for all calls that wait for it. Most clients get enough of those anyway.
2. After a *quiet time* without any answer, the client sends a *question*, which is a cheap health check.
3. If that is not answered in time either, the waiting calls end with ServerHangsError.

A call that could continue on another server ends only if another one does answer. If all are slow, or this
client is, moving would only add to the load.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Generic, NamedTuple, TypeVar

from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse

from h9s.client.connection.transport import Duplex, Method, Q, R
from h9s.client.retry import is_retriable
from h9s.concurrency.periods import until_beat
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, TooLargeError, UnavailableError

T = TypeVar("T")


class ServerHangsError(UnavailableError):
    """The server has stopped answering. It may have received the request, and may still execute it."""


class Patience(NamedTuple):
    """How long a call waits for a silent server, in seconds."""

    #: The silence after which the question is sent. Its end is rounded up to `_BEAT_SECONDS`.
    quiet: float
    #: How long the server then has to answer.
    answer: float
    #: Whether the call could continue on another server.
    can_move: bool


#: The leader waits 20 s for the heartbeats of a node that it can reach. `quiet` plus `answer` is far below
#: that, so a howbelet moves to another server in time. The quiet time is a little longer than the gap between
#: two bookmarks, so that a howbelet asks nothing while its watches work.
HEARTBEATS = Patience(quiet=2.5, answer=2.0, can_move=True)
#: For watches, reports and slow requests. `quiet` plus `answer` stays below the 10 s that the leader waits
#: for the reports of a proxy.
MOVABLE = Patience(quiet=4.5, answer=2.5, can_move=True)
#: For logs, commands and forwarded ports. They cannot be resumed, so they wait out a server that is busy.
PINNED = Patience(quiet=4.5, answer=15.0, can_move=False)
#: For transfers of files. On a slow link, the question waits behind their data.
TRANSFER = Patience(quiet=4.5, answer=45.0, can_move=False)

#: The question: gRPC's standard health check. Apiservers of all versions answer it on their event loop.
HEALTH_CHECK = Method("/grpc.health.v1.Health/Check", HealthCheckRequest, HealthCheckResponse)
#: The time limit of a question's call. It is longer than any patience.
QUESTION_SECONDS = 120.0
#: The time for an answer is counted in steps, so that a pause of this process uses up only one of them.
_STEP_SECONDS = 0.5
#: The delay before a failed question is retried.
_AGAIN_SECONDS = 1.0
#: Silent servers are looked at on whole seconds, when daemons wake anyway.
_BEAT_SECONDS = 1.0


@dataclass
class _Waiters:
    """The calls that wait for one server with the same patience."""

    server: str
    patience: Patience
    #: When the first of them began to wait.
    since: float
    #: The timeouts of the calls, as an ordered set. Moving a timeout into the past ends its call.
    limits: dict[asyncio.Timeout, None] = field(default_factory=dict)
    #: The timer of the next look at the server, or the task that is asking it.
    next_step: asyncio.TimerHandle | asyncio.Task[None] | None = None


class HangDetector:
    """A monitor that ends the calls which wait for a server that hangs. It belongs to one event loop."""

    def __init__(
        self, ask: Callable[[str], Awaitable[object]], *, servers: Callable[[], Sequence[str]] = tuple
    ) -> None:
        """Make a detector.

        `ask` calls a server's event loop, and may raise H9sError. `servers` returns the servers to which
        calls can move; by default there are none.
        """
        self._ask = ask
        self._servers = servers
        #: When each server last answered, in the time of the event loop.
        self._heard_at: dict[str, float] = {}
        self._waiters: dict[tuple[str, Patience], _Waiters] = {}

    def heard(self, server: str) -> None:
        """Record that the server's event loop has just answered."""
        self._heard_at[server] = asyncio.get_running_loop().time()

    @asynccontextmanager
    async def waiting_for(self, server: str, patience: Patience) -> AsyncIterator[None]:
        """Mark a block as waiting for the server, and raise ServerHangsError in it if the server hangs."""
        waiters = self._waiters.get((server, patience))
        if waiters is None:
            waiters = _Waiters(server, patience, since=asyncio.get_running_loop().time())
            self._waiters[server, patience] = waiters
            self._look_later(waiters)
        try:
            async with time_limit(None) as limit:
                waiters.limits[limit] = None
                try:
                    yield
                finally:
                    del waiters.limits[limit]
        except TimeoutError:
            if not limit.expired():
                raise
            seconds = patience.quiet + patience.answer
            raise ServerHangsError(
                f"{server} has not answered for {seconds:.0f} s: the process hangs or is overloaded"
            ) from None

    async def stream(
        self, server: str, responses: AsyncGenerator[R, None], patience: Patience
    ) -> AsyncGenerator[R, None]:
        """Pass on the responses of a stream. Raises ServerHangsError if the server hangs."""
        async with aclosing(responses):
            while True:
                async with self.waiting_for(server, patience):
                    response = await anext(responses, None)
                if response is None:
                    return
                self.heard(server)
                yield response

    def duplex(self, server: str, call: Duplex[Q, R], patience: Patience) -> Duplex[Q, R]:
        """Wrap a call, so that reading and writing raise ServerHangsError if the server hangs."""
        return _MonitoredDuplex(self, server, call, patience)

    def close(self) -> None:
        """Stop asking the servers."""
        for waiters in self._waiters.values():
            if waiters.next_step is not None:
                waiters.next_step.cancel()
        self._waiters.clear()

    def _quiet_time_left(self, waiters: _Waiters) -> float:
        silent_since = max(waiters.since, self._heard_at.get(waiters.server, -math.inf))
        return silent_since + waiters.patience.quiet - asyncio.get_running_loop().time()

    def _look_later(self, waiters: _Waiters) -> None:
        loop = asyncio.get_running_loop()
        due = loop.time() + max(self._quiet_time_left(waiters), 0.0)
        waiters.next_step = loop.call_at(due + until_beat(_BEAT_SECONDS, now=due), self._look, waiters)

    def _look(self, waiters: _Waiters) -> None:
        """Examine the server if calls still wait for it and the quiet time is over."""
        if not waiters.limits:
            del self._waiters[waiters.server, waiters.patience]
        elif self._quiet_time_left(waiters) > 0:
            self._look_later(waiters)
        else:
            waiters.next_step = asyncio.create_task(self._examine(waiters), name="hang-detector")

    async def _examine(self, waiters: _Waiters) -> None:
        """Send the question, and end the waiting calls if the server hangs."""
        if await self._hangs(waiters.server, waiters.patience):
            for limit in waiters.limits:
                if not limit.expired():
                    limit.reschedule(0)
            # Calls that begin to wait from now on give the server its full time again.
            waiters.since = asyncio.get_running_loop().time()
        self._look_later(waiters)

    async def _hangs(self, server: str, patience: Patience) -> bool:
        heard_before = self._heard_at.get(server)
        question = asyncio.create_task(self._until_answer(server))
        try:
            for _ in range(math.ceil(patience.answer / _STEP_SECONDS)):
                await asyncio.wait([question], timeout=_STEP_SECONDS)
                if self._heard_at.get(server) != heard_before:
                    return False
            if patience.can_move and not await self._another_answers(server, patience.answer):
                return False
            return self._heard_at.get(server) == heard_before
        finally:
            await cancel_and_wait(question)

    async def _another_answers(self, server: str, seconds: float) -> bool:
        others = [other for other in self._servers() if other != server]
        if not others:
            return False
        questions = [asyncio.create_task(self._until_answer(other)) for other in others]
        try:
            answered, _ = await asyncio.wait(questions, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            return bool(answered)
        finally:
            await cancel_and_wait(*questions)

    async def _until_answer(self, server: str) -> None:
        """Ask until the server's event loop answers."""
        while True:
            try:
                await self._ask(server)
            except H9sError as error:
                if not _comes_from_event_loop(error):
                    await asyncio.sleep(_AGAIN_SECONDS)
                    continue
            self.heard(server)
            return


def _comes_from_event_loop(error: H9sError) -> bool:
    """Return whether the error is an answer of the server's event loop.

    A refusal, such as that of an unknown method, is one. A connection that fails is not, and neither is
    RESOURCE_EXHAUSTED, which gRPC's threads may send when too many calls wait. The client turns that code
    into TooLargeError.
    """
    return not is_retriable(error) and not isinstance(error, TooLargeError)


class _MonitoredDuplex(Generic[Q, R]):
    """A `Duplex` that ends if its server hangs. A write proves nothing: gRPC's threads take the message."""

    def __init__(self, detector: HangDetector, server: str, call: Duplex[Q, R], patience: Patience) -> None:
        self._detector = detector
        self._server = server
        self._call = call
        self._patience = patience
        #: The error is kept so that later reads and writes raise it too, instead of "the call was cancelled".
        self._hang: ServerHangsError | None = None

    async def write(self, request: Q) -> None:
        await self._monitored(partial(self._call.write, request))

    async def done_writing(self) -> None:
        await self._monitored(self._call.done_writing)

    async def read(self) -> R | None:
        response = await self._monitored(self._call.read)
        self._detector.heard(self._server)
        return response

    def cancel(self) -> None:
        self._call.cancel()

    async def _monitored(self, step: Callable[[], Awaitable[T]]) -> T:
        if self._hang is not None:
            raise self._hang
        try:
            async with self._detector.waiting_for(self._server, self._patience):
                return await step()
        except ServerHangsError as error:
            self._hang = error
            self._call.cancel()
            raise
