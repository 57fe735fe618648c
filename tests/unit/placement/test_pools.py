"""Which nodes can have the volumes of a pool, and what is said when none can."""

from __future__ import annotations

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.volumes import pools, replication, storage
from h9s.controllers.replication import placement
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.volumes.classes import local_path_class
from h9s.placement.node import observed_node
from h9s.placement.pod_requirements import PodRequirements
from h9s.placement.volume_binding import PodClaims, VolumeBinding
from h9s.placement.volume_cache import StorageCache
from tests.builders.nodes import node, with_pool
from tests.builders.replicated_volumes import current_record, database_claim
from tests.unit.placement.batches import schedule_pods

GI = 1 << 30


def storing_node(name: str, *, system_room: int = 100 * GI) -> Node:
    made = node(name, ready="True")
    made.metadata.annotations[storage.LOCAL_PATH_DIRECTORY] = "/var/lib"
    made.metadata.annotations[replication.NODE_OFFER] = replication.Offer("", system_room).annotation()
    return made


def place(provisioner: str, *nodes: Node) -> str:
    """Return the node for a pod with a claim of 10Gi in the pool `data`, or why there is none."""
    claim, storage_class, cache = database_claim(), local_path_class(), StorageCache()
    claim.metadata.annotations[pools.POOL], claim.spec.resources.requests["storage"] = "data", "10Gi"
    storage_class.provisioner = provisioner
    for each in (claim, storage_class):
        cache.observe(None, each)
    binding = VolumeBinding(cache.objects, {"p0": PodClaims("uid", (("default", "db"),))})
    result = schedule_pods([("p0", PodRequirements())], list(map(observed_node, nodes)), binding)
    return result.unschedulable["p0"].summary() if result.unschedulable else result.nodes["p0"]


@pytest.mark.parametrize("provisioner", [storage.LOCAL_PATH, replication.PROVISIONER])
def test_only_a_node_with_the_pool_gets_the_volume(provisioner):
    assert (
        place(provisioner, storing_node("n1"), with_pool(storing_node("n2", system_room=0), "data")) == "n2"
    )
    assert "it has no pool data, only hdd" in place(provisioner, with_pool(storing_node("n1"), "hdd"))
    assert "pool data is full" in place(provisioner, with_pool(storing_node("n1"), "data", free_bytes=0))
    away = with_pool(storing_node("n1"), "data", problem="is not mounted")
    assert "its pool data is not mounted" in place(provisioner, away)


def test_a_node_that_went_back_to_the_previous_release_has_no_pools():
    old = with_pool(storing_node("n1"), "data")
    old.status.ClearField("declared_features")
    assert "it has no pool data" in place(storage.LOCAL_PATH, old)


def test_copies_need_room_in_their_pool():
    small = with_pool(storing_node("n3"), "data", free_bytes=GI // 2)
    assert "its pool data has space for 512Mi, not for 10Gi" in place(replication.PROVISIONER, small)
    record = current_record()
    record.spec.pool = "data"
    observed = ObservedVolume(record, {"n3": small, "n4": storing_node("n4")})
    assert placement.obstacle(observed, "n3") == "its pool data has space for 512Mi, not for 1Gi"
    assert placement.obstacle(observed, "n4") == "it has no pool data"


@pytest.mark.parametrize(
    ("pool", "of_old", "of_new", "after"),
    [("a", None, None, "a"), ("a", "a", None, ""), ("a", None, "b", "b"), ("a", None, "default", "")],
)
def test_the_pool_after_a_change_of_class(pool, of_old, of_new, after):
    old, new = (StorageClass(parameters={"pool": each} if each else {}) for each in (of_old, of_new))
    new.metadata.name = "new"
    assert pools.after_change_of_class(pool, old, new) == after
