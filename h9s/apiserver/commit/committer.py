"""The write path: every Commit becomes one transaction of the replicated store.

`Committer` has its methods in the order in which a commit passes them:

1. `submit` checks the request. A retry joins the first attempt if that is still in progress; other commits
   are queued by priority.
2. `_prepare` builds the transaction from the state that the leader has applied. Its guards hold everything
   that was read. If it needs webhooks or worker processes, `_make_calls` asks them first, outside all queues.
3. `_propose` hands the transaction to the store, which replicates and applies it.
4. `_on_outcome` answers the client. If a guard failed that is not the client's own precondition, nothing has
   happened, and the transaction is built again; in a queue if others write the same key.

An error that depends on the state may be wrong: the leader's state may be old, or the request may be the
retry of one that has succeeded. So before such an error is reported, a transaction without an effect goes
through the log. It confirms that the request was not executed, and that the next state read is younger than
the request.

The write path runs on callbacks, without a task for each commit: thousands are in progress at once.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple, Protocol, TypeAlias, TypeVar, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, log_pb2
from h9s.apiserver import metrics
from h9s.apiserver.audit.log import AuditLog
from h9s.apiserver.auth.authentication import author_of
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.commit import ignored_fields
from h9s.apiserver.commit.context import Context, OperationResult, Prepared, PreparedTransaction
from h9s.apiserver.commit.deferred_calls import AnswerPendingError, DeferredCalls
from h9s.apiserver.commit.extensions import Extensions
from h9s.apiserver.commit.flow_control import FlowControl, priority_of
from h9s.apiserver.commit.key_queues import KeyQueues
from h9s.apiserver.commit.retry_results import archived_results, recent_results
from h9s.apiserver.commit.transactions import (
    MAX_TRANSACTION_BYTES,
    BuildSteps,
    build_in_steps,
    needs_pauses,
    run_steps,
)
from h9s.apiserver.commit.visible_results import visible_results
from h9s.apiserver.errors import as_h9s_error, error_of_failure, not_leader
from h9s.apiserver.secret_encryption import NO_ENCRYPTION, SecretEncryption
from h9s.clock import Clock
from h9s.errors import (
    ForbiddenError,
    H9sError,
    InvalidError,
    TimeoutExpiredError,
    TooLargeError,
    UnavailableError,
)
from h9s.pki import Identity
from h9s.store.model import FailureKind, Outcome
from h9s.store.protocol import Leadership, Store

T = TypeVar("T")

NONCE_BYTES = 16
#: The largest transaction, and what the request adds around it.
MAX_REQUEST_BYTES = MAX_TRANSACTION_BYTES + 64 * 1024
_TIMEOUT_CHECK_SECONDS = 0.1
#: A client whose attempt has timed out is back within this time, for the answers that were slow.
_RETRY_SECONDS = 1.5
#: No key has this revision, so a transaction with this guard does nothing. If its request id has an outcome
#: already, the store returns that.
_NEVER = log_pb2.Guard(key="", mod_revision=-1, client=False)


class Committed(NamedTuple):
    """The result of a successful Commit."""

    #: Of the transaction; the current one if nothing changed.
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
            target = response.objects.add()
            if value:
                target.value.type_url = type_url
                target.value.value = value
                target.create_revision = create_revision or revision
                target.mod_revision = mod_revision or revision
        response.warnings.extend(self.warnings)


OnDone: TypeAlias = Callable[[Committed | H9sError], None]


class PipelinedStore(Store, Protocol):
    """A store that takes proposals with callbacks, without a coroutine for each."""

    def submit(
        self, transaction: log_pb2.Transaction, on_outcome: Callable[[Outcome | H9sError], None]
    ) -> object:
        """Like `propose`, but without a deadline, and with a callback for the outcome.

        The callback gets UnavailableError if the outcome is unknown. Raises errors that mean that nothing was
        done.
        """
        ...

    def flush(self) -> None:
        """Propose what was submitted now, instead of at the end of this iteration of the event loop."""
        ...


@dataclass(slots=True, eq=False)
class _PendingCommit:
    """A commit in progress."""

    request: api_pb2.CommitRequest
    caller: Identity
    author: str
    #: The nonce of the request id, or a random one.
    seed: bytes
    #: Callbacks with their deadlines: of the first attempt and its retries.
    waiters: list[tuple[float, OnDone]]
    #: Of the transaction that was proposed last.
    results: Sequence[OperationResult] = ()
    warnings: Sequence[api_pb2.Warning] = ()
    #: Since the request came in, the log has confirmed that it was not executed.
    is_confirmed_new: bool = False
    #: The key whose queue this commit is the first of; "": none.
    queued_key: str = ""
    calls: DeferredCalls | None = None


class Committer:
    """Carries out all writes of this replica. `commit` is for one request, `submit` for many at once."""

    def __init__(
        self,
        store: PipelinedStore,
        *,
        clock: Clock,
        rng: random.Random,
        encryption: SecretEncryption = NO_ENCRYPTION,
        authorizer: Authorizer | None = None,
        audit: AuditLog | None = None,
        extensions: Extensions | None = None,
        tokens: Tokens | None = None,
    ) -> None:
        self.store = store
        self.clock = clock
        self.key_queues = KeyQueues()
        self._rng = rng
        self._encryption = encryption
        self._authorizer = authorizer or Authorizer(store)
        self._audit = audit
        self._extensions = extensions
        self._tokens = tokens
        self._flow_control = FlowControl(clock=clock)
        self._large_commits = asyncio.Lock()
        self._leadership = store.leadership()
        self._pending: dict[bytes, _PendingCommit] = {}
        #: The event loop has only weak references to tasks.
        self._tasks: set[asyncio.Task[Any]] = set()
        self._timeout_check: asyncio.TimerHandle | None = None
        self._now = Timestamp()
        store.on_leadership_change(self._set_leadership)
        metrics.COMMITS_UNDER_WAY.set_function(lambda: len(self._pending))

    async def commit(self, request: api_pb2.CommitRequest, caller: Identity, *, timeout: float) -> Committed:
        """Carry out one request. Raises the errors that `submit` reports."""
        done: asyncio.Future[Committed | H9sError] = asyncio.get_running_loop().create_future()
        self.submit(request, caller, timeout=timeout, on_done=partial(_resolve, done))
        self.store.flush()
        result = await done
        if isinstance(result, H9sError):
            raise result
        return result

    def submit(
        self, request: api_pb2.CommitRequest, caller: Identity, *, timeout: float, on_done: OnDone
    ) -> None:
        """Carry out the request and call `on_done` once, after about `timeout` seconds at the latest.

        After the last of several requests, call `store.flush`: it saves an iteration of the event loop.

        After UnavailableError and TimeoutExpiredError it is unknown whether the request was executed, until
        it is retried. All other errors mean that nothing was done.
        """
        error = self._check(request)
        if error is not None:
            on_done(error)
            return
        deadline = self.clock.monotonic() + timeout
        first_attempt = self._pending.get(request.request_id.nonce)
        if first_attempt is not None:
            if first_attempt.request.dry_run != request.dry_run:
                on_done(InvalidError("a dry run and a commit have the same requestId"))
            elif first_attempt.caller == caller:
                first_attempt.waiters.append((deadline, on_done))
            else:
                on_done(ForbiddenError("a commit of another caller with this requestId is in progress"))
            return
        priority = priority_of(caller, request.operations)
        error = self._flow_control.check(priority)
        if error is not None:
            on_done(error)
            return
        seed = request.request_id.nonce or self._rng.randbytes(NONCE_BYTES)
        commit = _PendingCommit(request, caller, author_of(caller), seed, [(deadline, on_done)])
        self._pending[seed] = commit
        if self._timeout_check is None:
            self._check_timeouts_later()
        if request.dry_run:
            # Nothing goes through the log that would show the state to be old.
            commit.is_confirmed_new = True
            self._continue_after(commit, self.store.read_barrier(timeout=timeout))
        else:
            self._flow_control.run(priority, len(request.operations), partial(self._prepare, commit))

    def _check(self, request: api_pb2.CommitRequest) -> H9sError | None:
        """What is wrong with the request, without looking at its operations."""
        if self._leadership.role != "leader":
            return not_leader(self._leadership)
        if request.ByteSize() > MAX_REQUEST_BYTES:
            return TooLargeError(
                f"the commit takes {request.ByteSize()} bytes; the limit is {MAX_TRANSACTION_BYTES}"
            )
        if request.HasField("request_id") and len(request.request_id.nonce) != NONCE_BYTES:
            return InvalidError(f"requestId.nonce must have {NONCE_BYTES} bytes")
        return None

    def _prepare(self, commit: _PendingCommit) -> None:
        """Build the transaction from the state that is applied now."""
        if not commit.waiters:
            # All have timed out, and nothing was done.
            self._remove(commit)
            return
        if needs_pauses(commit.request.operations, has_calls=commit.calls is not None):
            self._start(self._build_large(commit), partial(self._on_prepared, commit))
            return
        prepared: Prepared | H9sError | None
        try:
            prepared = self.build(commit)
        except AnswerPendingError:
            prepared = None
        except Exception as error:  # noqa: BLE001  the caller gets an answer, whatever it is
            prepared = as_h9s_error(error, doing="building a transaction")
        self._on_prepared(commit, prepared)

    def build(self, commit: _PendingCommit) -> Prepared:
        """The transaction of a commit, for the state that is applied now. Raises AnswerPendingError."""
        return run_steps(self._build_steps(commit))

    async def _build_large(self, commit: _PendingCommit) -> Prepared | None:
        """Build with pauses for the rest of the event loop. None: calls have to be made first."""
        # One at a time: the steps of several would add up to one long pause.
        async with self._large_commits:
            steps = self._build_steps(commit)
            while True:
                try:
                    next(steps)
                except StopIteration as end:
                    return cast("Prepared", end.value)
                except AnswerPendingError:
                    return None
                await asyncio.sleep(0)

    def _build_steps(self, commit: _PendingCommit) -> BuildSteps:
        second = int(self.clock.wall())
        if second != self._now.seconds:
            self._now = Timestamp(seconds=second)
        request, calls = commit.request, commit.calls
        encryption, view = self._encryption, self.store.view()
        context = Context(
            commit.caller,
            self._now if calls is None else calls.now,
            self._rng if calls is None else calls.rng,
            commit.seed,
            self._authorizer,
            request.strict,
            partial(encryption.is_outdated, view),
            self.store.cluster_level,
            self._extensions,
            calls,
            request.dry_run,
            self._tokens,
        )
        prepared = yield from build_in_steps(request.operations, encryption.view(view), context)
        if isinstance(prepared, PreparedTransaction):
            encryption.encrypt_transaction(prepared.transaction)
            results = visible_results(self._authorizer, commit.caller, request.operations, prepared.results)
            if results is not prepared.results:
                prepared = prepared._replace(results=results)
        return prepared

    async def _make_calls(self, commit: _PendingCommit, calls: DeferredCalls) -> None:
        await calls.make()
        if not commit.waiters:
            await asyncio.sleep(_RETRY_SECONDS)

    def _continue_after(self, commit: _PendingCommit, waiting: Coroutine[Any, Any, None]) -> None:
        """Queue the commit by its priority once `waiting` has ended."""

        def queue(error: H9sError | None) -> None:
            if error is None:
                operations = commit.request.operations
                priority = priority_of(commit.caller, operations)
                self._flow_control.run(priority, len(operations), partial(self._prepare, commit))
            else:
                self._finish(commit, error)

        self._start(waiting, queue)

    def _start(self, work: Coroutine[Any, Any, T], on_done: Callable[[T | H9sError], None]) -> None:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda done: on_done(_result_of(done)))

    def _on_prepared(self, commit: _PendingCommit, prepared: Prepared | H9sError | None) -> None:
        if prepared is None:
            if commit.calls is None:
                commit.calls = DeferredCalls(now=self._now, seed=self._rng.getrandbits(128))
                self._prepare(commit)
            else:
                # Other writers of a key do not wait for this commit's webhooks.
                self._dequeue(commit)
                self._continue_after(commit, self._make_calls(commit, commit.calls))
        elif isinstance(prepared, PreparedTransaction):
            commit.results, commit.warnings = prepared.results, prepared.warnings
            queues, mutations = self.key_queues, prepared.transaction.mutations
            if commit.request.dry_run:
                self._finish(commit, Committed(self.store.revision, commit.results, warnings=commit.warnings))
            elif queues and not commit.queued_key and (key := queues.first_queued(m.key for m in mutations)):
                self._enqueue(commit, key)
            else:
                self._propose(commit, prepared.transaction)
        elif isinstance(prepared, H9sError):
            self._finish(commit, prepared)
        elif prepared.final or commit.is_confirmed_new:
            self._finish(commit, prepared.error)
        else:
            metrics.SETTLEMENTS.inc()
            self._propose(commit, log_pb2.Transaction(guards=(_NEVER,)))

    def _propose(self, commit: _PendingCommit, transaction: log_pb2.Transaction) -> None:
        transaction.author = commit.author
        if commit.request.HasField("request_id"):
            transaction.request_id.CopyFrom(commit.request.request_id)
        try:
            self.store.submit(transaction, partial(self._on_outcome, commit, transaction))
        except H9sError as error:
            self._finish(commit, error)

    def _on_outcome(
        self, commit: _PendingCommit, transaction: log_pb2.Transaction, outcome: Outcome | H9sError
    ) -> None:
        """The transaction was applied, or its outcome is unknown."""
        if isinstance(outcome, H9sError):
            self._finish(commit, outcome)
        elif outcome.failure is None:
            if outcome.replayed:
                self._replay(commit, outcome.revision)
            else:
                self._finish(commit, Committed(outcome.revision, commit.results, warnings=commit.warnings))
        elif outcome.failure.kind is not FailureKind.GUARD or outcome.failure.client:
            self._finish_with(commit, partial(error_of_failure, outcome.failure, commit.request.operations))
        else:
            commit.is_confirmed_new = True
            self._prepare_again(commit, outcome.failure.key, transaction)

    def _prepare_again(self, commit: _PendingCommit, key: str, transaction: log_pb2.Transaction) -> None:
        """The guard of `key` failed; "": that of `_NEVER`."""
        if key:
            metrics.REDECISIONS.inc()
        if key != commit.queued_key and any(key == mutation.key for mutation in transaction.mutations):
            self._enqueue(commit, key)
        else:
            self._prepare(commit)

    def _enqueue(self, commit: _PendingCommit, key: str) -> None:
        """Prepare the commit again when it is the first in the queue of `key`."""
        self._dequeue(commit)
        self.key_queues.enqueue(key, partial(self._on_first_in_queue, commit, key))

    def _on_first_in_queue(self, commit: _PendingCommit, key: str) -> None:
        commit.queued_key = key
        leadership = self.store.leadership()
        if leadership.role == "leader":
            self._prepare(commit)
        else:
            self._finish(commit, not_leader(leadership))

    def _dequeue(self, commit: _PendingCommit) -> None:
        key, commit.queued_key = commit.queued_key, ""
        if key:
            self.key_queues.dequeue(key)

    def _replay(self, commit: _PendingCommit, revision: int) -> None:
        """Answer a retry with the result of the first attempt, which was applied at `revision`."""
        metrics.REPLAYS.inc()
        if revision >= self.store.oldest_recent_revision:
            self._finish_with(commit, partial(self._replay_recent, commit, revision))
        else:
            self._start(self._replay_archived(commit, revision), partial(self._finish, commit))

    def _replay_recent(self, commit: _PendingCommit, revision: int) -> Committed:
        operations, caller, seed = commit.request.operations, commit.caller, commit.seed
        results = recent_results(
            self.store, operations, caller, revision=revision, seed=seed, encryption=self._encryption
        )
        return self._replayed(commit, revision, results)

    async def _replay_archived(self, commit: _PendingCommit, revision: int) -> Committed:
        operations, caller, seed = commit.request.operations, commit.caller, commit.seed
        results = await self.store.read_history(
            lambda past: archived_results(
                past, operations, caller, revision=revision, seed=seed, encryption=self._encryption
            )
        )
        return self._replayed(commit, revision, results)

    def _replayed(
        self, commit: _PendingCommit, revision: int, results: Sequence[OperationResult]
    ) -> Committed:
        operations = commit.request.operations
        visible = visible_results(self._authorizer, commit.caller, operations, results, replayed=True)
        return Committed(
            revision, visible, replayed=True, warnings=ignored_fields.warnings_of_creates(operations)
        )

    def _finish_with(self, commit: _PendingCommit, make_result: Callable[[], Committed | H9sError]) -> None:
        """Finish with what `make_result` returns.

        It can fail: the outcome may belong to another commit with the same request id, whose operations
        were others.
        """
        result: Committed | H9sError
        try:
            result = make_result()
        except Exception as error:  # noqa: BLE001  the caller gets an answer, whatever it is
            result = as_h9s_error(error, doing="answering a commit")
        self._finish(commit, result)

    def _finish(self, commit: _PendingCommit, result: Committed | H9sError) -> None:
        if isinstance(result, H9sError):
            metrics.COMMITS.labels(result.reason).inc()
        else:
            metrics.COMMITS_OK.inc()
        if self._audit is not None:
            annotations = None if commit.calls is None else commit.calls.annotations
            self._audit.record_commit(commit.caller, commit.request, result, annotations)
        self._remove(commit)
        for _, on_done in commit.waiters:
            on_done(result)

    def _remove(self, commit: _PendingCommit) -> None:
        del self._pending[commit.seed]
        self._dequeue(commit)

    def _check_timeouts_later(self) -> None:
        loop = asyncio.get_running_loop()
        self._timeout_check = loop.call_later(_TIMEOUT_CHECK_SECONDS, self._check_timeouts)

    def _check_timeouts(self) -> None:
        """Answer all waiters whose deadline has passed. One timer for all of them: there are thousands."""
        now = self.clock.monotonic()
        for commit in list(self._pending.values()):
            expired = [on_done for deadline, on_done in commit.waiters if deadline <= now]
            if expired:
                commit.waiters = [waiter for waiter in commit.waiters if waiter[0] > now]
                error = TimeoutExpiredError(
                    "the commit is still in progress at its deadline: retry it to learn its outcome"
                )
                for on_done in expired:
                    on_done(error)
        self._timeout_check = None
        if self._pending:
            self._check_timeouts_later()

    def _set_leadership(self, leadership: Leadership) -> None:
        self._leadership = leadership


def _result_of(task: asyncio.Task[T]) -> T | H9sError:
    """The result of a task that is done, or its error."""
    if task.cancelled():
        return UnavailableError("the replica is stopping")
    error = task.exception()
    if error is None:
        return task.result()
    if isinstance(error, Exception):
        return as_h9s_error(error, doing="answering a commit")
    raise error


def _resolve(done: asyncio.Future[Committed | H9sError], result: Committed | H9sError) -> None:
    if not done.done():
        done.set_result(result)
