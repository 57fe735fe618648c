"""What a replica reports about itself and the members, for `howbectl cluster status` and Prometheus."""

from __future__ import annotations

from h9s._pb import cluster_pb2
from h9s.raft.environment import ReplicaIdentity
from h9s.raft.node import RaftNode
from h9s.store.state_machine import StateMachine


def status_of(
    identity: ReplicaIdentity, node: RaftNode, machine: StateMachine, usage: cluster_pb2.Usage
) -> cluster_pb2.ClusterStatusResponse:
    """Return what this replica knows now. It asks no other replica."""
    core, role = node.core, node.role
    return cluster_pb2.ClusterStatusResponse(
        cluster_id=identity.cluster_id,
        replica_id=node.replica_id,
        role=role.role,
        leader_id=role.leader_id,
        term=role.term,
        last_log_index=core.last_index,
        commit_index=core.commit_index,
        applied_index=core.applied_index,
        revision=machine.revision,
        compact_revision=machine.history.compact_revision,
        version=identity.version,
        journal_bytes=node.journal.size_bytes,
        objects=len(machine),
        state_hash=machine.history_hash,
        usage=usage,
        feature_level=machine.feature_level,
        leaderless_seconds=int(node.failovers.leaderless_seconds),
        replicas=members_of(node),
    )


def members_of(node: RaftNode) -> list[cluster_pb2.Replica]:
    """Return what this replica knows of each member, itself included."""
    core, replicas = node.core, []
    for member in node.membership.effective.members:
        own = member.id == node.replica_id
        replica = cluster_pb2.Replica(
            id=member.id,
            api_address=member.api_address,
            peer_address=member.peer_address,
            announced_address=node.peers.announced(member.id),
            connected=own or member.id in node.connected,
            voter=member.voter,
            incarnation=member.incarnation,
            clock_ahead_ms=0 if own else node.peer_clocks.ahead_ms(member.id),
        )
        if core.is_leader:
            replica.lag_entries = 0 if own else core.last_index - core.match_index(member.id)
            replica.caught_up = own or node.reconfiguration.has_caught_up(member.id)
        replicas.append(replica)
    return replicas
