"""The scheduler's cache: who waits, and what is left on each node."""

from __future__ import annotations

from h9s.api.conditions import GATED_MESSAGE
from h9s.placement.state import MAX_PODS_PER_ROUND, SchedulingCycle
from h9s.scheduler.pod_status import POD_SCHEDULED
from tests.unit.scheduler.builders import (
    bound,
    changed,
    failed,
    make_state,
    node_offering,
    pod_requesting,
)


def with_message(pod, message):
    condition = {"type": POD_SCHEDULED, "status": "False", "message": message}
    return changed(pod, lambda each: each.status.conditions.add(**condition))


def test_a_pod_without_a_node_is_placed():
    assert bound(make_state(node_offering(), pod_requesting("a")).schedule()) == {"a": "n1"}


def test_a_pod_is_decided_on_once():
    state = make_state(node_offering(), pod_requesting("a"))
    state.schedule()
    assert state.schedule() == SchedulingCycle([], [], [])


def test_bound_and_assumed_pods_take_room():
    state = make_state(
        node_offering(cpu="2"), pod_requesting("a", node="n1"), pod_requesting("b"), pod_requesting("c")
    )
    decided = state.schedule()
    assert bound(decided) == {"b": "n1"}
    assert failed(decided) == ["c"]


def test_a_pod_that_has_ended_takes_no_room():
    state = make_state(
        node_offering(cpu="1"), pod_requesting("a", node="n1", phase="Succeeded"), pod_requesting("b")
    )
    assert bound(state.schedule()) == {"b": "n1"}


def test_a_pod_that_fits_nowhere_waits_for_a_change():
    state = make_state(node_offering(cpu="1"), pod_requesting("a", cpu="2"))
    assert failed(state.schedule()) == ["a"]
    assert state.schedule() == SchedulingCycle([], [], [])
    assert state.unschedulable_count == 1


def test_a_reason_is_reported_again_if_the_write_of_an_older_one_got_in_its_way():
    pod = pod_requesting("a", cpu="2")
    state = make_state(pod)
    ((_, older),) = state.schedule().unschedulable
    state.observe_node(None, node_offering(cpu="1"))
    ((_, newer),) = state.schedule().unschedulable
    outdated = with_message(pod, older.summary())
    state.observe_pod(pod, outdated)
    assert state.schedule().unschedulable == [(outdated, newer)]
    state.observe_pod(outdated, with_message(pod, newer.summary()))
    assert state.waiting_count == 0


def test_a_gate_is_reported_until_the_pod_tells_of_it():
    pod = changed(pod_requesting("a"), lambda each: each.spec.scheduling_gates.add(name="later"))
    state = make_state(pod)
    assert state.schedule().gated == [pod]
    labelled = changed(pod, lambda each: each.metadata.labels.update(queue="first"))
    state.observe_pod(pod, labelled)
    assert state.schedule().gated == [labelled]
    state.observe_pod(labelled, with_message(labelled, GATED_MESSAGE))
    assert state.waiting_count == 0


def test_a_new_node_is_a_change():
    state = make_state(pod_requesting("a"))
    state.schedule()
    state.observe_node(None, node_offering())
    assert bound(state.schedule()) == {"a": "n1"}


def test_a_node_that_is_uncordoned_is_a_change():
    cordoned = node_offering(unschedulable=True)
    state = make_state(cordoned, pod_requesting("a"))
    state.schedule()
    state.observe_node(cordoned, node_offering())
    assert bound(state.schedule()) == {"a": "n1"}


def test_a_node_whose_placement_stays_the_same_is_no_change():
    node = node_offering()
    state = make_state(node, pod_requesting("a", cpu="9"))
    state.schedule()
    state.observe_node(node, changed(node, lambda new: setattr(new.metadata, "resource_version", "2")))
    assert state.waiting_count == 0


def test_a_pod_that_tolerates_more_than_before_is_looked_at_again():
    node, pod = node_offering(), pod_requesting("a")
    node.spec.taints.add(key="gpu", effect="NoSchedule")
    state = make_state(node, pod)
    ((_, why),) = state.schedule().unschedulable
    told = with_message(pod, why.summary())
    state.observe_pod(pod, told)
    assert state.waiting_count == 0
    tolerant = changed(told, lambda each: each.spec.tolerations.add(key="gpu", operator="Exists"))
    state.observe_pod(told, tolerant)
    assert bound(state.schedule()) == {"a": "n1"}


def test_what_a_pod_asks_for_while_it_is_being_bound_counts_once_that_has_failed():
    node, pod = node_offering(), pod_requesting("a")
    state = make_state(node, pod)
    state.schedule()
    tainted = changed(node, lambda each: each.spec.taints.add(key="gpu", effect="NoSchedule"))
    state.observe_node(node, tainted)
    state.observe_pod(pod, changed(pod, lambda each: each.spec.tolerations.add(key="gpu", operator="Exists")))
    state.forget_assumed(pod)
    assert bound(state.schedule()) == {"a": "n1"}


def test_a_pod_that_goes_makes_room():
    first = pod_requesting("a", node="n1")
    state = make_state(node_offering(cpu="1"), first, pod_requesting("b"))
    assert failed(state.schedule()) == ["b"]
    state.observe_pod(first, None)
    assert bound(state.schedule()) == {"b": "n1"}


def test_a_pod_that_ends_makes_room():
    first = pod_requesting("a", node="n1")
    state = make_state(node_offering(cpu="1"), first, pod_requesting("b"))
    state.schedule()
    state.observe_pod(first, pod_requesting("a", node="n1", phase="Failed"))
    assert bound(state.schedule()) == {"b": "n1"}


def test_a_terminating_pod_keeps_its_room_until_it_is_gone():
    first = pod_requesting("a", node="n1")
    state = make_state(node_offering(cpu="1"), first, pod_requesting("b"))
    state.schedule()
    state.observe_pod(
        first, changed(first, lambda pod: setattr(pod.metadata.deletion_timestamp, "seconds", 1))
    )
    assert failed(state.schedule()) == []


def test_a_retracted_binding_frees_its_room_and_the_pod_waits_again():
    pod = pod_requesting("a")
    state = make_state(node_offering(cpu="1"), pod, pod_requesting("b"))
    assert bound(state.schedule()) == {"a": "n1"}
    state.forget_assumed(pod)
    assert bound(state.schedule()) == {"a": "n1"}


def test_a_binding_that_was_seen_is_not_retracted():
    pod = pod_requesting("a")
    state = make_state(node_offering(cpu="1"), pod)
    state.schedule()
    state.observe_pod(pod, pod_requesting("a", node="n1"))
    state.forget_assumed(pod)
    assert state.waiting_count == 0
    state.observe_pod(None, pod_requesting("b"))
    assert failed(state.schedule()) == ["b"]


def test_an_update_of_a_pod_being_bound_keeps_its_room():
    pod = pod_requesting("a")
    state = make_state(node_offering(cpu="1"), pod)
    state.schedule()
    state.observe_pod(pod, changed(pod, lambda new: new.metadata.labels.update({"x": "y"})))
    state.observe_pod(None, pod_requesting("b"))
    assert failed(state.schedule()) == ["b"]


def test_a_retracted_pod_is_bound_as_it_is_now():
    pod = pod_requesting("a")
    state = make_state(node_offering(), pod)
    state.schedule()
    state.observe_pod(pod, changed(pod, lambda new: setattr(new.metadata, "resource_version", "7")))
    state.forget_assumed(pod)
    ((now, *_),) = state.schedule().bindings
    assert now.metadata.resource_version == "7"


def test_a_pod_that_goes_while_it_is_being_bound_is_forgotten():
    pod = pod_requesting("a")
    state = make_state(node_offering(cpu="1"), pod)
    state.schedule()
    state.observe_pod(pod, None)
    state.forget_assumed(pod)
    state.observe_pod(None, pod_requesting("b"))
    assert bound(state.schedule()) == {"b": "n1"}


def test_a_pod_of_the_same_name_is_another_one():
    pod = pod_requesting("a")
    state = make_state(node_offering(cpu="1"), pod)
    state.schedule()
    again = changed(pod, lambda new: setattr(new.metadata, "uid", "uid-again"))
    state.observe_pod(pod, again)
    state.forget_assumed(pod)
    assert [binding.pod.metadata.uid for binding in state.schedule().bindings] == ["uid-again"]


def test_those_who_waited_longer_come_first():
    state = make_state(pod_requesting("a"), pod_requesting("b"))
    state.schedule()
    state.observe_pod(None, pod_requesting("c"))
    state.observe_node(None, node_offering(cpu="1"))
    decided = state.schedule()
    assert bound(decided) == {"a": "n1"}
    assert failed(decided) == ["b", "c"]


def test_a_pod_without_a_node_that_is_being_deleted_is_left_alone():
    pod = pod_requesting("a")
    pod.metadata.deletion_timestamp.seconds = 1
    assert make_state(node_offering(), pod).schedule() == SchedulingCycle([], [], [])


def test_a_pod_with_scheduling_gates_waits_until_the_last_is_gone():
    gated = pod_requesting("a")
    gated.spec.scheduling_gates.add(name="example.com/quota")
    state = make_state(node_offering(), gated)
    assert state.waiting_count == 1
    assert state.schedule() == SchedulingCycle([], [], [gated])
    assert state.schedule() == SchedulingCycle([], [], [])
    state.observe_pod(gated, pod_requesting("a"))
    assert bound(state.schedule()) == {"a": "n1"}


def test_a_gated_pod_that_goes_is_not_told_of():
    gated = pod_requesting("a")
    gated.spec.scheduling_gates.add(name="example.com/quota")
    state = make_state(node_offering(), gated)
    state.observe_pod(gated, None)
    assert state.schedule() == SchedulingCycle([], [], [])


def test_the_pods_of_another_scheduler_are_left_alone():
    pod = pod_requesting("a")
    pod.spec.scheduler_name = "mine"
    assert make_state(node_offering(), pod).schedule() == SchedulingCycle([], [], [])
    pod.spec.scheduler_name = "default-scheduler"
    assert bound(make_state(node_offering(), pod).schedule()) == {"a": "n1"}


def test_one_round_places_so_many_pods_at_most_and_the_next_goes_on():
    nodes = (node_offering(f"n{number}", cpu="1000") for number in range(10))
    names = [f"p{number:04}" for number in range(MAX_PODS_PER_ROUND + 1)]
    state = make_state(*nodes, *map(pod_requesting, names))
    assert sorted(bound(state.schedule())) == names[:-1]
    assert state.waiting_count == 1
    assert list(bound(state.schedule())) == names[-1:]
    assert not state.waiting_count
