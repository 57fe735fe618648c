"""Which nodes should run a pod of a DaemonSet, and the pod for a node.

Each pod has a node affinity for the name of its node, and the scheduler binds it, as in Kubernetes. The
pods tolerate the taints of nodes with problems, so that daemons run there as long as possible.
"""

from __future__ import annotations

from typing import NamedTuple

from h9s._pb import apps_pb2, core_pb2, placement_pb2
from h9s.api.nodes import device_files
from h9s.api.workloads.pod_templates import REVISION_LABEL
from h9s.controllers.adoption import pod_for
from h9s.placement import node_affinity, taints

#: The key and effect of the taints that every pod of a DaemonSet tolerates.
_TOLERATED = (
    (taints.NOT_READY, taints.NO_EXECUTE),
    (taints.UNREACHABLE, taints.NO_EXECUTE),
    *((taint.key, taint.effect) for taint in taints.PRESSURE_TAINTS.values()),
    (taints.UNSCHEDULABLE, taints.NO_SCHEDULE),
)
#: Only pods in the host's network tolerate this one.
_NETWORK_UNAVAILABLE = (taints.NETWORK_UNAVAILABLE, taints.NO_SCHEDULE)


class NodeSuitability(NamedTuple):
    """Whether a node should run a pod, and whether an existing pod may stay on it."""

    should_run: bool
    may_stay: bool


def suitability(pod: core_pb2.PodTemplateSpec | core_pb2.Pod, node: core_pb2.Node) -> NodeSuitability:
    """Return whether a pod of the template should run on the node, and may stay there. A taint with effect
    NoSchedule does not evict pods, and nor does a device that is unplugged."""
    template = pod.spec
    if template.node_name not in ("", node.metadata.name) or not node_affinity.matches(template, node):
        return NodeSuitability(should_run=False, may_stay=False)
    tolerations = (*template.tolerations, *_daemon_tolerations(template))
    found = node.spec.taints
    if taints.untolerated(tolerations, found, effects={taints.NO_EXECUTE}) is not None:
        return NodeSuitability(should_run=False, may_stay=False)
    refused = taints.untolerated(tolerations, found, effects={taints.NO_SCHEDULE}) is not None
    has_devices = device_files.has_needed(node, pod.metadata.annotations)
    return NodeSuitability(should_run=has_devices and not refused, may_stay=True)


def intended_node_of(pod: core_pb2.Pod) -> str:
    """Return the pod's node, or the one that its node affinity names; "" if it may run on several."""
    if pod.spec.node_name:
        return pod.spec.node_name
    affinity = pod.spec.affinity.node_affinity
    for term in affinity.required_during_scheduling_ignored_during_execution.node_selector_terms:
        for field in term.match_fields:
            if field.key == node_affinity.NAME_FIELD and field.operator == "In" and len(field.values) == 1:
                return field.values[0]
    return ""


def new_pod(daemon_set: apps_pb2.DaemonSet, node_name: str, revision_hash: str) -> core_pb2.Pod:
    """Return a pod from the current template for one node. The apiserver generates its name."""
    template = daemon_set.spec.template
    pod = pod_for(daemon_set, template)
    pod.metadata.labels[REVISION_LABEL] = revision_hash
    spec = pod.spec
    # Replaces the template's affinity: `suitability` has already checked that for this node.
    by_name = placement_pb2.NodeSelectorRequirement(
        key=node_affinity.NAME_FIELD, operator="In", values=[node_name]
    )
    required = spec.affinity.node_affinity.required_during_scheduling_ignored_during_execution
    required.Clear()
    required.node_selector_terms.add(match_fields=[by_name])
    spec.tolerations.extend(
        each for each in _daemon_tolerations(template.spec) if each not in spec.tolerations
    )
    return pod


def _daemon_tolerations(template: core_pb2.PodSpec) -> list[placement_pb2.Toleration]:
    tolerated = (*_TOLERATED, _NETWORK_UNAVAILABLE) if template.host_network else _TOLERATED
    return [placement_pb2.Toleration(key=key, operator="Exists", effect=effect) for key, effect in tolerated]
