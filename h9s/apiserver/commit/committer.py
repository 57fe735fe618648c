"""The write path: every Commit becomes one transaction of the replicated store.

`Committer` has its methods in the order in which a commit passes them:

1. `submit` checks the request. A retry joins the first attempt if that is still in progress; other commits
   are queued by priority. Renewals of Leases first wait a moment for each other.
2. `_prepare` builds the transaction from the state that the leader has applied. Its guards hold everything
   that was read. If it needs webhooks or worker processes, `_make_calls` asks them first, outside all queues.
3. `_propose` hands the transaction to the store, which replicates and applies it.
4. `_on_outcome` answers the client. If a guard failed that is not the client's own precondition, nothing has
   happened, and the transaction is built again; in a queue if others write the same key.

An error that depends on the state may be wrong: the leader's state may be old, or the request may be the
retry of one that has succeeded. So before such an error is reported, a transaction without an effect goes
through the log. It confirms that the request was not executed, and that the leader's state now has every
write from before the request. The commit is then marked `is_confirmed_new`, and built again.

`builder` builds the transactions, `pending_commits` keeps the waiting callers and their deadlines, and
`retry_results` answers the retry of a commit that has succeeded.

The write path runs on callbacks, without a task for each commit: thousands are in progress at once.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Protocol, TypeVar

from h9s._pb import api_pb2, log_pb2
from h9s.apiserver import metrics
from h9s.apiserver.audit.log import AuditLog
from h9s.apiserver.auth.authentication import author_of
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.commit.builder import InThread, TransactionBuilder
from h9s.apiserver.commit.context import Prepared, PreparedTransaction
from h9s.apiserver.commit.deferred_calls import AnswerPendingError, DeferredCalls
from h9s.apiserver.commit.extensions import Extensions
from h9s.apiserver.commit.flow_control import FlowControl, Priority, priority_of
from h9s.apiserver.commit.key_queues import KeyQueues
from h9s.apiserver.commit.pending_commits import Committed, OnDone, PendingCommit, PendingCommits
from h9s.apiserver.commit.replaced_holders import require_not_replaced
from h9s.apiserver.commit.retry_results import RetryResults
from h9s.apiserver.commit.transactions import (
    MAX_TRANSACTION_BYTES,
    needs_pauses,
)
from h9s.apiserver.errors import as_h9s_error, error_of_failure, not_leader
from h9s.apiserver.secret_encryption import NO_ENCRYPTION, SecretEncryption
from h9s.clock import Clock
from h9s.errors import (
    H9sError,
    InvalidError,
    TooLargeError,
    UnavailableError,
)
from h9s.pki import ROLE_USER, Identity
from h9s.store.model import FailureKind, Outcome
from h9s.store.protocol import Leadership, Store

_OWN_TIMEOUT_SECONDS = 5.0
T = TypeVar("T")

NONCE_BYTES = 16
#: The largest transaction, and what the request adds around it.
MAX_REQUEST_BYTES = MAX_TRANSACTION_BYTES + 64 * 1024
#: A client whose attempt has timed out retries within this time. The answers of slow webhooks and workers are
#: kept for so long, so that the retry can use them.
_RETRY_SECONDS = 1.5
#: How long the renewal of a Lease waits for others. Holders renew at the same moments by their wall clocks.
_RENEWAL_SECONDS = 0.04
#: A guard that always fails, because no key has this revision. A transaction with it changes nothing. But if
#: its request id has an outcome already, the store returns that outcome.
_NEVER = log_pb2.Guard(key="", mod_revision=-1, client=False)


class PipelinedStore(Store, Protocol):
    """A store that takes proposals with callbacks, without a coroutine for each."""

    def submit(
        self, transaction: log_pb2.Transaction, on_outcome: Callable[[Outcome | H9sError], None]
    ) -> object:
        """Propose a transaction as `propose` does, but without a deadline, and with a callback for the
        outcome.

        The callback gets UnavailableError if the outcome is unknown. Raises errors that mean that nothing was
        done.
        """
        ...

    def flush(self) -> None:
        """Propose what was submitted now, instead of at the end of this iteration of the event loop."""
        ...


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
        in_thread: InThread | None = None,
    ) -> None:
        self.store = store
        self.clock = clock
        self.key_queues = KeyQueues()
        self._rng = rng
        authorizer = authorizer or Authorizer(store)
        self.builder = TransactionBuilder(
            store,
            clock=clock,
            rng=rng,
            encryption=encryption,
            authorizer=authorizer,
            extensions=extensions,
            tokens=tokens,
            in_thread=in_thread,
        )
        self._retries = RetryResults(store, authorizer=authorizer, encryption=encryption)
        self._audit = audit
        self._flow_control = FlowControl(clock=clock)
        self._leadership = store.leadership()
        self._pending = PendingCommits(clock=clock)
        #: The renewals of Leases that wait to be prepared together.
        self._renewals: list[PendingCommit] = []
        #: Keeps running tasks alive, because the event loop has only weak references to them.
        self._tasks: set[asyncio.Task[Any]] = set()
        store.on_leadership_change(self._set_leadership)
        metrics.COMMITS_UNDER_WAY.set_function(lambda: len(self._pending.by_seed))

    async def commit(self, request: api_pb2.CommitRequest, caller: Identity, *, timeout: float) -> Committed:
        """Carry out one request. Raises the errors that `submit` reports."""
        done: asyncio.Future[Committed | H9sError] = asyncio.get_running_loop().create_future()
        self.submit(request, caller, timeout=timeout, on_done=partial(_resolve, done))
        self.store.flush()
        result = await done
        if isinstance(result, H9sError):
            raise result
        return result

    async def commit_own(self, *operations: api_pb2.Operation, timeout: float = _OWN_TIMEOUT_SECONDS) -> None:
        """Carry out operations of the apiserver itself, in one transaction. Raises as `commit` does."""
        await self.commit(api_pb2.CommitRequest(operations=operations), SYSTEM, timeout=timeout)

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
        first_attempt = self._pending.by_seed.get(request.request_id.nonce)
        if first_attempt is not None:
            first_attempt.join(request, caller, deadline, on_done)
            return
        priority = priority_of(caller, request.operations)
        error = self._flow_control.check(priority)
        if error is not None:
            on_done(error)
            return
        # The seed identifies the commit while it is in progress. A retry has the same nonce, and so finds it.
        seed = request.request_id.nonce or self._rng.randbytes(NONCE_BYTES)
        commit = PendingCommit(request, caller, author_of(caller), seed, [(deadline, on_done)])
        self._pending.add(commit)
        if request.dry_run:
            commit.is_confirmed_new = True
            # A dry run proposes nothing, so no guard can show that the state is old. Wait for a read barrier
            # instead.
            self._continue_after(commit, self.store.read_barrier(timeout=timeout))
        elif priority is Priority.LEASES and request.operations[0].renewal and caller.role != ROLE_USER:
            commit.is_renewal = True
            if not self._renewals:
                asyncio.get_running_loop().call_later(_RENEWAL_SECONDS, self._queue_renewals)
            self._renewals.append(commit)
        else:
            self._flow_control.run(priority, len(request.operations), partial(self._prepare, commit))

    def _queue_renewals(self) -> None:
        """Prepare the waiting renewals of Leases together, so that they share a log entry, its sync, and a
        revision."""
        renewals, self._renewals = self._renewals, []
        for commit in renewals:
            self._flow_control.run(Priority.LEASES, 1, partial(self._prepare, commit))

    def _check(self, request: api_pb2.CommitRequest) -> H9sError | None:
        """Return what is wrong with the request, without looking at its operations."""
        if self._leadership.role != "leader":
            return not_leader(self._leadership)
        if request.ByteSize() > MAX_REQUEST_BYTES:
            return TooLargeError(
                f"the commit takes {request.ByteSize()} bytes; the limit is {MAX_TRANSACTION_BYTES}"
            )
        if request.HasField("request_id") and len(request.request_id.nonce) != NONCE_BYTES:
            return InvalidError(f"requestId.nonce must have {NONCE_BYTES} bytes")
        return None

    def _prepare(self, commit: PendingCommit) -> None:
        """Build the transaction from the state that is applied now."""
        if not commit.waiters:
            # All waiters have timed out, and nothing was done.
            self._remove(commit)
            return
        # The weights estimate the work of each operation. A heavy build pauses, to let other work run.
        weights = self.builder.weights(commit)
        if needs_pauses(commit.request.operations, weights, has_calls=commit.calls is not None):
            self._start(self.builder.build_with_pauses(commit, weights), partial(self._on_prepared, commit))
            return
        prepared: Prepared | H9sError | None
        try:
            prepared = self.builder.build(commit)
        except AnswerPendingError:
            prepared = None
        except Exception as error:  # noqa: BLE001  the caller gets an answer, whatever it is
            prepared = as_h9s_error(error, doing="building a transaction")
        self._on_prepared(commit, prepared)

    async def _make_calls(self, commit: PendingCommit, calls: DeferredCalls) -> None:
        """Make the calls that the last build has noted. If all callers have timed out meanwhile, keep the
        commit for a moment, so that a retry can join it and use the answers."""
        await calls.make()
        if not commit.waiters:
            await asyncio.sleep(_RETRY_SECONDS)

    def _continue_after(self, commit: PendingCommit, waiting: Coroutine[Any, Any, None]) -> None:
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

    def _on_prepared(self, commit: PendingCommit, prepared: Prepared | H9sError | None) -> None:
        """Take the next step after a build. `prepared` is None if the build needs answers of webhooks or
        workers."""
        if prepared is None:
            if commit.calls is None:
                # The first build only finds out that calls are needed. The second one notes which.
                commit.calls = self.builder.new_calls()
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
                # Other commits are waiting to write this key, so this one goes behind them.
                self._enqueue(commit, key)
            else:
                self._propose(commit, prepared.transaction)
        elif isinstance(prepared, H9sError):
            self._finish(commit, prepared)
        elif prepared.final or commit.is_confirmed_new:
            # The build has rejected the commit. `final` means that the error does not depend on the state.
            self._finish(commit, prepared.error)
        else:
            # The error may come from an old state, or from the effect of a first attempt. Confirm it through
            # the log, as the module's docstring describes.
            metrics.SETTLEMENTS.inc()
            self._propose(commit, log_pb2.Transaction(guards=(_NEVER,)))

    def _propose(self, commit: PendingCommit, transaction: log_pb2.Transaction) -> None:
        transaction.author = commit.author
        if commit.is_renewal:
            transaction.shares_revision = True
        if commit.request.HasField("request_id"):
            transaction.request_id.CopyFrom(commit.request.request_id)
        try:
            # This is asked last, so that nothing of a replaced holder follows its successor's second write.
            if priority_of(commit.caller, commit.request.operations) is Priority.CONTROLLERS:
                require_not_replaced(commit.caller, self.store.view())
            self.store.submit(transaction, partial(self._on_outcome, commit, transaction))
        except H9sError as error:
            self._finish(commit, error)

    def _on_outcome(
        self, commit: PendingCommit, transaction: log_pb2.Transaction, outcome: Outcome | H9sError
    ) -> None:
        """Answer the commit once its transaction was applied or its outcome is unknown. Build it again if a
        guard of the server has failed."""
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

    def _prepare_again(self, commit: PendingCommit, key: str, transaction: log_pb2.Transaction) -> None:
        """Build the transaction again, because the guard of `key` has failed. "" is the key of `_NEVER`."""
        if key:
            metrics.REDECISIONS.inc()
        # If the commit writes that key too, it competes with other writers, and so waits in the key's queue.
        if key != commit.queued_key and any(key == mutation.key for mutation in transaction.mutations):
            self._enqueue(commit, key)
        else:
            self._prepare(commit)

    def _enqueue(self, commit: PendingCommit, key: str) -> None:
        """Prepare the commit again when it is the first in the queue of `key`."""
        self._dequeue(commit)
        self.key_queues.enqueue(key, partial(self._on_first_in_queue, commit, key))

    def _on_first_in_queue(self, commit: PendingCommit, key: str) -> None:
        commit.queued_key = key
        leadership = self.store.leadership()
        if leadership.role == "leader":
            self._prepare(commit)
        else:
            self._finish(commit, not_leader(leadership))

    def _dequeue(self, commit: PendingCommit) -> None:
        key, commit.queued_key = commit.queued_key, ""
        if key:
            self.key_queues.dequeue(key)

    def _replay(self, commit: PendingCommit, revision: int) -> None:
        """Answer a retry with the result of the first attempt, which was applied at `revision`."""
        metrics.REPLAYS.inc()
        if revision >= self.store.oldest_recent_revision:
            self._finish_with(commit, partial(self._retries.recent, commit, revision))
        else:
            self._start(self._retries.archived(commit, revision), partial(self._finish, commit))

    def _finish_with(self, commit: PendingCommit, make_result: Callable[[], Committed | H9sError]) -> None:
        """Finish with what `make_result` returns.

        `make_result` can fail: the outcome may belong to another commit with the same request id, whose
        operations were others.
        """
        result: Committed | H9sError
        try:
            result = make_result()
        except Exception as error:  # noqa: BLE001  the caller gets an answer, whatever it is
            result = as_h9s_error(error, doing="answering a commit")
        self._finish(commit, result)

    def _finish(self, commit: PendingCommit, result: Committed | H9sError) -> None:
        if isinstance(result, H9sError):
            metrics.COMMITS.labels(result.reason).inc()
        else:
            metrics.COMMITS_OK.inc()
        if self._audit is not None:
            annotations = None if commit.calls is None else commit.calls.annotations
            self._audit.record_commit(commit.caller, commit.request, result, commit.annotations, annotations)
        self._remove(commit)
        for _, on_done in commit.waiters:
            on_done(result)

    def _remove(self, commit: PendingCommit) -> None:
        del self._pending.by_seed[commit.seed]
        self._dequeue(commit)

    def _set_leadership(self, leadership: Leadership) -> None:
        self._leadership = leadership


def _result_of(task: asyncio.Task[T]) -> T | H9sError:
    """Return the result of a task that is done, or its error."""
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
