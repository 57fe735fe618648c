"""The objects that one user sees at one time, as the rules read them.

A snapshot need not be complete: a rule that asks for a list which was never read raises `UnreadError`, and
runs again when the list is there.

The snapshot also caches verdicts, and notes the terms that each has read. A term is anything that a verdict
can depend on: an object, an entry of the index, a deadline, the clock, the scheduler, or another verdict. The
verdicts that have read a term are its readers. So a snapshot can follow a cluster, and a change invalidates
only the verdicts that depend on it.
"""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.core_pb2 import Event, Node, Pod
from h9s._pb.networking_pb2 import Ingress
from h9s.api.details import NO_DETAILS, Details
from h9s.api.kinds import ApiObject, M, kind_of
from h9s.api.stacks import foreign_containers
from h9s.api.stacks.stack_labels import PROXY, is_proxy
from h9s.diagnosis.verdict import Verdict, condition
from h9s.presentation.columns.events import event_order

if TYPE_CHECKING:
    from h9s.placement.state import SchedulingState

#: An object's class, namespace and name.
Identity: TypeAlias = tuple[type[Any], str, str]
#: The terms for the time, for the scheduler's state, and, paired with a node's name, for whether it is down.
_CLOCK, _SCHEDULER, _DOWN = "clock", "scheduler", "down"


class Query(NamedTuple):
    """A list of objects to read. The selectors only reduce what is read. The snapshot may have more objects,
    so rules select again."""

    cls: type[Any]
    namespace: str = ""
    fields: str = ""
    labels: str = ""


_NODES = Query(Node)


class UnreadError(Exception):
    """A rule needs these lists."""

    def __init__(self, *queries: Query) -> None:
        super().__init__(*queries)
        self.queries = queries


class Snapshot:
    """The objects that one user sees at the time `now`, in seconds since 1970.

    Without `asks_scheduler`, a pending pod is explained by its status alone, which spares reading the whole
    cluster.
    """

    def __init__(self, now: float, *, asks_scheduler: bool = True) -> None:
        #: The lists that were asked for: True if their objects are here, False if they are forbidden.
        self.lists: dict[Query, bool] = {}
        self.objects: dict[Identity, Any] = {}
        #: The objects whose verdict may have changed, the latest last. The caller removes those it has
        #: judged.
        self.outdated: dict[Any, None] = {}
        self.asks_scheduler = asks_scheduler
        self._now = now
        #: The objects under each of their `_terms`.
        self._index: defaultdict[object, dict[Identity, Any]] = defaultdict(dict)
        #: The classes and namespaces that are indexed by label, which few rules need.
        self._labelled: set[tuple[type[Any], str]] = set()
        #: The cached verdicts, each with the terms that it has read.
        self._verdicts: dict[object, tuple[Verdict, tuple[object, ...]]] = {}
        #: For each term, the keys of the verdicts that have read it.
        self._readers: defaultdict[object, set[object]] = defaultdict(set)
        #: The times at which a cached verdict may change. Each of them is a term too.
        self._deadlines: set[float] = set()
        #: The terms that the running rule has read, and the names of the lists that the user may not read.
        self._read: set[object] = set()
        self._unseen: set[str] = set()
        #: The scheduler's state. It is built when a rule first asks for it, and then follows the changes.
        self._scheduler: SchedulingState | None = None
        #: The classes whose changes affect where a pod fits. Until `_scheduler` is built, only pods count.
        self._scheduled_classes: tuple[type[Any], ...] = (Pod,)
        #: Whether an object of those classes has changed since the last `advance`.
        self._may_place_otherwise = False
        #: The names of the nodes that are not ready.
        self._down: set[str] = set()

    # -- changes

    def put(self, obj: ApiObject, *, deleted: bool = False) -> None:
        """Add, replace or remove an object."""
        cls, namespace, _ = identity = identity_of(obj)
        by_label = (cls, namespace) in self._labelled
        old = self.objects.pop(identity, None)
        if old is not None:
            for term in _terms(old, namespace, by_label=by_label):
                del self._index[term][identity]
                if not self._index[term]:
                    del self._index[term]
                self._outdate(term)
        if not deleted:
            self.objects[identity] = obj
            for term in _terms(obj, namespace, by_label=by_label):
                self._index[term][identity] = obj
                if term in self._readers:
                    self._outdate(term)
        # No verdict can depend on this new object by name, so it only needs a verdict of its own.
        if old is None and not deleted and identity not in self._readers:
            self.outdated[identity] = None
        else:
            self._outdate(identity)
        if isinstance(obj, Node):
            self._note_readiness(obj, deleted=deleted)
        if self._scheduler and isinstance(obj, self._scheduled_classes):
            if old is not None:
                self._scheduler.observe(old, None)
            if not deleted:
                self._scheduler.observe(None, _as_placed(obj))
        self._may_place_otherwise |= isinstance(obj, self._scheduled_classes)

    def _note_readiness(self, node: Node, *, deleted: bool) -> None:
        name, ready = node.metadata.name, condition(node, "Ready")
        is_down = not deleted and ready is not None and ready.status != "True"
        if is_down == (name in self._down):
            return
        self._down ^= {name}
        self._outdate((_DOWN, name))
        # The verdicts on healthy pods are not cached, so they are not among the readers of that term.
        for identity, pod in self._index.get((Pod, "", ()), {}).items():
            if pod.spec.node_name == name:
                self._outdate(identity)

    def advance(self, now: float) -> None:
        """Set the time, and drop the verdicts that depend on it.

        Where a pending pod fits depends on every pod and node. So the verdicts that asked the scheduler are
        dropped only here, and not after each change.
        """
        self._now = now
        if self._may_place_otherwise:
            self._may_place_otherwise = False
            self._outdate(_SCHEDULER)
        for term in (_CLOCK, *(each for each in self._deadlines if each <= now)):
            self._outdate(term)
        self._deadlines = {each for each in self._deadlines if each in self._readers}

    def begin_asking_scheduler(self) -> None:
        """From now on, explain a pending pod by trying to place it with the scheduler's code."""
        self.asks_scheduler = True
        self._outdate(_SCHEDULER)

    def _outdate(self, key: object) -> None:
        """Drop the cached verdict with this key, and all verdicts that have read it, directly or through
        others."""
        for term in self._verdicts.pop(key, (None, ()))[1]:
            self._readers[term].discard(key)
            if not self._readers[term]:
                del self._readers[term]
        for reader in self._readers.pop(key, ()):
            self._outdate(reader)
        self.outdated.pop(key, None)
        if key in self.objects:
            self.outdated[key] = None

    # -- what rules ask

    def remembered(self, key: object, rule: Callable[[], Verdict]) -> Verdict:
        """Return the rule's verdict, with what it could not see. It runs again only if what it read has
        changed."""
        if key not in self._verdicts:
            outer = self._read, self._unseen
            # The rule may run inside another one, so it collects what it reads in sets of its own.
            read = self._read = set[object]()
            unseen = self._unseen = set[str]()
            try:
                verdict = rule()
            finally:
                self._read, self._unseen = outer
            self._verdicts[key] = (
                verdict._replace(unseen=tuple(sorted(unseen))) if unseen else verdict,
                (*read,),
            )
            for term in read:
                self._readers[term].add(key)
        verdict, terms = self._verdicts[key]
        if terms:
            self._read.add(key)
        self._unseen.update(verdict.unseen)
        return verdict

    def sees(self, *queries: Query) -> bool:
        """Return whether the user may read all these lists. A forbidden one is named in the verdict's
        `unseen`. Raises UnreadError, as do all methods that return objects."""
        if self.may_read(*queries):
            return True
        for each in (each for each in queries if not self._covers(each)):
            kind = kind_of(each.cls)
            is_everywhere = kind.namespaced and not each.namespace
            self._unseen.add(f"{kind.plural} of all namespaces" if is_everywhere else kind.plural)
        return False

    def may_read(self, *queries: Query) -> bool:
        """Do what `sees` does, but without naming a forbidden list in the verdict."""
        missing = [each for each in queries if not self._covers(each)]
        if unread := [each for each in missing if self._is_unread(each)]:
            raise UnreadError(*unread)
        return not missing

    def is_down(self, node: str) -> bool:
        """Return whether the user sees that this node is not ready. The statuses of its pods may not show
        that: the node cannot write them, and the controller marks only pods that get traffic, and no pod at
        all if every node is lost."""
        if _NODES not in self.lists:
            raise UnreadError(_NODES)
        self._read.add((_DOWN, node))
        return node in self._down

    def _covers(self, query: Query) -> bool:
        """Return whether this list, or a wider one that includes it, has been read."""
        cls, namespace, fields, _ = query
        # A wider list has no label selector, and may also lack the namespace or the field selector.
        wider: Any = ((cls, where, which, "") for where in ("", namespace) for which in ("", fields))
        return any(map(self.lists.get, wider)) or self.lists.get(query, False)

    def _is_unread(self, query: Query) -> bool:
        """Return whether neither this list nor the one without selectors has been asked for. If that one is
        forbidden, this one is not tried."""
        return query not in self.lists and Query(query.cls, query.namespace) not in self.lists

    def find(
        self,
        cls: type[M],
        namespace: str = "",
        by: tuple[str, ...] = (),
        *,
        fields: str = "",
        labels: str = "",
    ) -> list[M]:
        """Return the objects that the user sees in a namespace, or in all if that is "". `by` is one of the
        indexes of `_terms`."""
        self.sees(Query(cls, namespace, fields, labels))
        # Build the index by label when it is first needed.
        if by[:1] == ("label",) and (cls, namespace) not in self._labelled:
            self._labelled.add((cls, namespace))
            for identity, obj in self._index.get((cls, namespace, ()), {}).items():
                for each in _terms(obj, namespace, by_label=True):
                    self._index[each][identity] = obj
        term = (cls, namespace, by)
        self._read.add(term)
        found = self._index.get(term, {})
        return [found[identity] for identity in sorted(found)]

    def get(self, cls: type[M], namespace: str, name: str, *, fields: str = "") -> M | None:
        """Return an object, or None if it does not exist or the user does not see its kind."""
        identity = (cls, namespace, name)
        self._read.add(identity)
        if identity not in self.objects:
            self.sees(Query(cls, namespace, fields))
        return self.objects.get(identity)

    def owned(self, cls: type[M], owner: ApiObject, labels: str = "") -> list[M]:
        """Return the objects of a kind that name this owner, the newest first."""
        found = self.find(cls, owner.metadata.namespace, ("owner", owner.metadata.uid), labels=labels)
        return sorted(found, key=lambda each: -each.metadata.creation_timestamp.seconds)

    def events(self, obj: ApiObject, fields: str) -> list[Event]:
        """Return the events of this very object, the latest first."""
        metadata = obj.metadata
        terms = (("about", metadata.uid), ("about", kind_of(obj).kind, metadata.name))
        found = [each for by in terms for each in self.find(Event, metadata.namespace, by, fields=fields)]
        return sorted(found, key=event_order, reverse=True)

    def warnings(self, obj: ApiObject) -> list[Event]:
        """Return the object's events of the type Warning, the latest first."""
        return [each for each in self.events(obj, "type=Warning") if each.type == "Warning"]

    def details(self, obj: ApiObject, reason: str) -> Details:
        """Return the details of the object's latest warning with this reason; empty if there are none."""
        return next(
            (Details.of_event(each) for each in self.warnings(obj) if each.reason == reason), NO_DETAILS
        )

    @property
    def now(self) -> float:
        """The time of the snapshot. A verdict that reads it holds only until the time advances."""
        self._read.add(_CLOCK)
        return self._now

    def is_recent(self, time: Timestamp, seconds: float) -> bool:
        """Return whether `time` is less than `seconds` ago."""
        return self.is_before(time.seconds + seconds)

    def is_before(self, deadline: float) -> bool:
        """Return whether the deadline is still to come. If so, the verdict that asks holds only until
        then."""
        if is_before := self._now < deadline:
            self._read.add(deadline)
            self._deadlines.add(deadline)
        return is_before

    def scheduler(self) -> SchedulingState | None:
        """Return the scheduler's state, or None unless the user sees all objects that the scheduler does.
        With only some of them, the numbers would be wrong."""
        self._read.add(_SCHEDULER)
        if not (self.asks_scheduler and self.sees(Query(Node), Query(Pod))):
            return None
        # This is imported here, because the import takes time and most commands do not need it.
        from h9s.placement.state import CLASSES, SchedulingState

        if not self.sees(*map(Query, CLASSES)):
            return None
        if self._scheduler is None:
            state = SchedulingState()
            for cls in CLASSES:
                for obj in self._index.get((cls, "", ()), {}).values():
                    state.observe(None, _as_placed(obj))
            self._scheduler, self._scheduled_classes = state, CLASSES
        return self._scheduler


def may_matter(event: Event) -> bool:
    """Return whether the event is in one of the lists that rules read. Most events are not."""
    return (
        event.type == "Warning"
        or event.reason == "Killing"
        or event.involved_object.kind == "PersistentVolumeClaim"
    )


def identity_of(obj: ApiObject) -> Identity:
    """Return the object's key in `Snapshot.objects`."""
    metadata = obj.metadata
    return type(obj), metadata.namespace, metadata.name


def _as_placed(obj: ApiObject) -> ApiObject:
    """Return the object, but a nominated pod as if it were bound. A pod that waits for its victims holds room
    on their node, which only a running scheduler counts."""
    if isinstance(obj, Pod) and obj.status.nominated_node_name and not obj.spec.node_name:
        obj = copy.deepcopy(obj)
        obj.spec.node_name = obj.status.nominated_node_name
    return obj


def _terms(obj: ApiObject, namespace: str, *, by_label: bool) -> set[object]:
    """Return the index entries of an object. Each is (class, namespace, `by`), as `Snapshot.find` looks them
    up."""
    cls = type(obj)
    terms: set[object] = {(cls, "", ()), (cls, namespace, ())}
    for owner in obj.metadata.owner_references[:]:
        terms.add((cls, namespace, ("owner", owner.uid)))
    if by_label:
        labels = obj.metadata.labels
        terms.update([(cls, namespace, ("label", key, labels[key])) for key in labels])
    if is_proxy(obj.metadata):
        terms.add((cls, "", (PROXY,)))
    if isinstance(obj, Node) and obj.metadata.annotations.get(foreign_containers.ANNOTATION):
        terms.add((cls, "", (foreign_containers.ANNOTATION,)))
    if isinstance(obj, Ingress):
        terms.update(
            (cls, where, ("host", rule.host)) for rule in obj.spec.rules for where in ("", namespace)
        )
    if isinstance(obj, Event):
        about = obj.involved_object
        terms.add((cls, namespace, ("about", about.uid) if about.uid else ("about", about.kind, about.name)))
    return terms
