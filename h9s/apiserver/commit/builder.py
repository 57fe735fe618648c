"""Builds the transactions of commits from the state that this replica has applied.

It gives the pure module `transactions` the store, the clock, randomness and the encryption of Secrets, and
lets the event loop run between the steps of a large commit.

The *weight* of an operation estimates how long it takes to build. An operation on a very large object is
*heavy*. It cannot be divided into steps, so its commit is built in a thread, which takes turns with the loop
for the interpreter's lock. The thread gets a snapshot and returns a result. It never asks the loop for
anything, so the two cannot wait for each other.

A build cannot wait for a webhook or a worker process. It notes such a *deferred call* and raises
AnswerPendingError. The committer then makes the calls, and builds the commit again.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import repeat
from typing import Any, TypeAlias, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.api_pb2 import Operation
from h9s.api.rules import load_all_rules
from h9s.apiserver.applied_state import FixedState
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.commit.context import Context, Prepared, PreparedTransaction
from h9s.apiserver.commit.deferred_calls import AnswerPendingError, DeferredCalls
from h9s.apiserver.commit.extensions import Extensions
from h9s.apiserver.commit.pending_commits import PendingCommit
from h9s.apiserver.commit.transactions import MAX_OPERATIONS, BuildSteps, build_in_steps, run_steps
from h9s.apiserver.commit.visible_results import visible_results
from h9s.apiserver.commit.weights import HEAVY, weight_of
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.clock import Clock
from h9s.errors import TimeoutExpiredError
from h9s.store.protocol import Store, View

#: Runs a function in a thread, as `asyncio.to_thread` does.
InThread: TypeAlias = Callable[[Callable[[], Any]], Awaitable[Any]]

# No commit should have to wait for an import.
load_all_rules()


class TransactionBuilder:
    """Builds the transactions of commits. They are encrypted, and their results are those that the caller may
    see."""

    def __init__(
        self,
        store: Store,
        *,
        clock: Clock,
        rng: random.Random,
        encryption: SecretEncryption,
        authorizer: Authorizer,
        extensions: Extensions | None,
        tokens: Tokens | None,
        in_thread: InThread | None,
    ) -> None:
        """Keep what builds depend on. `in_thread` is None for a loop without threads, such as one on virtual
        time."""
        self._in_thread = in_thread
        self._store = store
        self._clock = clock
        self._rng = rng
        self._encryption = encryption
        self._authorizer = authorizer
        self._extensions = extensions
        self._tokens = tokens
        self._large_commits = asyncio.Lock()
        self._heavy_commits = asyncio.Lock()
        #: The time of the last build, in whole seconds. Builds within one second share this Timestamp.
        self._now = Timestamp()

    def weights(self, commit: PendingCommit) -> list[int]:
        """Return the weights of the commit's operations, or none if there are too many operations to be
        built."""
        operations, view = commit.request.operations, self._store.view()
        if len(operations) > MAX_OPERATIONS:
            return []
        return list(map(weight_of, operations, repeat(view)))

    def build(self, commit: PendingCommit) -> Prepared:
        """Return the transaction of a commit, for the state that is applied now. Raises
        AnswerPendingError."""
        view = self._store.view()
        return run_steps(self._steps(commit.request.operations, view, self._context(commit, view)))

    async def build_with_pauses(self, commit: PendingCommit, weights: Sequence[int]) -> Prepared | None:
        """Build the transaction with pauses for the rest of the event loop. Return None if deferred calls
        have to be made first."""
        is_heavy = max(weights, default=0) > HEAVY
        # Build one commit at a time, because the steps of several would add up to one long pause. Heavy
        # commits have a lock of their own: one may take seconds, and the controllers' batches must not wait
        # for it.
        async with self._heavy_commits if is_heavy else self._large_commits:
            # Without waiters, all callers have timed out while the commit waited for the lock.
            if is_heavy and not commit.waiters:
                raise TimeoutExpiredError("the commit has waited too long for other large objects")
            try:
                if is_heavy and self._in_thread is not None:
                    steps = self._steps_on_snapshot(commit)
                    return cast("Prepared", await self._in_thread(partial(run_steps, steps)))
                view = self._store.view()
                context = self._context(commit, view)
                return await _run_in_turns(self._steps(commit.request.operations, view, context, weights))
            except AnswerPendingError:
                return None

    def new_calls(self) -> DeferredCalls:
        """Return the deferred calls for a commit whose first build has needed an answer."""
        return DeferredCalls(now=self._now, seed=self._rng.getrandbits(128))

    def _context(self, commit: PendingCommit, view: View) -> Context:
        """Return the context for a new build of the commit on the event loop."""
        second = int(self._clock.wall())
        if second != self._now.seconds:
            self._now = Timestamp(seconds=second)
        request, calls = commit.request, commit.calls
        commit.annotations = {}
        return Context(
            commit.caller,
            self._now if calls is None else calls.now,
            self._rng if calls is None else calls.rng,
            commit.seed,
            self._authorizer,
            request.strict,
            partial(self._encryption.is_outdated, view),
            self._store.cluster_level,
            self._extensions,
            calls,
            request.dry_run,
            self._tokens,
            commit.annotations,
            self._store.status,
        )

    def _steps_on_snapshot(self, commit: PendingCommit) -> BuildSteps:
        """Return steps that another thread can run alone. Whatever the event loop changes or caches is
        replaced by a snapshot, and all snapshots are of this moment."""
        state = FixedState(self._store)
        level = self._store.cluster_level()
        status = self._store.status()
        context = self._context(commit, state.view())._replace(
            authorizer=self._authorizer.snapshot(state),
            cluster_level=lambda: level,
            status=lambda: status,
            extensions=None if self._extensions is None else self._extensions.snapshot(),
            tokens=None if self._tokens is None else self._tokens.snapshot(),
        )
        if commit.calls is None:
            context = context._replace(rng=random.Random(self._rng.getrandbits(256)))
        return self._steps(commit.request.operations, state.view(), context)

    def _steps(
        self, operations: Sequence[Operation], view: View, context: Context, weights: Sequence[int] = ()
    ) -> BuildSteps:
        prepared = yield from build_in_steps(operations, self._encryption.view(view), context, weights)
        if isinstance(prepared, PreparedTransaction):
            self._encryption.encrypt_transaction(prepared.transaction)
            results = visible_results(context.authorizer, context.caller, operations, prepared.results)
            if results is not prepared.results:
                prepared = prepared._replace(results=results)
        return prepared


async def _run_in_turns(steps: BuildSteps) -> Prepared:
    """Run each step in a turn of the event loop of its own."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return cast("Prepared", end.value)
        await asyncio.sleep(0)
