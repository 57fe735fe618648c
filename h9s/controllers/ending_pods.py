"""How long the strategy Recreate waits for a deleted pod, whose node may never report that it has stopped."""

from __future__ import annotations

import math

from h9s._pb import core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import HOWBELET_STOPPED, NODE_SHUTDOWN, READY
from h9s.api.workloads import pods, shutdowns
from h9s.api.workloads.single_pods import is_kept_apart
from h9s.controllers.cluster import Cluster
from h9s.controllers.node_evictions import STOPPED_SECONDS

#: How long after the end of its grace period a pod of a machine that shuts down is taken to have ended.
_KILL_SECONDS = 5


def is_ending(pod: core_pb2.Pod) -> bool:
    """Return whether the pod is deleted, and its node has yet to stop it."""
    return pod.metadata.deletion_grace_period_seconds > 0 and not pods.is_terminal(pod)


def awaited_until(cluster: Cluster, pod: core_pb2.Pod) -> float:
    """Return until when a pod that `is_ending` is waited for, in seconds since 1970.

    A ready node is always waited for, and a lost node never. A node that shuts down is waited for only until
    the pod's grace period is over, because it may lose its power meanwhile. A pod whose howbelet has stopped
    is known to run, so it is waited for until it is evicted, but no longer than `STOPPED_SECONDS`.
    """
    ready = _ready(cluster.nodes.get("", pod.spec.node_name))
    if ready.status == "True":
        return math.inf
    if ready.reason == NODE_SHUTDOWN:
        return pod.metadata.deletion_timestamp.seconds + _KILL_SECONDS
    if ready.reason == HOWBELET_STOPPED and pod.status.reason != pods.NODE_LOST:
        return ready.last_transition_time.seconds + STOPPED_SECONDS
    return -math.inf


def is_guarded_by_volume(cluster: Cluster, pod: core_pb2.Pod) -> bool:
    """Return whether a replacement from the same template may be created while the pod is still stopping.

    It may if it has to go to another node, and needs a replicated volume there. It then gets its image and
    its sandbox at once. But none of its containers starts before the volume has been handed over, which the
    old pod's node does only when that pod has stopped.
    """
    node = cluster.nodes.get("", pod.spec.node_name)
    if node is None or pods.was_created_with_node(pod):
        return False
    # A cordon can be lifted or tolerated, so it takes the writer's anti-affinity to rule the node out.
    is_drained = node.spec.unschedulable and is_kept_apart(pod, pod.metadata.labels)
    if not (is_drained or shutdowns.is_shutting_down(node)):
        return False
    mounted = _mounted_claims(pod)
    return any(
        record.spec.claim_name in mounted and record.status.primary == pod.spec.node_name
        for record in cluster.records_of(pod)
    )


def _mounted_claims(pod: core_pb2.Pod) -> set[str]:
    """Return the claims that a container mounts. A pod starts without the volumes of its other claims."""
    names: set[str] = set()
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        names.update(mount.name for mount in container.volume_mounts)
    return {volume.persistent_volume_claim.claim_name for volume in pod.spec.volumes if volume.name in names}


def affected_pods(
    cluster: Cluster, old: core_pb2.Node | None, new: core_pb2.Node | None
) -> list[core_pb2.Pod]:
    """Return the pods whose wait may end sooner after this change of their node."""
    before = _ready(old)
    after = _ready(new)
    if old is None or (before.status, before.reason) == (after.status, after.reason):
        return []
    return list(filter(is_ending, cluster.pods_by_node.get(old.metadata.name)))


def _ready(node: core_pb2.Node | None) -> meta_pb2.Condition:
    """Return the node's condition Ready, or an empty condition if that or the node is missing."""
    ready = None if node is None else conditions.get(node.status.conditions, READY)
    return meta_pb2.Condition() if ready is None else ready
