"""What consensus reports to Prometheus."""

from __future__ import annotations

from collections.abc import Mapping

from prometheus_client import Counter, Gauge, Histogram

from h9s._pb import cluster_pb2
from h9s.monitoring.metrics import LATENCY_BUCKETS, REGISTRY

LEADER_CHANGES = Counter(
    "h9s_raft_role_changes_total",
    "Number of times that this replica's role, leader or term changed",
    registry=REGISTRY,
)
APPLIED_ENTRIES = Counter(
    "h9s_raft_applied_entries_total",
    "Number of log entries applied, not counting those replayed at startup",
    registry=REGISTRY,
)
GROUP_SIZE = Histogram(
    "h9s_raft_group_size",
    "Number of transactions committed together in one log entry",
    buckets=(1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1000),
    registry=REGISTRY,
)
SYNC_SECONDS = Histogram(
    "h9s_raft_journal_sync_seconds",
    "Time taken to sync the journal to disk",
    buckets=LATENCY_BUCKETS,
    registry=REGISTRY,
)
SENT_BYTES = Counter(
    "h9s_raft_sent_bytes_total", "Bytes sent to other replicas", ["replica"], registry=REGISTRY
)
RECEIVED_BYTES = Counter(
    "h9s_raft_received_bytes_total", "Bytes received from other replicas", ["replica"], registry=REGISTRY
)
CONNECTIONS = Counter(
    "h9s_raft_connections_total",
    "Number of connections established with other replicas",
    ["replica"],
    registry=REGISTRY,
)
SNAPSHOTS = Counter(
    "h9s_raft_snapshots_total", "Number of snapshots taken by this replica", registry=REGISTRY
)
BYTES = Gauge("h9s_store_bytes", "Size of each part of the store", ["part"], registry=REGISTRY)
PENDING_WRITES = Gauge(
    "h9s_store_pending_writes",
    "Number of writes waiting for other writes to be replicated",
    registry=REGISTRY,
)
REMEMBERED_REQUESTS = Gauge(
    "h9s_store_remembered_requests", "Number of request IDs whose outcome is remembered", registry=REGISTRY
)
DISK_FREE_BYTES = Gauge("h9s_store_disk_free_bytes", "Free space on the replica's disk", registry=REGISTRY)
DISK_IS_SHORT = Gauge(
    "h9s_store_disk_is_short",
    "1 while writes that add data are rejected because the disk is nearly full",
    registry=REGISTRY,
)
IS_LEADER = Gauge("h9s_raft_is_leader", "1 while this replica is the leader", registry=REGISTRY)
HAS_LEADER = Gauge("h9s_raft_has_leader", "1 while this replica knows a leader", registry=REGISTRY)
TERM = Gauge("h9s_raft_term", "The current Raft term of this replica", registry=REGISTRY)
LAST_INDEX = Gauge(
    "h9s_raft_last_log_index", "The index of the last entry in this replica's log", registry=REGISTRY
)
COMMIT_INDEX = Gauge(
    "h9s_raft_commit_index",
    "The index of the last entry that this replica knows to be committed",
    registry=REGISTRY,
)
APPLIED_INDEX = Gauge(
    "h9s_raft_applied_index", "The index of the last entry that this replica has applied", registry=REGISTRY
)
PEER_CONNECTED = Gauge(
    "h9s_raft_peer_connected",
    "1 while this replica is connected to the peer",
    ["replica"],
    registry=REGISTRY,
)
PEER_LAG = Gauge(
    "h9s_raft_peer_lag_entries",
    "Number of log entries that the peer is behind. Only the leader reports this",
    ["replica"],
    registry=REGISTRY,
)


def show_status(status: cluster_pb2.ClusterStatusResponse) -> None:
    """Set the metrics that follow from the state of a replica."""
    IS_LEADER.set(status.role == "leader")
    HAS_LEADER.set(bool(status.leader_id))
    TERM.set(status.term)
    LAST_INDEX.set(status.last_log_index)
    COMMIT_INDEX.set(status.commit_index)
    APPLIED_INDEX.set(status.applied_index)
    others = [replica for replica in status.replicas if replica.id != status.replica_id]
    _CONNECTED.show({replica.id: replica.connected for replica in others})
    _LAG.show({replica.id: replica.lag_entries for replica in others if replica.HasField("lag_entries")})


def show_usage(usage: cluster_pb2.Usage) -> None:
    """Set the metrics that tell how much a replica uses."""
    BYTES.labels("journal").set(usage.journal_bytes)
    BYTES.labels("snapshots").set(usage.snapshot_bytes)
    BYTES.labels("recent_history").set(usage.recent_history_bytes)
    BYTES.labels("archive").set(usage.archive_bytes)
    BYTES.labels("pending_writes").set(usage.pending_bytes)
    PENDING_WRITES.set(usage.pending_writes)
    REMEMBERED_REQUESTS.set(usage.remembered_requests)
    DISK_FREE_BYTES.set(usage.disk_free_bytes)
    DISK_IS_SHORT.set(usage.disk_is_short)


class _PerReplica:
    """A gauge with one value per replica. `show` sets the given values, and removes those of all other
    replicas."""

    def __init__(self, gauge: Gauge) -> None:
        self._gauge = gauge
        self._shown: set[str] = set()

    def show(self, values: Mapping[str, float]) -> None:
        for gone in self._shown.difference(values):
            self._gauge.remove(gone)
        self._shown = set(values)
        for replica_id, value in values.items():
            self._gauge.labels(replica_id).set(value)


_CONNECTED = _PerReplica(PEER_CONNECTED)
_LAG = _PerReplica(PEER_LAG)
