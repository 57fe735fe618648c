"""A PodDisruptionBudget says how many of its pods may go."""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import apps_pb2, core_pb2, meta_pb2, policy_pb2
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.objects import from_any
from h9s.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.controllers.cluster import Cluster
from h9s.controllers.disruption import DisruptionController, ObservedDisruption, Scale, decide
from h9s.syntax import int_or_string
from h9s.testing.fake_api import FakeApi
from tests.unit.controllers.world import ModelCluster, set_ready


def budget(**spec: Any) -> policy_pb2.PodDisruptionBudget:
    made = policy_pb2.PodDisruptionBudget(
        metadata=meta_pb2.ObjectMeta(name="budget", namespace="default", generation=3),
        spec=policy_pb2.PodDisruptionBudgetSpec(selector=meta_pb2.LabelSelector(match_labels={"app": "web"})),
    )
    for name, value in spec.items():
        getattr(made.spec, name).CopyFrom(int_or_string.of(value))
    return made


def pods(ready: int, unready: int = 0, *, controller: str = "rs") -> tuple[core_pb2.Pod, ...]:
    made = []
    for number in range(ready + unready):
        pod = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name=f"p{number}", namespace="default"))
        if controller:
            pod.metadata.owner_references.add(
                kind="ReplicaSet", name=controller, uid=controller, controller=True
            )
        set_ready(pod, now=0, ready=number < ready)
        made.append(pod)
    return tuple(made)


def status_of(
    members: tuple[core_pb2.Pod, ...], scales: dict[str, Scale], **spec: Any
) -> policy_pb2.PodDisruptionBudgetStatus:
    world = ModelCluster()
    world.put(budget(**spec))
    for _ in range(2):
        found = world.get(policy_pb2.PodDisruptionBudget, "budget")
        assert found is not None
        decision = decide(ObservedDisruption(found, members, scales, now=world.now))
        world.commit(decision.operations)
    assert not decision.operations, "it settles at once"
    found = world.get(policy_pb2.PodDisruptionBudget, "budget")
    assert found is not None
    assert found.status.observed_generation == 3
    return found.status


def numbers(status: policy_pb2.PodDisruptionBudgetStatus) -> tuple[int, int, int, int]:
    return status.expected_pods, status.desired_healthy, status.current_healthy, status.disruptions_allowed


FIVE = {"rs": Scale("deployment", 5)}


@pytest.mark.parametrize(
    ("spec", "ready", "unready", "expected"),
    [
        ({"max_unavailable": 1}, 5, 0, (5, 4, 5, 1)),
        ({"max_unavailable": 1}, 4, 1, (5, 4, 4, 0)),
        ({"max_unavailable": 1}, 4, 0, (5, 4, 4, 0)),
        ({"max_unavailable": "30%"}, 5, 0, (5, 3, 5, 2)),
        ({"max_unavailable": 9}, 5, 0, (5, 0, 5, 5)),
        ({"min_available": "50%"}, 5, 0, (5, 3, 5, 2)),
        ({"min_available": 2}, 4, 1, (5, 2, 4, 2)),
        ({"min_available": 2}, 1, 0, (1, 2, 1, 0)),
        ({"max_unavailable": 1}, 0, 0, (0, 0, 0, 0)),
    ],
)
def test_what_is_allowed(spec, ready, unready, expected):
    status = status_of(pods(ready, unready), FIVE, **spec)
    assert numbers(status) == expected
    condition = conditions.get(status.conditions, "DisruptionAllowed")
    assert condition is not None
    assert condition.status == ("True" if expected[3] else "False")


def test_replica_sets_of_one_deployment_count_once():
    members = (*pods(3, controller="old"), *pods(2, controller="new"))
    scales = {"old": Scale("deployment", 5), "new": Scale("deployment", 5)}
    assert numbers(status_of(members, scales, max_unavailable=1)) == (5, 4, 5, 1)


def test_pods_of_what_has_no_scale_can_only_be_protected_by_a_number():
    status = status_of(pods(3), {}, max_unavailable=1)
    assert status.disruptions_allowed == 0
    condition = conditions.get(status.conditions, "DisruptionAllowed")
    assert condition is not None
    assert condition.reason == "SyncFailed"
    assert numbers(status_of(pods(3), {}, min_available=1)) == (3, 1, 3, 2)


def test_a_terminating_pod_is_not_healthy():
    members = pods(5)
    members[0].metadata.deletion_timestamp.seconds = 1
    assert numbers(status_of(members, FIVE, max_unavailable=1)) == (5, 4, 4, 0)


def test_counts_are_limited_to_int32():
    members = (*pods(2, controller="a"), *pods(1, controller="b"))
    scales = {"a": Scale("a", 2**31 - 1), "b": Scale("b", 2**31 - 1)}
    most = 2**31 - 1
    assert numbers(status_of(members, scales, max_unavailable=1)) == (most, most, 3, 0)
    assert numbers(status_of(members, scales, max_unavailable="100%")) == (most, 0, 3, 3)


async def test_owners_that_control_each_other_cause_no_endless_loop():
    clock = SystemClock()
    config = ClientConfig(servers=("a:1",), ca=b"", certificate=b"", key=b"")
    cluster = Cluster(Client(config, clock=clock, rng=random.Random(1), transport=FakeApi()))
    objects: list[ApiObject] = [budget(max_unavailable=1)]
    for name, owner in (("a", "b"), ("b", "a")):
        made = apps_pb2.ReplicaSet(
            metadata=meta_pb2.ObjectMeta(name=name, namespace="default", uid=name),
            spec=apps_pb2.ReplicaSetSpec(replicas=3),
        )
        made.metadata.owner_references.add(kind="ReplicaSet", name=owner, uid=owner, controller=True)
        (pod,) = pods(1, controller=name)
        pod.metadata.name = name
        pod.metadata.labels["app"] = "web"
        objects += [made, pod]
    for obj in objects:
        cluster.cache.of(type(obj)).apply(("default", obj.metadata.name), obj)
    decision = await DisruptionController(cluster).decide(("default", "budget"))
    (written,) = (from_any(operation.object) for operation in decision.operations)
    assert isinstance(written, policy_pb2.PodDisruptionBudget)
    assert numbers(written.status) == (6, 5, 2, 0)


@given(st.integers(0, 9), st.integers(0, 9), st.integers(0, 9), st.booleans())
def test_allowed_disruptions_always_leave_enough_healthy_pods(ready, unready, wanted, by_minimum):
    spec = {"min_available": wanted} if by_minimum else {"max_unavailable": wanted}
    scale = ready + unready
    status = status_of(pods(ready, unready), {"rs": Scale("d", scale)}, **spec)
    assert status.disruptions_allowed <= ready
    assert status.disruptions_allowed == 0 or ready - status.disruptions_allowed >= status.desired_healthy
