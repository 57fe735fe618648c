"""Decides whether the pods of a replicated volume can run where its copies are. Pure.

Disk pressure keeps no pod from its volume: the volume's space is reserved, and the pod can run nowhere else.
So a pod that has no other node gets a toleration. Anything else that would keep a pod from the second copy is
reported before the primary fails. The scheduler's own filters say what that is.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from h9s._pb.core_pb2 import Pod
from h9s.api.images import unfit_images
from h9s.api.objects import controller_of, key_of
from h9s.api.volumes import replication
from h9s.api.workloads import pods
from h9s.controllers.replication.observed import ObservedVolume
from h9s.placement import filters
from h9s.placement.node import ObservedNode, observed_node
from h9s.placement.pod_info import read_pod_info
from h9s.placement.pod_requirements import held_by, requirements_of
from h9s.placement.preemption import may_preempt
from h9s.placement.taints import DISK_TOLERATION


def is_kept_out_by_disk_pressure(observed: ObservedVolume, pod: Pod) -> bool:
    """Return whether the pod has not started, and only disk pressure keeps it from a copy that it needs."""
    if not pods.is_active(pod) or pod.status.phase == pods.RUNNING:
        return False
    requirements = requirements_of(pod)
    nodes = [observed_node(observed.nodes[name]) for name in _possible_nodes(observed, pod)]
    if any(filters.passes_static_filters(requirements, node) for node in nodes):
        return False
    tolerant = requirements.tolerating(DISK_TOLERATION)
    return any(filters.passes_static_filters(tolerant, node) for node in nodes)


def _possible_nodes(observed: ObservedVolume, pod: Pod) -> list[str]:
    """Return the ready nodes on which the pod could use the volume."""
    current = [name for name in replication.current_nodes(observed.record) if observed.is_ready(name)]
    # The volume is mounted on one node at a time, so a pod that has a node decides for all.
    taken = {each.spec.node_name for each in (pod, *observed.pods) if pods.is_active(each)}
    return [name for name in current if name in taken] or current


def tolerating_disk_pressure(pod: Pod) -> Pod:
    """Return a copy of the pod that the scheduler and the howbelet admit under disk pressure."""
    changed = copy.deepcopy(pod)
    changed.spec.tolerations.add(**DISK_TOLERATION._asdict())
    changed.metadata.annotations[replication.FOLLOWS_VOLUME] = "true"
    return changed


def obstacle(observed: ObservedVolume, name: str) -> str:
    """Return why the volume and its pods could not fail over to the copy on this node; "" if they could.

    `observed.neighbors` must have the pods of that node.
    """
    if problem := replication.offer_of(observed.nodes[name]).fence_problem:
        return problem
    moving = _moving_pods(observed)
    if not moving:
        return ""
    if elsewhere := observed.local_nodes - {name}:
        return f"its pods also use a local volume or folder on {min(elsewhere)}"
    staying = _staying_pods(observed.neighbors, moving)
    node = observed_node(observed.nodes[name], map(held_by, staying))
    for pod in moving:
        image = unfit_images.unfit_on(observed.nodes[name], pod)
        if why := unfit_images.explanation(image) if image else _rejection(pod, node, staying):
            return f"pod {pod.metadata.name} cannot run there ({why})"
        # All of them have to fit at once.
        node = node.with_pod(requirements_of(pod))
    return ""


def _moving_pods(observed: ObservedVolume) -> list[Pod]:
    """Return the pods whose replacements would follow the volume and its siblings."""
    found = {}
    for member in observed.group:
        for pod in member.pods:
            is_on_primary = pod.spec.node_name == observed.record.status.primary
            if is_on_primary and pods.is_active(pod) and controller_of(pod) is not None:
                found[key_of(pod)] = pod
    return [found[key] for key in sorted(found)]


def _staying_pods(neighbors: Sequence[Pod], moving: Sequence[Pod]) -> list[Pod]:
    """Return those pods of the second copy's node that the moving pods could not preempt."""
    active = list(filter(pods.is_active, neighbors))
    if not all(map(may_preempt, moving)):
        return active
    lowest = min(pod.spec.priority for pod in moving)
    return [pod for pod in active if pod.spec.priority >= lowest]


def _rejection(pod: Pod, node: ObservedNode, staying: Sequence[Pod]) -> str:
    """Return the first reason why the node would not take the pod's replacement, or ""."""
    if pods.is_pinned(pod):
        return "its template has a nodeName"
    if reasons := filters.rejections(requirements_of(pod).tolerating(DISK_TOLERATION), node):
        return reasons[0].detail
    own = read_pod_info(pod)
    for neighbor in staying:
        other = read_pod_info(neighbor)
        for repelling, repelled in ((own, other), (other, own)):
            # Without the labels of namespaces, a term that selects some by their labels matches no pod.
            terms = [each for each in repelling.anti_affinity if each.topology_key in node.labels]
            if any(each.matches(repelled, {}) for each in terms):
                return "pod anti-affinity keeps it from a pod of that node"
    return ""
