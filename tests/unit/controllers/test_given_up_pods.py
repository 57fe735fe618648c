"""A pod that has failed without its container runtime leaves only if its replicated volume can follow."""

from __future__ import annotations

import pytest

from h9s._pb import meta_pb2, volumes_pb2
from h9s._pb.apps_pb2 import Deployment, ReplicaSet
from h9s._pb.core_pb2 import Namespace
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.cluster.components import NODE_SHUTDOWN, RUNTIME_READY, RUNTIME_UNAVAILABLE
from h9s.api.volumes import replication
from h9s.controllers.replica_set.controller import ReplicaSetController
from tests.unit.controllers.node_lifecycle_world import Harness, Op, bound_pod, heartbeat_node


def user(name, *, has_failed):
    pod = bound_pod(name)
    pod.metadata.owner_references.add(kind="ReplicaSet", name=name, controller=True)
    pod.spec.volumes.add(name="data").persistent_volume_claim.claim_name = "data"
    pod.status.conditions.add(
        type="Ready", status=str(not has_failed), reason=RUNTIME_UNAVAILABLE * has_failed
    )
    return pod


def record(peer_state):
    found = ReplicatedVolume(metadata=meta_pb2.ObjectMeta(name="v"))
    found.status.primary = "n1"
    for node, state in (("n1", replication.CURRENT), ("n2", peer_state)):
        found.status.copies.add(node_name=node, state=state, attachment=node).report.attachment = node
    return found


def peer_without_runtime():
    node = heartbeat_node("n2")
    node.status.declared_features.append(RUNTIME_READY)
    node.status.conditions.add(type=RUNTIME_READY, status="False")
    return node


@pytest.fixture
def harness():
    made = Harness()
    claim = volumes_pb2.PersistentVolumeClaim(metadata=meta_pb2.ObjectMeta(name="data", namespace="default"))
    claim.spec.volume_name, claim.status.phase = "v", "Bound"
    made.put(
        heartbeat_node(),
        heartbeat_node("n2"),
        claim,
        record(replication.CURRENT),
        user("db", has_failed=True),
    )
    return made


async def test_it_is_evicted_after_the_usual_time_unless_it_recovers(harness):
    harness.clock.now += 4.9
    assert await harness.evicted() == []
    harness.clock.now += 0.2
    assert await harness.evicted() == ["db"]
    harness.put(user("db", has_failed=False))
    assert await harness.evicted() == []


@pytest.mark.parametrize(
    ("obstacle", "remedy"),
    [
        (record(replication.STALE), record(replication.CURRENT)),
        (heartbeat_node("n2", ready="Unknown"), heartbeat_node("n2")),
        (peer_without_runtime(), heartbeat_node("n2")),
        (user("sharer", has_failed=False), user("sharer", has_failed=True)),
    ],
    ids=["stale copy", "lost peer", "peer without a runtime", "volume in use"],
)
async def test_it_stays_until_the_volume_can_follow(harness, obstacle, remedy):
    harness.put(obstacle)
    harness.clock.now += 100
    assert await harness.evicted() == []
    harness.woken.clear()
    harness.put(remedy)
    assert "n1" in harness.woken
    assert await harness.evicted() == ["db"]


async def test_recreate_waits_for_a_pod_of_a_machine_that_shuts_down_but_not_for_ever():
    harness = Harness()
    controller = ReplicaSetController(harness.cluster)
    deployment, replica_set, namespace = Deployment(), ReplicaSet(), Namespace()
    deployment.spec.strategy.type, namespace.metadata.name = "Recreate", "default"
    for each in (deployment, replica_set):
        each.metadata.namespace, each.metadata.name, each.metadata.uid = "default", "db", "db"
    replica_set.metadata.owner_references.add(kind="Deployment", name="db", controller=True)
    replica_set.spec.replicas = 1
    pod, node = bound_pod("db-1"), heartbeat_node(ready="False")
    pod.metadata.owner_references.add(kind="ReplicaSet", name="db", uid="db", controller=True)
    pod.metadata.deletion_grace_period_seconds = 30
    pod.metadata.deletion_timestamp.seconds = int(harness.clock.wall()) + 30
    node.status.conditions[0].reason = NODE_SHUTDOWN
    harness.put(namespace, node, deployment, replica_set, pod)

    async def outcome():
        decision = await controller.decide(("default", "db"))
        return any(each.verb == Op.CREATE for each in decision.operations), decision.requeue_after

    assert await outcome() == (False, 35)
    harness.clock.now += 35
    assert await outcome() == (True, None)
