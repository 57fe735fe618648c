"""The heartbeats of nodes as Kubernetes shows them: times in their conditions, and a Lease each. Pure.

Heartbeats are not stored, so their times are derived from the node's condition Ready. When the heartbeats
stop, the leader changes that condition within seconds, and notes the time of the last one in it. So as long
as the condition says that the howbelet is ready, the node has just sent a heartbeat.
"""

from __future__ import annotations

import math
import uuid
from collections.abc import Iterable

from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node
from h9s.api import conditions
from h9s.api.cluster import components

LEASE_NAMESPACE = "kube-node-lease"
#: How often Kubernetes' kubelet renews its Lease, and for how long. The time of a heartbeat is rounded down
#: to the period, so that all gateways show the same time.
PERIOD_SECONDS, _LEASE_SECONDS = 10, 40
#: A machine may only be restarting. So users are not advised to give up the data on a node before it has been
#: away for this long.
GIVE_UP_SECONDS = 600
#: The reasons of the condition Ready with which a node is not ready although its machine answers.
_MACHINE_IS_UP = (
    components.HOWBELET_STOPPED,
    components.HOWBELET_UNRESPONSIVE,
    components.RUNTIME_UNAVAILABLE,
    components.BAD_NETWORK,
)
#: The leader and the howbelet keep these conditions, so they always show the last heartbeat. Any other
#: condition keeps the time that its writer has given it.
_OWN_CONDITIONS = (
    *components.LIVENESS,
    components.MEMORY_PRESSURE,
    components.DISK_PRESSURE,
    components.PID_PRESSURE,
)


def last_heartbeat(node: Node, now: float) -> int:
    """Return the time of the howbelet's last heartbeat in seconds since 1970, or 0 if none is known."""
    ready = conditions.get(node.status.conditions, components.READY)
    if ready is None:
        return 0
    if ready.reason == components.HOWBELET_READY:
        # The node sends heartbeats, so the start of the current period stands for the last one.
        return max(int(now // PERIOD_SECONDS) * PERIOD_SECONDS, ready.last_transition_time.seconds)
    # A condition that an old release has stored has no time of the last heartbeat.
    return ready.last_heartbeat_time.seconds or ready.last_transition_time.seconds


def give_up_time(node: Node) -> int:
    """Return the time from which users may be advised to give up the data on a node that is not ready.

    The time is in seconds since 1970.
    """
    ready = conditions.get(node.status.conditions, components.READY)
    since = ready.last_transition_time if ready else node.metadata.creation_timestamp
    return since.seconds + GIVE_UP_SECONDS


def is_machine_up(node: Node) -> bool:
    """Return whether the machine of a node that is not ready is known to run."""
    ready = conditions.get(node.status.conditions, components.READY)
    return ready is not None and ready.reason in _MACHINE_IS_UP


def lost_for_good_time(node: Node, nodes: Iterable[Node]) -> float:
    """Return the time from which a node that is not ready may be lost for good, in seconds since 1970.
    `nodes` are all nodes.

    That is never while its machine answers. And the time in which the whole cluster was off does not count,
    because one machine boots last.
    """
    if is_machine_up(node):
        return math.inf
    witnesses = [each for each in nodes if conditions.is_true(each.status.conditions, components.READY)]
    return max(give_up_time(node), min(map(give_up_time, witnesses), default=0))


def show_heartbeats(node: Node, now: float) -> None:
    """Give the node's conditions the time of the last heartbeat, in place."""
    if heard := last_heartbeat(node, now):
        for condition in node.status.conditions:
            if condition.type in _OWN_CONDITIONS or not condition.HasField("last_heartbeat_time"):
                condition.last_heartbeat_time.FromSeconds(heard)


def lease_of(node: Node, now: float) -> Lease:
    """Return the Lease that a kubelet would keep."""
    lease = Lease()
    node_metadata = node.metadata
    metadata = lease.metadata
    metadata.namespace = LEASE_NAMESPACE
    metadata.name = node_metadata.name
    metadata.uid = str(uuid.uuid5(uuid.NAMESPACE_URL, f"{LEASE_NAMESPACE}/{node_metadata.uid}"))
    metadata.creation_timestamp.CopyFrom(node_metadata.creation_timestamp)
    metadata.owner_references.add(
        api_version="v1", kind="Node", name=node_metadata.name, uid=node_metadata.uid
    )
    lease.spec.holder_identity = node_metadata.name
    lease.spec.lease_duration_seconds = _LEASE_SECONDS
    lease.spec.renew_time.FromSeconds(last_heartbeat(node, now) or node_metadata.creation_timestamp.seconds)
    return lease
