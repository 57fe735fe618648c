"""Calls that survive failovers: unary calls over several attempts, and watches over several streams.

A call goes in rounds. Within a round every server is asked at most once, without a wait; between two rounds
there is a back-off. When a server names the leader, that one is asked next, unless it has just failed.
"""

from __future__ import annotations

import asyncio
import logging
import math
import random
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import TypeVar

from google.protobuf.message import Message

from h9s._pb import api_pb2
from h9s.api.backups.generations import RESTORE_FAULTS
from h9s.api.details import Fault
from h9s.api.kinds import is_unknown_kind
from h9s.client.connection.hangs import HEALTH_CHECK, MOVABLE, QUESTION_SECONDS, HangDetector, Patience
from h9s.client.connection.lookout import RARE_BOOKMARKS_MS, Lookout
from h9s.client.connection.servers import Servers
from h9s.client.connection.transport import (
    WATCH,
    CallObserver,
    ClientClosedError,
    Duplex,
    Method,
    NotConnectedError,
    RefusedCertificateError,
    Transport,
    UntrustedServerError,
)
from h9s.client.retry import Backoff, RetryPolicy, is_retriable
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.errors import (
    CompactedError,
    FutureRevisionError,
    H9sError,
    HistoryNotHeldError,
    NotLeaderError,
    OverloadedError,
    RequestExpiredError,
    TimeoutExpiredError,
    UnavailableError,
)

logger = logging.getLogger(__name__)

Q = TypeVar("Q", bound=Message)
R = TypeVar("R", bound=Message)

#: How long, in seconds, all replicas may answer that they have not reached a revision before the call fails.
_FUTURE_REVISION_SECONDS = 1.0

#: If all servers refuse connections, a call rests for this multiple of the time that the quickest refusal
#: took. That is usually next to nothing. On a slow machine, it leaves a server the processor time to start.
_REST_FACTOR = 8.0
#: The longest such rest, in seconds.
_LONGEST_REST = 5.0
#: When a new watch gets no answer in time, the client raises the liveness timeout of all its watches, at most
#: by this factor. Otherwise a slow server would spend all its time on restarted watches.
_MOST_LIVENESS_FACTOR = 8.0
#: How long the raised liveness timeout stays in force.
_LONGER_LIVENESS_SECONDS = 120.0
#: After this many timeouts in one call, later calls of the same method start with a longer timeout too.
_MANY_TIMEOUTS = 4

#: After these errors it is certain that the server did not execute the request.
_NOT_EXECUTED = (NotLeaderError, OverloadedError, RequestExpiredError, NotConnectedError)


def retry_after(error: H9sError) -> float:
    """Return the wait, in seconds, that an overloaded server asked for; else 0."""
    return error.retry_after if isinstance(error, UnavailableError) else 0.0


@dataclass
class WriteAttempts:
    """The failed attempts of one write."""

    #: Whether the leader may have executed the write although its answer was lost.
    maybe_executed: bool = False

    def record(self, error: H9sError) -> None:
        """Record that an attempt has failed with `error`."""
        if not isinstance(error, _NOT_EXECUTED) and not retry_after(error):
            self.maybe_executed = True


class _CertificateRefusals:
    """The evidence, during one call, that no server will take this client's certificate.

    One refusal does not prove that: a server that is stopping closes the connection in the same way, and the
    certificate may only look expired because this machine's clock is wrong.
    """

    def __init__(self) -> None:
        self._refusal: RefusedCertificateError | None = None
        self._not_connected: set[str] = set()

    def record(self, server: str, error: H9sError) -> None:
        if isinstance(error, RefusedCertificateError):
            self._refusal = error
        if isinstance(error, NotConnectedError):
            self._not_connected.add(server)
        else:
            self._not_connected.discard(server)

    def final(self, servers: Sequence[str]) -> RefusedCertificateError | None:
        """Return the refusal, if there was one and none of `servers` took a connection."""
        return self._refusal if self._not_connected.issuperset(servers) else None


class Calls:
    """The calls of one client, with their retries and their choice of a server."""

    def __init__(
        self,
        transport: Transport,
        servers: Servers,
        *,
        policy: RetryPolicy,
        clock: Clock,
        rng: random.Random,
        name: str,
        observer: CallObserver | None = None,
    ) -> None:
        self.transport = transport
        self.servers = servers
        self.policy = policy
        self.clock = clock
        self.rng = rng
        self.name = name
        self.observer = observer or _metrics_of(name)
        #: The cluster's generation, which changes with each restore, as in the client's configuration. It is
        #: None for a client that works with any generation, such as that of a person.
        self.generation: int | None = None
        self.hangs = HangDetector(self._check_health, servers=lambda: servers.known)
        #: For each server, the watch that gets frequent bookmarks. See `h9s.client.connection.lookout`.
        self.lookouts: dict[str, Lookout] = {}
        #: How long the last answer took, by the path of its method.
        self._answer_seconds: dict[str, float] = {}
        #: The silence that `record_silent_start` has allowed watches, and until when that holds.
        self._longer_liveness, self._longer_liveness_until = policy.liveness, -math.inf

    def over(self, transport: Transport) -> Calls:
        """Return a Calls that uses another transport. Both share what they learn about the servers."""
        # `copy.copy` is slower, and a gateway does this for each request.
        other = object.__new__(Calls)
        vars(other).update(vars(self), transport=transport)
        return other

    async def call_leader(
        self,
        method: Method[Q, R],
        request: Q,
        *,
        timeout: float | None = None,
        attempts: WriteAttempts | None = None,
        patient: bool = False,
    ) -> R:
        """Call the leader, wherever it moves. `timeout` is for all attempts, in seconds (default: the
        policy's deadline). Raises TimeoutExpiredError, or the server's error if a retry would not help."""
        servers = self.servers
        answer, server = await self._call(
            method, request, servers.for_writing, timeout, attempts or WriteAttempts(), patient=patient
        )
        servers.record_leader(server)
        return answer

    async def call_any(
        self, method: Method[Q, R], request: Q, *, timeout: float | None = None, patient: bool = False
    ) -> R:
        """Call the replica that answered last, or another if it does not answer. Raises as `call_leader`
        does.

        Calls that wait for a webhook set `patient`. An attempt then ends only if the connection breaks or the
        server hangs.
        """
        answer, server = await self._call(
            method, request, self.servers.for_reading, timeout, WriteAttempts(), patient=patient
        )
        self.servers.record_answer(server)
        return answer

    async def live_server(self, method: Method[Q, R], request: Q) -> str:
        """Return the address of a replica that has just answered `request`."""
        _, server = await self._call(method, request, self.servers.for_reading, None, WriteAttempts())
        self.servers.record_answer(server)
        return server

    async def slow_call(self, server: str, method: Method[Q, R], request: Q, *, timeout: float) -> R:
        """Make one attempt whose answer may take long. Raises ServerHangsError if the server hangs
        meanwhile."""
        async with self.hangs.waiting_for(server, MOVABLE):
            return await self.transport.unary(server, method, request, timeout=timeout)

    def stream(
        self, server: str, method: Method[Q, R], request: Q, patience: Patience
    ) -> AsyncGenerator[R, None]:
        """Open a stream as `Transport.stream` does. It raises ServerHangsError if the server hangs."""
        return self.hangs.stream(server, self.transport.stream(server, method, request), patience)

    def duplex(self, server: str, method: Method[Q, R], patience: Patience) -> Duplex[Q, R]:
        """Open a stream as `Transport.duplex` does. It raises ServerHangsError if the server hangs."""
        return self.hangs.duplex(server, self.transport.duplex(server, method), patience)

    def liveness(self) -> float:
        """Return how long a watch may be silent at present, in seconds."""
        is_slow = self.clock.monotonic() < self._longer_liveness_until
        return self._longer_liveness if is_slow else self.policy.liveness

    def record_silent_start(self, waited: float) -> None:
        """Record that a new watch got no first response in `waited` seconds, and allow more silence for a
        while."""
        self._longer_liveness = min(2 * waited, _MOST_LIVENESS_FACTOR * self.policy.liveness)
        self._longer_liveness_until = self.clock.monotonic() + _LONGER_LIVENESS_SECONDS

    def backoff(self) -> Backoff:
        """Return the waits for a new series of attempts."""
        return Backoff(self.policy, self.rng)

    def wait_after(self, error: H9sError | None, backoff: Backoff) -> float:
        """Return how many seconds to wait after an attempt that failed with `error`: as long as the server
        asked for, and a little longer, so that clients do not all come back at once; else the next wait of
        `backoff`."""
        asked = retry_after(error) if error is not None else 0.0
        return asked * self.rng.uniform(1.0, 1.5) if asked else backoff.next()

    def record_failure(self, server: str, error: H9sError, *, started: float) -> None:
        """Record that an attempt at `server` failed with a retriable error, which affects the choice of the
        next server.

        `started` is when the attempt began, by the monotonic clock.
        """
        if isinstance(error, NotLeaderError):
            if error.leader_address:
                self.observer.redirected()
            self.servers.record_redirect(server, error.leader_address)
        elif isinstance(error, OverloadedError | HistoryNotHeldError) or retry_after(error):
            self.servers.record_refusal(server)
        else:
            self.servers.record_failure(server, after_seconds=self.clock.monotonic() - started)

    async def _call(
        self,
        method: Method[Q, R],
        request: Q,
        choose: Callable[[set[str]], str | None],
        timeout: float | None,
        attempts: WriteAttempts,
        *,
        patient: bool = False,
    ) -> tuple[R, str]:
        """Return the answer, and the server that gave it. `choose` selects a server that is not yet tried."""
        started = self.clock.monotonic()
        deadline = started + (self.policy.deadline if timeout is None else timeout)
        backoff = self.backoff()
        tried: set[str] = set()
        last_error: H9sError | None = None
        # The servers that have turned out not to be of this cluster, or not to accept this client.
        untrusted: set[str] = set()
        refusals = _CertificateRefusals()
        # The last answer of a replica that lacks the requested history.
        not_held: HistoryNotHeldError | None = None
        timeouts = 0
        # The duration of this round's quickest refused connection. It is 0 if an attempt failed otherwise.
        quickest_refusal = math.inf
        while True:
            now = self.clock.monotonic()
            server = choose(tried)
            if server is None:
                # Every server has been tried, so this round is over.
                rest = min(_REST_FACTOR * quickest_refusal, _LONGEST_REST, (deadline - now) / 2)
                pause = max(self.wait_after(last_error, backoff), rest)
                if now + pause >= deadline:
                    raise self._timed_out(method, last_error, started)
                if not_held is not None:
                    # A replica lacks the history, and no other one has answered in this round.
                    self._observe(method, not_held.reason, started)
                    raise not_held
                await asyncio.sleep(pause)
                tried.clear()
                quickest_refusal = math.inf
                continue
            if now >= deadline:
                raise self._timed_out(method, last_error, started)

            usual_seconds = self._answer_seconds.get(method.path, 0.0)
            attempt_timeout = self.policy.next_timeout(timeouts, usual=usual_seconds)
            limit = deadline - now if patient else min(attempt_timeout, deadline - now)
            send = self.slow_call if patient else self.transport.unary
            try:
                answer = await send(server, method, request, timeout=limit)
            except H9sError as error:
                # First decide whether the error ends the call.
                attempts.record(error)
                refusals.record(server, error)
                if not self.policy.waits_despite_refusal and (refusal := refusals.final(self.servers.known)):
                    self._observe(method, refusal.reason, started)
                    raise refusal from None
                # After a restore, a daemon may be refused for its generation. It keeps retrying with
                # back-off, because calls that fail at once would fill its machine's log.
                awaits_restore = self.generation is not None and error.fault in RESTORE_FAULTS
                if isinstance(error, UntrustedServerError) and not awaits_restore:
                    untrusted.add(server)
                if isinstance(error, HistoryNotHeldError):
                    not_held = error
                is_hopeless = untrusted.issuperset(self.servers.known)
                if is_hopeless:
                    # No known server is trusted. They may have been replaced, so look for a stored or
                    # configured address that still leads to the cluster.
                    self.record_failure(server, error, started=now)
                    is_hopeless = choose({server, *tried, *untrusted}) is None
                if is_hopeless or not self._may_retry(error, started):
                    self._observe(method, error.reason, started)
                    raise

                # The call goes on, so prepare the next attempt.
                self.observer.retried(method.name, error.reason)
                self.record_failure(server, error, started=now)
                # When a queue is full, only waiting helps: another server would not take the request either.
                is_full = isinstance(error, OverloadedError) or retry_after(error) > 0
                tried.update(self.servers.known if is_full else [server])
                if isinstance(error, TimeoutExpiredError):
                    timeouts += 1
                if timeouts >= _MANY_TIMEOUTS:
                    self._answer_seconds[method.path] = attempt_timeout
                is_refused = isinstance(error, NotConnectedError) and error.fault == Fault.CONNECTION_REFUSED
                quickest_refusal = min(quickest_refusal, self.clock.monotonic() - now if is_refused else 0.0)
                # "The server was replaced" explains a timeout better than later errors do, so it is kept. A
                # full queue still takes its place, because the next pause depends on that error.
                if is_full or last_error is None or last_error.fault != Fault.SERVER_REPLACED:
                    last_error = error
            else:
                self._answer_seconds[method.path] = self.clock.monotonic() - now
                self.hangs.heard(server)
                self._observe(method, "OK", started)
                return answer, server

    async def _check_health(self, server: str) -> None:
        await self.transport.unary(server, HEALTH_CHECK, HEALTH_CHECK.request(), timeout=QUESTION_SECONDS)

    def _may_retry(self, error: H9sError, started: float) -> bool:
        if isinstance(error, ClientClosedError):
            return False
        if isinstance(error, FutureRevisionError):
            return self.clock.monotonic() - started < _FUTURE_REVISION_SECONDS
        # Another replica may hold history that this one has dropped: each is asked once.
        return is_retriable(error) or isinstance(error, HistoryNotHeldError)

    def _timed_out(self, method: Method[Q, R], last: H9sError | None, started: float) -> TimeoutExpiredError:
        self._observe(method, TimeoutExpiredError.reason, started)
        seconds = self.clock.monotonic() - started
        servers = ", ".join(self.servers.known)
        reason = f": {last.message}" if last else ""
        error = TimeoutExpiredError(f"no answer to {method.name} from {servers} in {seconds:.1f} s{reason}")
        if last is not None and last.fault:
            error.with_details(fault=last.fault)
        return error.with_details(servers=servers)

    def _observe(self, method: Method[Q, R], outcome: str, started: float) -> None:
        self.observer.answered(method.name, outcome, self.clock.monotonic() - started)


async def watch(
    calls: Calls, request: api_pb2.WatchRequest, *, confirm: bool = False, rare_bookmarks: bool = False
) -> AsyncGenerator[api_pb2.WatchResponse, None]:
    """Yield every response after `request.after_revision` once and in order.

    That revision must be set. Bookmarks that advance the revision are included.

    When a stream breaks, or is silent for longer than the policy's `liveness`, a new one continues from the
    last revision on another replica. Raises CompactedError if the history no longer reaches back to that
    revision, TimeoutExpiredError if no replica has served the watch for the policy's `deadline`,
    FutureRevisionError if no replica has reached the revision by then (the cluster was restored to an earlier
    state), and errors that a retry would not fix.

    With `confirm`, the first response is yielded even if it does not advance the revision, and until then
    FutureRevisionError is raised at once.

    Bookmarks show that a server works. Of the watches with `rare_bookmarks` on one server, only one, the
    *lookout*, gets them often. It notices for the others when the server hangs.
    """
    position = request.after_revision
    backoff = calls.backoff()
    last_success = calls.clock.monotonic()
    streams, generation = 0, calls.generation
    while True:
        if calls.generation != generation:
            # Two clusters that were restored from one backup use the same revisions for different changes.
            raise CompactedError("the cluster was restored from a backup")
        server = calls.servers.for_reading()
        assert server is not None, "there always is a server as long as none is excluded"
        opened = calls.clock.monotonic()
        streams += 1
        if streams > 1:
            calls.observer.reconnected(WATCH.name)
        request.after_revision = position
        lookout = calls.lookouts.get(server) if rare_bookmarks else None
        # The first such watch on a server becomes its lookout. Later ones rely on it, and get rare bookmarks.
        is_lookout = rare_bookmarks and not lookout
        if rare_bookmarks:
            request.min_bookmark_interval_ms = RARE_BOOKMARKS_MS if lookout else 0
            calls.lookouts.setdefault(server, Lookout())
        # The first response comes at once, however rare bookmarks are.
        allowed_silence = calls.liveness()
        has_begun = False
        try:
            stream = calls.transport.stream(server, WATCH, request)
            if request.min_bookmark_interval_ms and not lookout:
                # The caller has asked for rare bookmarks, and there is no lookout to notice a hang.
                stream = calls.hangs.stream(server, stream, MOVABLE)
            async with aclosing(stream):
                while True:
                    limit = lookout.time_limit if lookout and has_begun else time_limit
                    async with limit(allowed_silence):
                        response = await anext(stream, None)
                    allowed_silence = calls.liveness() + request.min_bookmark_interval_ms / 1000
                    has_begun = True
                    if response is None:
                        raise UnavailableError(f"{server} ended the watch").with_details(servers=server)
                    last_success = calls.clock.monotonic()
                    calls.servers.record_answer(server)
                    calls.hangs.heard(server)
                    backoff.reset()
                    if response.revision > position or confirm:
                        position, confirm = max(position, response.revision), False
                        yield response
        except TimeoutError:
            if not has_begun:
                calls.record_silent_start(allowed_silence)
            elif lookout and lookout.has_ended:
                # Reconnect at once. If the server has failed, the lookout has already recorded that.
                last_success = calls.clock.monotonic()
                continue
            error: H9sError = TimeoutExpiredError(f"{server}: the watch was silent for too long")
            error.with_details(servers=server)
        except H9sError as raised:
            # During an upgrade, an old replica cannot send the objects of a kind that a newer leader stores.
            is_too_old = not request.key.kind and is_unknown_kind(raised)
            if isinstance(raised, ClientClosedError) or not (is_retriable(raised) or is_too_old):
                raise
            if confirm and isinstance(raised, FutureRevisionError):
                raise
            error = raised
        finally:
            if is_lookout:
                calls.lookouts.pop(server).end()
        now = calls.clock.monotonic()
        if now - last_success > calls.policy.deadline + request.min_bookmark_interval_ms / 1000:
            if isinstance(error, FutureRevisionError):
                raise error
            raise TimeoutExpiredError(
                f"no replica has served the watch for {now - last_success:.0f} s: {error.message}"
            ).with_details(**error.details) from error
        logger.debug("watch after revision %d reconnects: %s", position, error.message)
        calls.record_failure(server, error, started=max(opened, last_success))
        await asyncio.sleep(backoff.next())


def _metrics_of(client: str) -> CallObserver:
    # This is imported late, because Prometheus takes long to import and howbectl does not need it.
    from h9s.client.connection.metrics import CallMetrics

    return CallMetrics(client)
