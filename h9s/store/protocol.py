"""The interface between the API and the store.

It works like etcd's (KV, Txn, Watch). `h9s.raft.replicated_store` implements it, and
`h9s.testing.memory_store` for unit tests.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple, Protocol, TypeVar

from h9s._pb import cluster_pb2, log_pb2
from h9s.store.history_view import HistoryView
from h9s.store.model import Change, KeyValue, Outcome
from h9s.store.snapshot import StateSnapshot

T = TypeVar("T")


class View(Protocol):
    """An immutable view of all keys at one revision. Making one costs O(1)."""

    @property
    def revision(self) -> int:
        """The revision of this view."""
        ...

    def get(self, key: str) -> KeyValue | None:
        """Return the key's value, or None."""
        ...

    def scan(self, prefix: str, *, after: str = "", limit: int = 0) -> list[KeyValue]:
        """Return the keys that begin with `prefix` and sort after the key `after`, sorted; at most `limit`
        (0: all)."""
        ...

    def siblings(self, prefix: str) -> Iterable[KeyValue]:
        """Return the keys directly under `prefix`, which ends in `/`, in no order. This is cheap if there are
        none."""
        ...

    def group(self, prefix: str) -> Mapping[str, KeyValue]:
        """Return the values of `siblings` by their keys. Recent views return the same object for as long as
        none of these keys changes, so `is` tells whether something that was computed from them still
        holds."""
        ...


class Leadership(NamedTuple):
    """Who leads, as far as this replica knows."""

    replica_id: str
    #: "leader", "follower" or "candidate".
    role: str
    #: Empty if unknown.
    leader_id: str
    leader_api_address: str
    term: int
    #: This replica leads and has applied an entry of its own term, so its state has every acknowledged
    #: write.
    ready: bool


class Store(Protocol):
    """A replicated multi-version key-value store."""

    @property
    def revision(self) -> int:
        """The latest revision that is applied here."""
        ...

    @property
    def compact_revision(self) -> int:
        """Where the cluster's history begins: older revisions cannot be read, and changes up to it cannot be
        watched."""
        ...

    @property
    def oldest_recent_revision(self) -> int:
        """The revision after which the changes are in memory, for `view` and `changes`. Use `read_history`
        for older ones."""
        ...

    def view(self, revision: int = 0) -> View:
        """Return the state at `revision` (0: the latest applied here), which must be a recent one.

        It takes some microseconds for each later revision. Raises CompactedError below
        `oldest_recent_revision`, FutureRevisionError above the latest.
        """
        ...

    def view_for_thread(self) -> View:
        """Return the latest state, for use in one other thread. The views that `view` returns share their
        sorted keys with the store."""
        ...

    async def read_history(self, work: Callable[[HistoryView], T]) -> T:
        """Run `work` on the whole history, off the event loop, and return its result."""
        ...

    def changes(self, after_revision: int, *, limit: int = 1000) -> list[tuple[int, tuple[Change, ...]]]:
        """Return the revisions after `after_revision`, ascending, complete and without gaps; at most `limit`.

        Raises CompactedError if some of them are not in memory any more.
        """
        ...

    def capture(self) -> StateSnapshot:
        """Return the whole state, for a state snapshot."""
        ...

    def require_current(self) -> None:
        """Raise UnavailableError while this replica knows that it is far behind, because it has just joined
        or waits for a snapshot. Its state must not be shown then, not even as a stale one."""
        ...

    async def wait_for_change(self, after_revision: int) -> None:
        """Return once `revision > after_revision`."""
        ...

    async def read_barrier(self, *, timeout: float) -> None:
        """Return once `view()` shows everything that was acknowledged before the call (Raft's ReadIndex).

        Raises UnavailableError without a leader, TimeoutExpiredError after `timeout` seconds.
        """
        ...

    async def propose(self, transaction: log_pb2.Transaction, *, timeout: float) -> Outcome:
        """Replicate and apply a transaction. Return when a majority has it on disk and it is applied here.

        Raises NotLeaderError, OverloadedError and TooLargeError if nothing was done. After UnavailableError
        (leadership lost) and TimeoutExpiredError the outcome is open; propose the same request id again.
        """
        ...

    def cluster_level(self) -> int:
        """Return the feature level that every replica is known to have."""
        ...

    def leadership(self) -> Leadership:
        """Return who leads now."""
        ...

    def on_leadership_change(self, callback: Callable[[Leadership], None]) -> None:
        """Call `callback` on the event loop whenever `leadership()` changes."""
        ...

    def status(self) -> cluster_pb2.ClusterStatusResponse:
        """Return the state of this replica, for `howbectl cluster status`."""
        ...

    def recent_activity(self, seconds: int) -> cluster_pb2.RecentActivity:
        """Return the latencies of the last `seconds`, and the last failovers that this replica has seen."""
        ...
