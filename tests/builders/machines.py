"""A server's settings and status, and the lock that a machine holds during an upgrade."""

import copy
from typing import Any

from h9s._pb import cluster_pb2, coordination_pb2
from h9s.api.machines.upgrades import NAMESPACE, UPGRADE
from h9s.clock import now_timestamp

APISERVER_SETTINGS: dict[str, Any] = {
    "clusterId": "c1",
    "replicaId": "r1",
    "dataDir": "data",
    "apiAddress": "127.0.0.1:7400",
    "peerAddress": "127.0.0.1:7401",
    "metricsAddress": "127.0.0.1:7402",
    "joinAddress": "127.0.0.1:7403",
    "replicas": [
        {"id": "r1", "apiAddress": "127.0.0.1:7400", "peerAddress": "127.0.0.1:7401"},
        {
            "id": "r2",
            "apiAddress": "127.0.0.1:7410",
            "peerAddress": "127.0.0.1:7411",
            "joinAddress": "127.0.0.1:7413",
        },
    ],
    "pki": {"ca": "ca.crt", "caKey": "ca.key", "certificate": "/etc/r1.crt", "key": "r1.key"},
}


def held_upgrade_lease(machine, client):
    """Return the lock of upgrades, which a machine has just renewed by the client's clock."""
    lease = coordination_pb2.Lease()
    lease.metadata.name, lease.metadata.namespace = UPGRADE, NAMESPACE
    lease.spec.holder_identity, lease.spec.lease_duration_seconds = machine, 60
    lease.spec.renew_time.CopyFrom(now_timestamp(client.clock))
    return lease


def server_status(name: str, *, leader: str = "r1", term: int = 4) -> cluster_pb2.ClusterStatusResponse:
    """Return what one of the servers r1, r2 and r3 says about itself and the cluster."""
    status = cluster_pb2.ClusterStatusResponse(
        replica_id=name,
        role="leader" if name == leader else "follower",
        leader_id=leader,
        term=term,
        commit_index=120,
        applied_index=119,
        revision=77,
        version="0.1.0",
    )
    for number, address in enumerate(("a:1", "b:1", "c:1"), start=1):
        replica = status.replicas.add(id=f"r{number}", api_address=address, voter=True)
        if name == leader and number > 1:
            replica.lag_entries = number
    return status


def apiserver_settings(**fields):
    """Return the content of a valid configuration file for an apiserver, with these keys replaced."""
    return {**copy.deepcopy(APISERVER_SETTINGS), **fields}
