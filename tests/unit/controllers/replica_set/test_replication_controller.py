"""A ReplicationController is a ReplicaSet with a plain map for a selector."""

from __future__ import annotations

import random

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import apps_pb2, core_pb2, meta_pb2
from h9s.api.objects import controller_of, is_controlled_by
from h9s.api.workloads import pods
from h9s.controllers.replica_set.decide import ObservedReplicaSet, decide
from h9s.errors import H9sError
from tests.unit.controllers.world import ModelCluster, pod_template


def make_world(replicas: int) -> ModelCluster:
    world = ModelCluster()
    world.put(
        apps_pb2.ReplicationController(
            metadata=meta_pb2.ObjectMeta(name="web", generation=1),
            spec=apps_pb2.ReplicationControllerSpec(
                replicas=replicas, selector={"app": "web"}, template=pod_template()
            ),
        )
    )
    return world


def controller(world: ModelCluster) -> apps_pb2.ReplicationController:
    found = world.get(apps_pb2.ReplicationController, "web")
    assert found is not None
    return found


def decision(world: ModelCluster, *, at: int = -1):
    found = world.get(apps_pb2.ReplicationController, "web", at=at)
    assert found is not None
    return decide(ObservedReplicaSet(found, tuple(world.all(core_pb2.Pod, at=at)), now=world.now))


def scale(world: ModelCluster, replicas: int) -> None:
    world.change(controller(world), lambda rc: setattr(rc.spec, "replicas", replicas))


def settle(world: ModelCluster) -> None:
    while operations := decision(world).operations:
        world.commit(operations)


def own(world: ModelCluster) -> list[core_pb2.Pod]:
    return [
        pod
        for pod in world.all(core_pb2.Pod)
        if pods.is_active(pod) and is_controlled_by(pod, controller(world))
    ]


def test_it_owns_the_pods_that_it_creates():
    world = make_world(2)
    settle(world)
    first, second = own(world)
    reference = controller_of(first)
    assert reference is not None
    assert (reference.api_version, reference.kind, reference.name) == ("v1", "ReplicationController", "web")
    assert first.metadata.name != second.metadata.name
    assert controller(world).status.replicas == 2


def test_it_adopts_what_matches_and_releases_what_does_not():
    world = make_world(1)
    world.put(core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="lonely", labels={"app": "web"})))
    settle(world)
    assert [pod.metadata.name for pod in own(world)] == ["lonely"]
    world.change(own(world)[0], lambda pod: pod.metadata.labels.clear())
    settle(world)
    assert "lonely" not in [pod.metadata.name for pod in own(world)]
    assert world.get(core_pb2.Pod, "lonely") is not None


@settings(max_examples=200, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 5), st.integers(0, 9), st.integers(0, 4)), max_size=12))
def test_every_history_ends_with_as_many_pods_as_asked_for(events):
    world = make_world(3)
    for replicas, seed, age in events:
        scale(world, replicas)
        world.run_pods(random.Random(seed))
        try:
            world.commit(decision(world, at=max(1, world.revision - age)).operations)
        except H9sError:
            continue
    settle(world)
    assert len(own(world)) == controller(world).spec.replicas == controller(world).status.replicas
