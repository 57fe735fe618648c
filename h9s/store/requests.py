"""The request table: executes each request at most once, however often it is sent.

Every transaction has the client's request id, which is a nonce and the time at which it was issued. The first
outcome is remembered, and returned to later attempts. Outcomes are forgotten after some time, or if there are
too many. The *floor* is the latest issue time of a forgotten id. An unknown id that was issued at or before
the floor is refused, because it may have been executed.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from h9s.store.model import Outcome

#: These limits are part of the replicated state: every replica must forget the same ids.
MAX_AGE_MS = 10 * 60 * 1000
MAX_REMEMBERED = 200_000
#: The most ids that are forgotten with one log entry, so that a clock that jumps causes no pause. One entry
#: always adds fewer ids than this, so forgetting keeps up.
MAX_FORGOTTEN_AT_ONCE = 5_000
#: How far a client's clock may be ahead of the state machine's. Small, so that one fast clock cannot raise
#: the floor above everybody else's ids.
MAX_AHEAD_MS = 10_000


class ExecutedRequest(NamedTuple):
    """An executed request and its first outcome."""

    nonce: bytes
    issued_at_ms: int
    outcome: Outcome


class RequestTable:
    """The executed requests, oldest first."""

    def __init__(self, *, max_remembered: int = MAX_REMEMBERED, max_age_ms: int = MAX_AGE_MS) -> None:
        self._by_nonce: dict[bytes, ExecutedRequest] = {}
        #: The nonces, oldest first. The dictionary has the same order, but the more keys are deleted from its
        #: front, the longer it needs to find its first key.
        self._order: deque[bytes] = deque()
        self._max_remembered = max_remembered
        self._max_age_ms = max_age_ms
        #: The latest issue time of a forgotten id.
        self.floor_ms = 0

    def __len__(self) -> int:
        return len(self._by_nonce)

    def __iter__(self) -> Iterator[ExecutedRequest]:
        return map(self._by_nonce.__getitem__, self._order)

    def recall(self, nonce: bytes, issued_at_ms: int) -> Outcome | None:
        """Return the first outcome of this id, or None if it is not remembered."""
        known = self._by_nonce.get(nonce)
        return known.outcome if known is not None and known.issued_at_ms == issued_at_ms else None

    def refusal(self, issued_at_ms: int, *, now_ms: int) -> str:
        """Return why an unknown id must not be executed; empty if it may be. An id that is too old stays so.
        An id that is ahead of the clock may be executed later."""
        oldest = max(self.floor_ms, now_ms - self._max_age_ms)
        if issued_at_ms <= oldest:
            age_ms = now_ms - issued_at_ms
            remembered_ms = now_ms - oldest
            return f"the request id is {age_ms} ms old; ids are remembered for {remembered_ms} ms"
        if issued_at_ms > now_ms + MAX_AHEAD_MS:
            return f"the request id is {issued_at_ms - now_ms} ms ahead of the cluster's clock"
        return ""

    def remember(self, nonce: bytes, issued_at_ms: int, outcome: Outcome) -> None:
        """Remember the outcome of an executed id."""
        if nonce not in self._by_nonce:
            self._order.append(nonce)
        self._by_nonce[nonce] = ExecutedRequest(nonce, issued_at_ms, outcome)

    def replace(self, remembered: Iterable[ExecutedRequest], *, floor_ms: int) -> None:
        """Replace the table by a captured one."""
        self._by_nonce = {entry.nonce: entry for entry in remembered}
        self._order = deque(self._by_nonce)
        self.floor_ms = floor_ms

    def forget_old(self, *, now_ms: int, at_most: int = 0) -> None:
        """Forget the ids that are too old or exceed the table's size, oldest first, and raise the floor.
        `at_most` limits how many are forgotten; 0 means no limit."""
        horizon = now_ms - self._max_age_ms
        dropped = 0
        while self._order and (not at_most or dropped < at_most):
            oldest = self._by_nonce[self._order[0]]
            if len(self._by_nonce) <= self._max_remembered and oldest.issued_at_ms > horizon:
                return
            del self._by_nonce[self._order.popleft()]
            self.floor_ms = max(self.floor_ms, oldest.issued_at_ms)
            dropped += 1
