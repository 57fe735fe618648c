"""Pods of silent nodes are given up after a while, and never because of a failover."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from h9s._pb import core_pb2
from h9s.api.objects import from_any
from h9s.controllers.decision import BATCH_SIZE, Decision
from h9s.controllers.node_evictions import decide
from tests.unit.controllers.node_lifecycle_world import (
    Harness,
    Op,
    bound_pod,
    deleted,
    heartbeat_node,
    make_observed,
)


def test_pods_are_evicted_after_the_eviction_timeout():
    decision = decide(make_observed())
    assert deleted(decision) == ["a", "b"]
    assert not any(op.HasField("grace_period_seconds") for op in decision.operations)
    assert [(note.event_object.metadata.name, note.reason) for note in decision.event_notes] == [
        ("a", "NodeNotReady"),
        ("b", "NodeNotReady"),
    ]


def test_the_eviction_fails_if_the_node_has_come_back():
    guard = decide(make_observed()).operations[0]
    assert (guard.verb, guard.key.kind, guard.preconditions.mod_revision) == (Op.CHECK, "Node", 5)


def test_before_the_timeout_it_requeues_for_the_remaining_time():
    decision = decide(make_observed(now=102.0))
    assert not decision.operations
    assert decision.requeue_after == 3.0


def test_a_machine_whose_howbelet_has_stopped_keeps_its_pods_for_longer():
    node = heartbeat_node(ready="Unknown")
    node.status.conditions[0].reason = "HowbeletStopped"
    decision = decide(make_observed(node=node))
    assert not decision.operations
    assert decision.requeue_after == 294.0
    assert deleted(decide(make_observed(node=node, now=400.0))) == ["a", "b"]


def test_a_node_that_was_shut_down_keeps_new_pods_that_nobody_would_replace():
    node = heartbeat_node(ready="False")
    node.status.conditions[0].reason = "NodeShutdown"
    ran, owned, critical = bound_pod("ran"), bound_pod("owned"), bound_pod("critical")
    ran.status.phase = "Running"
    owned.metadata.owner_references.add(kind="ReplicaSet", name="web", controller=True)
    # Critical pods end last.
    critical.spec.priority_class_name, critical.status.phase = "system-node-critical", "Running"
    members = (bound_pod("new"), ran, owned, critical)
    assert deleted(decide(make_observed(node=node, pods=members))) == ["ran", "owned"]
    assert deleted(decide(make_observed(node=node, pods=members, now=161.0))) == ["ran", "owned", "critical"]


def test_what_was_before_this_process_led_does_not_count():
    decision = decide(make_observed(timeout_since=104.0))
    assert not decision.operations
    assert decision.requeue_after == 3.0


def test_a_ready_node_keeps_its_pods():
    assert decide(make_observed(not_ready_since=None)) == Decision()


def test_without_any_ready_node_no_pod_is_evicted():
    assert decide(make_observed(any_ready=False)) == Decision()


def test_terminating_pods_wait_for_their_node():
    assert decide(make_observed(pods=(bound_pod("a", terminating=True),))) == Decision()


def test_pods_of_a_deleted_node_are_deleted_at_once():
    going = bound_pod("b", terminating=True)
    going.metadata.deletion_grace_period_seconds = 30
    decision = decide(make_observed(node=None, pods=(bound_pod("a"), going)))
    assert deleted(decision) == ["a", "b"]
    assert [op.grace_period_seconds for op in decision.operations if op.verb == Op.DELETE] == [0, 0]
    guard = decision.operations[0]
    assert guard.verb == Op.CHECK
    assert guard.preconditions.HasField("mod_revision")
    assert guard.preconditions.mod_revision == 0


def test_very_many_pods_are_deleted_in_several_commits():
    pods = tuple(bound_pod(str(index)) for index in range(BATCH_SIZE + 1))
    assert len(deleted(decide(make_observed(pods=pods)))) == BATCH_SIZE


def test_all_pods_of_a_deleted_node_are_deleted_even_if_the_first_have_finalizers():
    kept = [bound_pod(f"kept-{index}", terminating=True) for index in range(BATCH_SIZE)]
    for pod in kept:
        pod.metadata.deletion_grace_period_seconds = 0
    others = [bound_pod(str(index)) for index in range(BATCH_SIZE + 1)]
    decision = decide(make_observed(node=None, pods=(*kept, *others)))
    assert len(deleted(decision)) == BATCH_SIZE
    assert not any(name.startswith("kept") for name in deleted(decision))
    assert decision.requeue_after == 0.0
    rest = decide(make_observed(node=None, pods=(*kept, others[-1])))
    assert (deleted(rest), rest.requeue_after) == ([str(BATCH_SIZE)], None)
    assert decide(make_observed(node=None, pods=tuple(kept))) == Decision()


async def test_time_counts_from_when_the_node_was_seen_to_be_silent():
    harness = Harness()
    harness.put(heartbeat_node(), heartbeat_node("n2"), bound_pod("a"))
    harness.clock.now += 100
    harness.put(heartbeat_node(ready="Unknown"))
    harness.clock.now += 4.9
    assert await harness.evicted() == []
    harness.clock.now += 0.2
    assert await harness.evicted() == ["a"]


async def test_a_node_that_came_back_in_between_starts_anew():
    harness = Harness()
    harness.put(heartbeat_node(ready="Unknown"), heartbeat_node("n2"), bound_pod("a"))
    harness.clock.now += 4
    harness.put(heartbeat_node())
    harness.put(heartbeat_node(ready="Unknown"))
    harness.clock.now += 4
    assert await harness.evicted() == []


async def test_a_new_leader_waits_for_the_whole_timeout():
    harness = Harness()
    harness.put(heartbeat_node(ready="Unknown"), heartbeat_node("n2"), bound_pod("a"))
    harness.clock.now += 60
    harness.controller.initial_keys()
    assert await harness.evicted() == []
    harness.clock.now += 5.1
    assert await harness.evicted() == ["a"]


async def test_when_the_first_node_is_ready_again_the_others_get_the_whole_timeout():
    harness = Harness()
    harness.put(heartbeat_node(ready="Unknown"), heartbeat_node("n2", ready="Unknown"), bound_pod("a"))
    harness.clock.now += 60
    assert await harness.evicted() == []
    harness.woken.clear()
    harness.put(heartbeat_node("n2"))
    assert set(harness.woken) == {"n1", "n2"}
    assert await harness.evicted() == []
    harness.clock.now += 5.1
    assert await harness.evicted() == ["a"]


async def test_changes_of_readiness_are_recorded_as_events():
    harness = Harness()
    harness.put(heartbeat_node(), heartbeat_node("n2"))
    harness.put(heartbeat_node(ready="Unknown"))
    (note,) = (await harness.controller.decide("n1")).event_notes
    assert (note.type, note.reason) == ("Warning", "NodeNotReady")
    assert note.message == "node n1 is not ready: no heartbeat"
    harness.put(heartbeat_node())
    (note,) = (await harness.controller.decide("n1")).event_notes
    assert (note.type, note.reason) == ("Normal", "NodeReady")
    assert (await harness.controller.decide("n1")).event_notes == ()


async def test_a_machine_that_fails_after_its_howbelet_stopped_loses_its_pods_after_the_normal_timeout():
    harness = Harness()
    stopped = heartbeat_node(ready="Unknown")
    stopped.status.conditions[0].reason = "HowbeletStopped"
    harness.put(stopped, heartbeat_node("n2"), bound_pod("a"))
    harness.clock.now += 60
    assert await harness.evicted() == []
    harness.woken.clear()
    harness.put(heartbeat_node(ready="Unknown"))
    assert harness.woken == ["n1"]
    assert await harness.evicted() == ["a"]


async def test_binding_a_pod_enqueues_its_node():
    harness = Harness()
    harness.put(bound_pod("a", node=""))
    assert harness.woken == []
    harness.put(bound_pod("a", node="n7"))
    assert harness.woken == ["n7"]
    harness.put(bound_pod("a", node="n7"))
    assert harness.woken == ["n7"]


# Taints that drive pods off.


def tainted(**taints: str) -> core_pb2.Node:
    node = heartbeat_node()
    for key, effect in taints.items():
        node.spec.taints.add(key=key, effect=effect)
    return node


def tolerating(name: str, key: str, seconds: int | None = None) -> core_pb2.Pod:
    pod = bound_pod(name)
    toleration = pod.spec.tolerations.add(key=key, operator="Exists")
    if seconds is not None:
        toleration.toleration_seconds = seconds
    return pod


def test_a_no_execute_taint_evicts_pods_that_do_not_tolerate_it():
    pods = (bound_pod("a"), tolerating("b", "broken"), tolerating("c", "other"))
    decision = decide(make_observed(node=tainted(broken="NoExecute"), not_ready_since=None, pods=pods))
    assert deleted(decision) == ["a", "c"]
    assert decision.requeue_after is None
    assert decision.event_notes[0].reason == "TaintManagerEviction"
    assert decision.event_notes[0].message == (
        "node n1 has the taint broken:NoExecute, which the pod does not tolerate"
    )


def test_a_no_schedule_taint_evicts_no_pod():
    node = tainted(broken="NoSchedule", slow="PreferNoSchedule")
    assert decide(make_observed(node=node, not_ready_since=None)) == Decision()


def test_a_pod_is_evicted_after_its_toleration_seconds():
    observed = make_observed(
        node=tainted(broken="NoExecute"),
        not_ready_since=None,
        pods=(tolerating("a", "broken", 30), tolerating("b", "broken", 10)),
        tainted_since={("broken", ""): 100.0},
    )
    assert decide(observed) == Decision(requeue_after=4.0)
    assert deleted(decide(replace(observed, now=111.0))) == ["b"]
    assert deleted(decide(replace(observed, now=131.0))) == ["a", "b"]


def test_a_pod_that_tolerates_an_unreachable_node_stays_for_its_toleration_seconds():
    key = "node.kubernetes.io/unreachable"
    pods = (bound_pod("a"), tolerating("b", key), tolerating("c", key, 60), tolerating("d", key, 0))
    observed = make_observed(pods=pods)
    assert deleted(decide(observed)) == ["a", "d"]
    assert deleted(decide(replace(observed, now=161.0))) == ["a", "c", "d"]
    not_ready = make_observed(pods=(tolerating("b", key),), node=heartbeat_node(ready="False"))
    assert deleted(decide(not_ready)) == ["b"]


def test_terminated_pods_are_not_evicted():
    pod = bound_pod("a")
    pod.status.phase = "Succeeded"
    assert decide(make_observed(pods=(pod,))) == Decision()


async def test_a_taint_enqueues_its_node_and_its_time_counts_from_then():
    harness = Harness()
    harness.put(heartbeat_node(), tolerating("a", "broken", 10))
    harness.woken.clear()
    harness.put(tainted(broken="NoExecute"))
    assert harness.woken == ["n1"]
    harness.clock.now += 9
    assert await harness.evicted() == []
    harness.clock.now += 2
    assert await harness.evicted() == ["a"]
    harness.put(heartbeat_node())
    harness.put(tainted(broken="NoExecute"))
    assert await harness.evicted() == []


async def test_toleration_seconds_of_a_pod_bound_after_the_taint_count_from_its_binding():
    harness = Harness()
    harness.put(tainted(broken="NoExecute"))
    harness.clock.now += 60
    harness.put(tolerating("a", "broken", 10), bound_pod("b"))
    decision = await harness.controller.decide("n1")
    assert deleted(decision) == ["b"]
    harness.clock.now += 9
    assert await harness.evicted() == ["b"]
    harness.clock.now += 1
    assert await harness.evicted() == ["a", "b"]


async def test_toleration_seconds_of_a_pod_bound_to_an_unreachable_node_count_from_its_binding():
    harness = Harness()
    harness.put(heartbeat_node("n2"), heartbeat_node(ready="Unknown"))
    harness.clock.now += 60
    harness.put(tolerating("a", "node.kubernetes.io/unreachable", 10))
    assert await harness.evicted() == []
    harness.clock.now += 10
    assert await harness.evicted() == ["a"]


# What others are told of the pods.


def ready_pod(name: str, **kwargs: Any) -> core_pb2.Pod:
    pod = bound_pod(name, **kwargs)
    pod.metadata.resource_version = "7"
    pod.status.conditions.add(type="Ready", status="True")
    return pod


def statuses(decision: Decision) -> dict[str, core_pb2.PodStatus]:
    updates = [from_any(op.object) for op in decision.operations if op.verb == Op.UPDATE_STATUS]
    return {pod.metadata.name: pod.status for pod in updates if isinstance(pod, core_pb2.Pod)}


def test_pods_of_a_silent_node_are_not_ready_at_once():
    decision = decide(make_observed(now=100.0, pods=(ready_pod("a"), bound_pod("b"))))
    assert deleted(decision) == []
    (ready,) = statuses(decision)["a"].conditions
    assert (ready.status, ready.reason) == ("False", "NodeNotReady")
    assert list(statuses(decision)) == ["a"]
    assert decision.requeue_after == 0.0


def test_a_pod_that_its_howbelet_reports_ready_is_not_marked_again():
    decision = decide(make_observed(now=100.0, pods=(ready_pod("a"),), marked=frozenset({"uid-a"})))
    assert decision == Decision(requeue_after=5.0)


async def test_pods_are_marked_once_each_time_that_their_node_falls_silent():
    harness = Harness()
    marked = ready_pod("a")
    marked.status.conditions[0].status, marked.status.conditions[0].reason = "False", "NodeNotReady"
    harness.put(heartbeat_node(), heartbeat_node("n2"), ready_pod("a"))
    harness.put(heartbeat_node(ready="Unknown"))
    assert list(statuses(await harness.controller.decide("n1"))) == ["a"]
    harness.put(marked)
    harness.put(ready_pod("a"))
    assert statuses(await harness.controller.decide("n1")) == {}
    harness.put(heartbeat_node())
    harness.put(heartbeat_node(ready="Unknown"))
    assert list(statuses(await harness.controller.decide("n1"))) == ["a"]


def test_an_evicted_pod_has_the_condition_disruption_target():
    decision = decide(make_observed(node=tainted(broken="NoExecute"), not_ready_since=None))
    (condition,) = statuses(decision)["a"].conditions
    assert (condition.type, condition.status, condition.reason) == (
        "DisruptionTarget",
        "True",
        "DeletionByTaintManager",
    )


def test_a_pod_of_a_deleted_node_has_the_condition_disruption_target_unless_it_had_terminated():
    ended = bound_pod("b")
    ended.status.phase = "Succeeded"
    decision = decide(make_observed(node=None, pods=(bound_pod("a"), ended)))
    assert deleted(decision) == ["a", "b"]
    assert list(statuses(decision)) == ["a"]
    (condition,) = statuses(decision)["a"].conditions
    assert (condition.type, condition.status, condition.reason) == (
        "DisruptionTarget",
        "True",
        "DeletionByPodGC",
    )
