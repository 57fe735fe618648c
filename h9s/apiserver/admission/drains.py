"""Keeps a drain from succeeding while replicated volumes need its node. Pure.

The invariant: no eviction takes a pod from the last usable copy of its volume, and no drain ends while the
node has such a copy, unless a person has allowed that on the Node. A drain only waits for pods, so a cordoned
node with copies gets a placeholder pod, the drain guard (see `h9s.api.nodes.drain_guards`). A record is the
ReplicatedVolume object of a volume. A node has the *last copy* of a volume if no other node that is ready and
not cordoned has a current one.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from h9s._pb import api_pb2
from h9s._pb.core_pb2 import Namespace, Node, Pod
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.kinds import kind_of
from h9s.api.nodes import drain_guards
from h9s.api.objects import controller_of, encode
from h9s.api.volumes import storage
from h9s.api.volumes.last_copies import ALLOW_LAST_COPY, claims_of, kept_on, last_on, ready_names
from h9s.api.workloads import pods
from h9s.apiserver.commit.context import Context
from h9s.apiserver.commit.object_metadata import new_uid
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import TooManyDisruptionsError

_NODE = kind_of(Node)
_POD = kind_of(Pod)
_RECORD = kind_of(ReplicatedVolume)
#: A drain sends its evictions in any order. For this long after the cordon, the eviction of the drain guard
#: is refused while the node has other pods, whose evictions may not have arrived yet.
_FIRST_SECONDS = 4


def cordon(node: Node, keys: ReadWriteSet, context: Context, index: int) -> list[api_pb2.Warning]:
    """Give a node with copies its drain guard. This happens in the transaction that cordons the node, because
    a drain lists the pods next."""
    name = node.metadata.name
    if not (records := _kept_on(name, keys)):
        return []
    key = keys.read_object(_POD, drain_guards.NAMESPACE, drain_guards.name_for(name), index)
    if key.value is None:
        drain_guard = drain_guards.new_drain_guard(node)
        drain_guard.metadata.uid, drain_guard.metadata.generation = new_uid(context.rng), 1
        drain_guard.metadata.creation_timestamp.CopyFrom(context.now)
        key.value = encode(drain_guard)
    last = last_on(records, name, _nodes(keys))
    return [api_pb2.Warning(operation=index, message=_has_last(name, claims_of(last)))] if last else []


def check_eviction(pod: Pod, keys: ReadWriteSet, context: Context, index: int) -> None:
    """Raise TooManyDisruptionsError if the pod's node has a last copy, and is cordoned or the pod uses it.

    A drain guard also stays until the other pods have ended and the volumes have switched over.
    """
    name = pod.spec.node_name
    if not pods.is_active(pod) and not drain_guards.is_drain_guard(pod):
        return
    # Most nodes have no copy, and need no look at the other nodes.
    records = _kept_on(name, keys)
    if not records:
        return
    nodes = _nodes(keys)
    node = next((each for each in nodes if each.metadata.name == name), None)
    if node is None or node.metadata.annotations.get(ALLOW_LAST_COPY) == "true":
        return
    # On a cordoned node, the eviction is part of a drain, so all copies count. Otherwise only the pod's do.
    if not node.spec.unschedulable:
        records = [each for each in records if _uses(pod, each)]
    _guard_copies(records, keys, index)
    if why := _obstacle(pod, records, nodes, keys, context.now.seconds):
        raise TooManyDisruptionsError(
            f"cannot evict pod {pod.metadata.name!r}: {why}. To force it, drain with --disable-eviction"
        )


def _guard_copies(records: Sequence[ReplicatedVolume], keys: ReadWriteSet, index: int) -> None:
    """Read the records and the nodes of their copies, which makes them guards of the transaction. It then
    fails if another copy becomes stale, or its node is lost, before the commit."""
    for record in records:
        keys.read_object(_RECORD, "", record.metadata.name, index)
        for each in record.status.copies:
            keys.read_object(_NODE, "", each.node_name, index)


def _obstacle(
    pod: Pod, records: Sequence[ReplicatedVolume], nodes: Sequence[Node], keys: ReadWriteSet, now: int
) -> str:
    """Return why these volumes keep the pod on its node, or "" if they do not.

    A last copy is reported first, because it may need a person. The other obstacles go away by themselves.
    """
    name, is_drain_guard = pod.spec.node_name, drain_guards.is_drain_guard(pod)
    if last := last_on(records, name, nodes):
        # Whoever may evict a pod need not be allowed to know the claims of other namespaces.
        if not is_drain_guard:
            last = [each for each in last if each.spec.claim_namespace == pod.metadata.namespace]
        return _has_last(name, claims_of(last) or "of another namespace")
    if is_drain_guard and records:
        return _unfinished(pod, records, keys, now, is_ready=name in ready_names(nodes))
    return ""


def _unfinished(
    drain_guard: Pod, records: Sequence[ReplicatedVolume], keys: ReadWriteSet, now: int, *, is_ready: bool
) -> str:
    """Return what the drain has yet to wait for, or "" if nothing. The drain guard stays until then, because
    the other node's copy may still be lost in that time."""
    name = drain_guard.spec.node_name
    active_pods = [pod for pod in _pods_on(name, keys) if not pods.is_terminal(pod)]
    daemon_pods = [pod for pod in active_pods if (owner := controller_of(pod)) and owner.kind == "DaemonSet"]

    # The volumes have to switch over, except those of a DaemonSet's pods, which a drain leaves alone.
    primary_here = [each for each in records if each.status.primary == name]
    if leaving := [each for each in primary_here if not any(_uses(pod, each) for pod in daemon_pods)]:
        return f"the volumes of the claims {claims_of(leaving)} have yet to switch over from node {name}"

    # The pods have to stop, but that can be expected only of a node that is ready.
    is_early = now < drain_guard.metadata.creation_timestamp.seconds + _FIRST_SECONDS
    are_pods_stopping = any(pod.metadata.deletion_grace_period_seconds for pod in active_pods)
    are_evictions_coming = is_early and len(daemon_pods) < len(active_pods)
    if is_ready and (are_pods_stopping or are_evictions_coming):
        return f"node {name} has copies of replicated volumes, which are checked when its pods have stopped"
    return ""


def _has_last(node: str, claims: str) -> str:
    return (
        f"node {node} has the last usable copy of the claims {claims}: no other node that is ready and not "
        "cordoned has an up-to-date one (see `howbectl volume ls -A`)"
    )


def _uses(pod: Pod, record: ReplicatedVolume) -> bool:
    spec = record.spec
    return spec.claim_namespace == pod.metadata.namespace and spec.claim_name in storage.claim_names(pod)


def _kept_on(node: str, keys: ReadWriteSet) -> list[ReplicatedVolume]:
    return kept_on(
        (ReplicatedVolume.FromString(value) for _, value in keys.scan_unguarded(_RECORD, "")), node
    )


def _nodes(keys: ReadWriteSet) -> list[Node]:
    return [Node.FromString(value) for _, value in keys.scan_unguarded(_NODE, "")]


def _pods_on(node: str, keys: ReadWriteSet) -> Iterator[Pod]:
    wanted = node.encode()
    for key, _ in keys.scan_unguarded(kind_of(Namespace), ""):
        for _, value in keys.scan_unguarded(_POD, key.rpartition("/")[2]):
            # Searching the bytes spares most pods their decoding.
            if wanted in value and (pod := Pod.FromString(value)).spec.node_name == node:
                yield pod
