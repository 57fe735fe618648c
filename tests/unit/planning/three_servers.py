"""Makes plans for a cluster of three servers."""

from __future__ import annotations

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.plans_pb2 import PlanRequest, PlanResponse
from h9s.api.kinds import kind_of
from h9s.api.objects import encode, key_of, object_key
from h9s.api.volumes import replication, storage
from h9s.apiserver.plan_job import Snapshot, make_plan
from h9s.client import operations
from h9s.raft.members.feature_levels import FEATURE_LEVEL
from tests.builders.nodes import node
from tests.sim.planning import make


def server_node(number, *conditions, vip="", copies=True):
    """Return a ready node, on which the `conditions` hold too. It may hold the address `vip`."""
    addresses = {"InternalIP": f"192.0.2.{number}"}
    if vip:
        addresses["ExternalIP"] = vip
    offer = replication.Offer("", 1 << 40 if copies else 0)
    return node(
        f"n{number}",
        ready="True",
        conditions=dict.fromkeys(conditions, "True"),
        addresses=addresses,
        allocatable={"cpu": "2", "memory": "2Gi"},
        labels={storage.HOSTNAME_LABEL: f"n{number}"},
        annotations={storage.LOCAL_PATH_DIRECTORY: "/volumes", replication.NODE_OFFER: offer.annotation()},
    )


def plan(stored, *new, prefix="r"):
    """Unless the servers' names have the `prefix` n, only their addresses tell their nodes."""
    status = ClusterStatusResponse(feature_level=FEATURE_LEVEL)
    for number in (1, 2, 3):
        status.replicas.add(
            id=f"{prefix}{number}", peer_address=f"192.0.2.{number}:1", voter=True, connected=True
        )
    objects = (make("v1 Namespace", "default", namespace=""), *stored)
    values = [(object_key(kind_of(each), *key_of(each)), encode(each), 1, 1) for each in objects]
    request = PlanRequest(operations=map(operations.create, new), any_node=True).SerializeToString()
    return PlanResponse.FromString(
        make_plan(Snapshot(values, 1, status.SerializeToString(), 1e9), request, slice(None))
    )
