"""A copy of a cluster's objects, on which its controllers and its scheduler take turns until they rest.

The copy is at *rest* when none of them has anything to do. A *trial* is a block of changes to the copy that
is undone afterwards, so that one copy can be used to try several things.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections import Counter
from collections.abc import Callable, Coroutine, Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, TypeAlias, cast

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, batch_pb2, cluster_pb2, log_pb2
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Namespace, Node, Pod
from h9s._pb.policy_pb2 import PodDisruptionBudget
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.details import Details
from h9s.api.kinds import ALL_KINDS_LEVEL, ApiObject, ClassOrKind, M, kind_of
from h9s.api.objects import collection_prefix, decode, encode, from_any, object_key, parse_key
from h9s.api.volumes import external
from h9s.client import Client
from h9s.client.informer import Index, Informer
from h9s.client.operations import create
from h9s.client.results import Listing
from h9s.clock import now_timestamp
from h9s.controllers.cluster import Cluster
from h9s.controllers.config_changes import ConfigChangeController
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.daemon_set.controller import DaemonSetController
from h9s.controllers.decision import Decision
from h9s.controllers.deployment.controller import DeploymentController
from h9s.controllers.disruption import DisruptionController
from h9s.controllers.garbage_collector.controller import GarbageCollector
from h9s.controllers.job.controller import JobController
from h9s.controllers.node_evictions import EVICTION_SECONDS
from h9s.controllers.node_lifecycle import NodeLifecycleController
from h9s.controllers.replica_set.controller import ReplicaSetController, ReplicationControllerController
from h9s.controllers.replication.controller import ReplicatedVolumeController
from h9s.controllers.stacks.depends_on import DependsOnController
from h9s.controllers.stateful_set.controller import StatefulSetController
from h9s.controllers.volumes.claims import ClaimController
from h9s.controllers.volumes.ephemeral import EphemeralVolumeController
from h9s.controllers.volumes.host_folders import HostFolderController
from h9s.controllers.volumes.volumes import VolumeController
from h9s.errors import ConflictError, H9sError
from h9s.placement import state
from h9s.planning.provisioners import assumed_volume
from h9s.scheduler.binding import bind_pod
from h9s.scheduler.commits import commits_of
from h9s.store.keyspace import EMPTY, KeyspaceEditor, KeyspaceView
from h9s.store.model import KeyValue
from h9s.store.protocol import View

#: What an apiserver would write for a commit, after defaults, validation and admission. Raises H9sError.
Admit: TypeAlias = Callable[[Sequence[api_pb2.Operation], View, Timestamp], Iterable[log_pb2.Mutation]]

#: A plan simulates at most this much time. What would take longer counts as never happening.
HORIZON_SECONDS = 24 * 3600.0
#: A workload that wants more pods than this is not simulated in full.
_MOST_PODS = 10_000
#: About how many pods such a workload gets.
_SAMPLE = 100
#: The controllers whose delays are simulated, because pods start or stop when they are over. The delays of
#: the other controllers are polls, or deadlines of rollouts.
_WAITING = (
    NodeLifecycleController,
    ReplicaSetController,
    ReplicationControllerController,
    StatefulSetController,
    DaemonSetController,
)
#: The kind of object that a controller's keys name, for the controllers whose `event_object` does not return
#: it.
_KEYED_BY: dict[type[Any], type[Any]] = {
    NodeLifecycleController: Node,
    ReplicatedVolumeController: ReplicatedVolume,
    EphemeralVolumeController: Pod,
    HostFolderController: PersistentVolumeClaim,
    VolumeController: PersistentVolume,
    DisruptionController: PodDisruptionBudget,
}


class NoShortcutError(Exception):
    """The shortcut cannot simulate this loss, for example because pods would be preempted while some are
    `hidden`."""


class _PodsByNode(Index[Pod, str]):
    """The index of pods by their node, without the pods that are hidden."""

    def __init__(self, cluster: Cluster, hidden: set[str]) -> None:
        self._all, self._hidden = cluster.pods_by_node, hidden

    def get(self, value: str) -> list[Pod]:
        return [pod for pod in self._all.get(value) if pod.metadata.uid not in self._hidden]


class _Clock:
    """A clock that stands still until it is set."""

    def __init__(self, now: float) -> None:
        self.now = now
        #: The time that undone trials have taken. The wall clock leaves it out, so that trials bring no Job
        #: closer to its deadline.
        self.undone = 0.0

    def monotonic(self) -> float:
        return self.now

    def wall(self) -> float:
        return self.now - self.undone


class _Reader:
    """The part of a `Client` that controllers use while they decide."""

    name = "plan"

    def __init__(self, copy: ClusterCopy) -> None:
        self.clock, self.rng, self._copy = copy.clock, random.Random(0), copy

    async def list(self, cls: ClassOrKind[M], namespace: str = "", **_: Any) -> Listing[Any]:
        return Listing(self._copy.read(cls, namespace), self._copy.view.revision)

    async def commit(self, operations: Sequence[api_pb2.Operation], *, dry_run: bool) -> None:
        assert dry_run, "a controller writes through its decision"
        self._copy.try_out(operations)

    async def cluster_status(self) -> cluster_pb2.ClusterStatusResponse:
        return cluster_pb2.ClusterStatusResponse(feature_level=ALL_KINDS_LEVEL)


class ClusterCopy:
    """A copy of a cluster with its controllers and its scheduler. `now` is in seconds since 1970."""

    def __init__(self, stored: Sequence[KeyValue], *, revision: int, now: float, admit: Admit) -> None:
        self.clock = _Clock(now)
        self.cluster = Cluster(cast("Client", _Reader(self)))
        #: The uids of pods on a lost node that the `Shortcut` deals with. `pods_by_node` leaves them out, so
        #: that no controller evicts them.
        self.hidden: set[str] = set()
        self.cluster.pods_by_node = _PodsByNode(self.cluster, self.hidden)
        # A plan shows where an update ends, so no checkpoint or restore holds it back.
        self.cluster.checkpoints_by_stack = Index(self.cluster.snapshot_groups, lambda _: ())
        self.cluster.restores_by_stack = Index(self.cluster.group_restores, lambda _: ())
        self.scheduling = state.SchedulingState()
        #: By uid: the objects whose last change by a component has failed, with the reason.
        self.refusals: dict[str, tuple[ApiObject, Details]] = {}
        #: The same for unexpected errors, which the end of a trial does not take back.
        self.crashes: dict[str, tuple[ApiObject, Details]] = {}
        #: The keys that a trial has written, in that order.
        self._changed: dict[str, None] = {}
        #: Under True: the pods without a node.
        self.pending = Index(self.cluster.pods, lambda pod: () if pod.spec.node_name else (True,))
        self._admit = admit
        self._collections = {each.cls: each for each in self.cluster.cache.collections}
        #: All keys and their values, in the form that the store keeps them in.
        self._groups = EMPTY
        self._revision = revision
        #: A heap of delayed keys: when each is due, a number that breaks ties, its controller and the key.
        self._timers: list[tuple[float, int, Controller[Any], Hashable]] = []
        #: By uid: how many commits of a workload have created something.
        self._creations = Counter[str]()
        self._order = itertools.count()
        # Pending pods are scheduled in the order in which they came.
        self._store([(each.key, each) for each in sorted(stored, key=_creation)])
        for cls in state.ALL_CLASSES:
            self._collections[cls].add_handler(self.scheduling.observe)
        # This informer gets only the Secrets that are written from now on. Of the others, the copy has only
        # the names.
        secrets = self._collections[Secret] = Informer(self.cluster.client, Secret)
        secrets.synced.set()
        self._queues: dict[Controller[Any], dict[Hashable, None]] = {}
        for controller in _controllers(self.cluster, secrets):
            queue = self._queues[controller] = dict.fromkeys(controller.initial_keys())
            for watch in controller.watches():
                watch.collection.add_handler(partial(_enqueue, queue, watch))
            if isinstance(controller, GarbageCollector):
                # Some owners are not in the copy, and their dependents must not be collected for that.
                queue.clear()

    @property
    def view(self) -> View:
        """All keys, as they are now."""
        return KeyspaceView(self._groups, revision=self._revision)

    def read(self, cls: ClassOrKind[M], namespace: str = "") -> list[Any]:
        """Return the objects of a kind, also of one that the controllers do not cache."""
        kind = kind_of(cls)
        found = self.view.scan(collection_prefix(kind, namespace))
        return [decode(kind, each.value, each.mod_revision) for each in found]

    def commit(self, operations: Sequence[api_pb2.Operation]) -> None:
        """Check and write the operations, as an apiserver does. Raises H9sError."""
        written = self.try_out(operations)
        self._write((each.key, each.value if each.HasField("value") else None) for each in written)

    def try_out(self, operations: Sequence[api_pb2.Operation]) -> Iterable[log_pb2.Mutation]:
        """Return what a commit would write. Raises H9sError."""
        return self._admit(operations, self.view, now_timestamp(self.clock))

    def admitted(self, pod: Pod) -> Pod:
        """Return the pod as it would be created. Raises H9sError."""
        written = self.try_out([create(pod)])
        return Pod.FromString(
            next(each.value for each in written if each.key.startswith(kind_of(Pod).key_prefix))
        )

    def put(self, *objects: ApiObject) -> None:
        """Store objects as they are, without any check."""
        self._write((_key(each), encode(each)) for each in objects)

    @contextmanager
    def trial(self) -> Iterator[None]:
        """Undo all changes of the block. The copy must be at rest before it."""
        view = self.view
        refusals = dict(self.refusals)
        pending = self.pending.get(True)
        began = self.clock.now
        self._changed.clear()
        try:
            yield
        finally:
            self._store([(key, view.get(key)) for key in reversed(self._changed)])
            for pod in sorted(pending, key=lambda each: _creation(view.get(_key(each)))):
                # Queue the pods again in their order. The scheduler does not expect a pod to lose its node.
                self.scheduling.observe(pod, None)
                self.scheduling.observe(None, pod)
            self.refusals = refusals
            self.clock.undone += self.clock.now - began
            self._timers.clear()
            self._creations.clear()
            for each in self._queues.values():
                each.clear()

    def work(self) -> None:
        """Let the controllers and the scheduler decide until none of them has anything to do."""
        while True:
            if controller := next((each for each, queue in self._queues.items() if queue), None):
                queue = self._queues[controller]
                for key in list(queue):
                    del queue[key]
                    with self.tolerating(self._subject(controller, key)):
                        self._carry_out(controller, key, _result(controller.decide(key)))
            elif self.scheduling.waiting_count:
                self._schedule()
            else:
                return

    @contextmanager
    def tolerating(self, obj: ApiObject | None) -> Iterator[None]:
        """Add an error of the block to the `refusals` of the object, if there is one. The real components go
        on with all other objects too."""
        try:
            yield
        except Exception as error:
            if obj is None or isinstance(error, MemoryError):
                raise
            if isinstance(error, H9sError):
                self.refusals[obj.metadata.uid] = (obj, Details.of_error(error))
            else:
                crash = obj, Details(text=repr(error))
                self.crashes[obj.metadata.uid] = self.refusals[obj.metadata.uid] = crash

    def _subject(self, controller: Controller[Any], key: Any) -> ApiObject | None:
        """Return the object that a controller's key stands for, or else its namespace."""
        of = self.cluster.cache.of
        if isinstance(controller, GarbageCollector | DependsOnController):
            return of(Namespace).get(
                "", key.namespace if isinstance(controller, GarbageCollector) else key[0]
            )
        if cls := _KEYED_BY.get(type(controller)):
            return cast("ApiObject | None", of(cls).get(*(("", key) if isinstance(key, str) else key)))
        return controller.event_object(key)

    def wait(self, *, until: float) -> bool:
        """Let the time pass until a controller wants to look again; return whether one does."""
        if not self._timers or self._timers[0][0] > until:
            return False
        # Timestamps have whole seconds.
        self.clock.now = max(self._timers[0][0], self.clock.now + 1)
        while self._timers and self._timers[0][0] <= self.clock.now:
            _, _, controller, key = heapq.heappop(self._timers)
            self._queues[controller][key] = None
        return True

    def retry_refused(self) -> None:
        """Try again all that was refused, as the controllers do after a pause."""
        for controller, queue in self._queues.items():
            found = (obj.metadata for obj, _ in self.refusals.values() if type(obj) is controller.events_on)
            queue.update(dict.fromkeys((each.namespace, each.name) for each in found))
        for pod in self.pending.get(True):
            if pod.metadata.uid in self.refusals:
                self.scheduling.observe(None, pod)

    def _schedule(self) -> None:
        cycle = self.scheduling.schedule()
        for binding in cycle.bindings:
            self.refusals.pop(binding.pod.metadata.uid, None)
            with self._scheduling(binding.pod):
                try:
                    self.commit(bind_pod(*binding))
                except ConflictError:
                    # Another pod of this round has bound the same claim.
                    self.scheduling.forget_assumed(binding.pod)
        if self.hidden and (cycle.nominations or cycle.provisionings):
            self.scheduling.forget_all_assumed()
            raise NoShortcutError
        # These commits concern the pods that got no node. The first operation of each writes that pod's
        # status.
        for operations in commits_of(cycle._replace(bindings=[]), now_timestamp(self.clock)):
            with self._scheduling(cast("Pod", from_any(operations[0].object))):
                self.commit(operations)

    @contextmanager
    def _scheduling(self, pod: Pod) -> Iterator[None]:
        """Tolerate an error of the block, and then take the pod from the scheduler, which would try it again
        without end."""
        has_failed = True
        with self.tolerating(pod):
            yield
            has_failed = False
        if has_failed:
            self.scheduling.forget_victims(pod)
            self.scheduling.observe(pod, None)

    def _carry_out(self, controller: Controller[Any], key: Hashable, decision: Decision) -> None:
        """Commit a controller's decision, record a failure in `refusals`, and set the timer that the decision
        asks for."""
        failure, subject = decision.failure, controller.event_object(key)
        creates = any(each.verb == each.CREATE for each in decision.operations)
        if creates and subject is not None and (why := self._why_endless(subject)):
            self.refusals[subject.metadata.uid] = (subject, Details(text=why))
            return
        try:
            if decision.operations:
                self.commit(decision.operations)
            elif isinstance(subject, PersistentVolumeClaim) and external.awaited_provisioner(subject):
                self.commit([create(assumed_volume(subject))])
        except H9sError as error:
            if decision.if_refused is not None:
                self._carry_out(controller, key, decision.if_refused(error))
                return
            failure = error
        if subject is not None and failure is not None:
            self.refusals[subject.metadata.uid] = (subject, Details.of_error(failure))
        elif subject is not None:
            self._creations[subject.metadata.uid] += creates
            self.refusals.pop(subject.metadata.uid, None)
        waits = isinstance(controller, _WAITING) or _pauses_after_failure(subject)
        if decision.requeue_after is not None and failure is None and waits:
            due = self.clock.now + decision.requeue_after
            heapq.heappush(self._timers, (due, next(self._order), controller, key))

    def _why_endless(self, subject: Any) -> str:
        """Return why a workload would go on creating pods, so that no rest would come; "" if it would not."""
        spec, uid = subject.spec, subject.metadata.uid
        size = max(getattr(spec, name, 0) for name in ("replicas", "parallelism"))
        if size > _MOST_PODS and len(self.cluster.dependents(uid)) >= _SAMPLE:
            return f"it requests {size:,} pods, and a plan simulates at most {_MOST_PODS:,} per workload"
        needed = max(len(self.cluster.nodes), size, min(getattr(spec, "completions", 0), _SAMPLE))
        # Allow several attempts for each pod, with a margin for small workloads.
        if self._creations[uid] > 20 + 3 * needed:
            return "its pods are evicted as soon as they are created"
        return ""

    def _write(self, values: Iterable[tuple[str, bytes | None]]) -> None:
        """Store the values at the next revision. None deletes a key."""
        revision = self._revision = self._revision + 1
        view = self.view
        changes: list[tuple[str, KeyValue | None]] = []
        for key, value in values:
            if value is None:
                changes.append((key, None))
            else:
                create_revision = _creation(view.get(key)) or revision
                changes.append((key, KeyValue(key, value, create_revision, revision)))
        self._store(changes)

    def _store(self, changes: Sequence[tuple[str, KeyValue | None]]) -> None:
        """Change the keys, and then the caches of the controllers. None deletes a key."""
        editor = KeyspaceEditor(self._groups)
        for key, found in changes:
            if found is not None:
                editor.set(key, found)
            elif editor.get(key) is not None:
                editor.delete(key)
        self._groups, self.cluster.cache.revision = editor.finish(), self._revision
        for key, found in changes:
            kind, namespace, name = parse_key(key)
            collection = self._collections.get(kind.message)
            self._changed[key] = None
            if collection is None:
                continue
            if found is None and (gone := collection.get(namespace, name)):
                self.refusals.pop(gone.metadata.uid, None)
            collection.apply((namespace, name), found and decode(kind, found.value, found.mod_revision))


def _controllers(cluster: Cluster, secrets: Informer[Secret]) -> Sequence[Controller[Any]]:
    """Return the controllers that decide which pods there are, and where they can run. A controller gets its
    turn only when those before it have nothing to do."""
    return (
        NodeLifecycleController(cluster, eviction_timeout_seconds=EVICTION_SECONDS),
        ReplicatedVolumeController(cluster),
        ConfigChangeController(cluster, secrets),
        ReplicaSetController(cluster),
        ReplicationControllerController(cluster),
        DeploymentController(cluster, waits_for_images=False),
        StatefulSetController(cluster),
        DaemonSetController(cluster),
        JobController(cluster),
        GarbageCollector(cluster),
        EphemeralVolumeController(cluster),
        HostFolderController(cluster),
        ClaimController(cluster),
        VolumeController(cluster),
        DependsOnController(cluster),
        DisruptionController(cluster),
    )


def _pauses_after_failure(obj: ApiObject | None) -> bool:
    """Return whether the object is a Job that will replace a pod. A Job's other waits are for its deadline
    and its deletion."""
    if not isinstance(obj, batch_pb2.Job) or obj.status.conditions:
        return False
    return obj.status.failed > 0 and obj.status.active < obj.spec.parallelism


def _enqueue(queue: dict[Hashable, None], watch: Watch[Any], old: Any, new: Any) -> None:
    for key in watch.keys(old, new):
        queue[key] = None


def _creation(found: KeyValue | None) -> int:
    """Return the revision at which a key was created, or 0 if it does not exist."""
    return 0 if found is None else found.create_revision


def _key(obj: ApiObject) -> str:
    return object_key(kind_of(obj), obj.metadata.namespace, obj.metadata.name)


def _result(deciding: Coroutine[Any, Any, Decision]) -> Decision:
    """Run a controller's `decide` to its end without an event loop. Nothing that it awaits in a copy really
    waits."""
    try:
        while True:
            deciding.send(None)
    except StopIteration as end:
        return cast("Decision", end.value)
