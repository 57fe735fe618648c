"""Refuses resizes, and resources of a pod as a whole, where an older replica or node would ignore them."""

from __future__ import annotations

from collections.abc import Callable

from h9s._pb import core_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.workloads import pods, resize
from h9s.api.workloads.pod_templates import template_of
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import RefusedError

_NODE = kind_of(core_pb2.Node)
_UPGRADE = "until every replica has been started with this version of h9s: see `howbectl cluster status`"


def is_resize(new: ApiObject, old: ApiObject | None) -> bool:
    """Return whether an update changes the resources of a pod's containers."""
    if not isinstance(new, core_pb2.Pod) or not isinstance(old, core_pb2.Pod):
        return False
    return resize.asked(new) != resize.asked(old)


def require_support(
    new: ApiObject, old: ApiObject | None, keys: ReadWriteSet, cluster_level: Callable[[], int]
) -> None:
    """Raise RefusedError unless the replicas, and the node that a pod is being bound to, can act on it."""
    if cluster_level() < resize.LEVEL:
        if is_resize(new, old):
            raise RefusedError(f"pods cannot be resized {_UPGRADE}")
        holder = new if isinstance(new, core_pb2.Pod) else template_of(new)
        if holder is not None and pods.has_own_resources(holder.spec):
            raise RefusedError(f"pod-level resources cannot be stored {_UPGRADE}")
    if not isinstance(new, core_pb2.Pod) or not new.spec.resources.limits or not new.spec.node_name:
        return
    if isinstance(old, core_pb2.Pod) and old.spec.node_name:
        return
    # Unguarded: a node's status changes for many other reasons.
    node = keys.peek(_NODE, "", new.spec.node_name)
    if node is not None and pods.ignores_own_limits(core_pb2.Node.FromString(node)):
        raise RefusedError(f"node {new.spec.node_name} would ignore pod-level limits: upgrade it")
