"""Whether a cluster can do without a server for a moment, and whether a machine is back after its restart.
Pure.

The `missing_` functions return what is still to be waited for, as a phrase such as "node a to be ready".
"""

from __future__ import annotations

from h9s._pb import cluster_pb2, core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import HOWBELET_RESTARTING, READY
from h9s.machine.supervisor.state import SupervisorState

#: A component that has ended so often since the supervisor started does not work.
_HOPELESS_RESTARTS = 5


def restart_problem(leader: cluster_pb2.ClusterStatusResponse, machine: str) -> str:
    """Return why the cluster would lose its majority without this machine's replica; "" if it would not.

    A cluster of one or two servers loses its majority in any restart, and writes wait meanwhile. There it is
    enough that the other server, if any, is healthy. `leader` is the leader's status.
    """
    voters = [replica for replica in leader.replicas if replica.voter]
    others = [replica for replica in voters if replica.id != machine]
    problems = [
        f"{replica.id} {'lags behind' if replica.connected else 'does not answer'}"
        for replica in others
        if not _is_current(replica, leader)
    ]
    needed = min(len(voters) // 2 + 1, len(others))
    is_voter = len(others) < len(voters)
    healthy_others = len(others) - len(problems)
    if not is_voter or healthy_others >= needed:
        return ""
    return f"writes would stop if {machine} restarted now, because {' and '.join(problems)}"


def missing_replica(leader: cluster_pb2.ClusterStatusResponse, machine: str) -> str:
    """Return what this machine's replica lacks, or ""."""
    own = next((replica for replica in leader.replicas if replica.id == machine), None)
    if own is None:
        return f"{machine} to be a member of the cluster"
    return "" if _is_current(own, leader) else f"the replica {machine} to catch up"


def missing_components(state: SupervisorState | None, *, started_after: float) -> str:
    """Return which of the machine's processes do not run yet, or "". `started_after` is the start time of the
    supervisor that is being replaced."""
    if state is None or state.started_at <= started_after:
        return "h9s to start again"
    for one in state.components:
        if not one.pid:
            return f"{one.name}, which exited with code {one.last_exit}"
    return ""


def broken_component(state: SupervisorState | None, *, started_after: float) -> str:
    """Return the component that will not run however long one waits, or "". `started_after` is the start time
    of the supervisor that is being replaced."""
    if state is None or state.started_at <= started_after:
        return ""
    for one in state.components:
        if one.restarts >= _HOPELESS_RESTARTS:
            return f"{one.name} keeps crashing, most recently with exit code {one.last_exit}"
    return ""


def missing_node(node: core_pb2.Node, *, version: str) -> str:
    """Return what the node lacks to be ready with this version of the howbelet, or ""."""
    ready = conditions.get(node.status.conditions, READY)
    if ready is None or ready.status != "True" or ready.reason == HOWBELET_RESTARTING:
        return f"node {node.metadata.name} to be ready"
    found = node.status.node_info.kubelet_version
    return "" if found == f"v{version}" else f"node {node.metadata.name} to report its new version"


def _is_current(replica: cluster_pb2.Replica, leader: cluster_pb2.ClusterStatusResponse) -> bool:
    """Return whether a replica has the whole log, as the leader knows."""
    if replica.id == leader.replica_id:
        return True
    return replica.connected and replica.caught_up
