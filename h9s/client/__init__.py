"""The client of h9s's API, and the tools for control loops: informers, work queues, leader election, events.

Each name is imported at its first use: a program that only reads starts without the rest.

`client.commit` writes several `operations` in one transaction. `client.access` has reviews, tokens and
certificates. Custom objects arrive in their stored version, and `client.convert(objects, api_version)` gives
another. Errors are those of `h9s.errors`; a webhook's or policy's denial is an `AdmissionError`, and is not
retried. For control loops, the package has `Informer`, `WorkQueue`, `LeaderElection` and `EventRecorder`.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from h9s.client.batching import BatchingClient
    from h9s.client.client import Client
    from h9s.client.election import LeaderElection, LeaseTimings
    from h9s.client.events import EventRecorder
    from h9s.client.informer import Informer
    from h9s.client.joining import join
    from h9s.client.results import EventType, Listing, WatchBatch, WatchEvent
    from h9s.client.retry import Backoff, RetryPolicy
    from h9s.client.work_queue import WorkQueue

__all__ = [
    "Backoff",
    "BatchingClient",
    "Client",
    "EventRecorder",
    "EventType",
    "Informer",
    "LeaderElection",
    "LeaseTimings",
    "Listing",
    "RetryPolicy",
    "WatchBatch",
    "WatchEvent",
    "WorkQueue",
    "join",
    "operations",
]

#: Name -> its module in this package.
_MODULES = {
    "Backoff": "retry",
    "BatchingClient": "batching",
    "Client": "client",
    "EventRecorder": "events",
    "EventType": "results",
    "Informer": "informer",
    "LeaderElection": "election",
    "LeaseTimings": "election",
    "Listing": "results",
    "RetryPolicy": "retry",
    "WatchBatch": "results",
    "WatchEvent": "results",
    "WorkQueue": "work_queue",
    "join": "joining",
}


def __getattr__(name: str) -> Any:
    if name == "operations":
        return importlib.import_module("h9s.client.operations")
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f"{__name__}.{_MODULES[name]}"), name)
