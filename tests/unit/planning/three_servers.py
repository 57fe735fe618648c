"""Makes plans for a cluster of three servers."""

from __future__ import annotations

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.core_pb2 import Node
from h9s._pb.plans_pb2 import PlanRequest, PlanResponse
from h9s.api.kinds import kind_of
from h9s.api.objects import encode, key_of, object_key
from h9s.api.volumes import replication, storage
from h9s.apiserver.plan_job import Snapshot, make_plan
from h9s.client import operations
from h9s.raft.members.feature_levels import FEATURE_LEVEL
from tests.sim.planning import make


def server_node(number, *conditions, vip="", copies=True):
    made = Node()
    made.metadata.name = made.metadata.labels[storage.HOSTNAME_LABEL] = f"n{number}"
    made.metadata.annotations[storage.LOCAL_PATH_DIRECTORY] = "/volumes"
    made.metadata.annotations[replication.NODE_OFFER] = replication.Offer("", copies << 40).annotation()
    made.status.allocatable.update(cpu="2", memory="2Gi")
    made.status.addresses.add(type="InternalIP", address=f"192.0.2.{number}")
    if vip:
        made.status.addresses.add(type="ExternalIP", address=vip)
    for each in ("Ready", *conditions):
        made.status.conditions.add(type=each, status="True")
    return made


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
