"""Lets only a pod's node report that the pod has ended, if the pod must never run beside its replacement.
Pure."""

from __future__ import annotations

from typing import cast

from h9s._pb.apps_pb2 import Deployment, ReplicaSet
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.kinds import ApiObject, M, kind_of
from h9s.api.objects import controller_of
from h9s.api.workloads import pods
from h9s.api.workloads.single_pods import runs_once
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import RefusedError
from h9s.pki import ROLE_COMPONENT, ROLE_NODE, Identity

#: The caller that writes to the copy of the cluster on which a plan is made. It stands in for the nodes
#: there.
PLANNER = Identity("plan", ROLE_COMPONENT)


def check_phase(caller: Identity, new: Pod, old: Pod, keys: ReadWriteSet) -> None:
    """Raise RefusedError if the new status would let the pod run beside its successor."""
    has_ended, name, node = pods.is_terminal(old), old.metadata.name, old.spec.node_name
    is_node = caller.role == ROLE_NODE or caller is PLANNER
    # Only a change between running and ended matters, and the pod's node may always report the end.
    if has_ended == pods.is_terminal(new) or (is_node and not has_ended):
        return
    if not node:
        return
    must_not_overlap = runs_once(old) or _is_recreated(old, keys)
    if not must_not_overlap or not _has_howbelet(node, keys):
        return
    if has_ended:
        # Not even the pod's node may undo the end. After a restart, the node may be working from an old
        # version of the Pod object, in which the pod still runs.
        raise RefusedError(f'pod "{name}" has terminated and may have been replaced: its phase is final')
    raise RefusedError(
        f'pod "{name}" must never run twice, so only node {node} can report that it has terminated. Delete '
        "the pod instead; if that machine is powered off, with --force --grace-period=0"
    )


def _has_howbelet(name: str, keys: ReadWriteSet) -> bool:
    """Return whether the Node exists and a howbelet has reported for it. Otherwise none could report the
    end."""
    value = keys.peek(kind_of(Node), "", name)
    return value is not None and bool(Node.FromString(value).status.node_info.kubelet_version)


def _is_recreated(pod: Pod, keys: ReadWriteSet) -> bool:
    """Return whether the pod belongs to a Deployment with the strategy Recreate."""
    deployment = _controller(_controller(pod, ReplicaSet, keys), Deployment, keys)
    return deployment is not None and deployment.spec.strategy.type == "Recreate"


def _controller(obj: ApiObject | None, cls: type[M], keys: ReadWriteSet) -> M | None:
    if obj is None or (owner := controller_of(obj)) is None or owner.kind != cls.__name__:
        return None
    value = keys.peek(kind_of(cls), obj.metadata.namespace, owner.name)
    return None if value is None else cast("M", cls.FromString(value))
