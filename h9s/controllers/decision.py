"""What a controller decides: one atomic commit, and when to reconcile again."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import accumulate

from h9s._pb import api_pb2
from h9s.api.backups.backups import GATE
from h9s.api.details import NO_DETAILS, Details
from h9s.api.kinds import ApiObject, M
from h9s.client.events import EventSeverity
from h9s.errors import H9sError

#: How many objects one commit creates or deletes. Further ones follow in the next commits.
BATCH_SIZE = 100
#: The total size of the objects that one commit writes, in bytes. A commit may have 1.5 MiB, and some objects
#: are written twice.
BATCH_BYTES = 512 << 10
#: How many of the objects that a decision relies on are checked by its commit. The others are not checked,
#: because a commit may have at most a thousand operations.
MAX_CHECKS = 500


@dataclass(frozen=True)
class EventNote:
    """An event to record after the commit has succeeded.

    `operations` are the positions in the commit of operations that write objects. Their names are appended to
    the message: `Created pod` becomes `Created pods: a, b`.
    """

    event_object: ApiObject
    type: EventSeverity
    reason: str
    message: str
    operations: range = range(0)
    details: Details = NO_DETAILS


@dataclass(frozen=True)
class Decision:
    """The operations of one atomic commit; none if there is nothing to do.

    "The key" below names the object that the controller is reconciling.

    - `requeue_after` is the number of seconds after which to reconcile again. With None, only a change leads
      to that.
    - `if_refused` gives the decision to take instead if the apiserver refuses the commit, because of a quota
      for example. Without it, an event is recorded and the key is retried with backoff.
    - `failure` is the error that kept the controller from doing more. The key is retried with backoff.
    - `is_in_cache` says whether the shared cache gets the commit's changes, so that the key's next decision
      waits for them.
    - `then` gives the next batch from the written objects after a success, which saves looking at thousands
      of objects again. It is optional.
    """

    operations: tuple[api_pb2.Operation, ...] = ()
    event_notes: tuple[EventNote, ...] = ()
    requeue_after: float | None = None
    if_refused: Callable[[H9sError], Decision] | None = None
    failure: H9sError | None = None
    is_in_cache: bool = True
    then: Callable[[Sequence[api_pb2.Object]], Decision] | None = None


NOTHING_TO_DO = Decision()


def wait_for_restore(owner: ApiObject) -> Decision:
    """Return the decision for a workload with the annotation `GATE`: only an event that says what it waits
    for."""
    message = (
        "it is waiting for its files to be restored from a backup; to continue without them, remove its "
        f"annotation {GATE}"
    )
    return Decision(event_notes=(EventNote(owner, "Warning", "WaitingForRestore", message),))


def pod_notes(owner: ApiObject, first: int, *, created: int = 0, deleted: int = 0) -> tuple[EventNote, ...]:
    """Return the event for a commit whose operations from position `first` on create pods, or else delete
    them."""
    verb, count = ("Create", created) if created else ("Delete", deleted)
    note = EventNote(owner, "Normal", f"Successful{verb}", f"{verb}d pod", range(first, first + count))
    return (note,) if count else ()


def first_batch(objects: Sequence[M]) -> list[M]:
    """Return the first objects, as many as one commit may write, but at least one if there are any. The size
    of the first one does not count toward `BATCH_BYTES`."""
    sizes = accumulate(each.ByteSize() for each in objects[1:BATCH_SIZE])
    return list(objects[: 1 + sum(size <= BATCH_BYTES for size in sizes)])


def earliest(*delays: float | None) -> float | None:
    """Return the shortest delay; None if all are None."""
    return min((delay for delay in delays if delay is not None), default=None)


def format_names(names: Sequence[str], *, limit: int = 5) -> str:
    """Join names as `a, b, c`, or with more than `limit` names as `a, b, c, d and 27 more`."""
    if len(names) <= limit:
        return ", ".join(names)
    return f"{', '.join(names[: limit - 1])} and {len(names) - limit + 1} more"
