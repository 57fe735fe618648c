"""Settings of consensus and of the store. Times are in seconds, sizes in bytes."""

from __future__ import annotations

from dataclasses import dataclass, field

from h9s.errors import UsageError


@dataclass(frozen=True, kw_only=True)
class RaftSettings:
    """Raft's timeouts, and how much may be in flight.

    Raises UsageError if the values contradict each other.
    """

    #: A follower that hears no leader for a random time in this range becomes a candidate.
    election_timeout_min: float = 1.0
    election_timeout_max: float = 1.5
    #: The time between heartbeats while a follower lacks entries.
    heartbeat_interval: float = 0.1
    #: A leader that hears from no majority for this long steps down.
    leader_fallback: float = 1.5
    #: A leader whose disk needs longer than this for one write transfers its leadership.
    disk_timeout: float = 5.0
    #: The most bytes of entries that were sent to one follower and are not acknowledged yet.
    max_in_flight_bytes: int = 2 << 20
    #: The most bytes of entries in one message. A larger entry is sent alone.
    max_message_bytes: int = 256 << 10

    def __post_init__(self) -> None:
        if not 0 < 3 * self.heartbeat_interval < self.election_timeout_min < self.election_timeout_max:
            raise UsageError(
                "election timeouts must be a growing range above three heartbeats: got "
                f"{self.election_timeout_min} s to {self.election_timeout_max} s "
                f"with heartbeats every {self.heartbeat_interval} s"
            )
        if self.leader_fallback <= self.heartbeat_interval:
            raise UsageError("leader_fallback must be longer than heartbeat_interval")

    @property
    def idle_heartbeat_interval(self) -> float:
        """The time between heartbeats while all followers have the whole log. Four of them fit into the
        shortest election timeout. Each heartbeat wakes all replicas."""
        return max(self.heartbeat_interval, self.election_timeout_min / 4)


@dataclass(frozen=True, kw_only=True)
class HistorySettings:
    """How much history is kept."""

    #: The limits of the whole history, in memory and in the archive.
    max_bytes: int = 512 << 20
    max_age: float = 24 * 3600.0
    #: The most history in memory, if there is an archive.
    recent_max_bytes: int = 16 << 20
    recent_max_age: float = 600.0
    #: The limits of the whole history of a store that has no archive.
    unarchived_max_bytes: int = 128 << 20
    unarchived_max_age: float = 600.0
    #: How often history is moved from memory to the archive.
    interval: float = 1.0
    #: Revisions are appended to the archive once they have this size, or are older than `batch_max_age`.
    batch_min_bytes: int = 1 << 20
    batch_max_age: float = 300.0


@dataclass(frozen=True, kw_only=True)
class StoreSettings:
    """Limits of the store."""

    #: The largest transaction. The transactions that share an entry have the same limit together.
    max_transaction_bytes: int = 3 << 19  # 1.5 MiB
    #: Transactions that may wait to be proposed, and their bytes.
    max_pending: int = 20_000
    max_pending_bytes: int = 128 << 20
    #: The most transactions in one entry. An entry is applied in one step, in which the replica does nothing
    #: else.
    max_group: int = 256
    #: Entries of one proposer that may be in flight.
    max_entries_in_flight: int = 2
    history: HistorySettings = field(default_factory=HistorySettings)
    #: How often a replica checks whether its log or the history should be compacted.
    compaction_interval: float = 5.0
    #: A snapshot is taken when the log has grown by this much since the last one. The log since the older
    #: one of the two newest snapshots is also in memory.
    snapshot_min_entries: int = 50_000
    snapshot_min_bytes: int = 32 << 20
