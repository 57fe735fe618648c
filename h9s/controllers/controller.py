"""The control loop that all controllers share.

A controller defines which changes enqueue which keys, and decides on one commit for each key.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Generic, NoReturn, TypeVar, cast

import prometheus_client

from h9s._pb import api_pb2
from h9s.api.details import Details
from h9s.api.kinds import ApiObject
from h9s.api.objects import from_object
from h9s.client import Client, EventRecorder, WorkQueue
from h9s.client.caches.cache import Cache
from h9s.client.informer import Collection, Key, call_handler, key_of
from h9s.client.retry import is_retriable
from h9s.controllers.cluster import Cluster
from h9s.controllers.decision import Decision, EventNote, format_names
from h9s.errors import AlreadyExistsError, ConflictError, H9sError, NotFoundError
from h9s.monitoring.metrics import LATENCY_BUCKETS, REGISTRY

logger = logging.getLogger(__name__)

K = TypeVar("K")

_COMMITS = prometheus_client.Counter(
    "h9s_controller_commits_total",
    "Number of commits by a controller, by outcome. After a Conflict (stale state), the controller decides "
    "again.",
    ["controller", "outcome"],
    registry=REGISTRY,
)
_OPERATIONS = prometheus_client.Counter(
    "h9s_controller_operations_total",
    "Number of operations in a controller's successful commits, by verb.",
    ["controller", "verb"],
    registry=REGISTRY,
)
_DECISION_SECONDS = prometheus_client.Histogram(
    "h9s_controller_decision_seconds",
    "Time that a controller took to decide.",
    ["controller"],
    buckets=LATENCY_BUCKETS,
    registry=REGISTRY,
)


#: After its process has lost the lease, a loop still queues changes for this many seconds. If the lease
#: comes back in that time, the loop reconciles only those changes, and not all objects.
RESUME_SECONDS = 30.0
#: How many objects are handled before other tasks of the event loop can run.
_SLICE = 500

#: When a key is retried after a conflict, in seconds, unless a change enqueues it earlier. Doubles with each
#: conflict in a row.
CONFLICT_SECONDS = 0.05
_MAX_CONFLICT_DOUBLINGS = 6
#: After this many AlreadyExists conflicts in a row the cache is not the cause: another object has the name.
#: Then the loop records an event.
REPORTED_CONFLICTS = 6


@dataclass(frozen=True)
class Watch(Generic[K]):
    """Which keys to enqueue when an object of the collection changes from `old` to `new`. `old` is None for a
    new object, `new` for a deleted one."""

    collection: Collection[Any]
    keys: Callable[[Any, Any], Iterable[K]]


def keys_of_old_and_new(keys_of: Callable[[Any], Iterable[K]]) -> Callable[[Any, Any], Iterable[K]]:
    """Return a function for `Watch`: the keys of the old and of the new object."""

    def keys(old: Any, new: Any) -> Iterable[K]:
        found = [] if old is None else list(keys_of(old))
        return found if new is None else [*found, *keys_of(new)]

    return keys


def watch_own(collection: Collection[Any]) -> Watch[Key]:
    """Return a watch that enqueues the key of each object of the collection that changes."""
    return Watch(collection, keys_of_old_and_new(lambda obj: (key_of(obj),)))


class Controller(ABC, Generic[K]):
    """Defines which changes enqueue which keys, and decides what to do about a key."""

    #: The controller's name in metrics and logs.
    name: ClassVar[str]
    #: How many keys are reconciled at the same time.
    workers: ClassVar[int] = 4
    #: If keys are namespace and name: the kind whose object gets an event when a commit is refused.
    events_on: ClassVar[type[Any] | None] = None

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._client = cluster.client
        self._clock = cluster.client.clock

    def watches(self) -> Sequence[Watch[K]]:
        """Return the changes that enqueue keys."""
        return ()

    def initial_keys(self) -> Iterable[K]:
        """Return the keys to enqueue when this process becomes the leader, besides those of all existing
        objects."""
        return ()

    @abstractmethod
    async def decide(self, key: K) -> Decision:
        """Decide what to do about a key. All reads of the cache must see the same state: await nothing
        between them."""

    def event_object(self, key: K) -> ApiObject | None:
        """Return the object that gets an event if the apiserver refuses a commit for the key."""
        return self._cluster.cache.of(self.events_on).get(*cast(Key, key)) if self.events_on else None


class ControlLoop(Generic[K]):
    """Runs one controller: queues keys, commits decisions, retries, and records events."""

    def __init__(
        self, controller: Controller[K], *, client: Client, cache: Cache, recorder: EventRecorder
    ) -> None:
        self.name = controller.name
        self._controller = controller
        self._client = client
        self._cache = cache
        self._recorder = recorder
        self._queue: WorkQueue[K] = WorkQueue(name=controller.name, clock=client.clock, rng=client.rng)
        #: The revision of each key's last commit. The next decision waits until the cache has reached it.
        self._written: dict[K, int] = {}
        #: How many conflicts in a row each key has had.
        self._conflicts: Counter[K] = Counter()
        #: Whether changes are queued: while it runs, and for `RESUME_SECONDS` after. A standby that queued
        #: them would collect the keys of all objects that ever existed.
        self._is_queueing = False
        #: Whether all existing objects have been queued since the queueing began.
        self._has_begun = False
        #: The timer that calls `_forget` when it is too late to resume.
        self._forgetting: asyncio.TimerHandle | None = None
        self._decision_seconds = _DECISION_SECONDS.labels(controller.name)
        for watch in controller.watches():
            watch.collection.add_handler(self._handler(watch))

    async def run(self) -> NoReturn:
        """Reconcile all objects once, then those that change, until cancelled.

        Can be run again. Within `RESUME_SECONDS` it resumes, and reconciles only what has changed meanwhile.
        """
        if self._forgetting is not None:
            self._forgetting.cancel()
            self._forgetting = None
        try:
            self._is_queueing = True
            if not self._has_begun:
                await self._add_everything()
                self._has_begun = True
            await self._queue.work(self._reconcile, workers=self._controller.workers)
        finally:
            self._forgetting = asyncio.get_running_loop().call_later(RESUME_SECONDS, self._forget)

    async def _add_everything(self) -> None:
        """Enqueue the keys of all existing objects, as if each were new, and the controller's initial
        keys."""
        for watch in self._controller.watches():
            handler = self._handler(watch)
            for index, obj in enumerate(watch.collection.items(), 1):
                call_handler(handler, None, obj)
                if not index % _SLICE:
                    await asyncio.sleep(0)
        for key in self._controller.initial_keys():
            self._queue.add(key)

    def _forget(self) -> None:
        """Stop queueing changes, because another process leads by now. If this one leads again, it
        starts with all objects."""
        self._is_queueing = self._has_begun = False
        self._forgetting = None

    def _handler(self, watch: Watch[K]) -> Callable[[Any, Any], None]:
        def on_change(old: Any, new: Any) -> None:
            if self._is_queueing:
                for key in watch.keys(old, new):
                    self._queue.add(key)

        return on_change

    async def _reconcile(self, key: K) -> float | None:
        await self._cache.wait_for(self._written.pop(key, 0))
        with self._decision_seconds.time():
            decision = await self._controller.decide(key)
        return await self._carry_out(key, decision)

    async def _carry_out(self, key: K, decision: Decision) -> float | None:
        """Commit the decision and those that follow from it, and record their events. Return the seconds
        after which to reconcile the key again, or None. An error is raised to the queue, which retries with
        backoff."""
        while decision.operations:
            try:
                response = await self._client.commit(decision.operations)
            except (ConflictError, NotFoundError, AlreadyExistsError) as error:
                return self._after_conflict(key, error)
            except H9sError as error:
                _COMMITS.labels(self.name, error.reason).inc()
                if decision.if_refused is not None and not is_retriable(error):
                    return await self._carry_out(key, decision.if_refused(error))
                self._report(key, error)
                raise
            del self._conflicts[key]
            if decision.is_in_cache:
                self._written[key] = response.revision
            self._count(decision.operations)
            self._record(decision.event_notes, response.objects)
            if decision.then is None:
                break
            decision = decision.then(response.objects)
        else:
            # The decision has nothing to commit, but it may have events.
            self._conflicts.pop(key, None)
            self._record(decision.event_notes, ())
        if decision.failure is not None:
            raise decision.failure
        return decision.requeue_after

    def _after_conflict(self, key: K, error: H9sError) -> float:
        """Count a conflict, and return the seconds after which to decide again."""
        logger.debug("%s: %s: conflict, decided on a stale state: %s", self.name, key, error.message)
        _COMMITS.labels(self.name, "Conflict").inc()
        self._conflicts[key] += 1
        if isinstance(error, AlreadyExistsError) and self._conflicts[key] % REPORTED_CONFLICTS == 0:
            self._report(key, error)
        return CONFLICT_SECONDS * 2.0 ** min(self._conflicts[key] - 1, _MAX_CONFLICT_DOUBLINGS)

    def _count(self, operations: Sequence[api_pb2.Operation]) -> None:
        _COMMITS.labels(self.name, "OK").inc()
        for verb, count in Counter(operation.verb for operation in operations).items():
            _OPERATIONS.labels(self.name, api_pb2.Operation.Verb.Name(verb)).inc(count)

    def _report(self, key: K, error: H9sError) -> None:
        """Record an event for an error that a retry will hardly fix."""
        event_object = None if is_retriable(error) else self._controller.event_object(key)
        if event_object is not None:
            details = Details.of_error(error)
            self._recorder.record(event_object, "Warning", "ReconcileFailed", error.message, details)

    def _record(self, event_notes: Iterable[EventNote], written: Sequence[api_pb2.Object]) -> None:
        for note in event_notes:
            self._recorder.record(
                note.event_object, note.type, note.reason, _message(note, written), note.details
            )


def _message(note: EventNote, written: Sequence[api_pb2.Object]) -> str:
    """Return the note's message, followed by the names of the objects that its operations have written.

    With several names, the message gets a plural s: "Created pod" becomes "Created pods".
    """
    names = [
        from_object(written[index]).metadata.name
        for index in note.operations
        if written[index].HasField("value")
    ]
    if not names:
        return note.message
    return f"{note.message}{'s' if len(names) > 1 else ''}: {format_names(names)}"
