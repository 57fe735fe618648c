"""The client's metrics."""

from __future__ import annotations

from functools import cache, partial

from prometheus_client import Counter, Gauge, Histogram

from h9s.client.connection.transport import CallObserver
from h9s.monitoring.metrics import LATENCY_BUCKETS, PerComponent

REQUEST_SECONDS = PerComponent(
    Histogram,
    "h9s_client_request_seconds",
    "Time from a call to its answer, all attempts included.",
    ["client", "method", "outcome"],
    buckets=LATENCY_BUCKETS,
)
RETRIES = PerComponent(
    Counter,
    "h9s_client_retries_total",
    "Attempts that failed and were followed by another.",
    ["client", "method", "reason"],
)
REDIRECTS = PerComponent(
    Counter, "h9s_client_redirects_total", "Answers that named another server as the leader.", ["client"]
)
RECONNECTS = PerComponent(
    Counter,
    "h9s_client_reconnects_total",
    "Streams that were opened again, on the same server or another.",
    ["client", "method"],
)
OUTSTANDING_COMMITS = PerComponent(
    Gauge,
    "h9s_client_outstanding_commits",
    "Commits of a batching client that have no answer yet.",
    ["client"],
)

INFORMER_RELISTS = PerComponent(
    Counter, "h9s_informer_relists_total", "Full lists that an informer made.", ["client", "kind"]
)
INFORMER_RECONNECTS = PerComponent(
    Counter,
    "h9s_informer_reconnects_total",
    "Watches that an informer had to start again.",
    ["client", "kind"],
)
INFORMER_OBJECTS = PerComponent(
    Gauge, "h9s_informer_objects", "Objects that an informer holds.", ["client", "kind"]
)
INFORMER_REVISION = PerComponent(
    Gauge, "h9s_informer_revision", "The revision an informer has seen.", ["client", "kind"]
)

CACHE_HANDLER_CRASHES = PerComponent(
    Counter,
    "h9s_cache_handler_crashes_total",
    "Changes that a handler could not take for an error that nothing expects: a mistake in the program.",
)

QUEUE_DEPTH = PerComponent(Gauge, "h9s_work_queue_depth", "Keys that wait for a worker.", ["queue"])
QUEUE_ADDS = PerComponent(Counter, "h9s_work_queue_adds_total", "Keys added.", ["queue"])
QUEUE_RETRIES = PerComponent(
    Counter, "h9s_work_queue_retries_total", "Keys added again with back-off.", ["queue"]
)
QUEUE_CRASHES = PerComponent(
    Counter,
    "h9s_work_queue_crashes_total",
    "Keys whose work ended in an error that nothing expects: a mistake in the program.",
    ["queue"],
)
QUEUE_WAIT_SECONDS = PerComponent(
    Histogram,
    "h9s_work_queue_wait_seconds",
    "Time from adding a key to its worker.",
    ["queue"],
    buckets=LATENCY_BUCKETS,
)
QUEUE_WORK_SECONDS = PerComponent(
    Histogram,
    "h9s_work_queue_work_seconds",
    "Time that a worker took for a key.",
    ["queue"],
    buckets=LATENCY_BUCKETS,
)

LEADING = PerComponent(Gauge, "h9s_election_leading", "1 while this process holds the lease.", ["lease"])
LEADERSHIP_CHANGES = PerComponent(
    Counter, "h9s_election_transitions_total", "Leases gained and lost.", ["lease", "to"]
)

EVENTS_RECORDED = PerComponent(
    Counter, "h9s_events_recorded_total", "Events written, repeats included.", ["component"]
)
EVENTS_DROPPED = PerComponent(
    Counter,
    "h9s_events_dropped_total",
    "Events that were not written: the queue was full, or the apiserver refused them.",
    ["component", "reason"],
)


class CallMetrics(CallObserver):
    """An observer that counts the calls of the client with this name."""

    def __init__(self, client: str) -> None:
        self._client = client
        self._redirects = REDIRECTS.labels(client)
        self._seconds = cache(partial(REQUEST_SECONDS.labels, client))

    def answered(self, method: str, outcome: str, seconds: float) -> None:
        self._seconds(method, outcome).observe(seconds)

    def retried(self, method: str, reason: str) -> None:
        RETRIES.labels(self._client, method, reason).inc()

    def redirected(self) -> None:
        self._redirects.inc()

    def reconnected(self, method: str) -> None:
        RECONNECTS.labels(self._client, method).inc()
