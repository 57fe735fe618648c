"""Evicts pods from nodes that are not ready or have NoExecute taints, and deletes the pods of deleted nodes.

The apiserver decides whether a node is Ready; this controller waits and evicts. It measures time on its own
monotonic clock, from when it saw the node become not ready, and never from before it led. So clocks need not
agree, and a failover of the controller manager or of an apiserver does not make a node look silent for longer
than it was watched.

A pod is *given up* if its howbelet reports that it has failed while the container runtime is unavailable.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from typing import ClassVar

from h9s._pb import core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.cluster.components import BAD_NETWORK, RUNTIME_UNAVAILABLE
from h9s.api.volumes import replication, storage
from h9s.api.volumes.last_copies import can_do_without
from h9s.api.workloads import pods, shutdowns
from h9s.api.workloads.single_pods import may_be_replaced
from h9s.clock import now_timestamp
from h9s.controllers import lost_pods
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.controllers.node_evictions import (
    ObservedNode,
    TaintKey,
    decide,
    eviction_order,
    is_given_up,
    is_marked_not_ready,
    is_ready,
    no_execute_taints,
    why_not_ready,
)
from h9s.placement.volume_matching import is_only_on


class NodeLifecycleController(Controller[str]):
    """Measures how long nodes have been in trouble, and evicts their pods. Its keys are the names of nodes,
    existing or deleted."""

    name: ClassVar[str] = "nodelifecycle"

    def __init__(self, cluster: Cluster, *, eviction_timeout_seconds: float) -> None:
        super().__init__(cluster)
        self._eviction_timeout_seconds = eviction_timeout_seconds
        #: When each node was first seen not ready. All times here are monotonic seconds.
        self._not_ready_since: dict[str, float] = {}
        #: By node: when each of its NoExecute taints was first seen.
        self._tainted_since: dict[str, dict[TaintKey, float]] = {}
        #: When each pod, by uid, was first seen bound.
        self._bound_since: dict[str, float] = {}
        #: For each node that is not ready, the uids of its pods that were marked not ready.
        self._marked: dict[str, set[str]] = {}
        #: For each node that is not ready, the uids of its pods whose status says that the node is lost.
        self._told: dict[str, set[str]] = {}
        #: When each pod was first seen given up by its howbelet, by node and uid.
        self._given_up_since: dict[str, dict[str, float]] = {}
        #: The nodes with pods that stay only until another node can run them.
        self._with_staying_pods: set[str] = set()
        #: The names of the ready nodes.
        self._ready: set[str] = set()
        self._leading_since = 0.0
        #: Since when at least one node has been ready without interruption.
        self._some_ready_since = 0.0
        #: By node: the event about its last change of readiness, until a decision records it.
        self._announcements: dict[str, EventNote] = {}
        cluster.nodes.add_handler(self._observe)
        cluster.pods.add_handler(self._observe_pod)

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._cluster.nodes, self._keys_of_node),
            Watch(self._cluster.pods, _keys_of_pod),
            Watch(
                self._cluster.replicated_volumes,
                lambda _old, _new: [*self._not_ready_since, *self._given_up_since],
            ),
            *(
                Watch(each, lambda _old, _new: sorted(self._with_staying_pods))
                for each in (self._cluster.nodes, self._cluster.volumes, self._cluster.claims)
            ),
        )

    def initial_keys(self) -> Iterable[str]:
        """Start to measure time: this process leads now."""
        self._leading_since = self._clock.monotonic()
        self._announcements.clear()
        return ()

    async def decide(self, key: str) -> Decision:
        announcement = self._announcements.pop(key, None)
        node = self._cluster.nodes.get("", key)
        is_troubled = key in self._not_ready_since or key in self._given_up_since
        self._with_staying_pods.discard(key)
        if announcement is None and node is not None and not is_troubled and not node.spec.taints:
            # The node is healthy. Each new pod enqueues it, so return before all its pods are read.
            return NOTHING_TO_DO
        members = tuple(sorted(self._cluster.pods_by_node.get(key), key=eviction_order))
        with_primary = self._with_primary_on(key, members) if key in self._not_ready_since else {}
        staying = self._staying(key, members) if is_troubled else frozenset()
        if staying:
            self._with_staying_pods.add(key)
        serving = self._serving(members) - staying if shutdowns.is_shutting_down(node) else frozenset()
        decision = decide(
            ObservedNode(
                name=key,
                node=node,
                pods=members,
                now=self._clock.monotonic(),
                not_ready_since=self._not_ready_since.get(key),
                timeout_since=max(self._leading_since, self._some_ready_since),
                any_ready=bool(self._ready),
                eviction_timeout_seconds=self._eviction_timeout_seconds,
                tainted_since=self._tainted_since.get(key, {}),
                bound_since={
                    uid: self._bound_since[uid]
                    for pod in members
                    if (uid := pod.metadata.uid) in self._bound_since
                },
                marked=frozenset(self._marked.get(key, ())),
                time=now_timestamp(self._clock),
                volumes=self._volumes_on(key, members) if key in self._not_ready_since else (),
                with_primary=frozenset(with_primary),
                connected=frozenset(uid for uid, is_connected in with_primary.items() if is_connected),
                given_up_since=self._given_up_since.get(key, {}),
                staying=staying,
                told=frozenset(self._told.get(key, ())),
                serving=serving,
                is_switching_over=bool(serving) and (bool(with_primary) or self._awaits_volume_of(key)),
            )
        )
        if announcement is None:
            return decision
        return Decision(decision.operations, (announcement, *decision.event_notes), decision.requeue_after)

    def _serving(self, members: Iterable[core_pb2.Pod]) -> frozenset[str]:
        """Return the uids of the pods that may run beside their replacements."""
        return frozenset(
            pod.metadata.uid
            for pod in members
            if shutdowns.may_serve_until_replaced(pod) and not self._cluster.has_strategy_recreate(pod)
        )

    def _awaits_volume_of(self, node: str) -> bool:
        """Return whether a pod has yet to start with a replicated volume that has a copy on this node."""
        for pod in self._cluster.pods.items():
            if pod.status.phase != pods.PENDING or not pod.spec.node_name or not pods.is_active(pod):
                continue
            if any(replication.copy_on(record, node) for record in self._cluster.records_of(pod)):
                return True
        return False

    def _staying(self, node: str, members: Iterable[core_pb2.Pod]) -> frozenset[str]:
        """Return the uids of the active pods that no other node could run.

        A pod stays for a reason of its own, or because one of its replicated volumes has to stay.
        """
        cluster, nodes = self._cluster, self._cluster.nodes.items()
        active = list(filter(pods.is_active, members))
        found = cluster.nodes.get("", node)
        has_howbelet = found is not None and (
            is_ready(found) or why_not_ready(found) in (RUNTIME_UNAVAILABLE, BAD_NETWORK)
        )
        staying = set()
        for pod in active:
            # While its howbelet runs, a pod that nobody would replace can only start again where it is.
            restarts_here = has_howbelet and not may_be_replaced(pod)
            if (
                restarts_here
                or lost_pods.tied_folder(pod, cluster.claims)
                or not lost_pods.can_move(pod, self._volumes_of([pod]), nodes)
            ):
                staying.add(pod.metadata.uid)
        groups = self._staying_groups(node, active, staying)
        for pod in active:
            if any(_group_of(record) in groups for record in cluster.records_of(pod)):
                staying.add(pod.metadata.uid)
        return frozenset(staying)

    def _staying_groups(self, node: str, active: Iterable[core_pb2.Pod], staying: Container[str]) -> set[str]:
        """Return the groups of replicated volumes that the node will not hand over.

        A howbelet that runs hands a volume over only to a current copy, only when all its pods leave, and
        only with its whole group.
        """
        groups = set()
        for pod in active:
            is_leaving = is_given_up(pod) and pod.metadata.uid not in staying
            for record in self._cluster.records_of(pod):
                if record.status.primary != node:
                    continue
                if not is_leaving or not can_do_without(record, node, self._ready):
                    groups.add(_group_of(record))
        return groups

    def _with_primary_on(self, node: str, members: Iterable[core_pb2.Pod]) -> dict[str, bool]:
        """Return, for the uid of each pod that has primaries of volumes on this node, whether all of them are
        connected to their peers."""
        connected_by_uid = {}
        for pod in members:
            if records := [each for each in self._cluster.records_of(pod) if each.status.primary == node]:
                peers = (replication.peer_of(each, node) for each in records)
                connected_by_uid[pod.metadata.uid] = all(
                    peer and peer.node_name in self._ready and peer.report.connection in replication.CONNECTED
                    for peer in peers
                )
        return connected_by_uid

    def _volumes_of(self, members: Iterable[core_pb2.Pod]) -> Iterable[volumes_pb2.PersistentVolume]:
        cluster = self._cluster
        keys = {(pod.metadata.namespace, name) for pod in members for name in storage.claim_names(pod)}
        claims = filter(None, (cluster.claims.get(*key) for key in sorted(keys)))
        return filter(None, (cluster.volumes.get("", claim.spec.volume_name) for claim in claims))

    def _volumes_on(
        self, node: str, members: Iterable[core_pb2.Pod]
    ) -> tuple[volumes_pb2.PersistentVolume, ...]:
        """Return the volumes of the pods that only this node can use, without replicated ones."""
        local = (one for one in self._volumes_of(members) if not replication.is_replicated(one))
        return tuple(one for one in local if is_only_on(one, node, self._cluster.nodes.items()))

    def _observe(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> None:
        """Keep the times and sets about nodes up to date."""
        node = new if new is not None else old
        assert node is not None
        name = node.metadata.name
        self._observe_taints(name, new)
        if new is None or is_ready(new):
            self._marked.pop(name, None)
            self._told.pop(name, None)
        if new is None:
            self._ready.discard(name)
            self._not_ready_since.pop(name, None)
        elif is_ready(new):
            if not self._ready:
                self._some_ready_since = self._clock.monotonic()
            self._ready.add(name)
            self._not_ready_since.pop(name, None)
        else:
            self._ready.discard(name)
            self._not_ready_since.setdefault(name, self._clock.monotonic())
        if old is not None and new is not None and is_ready(old) != is_ready(new):
            self._announcements[name] = _announcement(new)

    def _observe_pod(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        """Keep the times and sets about pods up to date."""
        if old is not None and (new is None or new.metadata.uid != old.metadata.uid):
            self._bound_since.pop(old.metadata.uid, None)
        if new is not None and new.spec.node_name:
            self._bound_since.setdefault(new.metadata.uid, self._clock.monotonic())
        if new is not None and new.spec.node_name in self._not_ready_since and is_marked_not_ready(new):
            self._marked.setdefault(new.spec.node_name, set()).add(new.metadata.uid)
        if (
            new is not None
            and new.spec.node_name in self._not_ready_since
            and new.status.reason == pods.NODE_LOST
        ):
            self._told.setdefault(new.spec.node_name, set()).add(new.metadata.uid)
        self._observe_giving_up(old, new)

    def _observe_giving_up(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        """Keep `_given_up_since` current. A pod that is still given up keeps its first time."""
        since = {}
        if old is not None and old.metadata.uid in (
            known := self._given_up_since.get(old.spec.node_name, {})
        ):
            since[old.metadata.uid] = known.pop(old.metadata.uid)
            if not known:
                del self._given_up_since[old.spec.node_name]
        if new is not None and is_given_up(new):
            uid, now = new.metadata.uid, self._clock.monotonic()
            self._given_up_since.setdefault(new.spec.node_name, {})[uid] = since.get(uid, now)

    def _observe_taints(self, name: str, node: core_pb2.Node | None) -> None:
        known = self._tainted_since.pop(name, {})
        if node is not None and (found := _taint_keys(node)):
            now = self._clock.monotonic()
            self._tainted_since[name] = {key: known.get(key, now) for key in found}

    def _keys_of_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[str]:
        """Return a node whose readiness, taints or reason for not being ready have changed. If it was the
        last or the first ready node, also all nodes that are not ready."""
        if old is not None and new is not None and is_ready(old) == is_ready(new):
            same = _taint_keys(old) == _taint_keys(new) and why_not_ready(old) == why_not_ready(new)
            return () if same else (new.metadata.name,)
        node = new if new is not None else old
        assert node is not None
        is_first_or_last_ready = len(self._ready) <= 1 and any(
            each is not None and is_ready(each) for each in (old, new)
        )
        return (node.metadata.name, *(self._not_ready_since if is_first_or_last_ready else ()))


def _group_of(record: ReplicatedVolume) -> str:
    """Return the name of the volume's group. A volume without one is a group by itself."""
    return record.spec.group or record.metadata.name


def _keys_of_pod(old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[str]:
    """Return the node of a pod that was just bound, marked for deletion or marked as lost, that has ended,
    or that has begun or ceased to be given up. It may then be time to evict further pods of that node."""
    if new is None or not new.spec.node_name:
        return ()
    if old is None or not old.spec.node_name:
        return (new.spec.node_name,)
    is_newly_deleted = new.metadata.HasField("deletion_timestamp") and not old.metadata.HasField(
        "deletion_timestamp"
    )
    is_newly_lost = new.status.reason == pods.NODE_LOST and old.status.reason != pods.NODE_LOST
    has_just_ended = pods.is_terminal(new) and not pods.is_terminal(old)
    if is_newly_deleted or is_newly_lost or has_just_ended or is_given_up(old) != is_given_up(new):
        return (new.spec.node_name,)
    return ()


def _taint_keys(node: core_pb2.Node) -> list[TaintKey]:
    return [(taint.key, taint.value) for taint in no_execute_taints(node)]


def _announcement(node: core_pb2.Node) -> EventNote:
    if is_ready(node):
        return EventNote(node, "Normal", "NodeReady", f"node {node.metadata.name} is ready")
    ready = conditions.get(node.status.conditions, "Ready")
    reason = f": {ready.message or ready.reason}" if ready is not None else ""
    return EventNote(node, "Warning", "NodeNotReady", f"node {node.metadata.name} is not ready{reason}")
