"""The pod that holds up the drain of a node while replicated volumes need that node. Pure.

`kubectl drain` cordons a node, lists its pods once, evicts them, and waits until they are gone. It asks about
nothing else, and goes on even if the cordon is refused. So a node with copies gets one more pod when it is
cordoned, whose eviction is refused until the machine may be turned off. That *guard* never runs: it has the
phase Succeeded from the start, and its node is its controller, so that a drain needs no option for it.
"""

from __future__ import annotations

from h9s._pb.core_pb2 import Node, Pod
from h9s.api.defaults import set_defaults
from h9s.api.objects import new_controller_ref
from h9s.api.workloads import pods

NAMESPACE = "h9s-system"
_LONGEST_NAME = 253


def name_for(node: str) -> str:
    """Return the name of this node's drain guard."""
    return f"copies-on-{node}"[:_LONGEST_NAME].rstrip(".-")


def is_drain_guard(pod: Pod) -> bool:
    """Return whether the pod is the drain guard of its node."""
    return pod.metadata.namespace == NAMESPACE and pod.metadata.name == name_for(pod.spec.node_name)


def new_drain_guard(node: Node) -> Pod:
    """Return the node's drain guard, with its status."""
    drain_guard = Pod()
    name = node.metadata.name
    drain_guard.metadata.namespace = NAMESPACE
    drain_guard.metadata.name = name_for(name)
    drain_guard.metadata.owner_references.append(new_controller_ref(node))
    drain_guard.spec.node_name = name
    drain_guard.spec.restart_policy = "Never"
    drain_guard.spec.automount_service_account_token = False
    drain_guard.spec.containers.add(name="none", image="none", image_pull_policy="Never")
    set_defaults(drain_guard)
    drain_guard.status.phase = pods.SUCCEEDED
    drain_guard.status.reason = "DrainGuard"
    drain_guard.status.message = (
        f"it never runs, and holds up a drain while replicated volumes need node {name}"
    )
    return drain_guard
