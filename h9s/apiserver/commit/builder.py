"""Builds the transactions of commits from the state that this replica has applied.

It gives the pure `transactions` the store, clock, randomness and keys, and lets the event loop run between
the steps of a large commit.
"""

from __future__ import annotations

import asyncio
import random
from functools import partial
from typing import cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.tokens import Tokens
from h9s.apiserver.commit.context import Context, Prepared, PreparedTransaction
from h9s.apiserver.commit.deferred_calls import AnswerPendingError, DeferredCalls
from h9s.apiserver.commit.extensions import Extensions
from h9s.apiserver.commit.pending_commits import PendingCommit
from h9s.apiserver.commit.transactions import BuildSteps, build_in_steps, run_steps
from h9s.apiserver.commit.visible_results import visible_results
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.clock import Clock
from h9s.store.protocol import Store


class TransactionBuilder:
    """Its transactions are encrypted, and their results are those that the caller may see."""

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
    ) -> None:
        self._store = store
        self._clock = clock
        self._rng = rng
        self._encryption = encryption
        self._authorizer = authorizer
        self._extensions = extensions
        self._tokens = tokens
        self._large_commits = asyncio.Lock()
        self._now = Timestamp()

    def build(self, commit: PendingCommit) -> Prepared:
        """The transaction of a commit, for the state that is applied now. Raises AnswerPendingError."""
        return run_steps(self._build_steps(commit))

    async def build_with_pauses(self, commit: PendingCommit) -> Prepared | None:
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

    def new_calls(self) -> DeferredCalls:
        """For a commit whose first build has needed an answer."""
        return DeferredCalls(now=self._now, seed=self._rng.getrandbits(128))

    def _build_steps(self, commit: PendingCommit) -> BuildSteps:
        second = int(self._clock.wall())
        if second != self._now.seconds:
            self._now = Timestamp(seconds=second)
        request, calls = commit.request, commit.calls
        encryption, view = self._encryption, self._store.view()
        commit.annotations = {}
        context = Context(
            commit.caller,
            self._now if calls is None else calls.now,
            self._rng if calls is None else calls.rng,
            commit.seed,
            self._authorizer,
            request.strict,
            partial(encryption.is_outdated, view),
            self._store.cluster_level,
            self._extensions,
            calls,
            request.dry_run,
            self._tokens,
            commit.annotations,
        )
        prepared = yield from build_in_steps(request.operations, encryption.view(view), context)
        if isinstance(prepared, PreparedTransaction):
            encryption.encrypt_transaction(prepared.transaction)
            results = visible_results(self._authorizer, commit.caller, request.operations, prepared.results)
            if results is not prepared.results:
                prepared = prepared._replace(results=results)
        return prepared
