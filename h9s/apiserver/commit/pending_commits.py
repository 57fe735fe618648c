"""The commits in progress, and who waits for their results until when."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

from h9s._pb import api_pb2
from h9s.apiserver.commit.context import AuditAnnotations, OperationResult
from h9s.apiserver.commit.deferred_calls import DeferredCalls
from h9s.clock import Clock
from h9s.errors import ForbiddenError, H9sError, InvalidError, TimeoutExpiredError
from h9s.pki import Identity

_TIMEOUT_CHECK_SECONDS = 0.1


class Committed(NamedTuple):
    """The result of a successful Commit."""

    #: The revision of the transaction, or the current one if nothing changed.
    revision: int
    results: Sequence[OperationResult]
    #: Whether this is the answer to a retry.
    replayed: bool = False
    warnings: Sequence[api_pb2.Warning] = ()

    def write_to(self, response: api_pb2.CommitResponse) -> None:
        """Fill in the response."""
        revision = self.revision
        response.revision = revision
        if self.replayed:
            response.replayed = True
        for type_url, value, create_revision, mod_revision in self.results:
            added = response.objects.add()
            if value:
                added.value.type_url = type_url
                added.value.value = value
                added.create_revision = create_revision or revision
                added.mod_revision = mod_revision or revision
        response.warnings.extend(self.warnings)


OnDone: TypeAlias = Callable[[Committed | H9sError], None]


@dataclass(slots=True, eq=False)
class PendingCommit:
    """A commit in progress."""

    request: api_pb2.CommitRequest
    caller: Identity
    author: str
    #: The nonce of the request id, or a random one.
    seed: bytes
    #: Callbacks with their deadlines: of the first attempt and its retries.
    waiters: list[tuple[float, OnDone]]
    #: The results of the transaction that was proposed last.
    results: Sequence[OperationResult] = ()
    warnings: Sequence[api_pb2.Warning] = ()
    annotations: AuditAnnotations | None = None
    #: Whether the log has confirmed, since the request came in, that it was not executed before. An error can
    #: then be reported at once.
    is_confirmed_new: bool = False
    #: Commits that write the same store key may be queued. This is the key in whose queue this commit is the
    #: first, or "".
    queued_key: str = ""
    #: The calls to webhooks and workers. It is None until a build has needed one.
    calls: DeferredCalls | None = None
    #: Whether the commit renews a Lease, and may share its revision with other renewals.
    is_renewal: bool = False

    def join(self, retry: api_pb2.CommitRequest, caller: Identity, deadline: float, on_done: OnDone) -> None:
        """Let a request with the same id wait for this commit, or refuse it if it is no retry."""
        if self.request.dry_run != retry.dry_run:
            on_done(InvalidError("a dry run and a commit have the same requestId"))
        elif self.caller == caller:
            self.waiters.append((deadline, on_done))
        else:
            on_done(ForbiddenError("a commit of another caller with this requestId is in progress"))


class PendingCommits:
    """The commits in progress, by their seed. A waiter whose deadline has passed gets an error, but its
    commit stays, so that a retry can join it."""

    def __init__(self, *, clock: Clock) -> None:
        self._clock = clock
        self.by_seed: dict[bytes, PendingCommit] = {}
        self._timeout_check: asyncio.TimerHandle | None = None

    def add(self, commit: PendingCommit) -> None:
        """Add a commit whose seed is new."""
        self.by_seed[commit.seed] = commit
        if self._timeout_check is None:
            self._check_timeouts_later()

    def _check_timeouts_later(self) -> None:
        loop = asyncio.get_running_loop()
        self._timeout_check = loop.call_later(_TIMEOUT_CHECK_SECONDS, self._check_timeouts)

    def _check_timeouts(self) -> None:
        """Answer all waiters whose deadline has passed. They share one timer, because there are thousands."""
        now = self._clock.monotonic()
        for commit in list(self.by_seed.values()):
            expired = [on_done for deadline, on_done in commit.waiters if deadline <= now]
            if expired:
                commit.waiters = [waiter for waiter in commit.waiters if waiter[0] > now]
                error = TimeoutExpiredError(
                    "the commit is still in progress at its deadline: retry it to learn its outcome"
                )
                for on_done in expired:
                    on_done(error)
        self._timeout_check = None
        if self.by_seed:
            self._check_timeouts_later()
