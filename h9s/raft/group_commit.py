"""Group commit: transactions that arrive while an entry is being replicated share the next entry.

One message and one disk sync then serve all of them. Writers get their outcome in the same turn of the event
loop in which the entry is applied, because each further turn would make a write slower.

An entry is in flight from when it is proposed until it is applied. When leadership is lost, it is unknown
whether such an entry will be committed. A transaction that was not proposed yet has certainly had no effect.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TypeAlias

from h9s._pb import log_pb2
from h9s.clock import Clock, wall_ms
from h9s.errors import H9sError, NotLeaderError, OverloadedError, TooLargeError, UnavailableError
from h9s.raft.latency import RecentLatency
from h9s.raft.metrics import GROUP_SIZE
from h9s.raft.settings import StoreSettings
from h9s.store.model import Outcome
from h9s.store.state_machine import FORMAT_VERSION

#: This many transactions are worth an entry of their own while another one is in flight.
_FULL_GROUP = 128
#: After this many turns of the event loop without a new writer no more are expected. Writers that were
#: answered together come back one after the other, each after several turns.
_QUIET_TURNS = 12
#: The longest time that an entry waits for more writers, in seconds. Turns are long under load; preparing a
#: full group takes most of this time.
_MAX_WAIT_SECONDS = 0.03


#: Called once with the outcome of a transaction. Must neither raise nor wait.
OnOutcome: TypeAlias = Callable[[Outcome | H9sError], None]


class Proposal:
    """A transaction that was submitted."""

    __slots__ = ("_on_outcome", "size", "transaction")

    def __init__(self, transaction: log_pb2.Transaction, size: int, on_outcome: OnOutcome) -> None:
        self.transaction = transaction
        self.size = size
        self._on_outcome: OnOutcome | None = on_outcome

    def abandon(self) -> None:
        """Give up waiting for the outcome. If the transaction was not proposed yet, it never will be."""
        self._on_outcome = None

    @property
    def is_abandoned(self) -> bool:
        """Whether nobody waits for the outcome, because `abandon` or `resolve` was called."""
        return self._on_outcome is None

    def resolve(self, outcome: Outcome | H9sError) -> None:
        """Pass on the outcome."""
        on_outcome, self._on_outcome = self._on_outcome, None
        if on_outcome is not None:
            on_outcome(outcome)


class _BatchWait:
    """Decides whether the next entry waits for more writers.

    It waits if the last entry was shared and more writers keep coming: those that were answered together
    write again together. A single writer never waits.
    """

    def __init__(self) -> None:
        self._last_was_shared = False
        self._last_pending = 0
        self._quiet_turns = 0
        #: When the wait began, in monotonic seconds.
        self._since: float | None = None

    def should_continue(self, pending: int, now: float) -> bool:
        """Count this turn of the event loop, and return whether to wait for another one. Call this once a
        turn with the number of waiting transactions."""
        if not self._last_was_shared or pending >= _FULL_GROUP:
            return False
        if self._since is None:
            self._since = now
        if now - self._since >= _MAX_WAIT_SECONDS:
            return False
        if pending > self._last_pending:
            self._last_pending, self._quiet_turns = pending, 0
        else:
            self._quiet_turns += 1
        return self._quiet_turns < _QUIET_TURNS

    def proposed(self, size: int) -> None:
        """Record that an entry with `size` transactions was proposed."""
        self._last_was_shared = size > 1
        self._last_pending = self._quiet_turns = 0
        self._since = None


class GroupCommit:
    """Collects the transactions of one proposer into entries. `proposer` is a random number that is written
    into each entry, so that this process recognizes its own entries when they are applied. `refusal` returns
    why nothing may be proposed now, or None."""

    def __init__(
        self,
        *,
        proposer: int,
        propose: Callable[[bytes], None],
        refusal: Callable[[], NotLeaderError | None],
        limits: StoreSettings,
        clock: Clock,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._proposer = proposer
        self._propose = propose
        self._refusal = refusal
        self._limits = limits
        self._clock = clock
        self._loop = loop
        self._pending: list[Proposal] = []
        #: How many bytes wait.
        self.pending_bytes = 0
        self._flush_is_scheduled = False
        self._batch_wait = _BatchWait()
        #: By sequence number: the transactions of an entry, and when it was proposed.
        self._in_flight: dict[int, tuple[Sequence[Proposal], float]] = {}
        #: The time from proposing an entry to applying it.
        self.latency = RecentLatency(clock)
        self._sequence = 0

    def submit(self, transaction: log_pb2.Transaction, on_outcome: OnOutcome) -> Proposal:
        """Queue a transaction. It is proposed after this turn of the event loop, or by `flush`.

        Raises NotLeaderError, TooLargeError or OverloadedError, and then nothing was done.
        """
        refusal = self._refusal()
        if refusal is not None:
            raise refusal
        size = transaction.ByteSize()
        limit = self._limits.max_transaction_bytes
        if size > limit:
            raise TooLargeError(f"the transaction has {size} bytes; at most {limit} are allowed")
        limits = self._limits
        if len(self._pending) >= limits.max_pending or self.pending_bytes >= limits.max_pending_bytes:
            raise OverloadedError(f"{len(self._pending)} writes are already waiting; try again later")
        proposal = Proposal(transaction, size, on_outcome)
        self._pending.append(proposal)
        self.pending_bytes += size
        self._schedule_flush()
        return proposal

    def flush(self) -> None:
        """Propose the waiting transactions now, unless they should wait for more writers."""
        if self._pending:
            self._propose_pending()

    @property
    def pending(self) -> int:
        """How many transactions wait."""
        return len(self._pending)

    def compact(self, revision: int) -> None:
        """Propose that all replicas drop the history up to `revision`."""
        self._propose_entry([], compact_revision=revision)

    def raise_feature_level(self, level: int) -> None:
        """Propose `level` as the feature level that every replica has from now on."""
        self._propose_entry([], feature_level=level)

    def applied(self, entry: log_pb2.LogEntry, outcomes: Sequence[Outcome]) -> None:
        """Pass the outcomes of an applied entry on to its writers, if this proposer made the entry."""
        if entry.proposer != self._proposer:
            return
        # The entry is not listed any more if `abandon` has answered its writers.
        proposals, proposed_at = self._in_flight.pop(entry.sequence, ((), 0.0))
        if proposals:
            self.latency.observe(self._clock.monotonic() - proposed_at)
            for proposal, outcome in zip(proposals, outcomes, strict=True):
                proposal.resolve(outcome)
        if self._pending:
            self._schedule_flush()

    def reject_pending(self, error: NotLeaderError) -> None:
        """Tell all waiting writers that nothing was done."""
        pending, self._pending, self.pending_bytes = self._pending, [], 0
        for proposal in pending:
            proposal.resolve(error)

    def abandon(self, error: UnavailableError) -> None:
        """Tell the writers of all entries in flight that the outcome is unknown: another leader may still
        commit them. The request ids make a retry safe."""
        in_flight, self._in_flight = self._in_flight, {}
        for proposals, _ in in_flight.values():
            for proposal in proposals:
                proposal.resolve(error)

    def _schedule_flush(self) -> None:
        if not self._flush_is_scheduled:
            self._flush_is_scheduled = True
            # Flush after this turn of the loop, so that all writes that arrive in it share the entry.
            self._loop.call_soon(self._scheduled_flush)

    def _scheduled_flush(self) -> None:
        self._flush_is_scheduled = False
        self._propose_pending()

    def _propose_pending(self) -> None:
        refusal = self._refusal()
        if refusal is not None:
            self.reject_pending(refusal)
        now = self._clock.monotonic()
        if (
            self._pending
            and not self._in_flight
            and self._batch_wait.should_continue(len(self._pending), now)
        ):
            self._schedule_flush()
            return
        if self._may_propose():
            self._drop_abandoned()
        while self._pending and self._may_propose():
            group = self._next_group()
            # Only renewals of Leases have `shares_revision`. Their writers do not write again at once, so
            # they count as a single writer, and the next entry does not wait for them.
            are_renewals = group[0].transaction.shares_revision and group[-1].transaction.shares_revision
            self._batch_wait.proposed(1 if are_renewals else len(group))
            self._propose_entry(group)

    def _drop_abandoned(self) -> None:
        """Do not propose what nobody waits for: under load it would delay the next attempts of the same
        writers."""
        if any(pending.is_abandoned for pending in self._pending):
            self._pending = [pending for pending in self._pending if not pending.is_abandoned]
            self.pending_bytes = sum(pending.size for pending in self._pending)

    def _may_propose(self) -> bool:
        """Return whether the next entry may be proposed now. While an entry is in flight, only a full group
        may follow it: each entry costs messages and syncs, so it is better to wait for more writers."""
        in_flight = len(self._in_flight)
        is_full = len(self._pending) >= min(_FULL_GROUP, self._limits.max_group)
        return in_flight == 0 or (is_full and in_flight < self._limits.max_entries_in_flight)

    def _next_group(self) -> list[Proposal]:
        """Take as many waiting transactions as fit into one entry, and at least one."""
        size = count = 0
        for pending in self._pending[: self._limits.max_group]:
            size += pending.size
            if count and size > self._limits.max_transaction_bytes:
                break
            count += 1
        group = self._pending[:count]
        self._pending = self._pending[count:]
        self.pending_bytes -= sum(pending.size for pending in group)
        return group

    def _propose_entry(
        self, group: Sequence[Proposal], *, compact_revision: int = 0, feature_level: int = 0
    ) -> None:
        self._sequence += 1
        entry = log_pb2.LogEntry(
            format_version=FORMAT_VERSION,
            time_ms=wall_ms(self._clock),
            proposer=self._proposer,
            sequence=self._sequence,
            transactions=[item.transaction for item in group],
            compact_revision=compact_revision,
            feature_level=feature_level,
        )
        self._in_flight[self._sequence] = (group, self._clock.monotonic())
        GROUP_SIZE.observe(len(group))
        self._propose(entry.SerializeToString())
