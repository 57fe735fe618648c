"""Replaces the plain replicas of a lost node without their controllers, which take ten times as long.

A plain replica is a pod of a fully available ReplicaSet that has no claims and is placed by the scheduler
alone. A ReplicaSet creates the same new pod whichever of its pods is lost. So that pod is created and
admitted once, and for each loss only the scheduler is asked. The other pods of the node are left to the
controllers.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from h9s._pb import apps_pb2
from h9s._pb.core_pb2 import Pod
from h9s.api.objects import controller_of, is_controlled_by
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.controllers.adoption import pod_for
from h9s.controllers.lost_pods import can_move
from h9s.controllers.node_evictions import eviction_order
from h9s.errors import H9sError
from h9s.placement import taints
from h9s.placement.state import SCHEDULER_NAMES
from h9s.planning.cluster_copy import ClusterCopy, NoShortcutError
from h9s.planning.nodes import Nodes
from h9s.planning.workloads import Workloads

_UNREACHABLE = (taints.Taint(taints.UNREACHABLE, "", taints.NO_EXECUTE),)


class Shortcut:
    """A fast way to replace the replicas of lost nodes. It remembers the new pod of each ReplicaSet, so the
    copy of the cluster must be in the same state before each simulated loss."""

    def __init__(self, cluster_copy: ClusterCopy, nodes: Nodes, workloads: Workloads) -> None:
        self._copy, self._cluster, self._nodes, self._workloads = (
            cluster_copy,
            cluster_copy.cluster,
            nodes,
            workloads,
        )
        #: The new pod of each ReplicaSet, by its uid; None if its pods are not plain.
        self._successors: dict[str, Pod | None] = {}
        self._lowest_priority = min((pod.spec.priority for pod in self._cluster.pods.items()), default=0)
        #: The changes (old, new) that the scheduler and the workloads were told of, so that they can be
        #: undone.
        self._notified: list[tuple[Pod | None, Pod]] = []

    @contextmanager
    def settled(self, lost: Collection[str]) -> Iterator[None]:
        """Simulate the loss of the nodes `lost` until the copy of the cluster comes to rest.

        The replacements of plain replicas are not stored. Only the scheduler and the workloads see them, and
        only inside the `with` block. Raises NoShortcutError if a replacement might preempt other pods, or if
        no node could take it even with enough room.
        """
        lost_pods = sorted(
            (pod for name in lost for pod in self._cluster.pods_by_node.get(name)), key=eviction_order
        )
        try:
            waiting = []
            for pod in filter(pods.is_active, lost_pods):
                successor = self._successor(pod)
                owner = controller_of(pod)
                if successor is not None or (owner is not None and owner.kind == "DaemonSet"):
                    # Hide the pod from the controllers, so that none of them evicts it.
                    self._copy.hidden.add(pod.metadata.uid)
                if successor is not None:
                    evicted = copy.deepcopy(pod)
                    new = copy.deepcopy(successor)
                    evicted.metadata.deletion_timestamp.SetInParent()
                    self._notify(pod, evicted)
                    new.metadata.uid = new.metadata.name = f"{pod.metadata.uid}/next"
                    waiting.append(new)
            waiting = [pod for pod in waiting if not self._place(pod)]
            self._nodes.settle()
            # A pod that is still waiting might preempt others, or fit by now. Only the full simulation can
            # tell.
            if any(pod.spec.priority > self._lowest_priority or self._place(pod) for pod in waiting):
                raise NoShortcutError
            if not all(can_move(pod, (), self._cluster.nodes.items()) for pod in waiting):
                raise NoShortcutError
            for pod in waiting:
                self._notify(None, pod)
            self._copy.hidden.clear()
            yield
        finally:
            self._copy.hidden.clear()
            while self._notified:
                old, new = self._notified.pop()
                self._copy.scheduling.observe(new, old)
                self._workloads.observe(new, old)

    def _place(self, pod: Pod) -> bool:
        """Give the pod a node in place, as the scheduler would, and return whether one takes it."""
        node = self._copy.scheduling.try_pod(pod)
        if not isinstance(node, str):
            return False
        pod.spec.node_name = node
        # The pod is ready unless something, such as a missing ConfigMap, keeps it from starting.
        pod.status.conditions.add(type="Ready", status=str(not self._nodes.obstacle(pod)[0]))
        self._notify(None, pod)
        return True

    def _notify(self, old: Pod | None, new: Pod) -> None:
        """Show a pod's change to the scheduler and the workloads, without storing it."""
        self._copy.scheduling.observe(old, new)
        self._workloads.observe(old, new)
        self._notified.append((old, new))

    def _successor(self, pod: Pod) -> Pod | None:
        """Return the pod that would replace this one, or None if this one is not a plain replica."""
        owner = controller_of(pod)
        # A pod that tolerates an unreachable node is not evicted at the usual time.
        if owner is None or taints.untolerated(pod.spec.tolerations, _UNREACHABLE) is None:
            return None
        if owner.uid not in self._successors:
            found = self._cluster.replica_sets.get(pod.metadata.namespace, owner.name)
            self._successors[owner.uid] = (
                self._new_pod(found) if found and is_controlled_by(pod, found) else None
            )
        successor = self._successors[owner.uid]
        # With other resources than the lost pod's, a quota might admit one replacement, but not several.
        return successor if successor and _resources(successor) == _resources(pod) else None

    def _new_pod(self, replica_set: apps_pb2.ReplicaSet) -> Pod | None:
        """Return the ReplicaSet's next pod after admission, or None if its pods are not plain replicas."""
        owner = controller_of(replica_set)
        top = (
            replica_set
            if owner is None
            else self._cluster.deployments.get(replica_set.metadata.namespace, owner.name)
        )
        if top is None:
            return None
        is_settled = top.spec.replicas == top.status.replicas == replica_set.status.available_replicas
        if not is_settled:
            return None
        try:
            pod = self._copy.admitted(pod_for(replica_set, replica_set.spec.template))
        except H9sError:
            # Its controller will meet the same refusal, which is then reported.
            return None
        spec = pod.spec
        is_special = spec.node_name or spec.scheduling_gates or spec.scheduler_name not in SCHEDULER_NAMES
        return None if is_special or any(storage.claim_names(pod)) else pod


def _resources(pod: Pod) -> list[object]:
    return [each.resources for each in pod.spec.containers]
