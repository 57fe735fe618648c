"""Whose place depends on others, or on its claims, is looked at again when those change."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2, volumes_pb2
from h9s.placement.volume_binding import ClaimBinding
from tests.builders.volumes import make_class
from tests.unit.scheduler.builders import (
    bound,
    changed,
    failed,
    labelled_node,
    make_state,
    node_offering,
    pod_requesting,
    related,
)


def test_a_pod_that_wants_company_is_looked_at_again_when_it_comes():
    state = make_state(labelled_node("n1"), labelled_node("n2"), related("web", near="db"))
    assert failed(state.schedule()) == ["web"]
    db = pod_requesting("db", node="n2")
    state.observe_pod(None, db)
    assert state.waiting_count == 0 or failed(state.schedule()) == ["web"]
    state.observe_pod(db, changed(db, lambda pod: pod.metadata.labels.update({"app": "db"})))
    assert bound(state.schedule()) == {"web": "n2"}


def test_a_pod_that_is_not_unwanted_any_more_is_looked_at_again():
    unwanted = related("web")
    state = make_state(labelled_node("n1"), related("db", apart="web", node="n1"), unwanted)
    assert failed(state.schedule()) == ["web"]
    state.observe_pod(unwanted, changed(unwanted, lambda pod: pod.metadata.labels.update({"app": "shop"})))
    assert bound(state.schedule()) == {"web": "n1"}


def spread_pod(name: str, node: str = "") -> core_pb2.Pod:
    pod = pod_requesting(name, node=node)
    pod.metadata.labels["app"] = "web"
    constraint = pod.spec.topology_spread_constraints.add(
        topology_key="kubernetes.io/hostname", max_skew=1, when_unsatisfiable="DoNotSchedule"
    )
    constraint.label_selector.match_labels["app"] = "web"
    return pod


def test_pods_are_spread_over_what_is_left_when_a_node_is_gone():
    cordoned = changed(labelled_node("n2"), lambda node: setattr(node.spec, "unschedulable", True))
    state = make_state(labelled_node("n1"), cordoned, spread_pod("a", "n1"), spread_pod("b"))
    assert failed(state.schedule()) == ["b"]
    state.observe_node(cordoned, None)
    assert bound(state.schedule()) == {"b": "n1"}


def test_company_that_is_placed_in_the_same_round_is_found_in_the_next():
    db = pod_requesting("db")
    db.metadata.labels["app"] = "db"
    state = make_state(labelled_node("n1"), related("web", near="db"), db)
    first = state.schedule()
    assert (bound(first), failed(first)) == ({"db": "n1"}, ["web"])
    assert bound(state.schedule()) == {"web": "n1"}


def test_those_being_bound_keep_others_off_until_their_binding_is_retracted():
    first = related("a", apart="b")
    state = make_state(labelled_node("n1"), first)
    state.schedule()
    other = pod_requesting("b")
    other.metadata.labels["app"] = "b"
    state.observe_pod(None, other)
    assert failed(state.schedule()) == ["b"]
    state.observe_pod(first, None)
    assert bound(state.schedule()) == {"b": "n1"}


def make_claim(**annotations: str) -> volumes_pb2.PersistentVolumeClaim:
    claim = volumes_pb2.PersistentVolumeClaim()
    claim.metadata.name, claim.metadata.namespace = "data", "default"
    claim.metadata.annotations.update(annotations)
    claim.spec.storage_class_name = "local-path"
    return claim


def claiming_pod(name: str) -> core_pb2.Pod:
    pod = pod_requesting(name)
    pod.spec.volumes.add(name="data").persistent_volume_claim.claim_name = "data"
    return pod


def test_a_pod_is_looked_at_again_when_its_claim_comes_and_others_are_not():
    node = node_offering()
    node.metadata.annotations["h9s.io/local-path"] = "/data"
    state = make_state(node, claiming_pod("a"), pod_requesting("big", cpu="99"))
    assert failed(state.schedule()) == ["a", "big"]
    waiting = volumes_pb2.StorageClass(
        provisioner="h9s.io/local-path", volume_binding_mode="WaitForFirstConsumer"
    )
    waiting.metadata.name = "local-path"
    state.observe_storage(None, waiting)
    claim = make_claim()
    state.observe_storage(None, claim)
    assert state.waiting_count == 1
    ((pod, _, claim_bindings),) = state.schedule().bindings
    assert pod.metadata.name == "a"
    assert claim_bindings == (ClaimBinding(claim, provision=True),)


def external_class() -> volumes_pb2.StorageClass:
    return make_class("local-path", "example.com/disks", volume_binding_mode="WaitForFirstConsumer")


def test_a_pod_holds_its_room_while_an_external_provisioner_works():
    state = make_state(node_offering(cpu="1"), claiming_pod("a"))
    for each in (external_class(), make_claim()):
        state.observe_storage(None, each)
    first = state.schedule()
    assert (bound(first), failed(first)) == ({}, [])
    assert [(each.pod.metadata.name, each.node.metadata.name) for each in first.provisionings] == [
        ("a", "n1")
    ]
    state.observe_pod(None, pod_requesting("other"))
    assert failed(state.schedule()) == ["other"]


def test_a_request_to_an_external_provisioner_that_was_not_written_is_made_again():
    pod = claiming_pod("a")
    state = make_state(node_offering(), pod)
    for each in (external_class(), make_claim()):
        state.observe_storage(None, each)
    assert state.schedule().provisionings
    assert state.waiting_count == 0
    state.forget_assumed(pod)
    assert state.schedule().provisionings


@pytest.mark.parametrize(("refused", "offered"), [("n1", "n2"), ("n2", "n3"), ("n3", "n1")])
def test_after_a_refusal_an_external_provisioner_is_offered_the_next_node(refused, offered):
    pod = claiming_pod("a")
    pod.status.nominated_node_name = refused
    pod.status.conditions.add(type="PodScheduled", status="False", reason="WaitingForVolume")
    state = make_state(node_offering("n1"), node_offering("n2"), node_offering("n3"), pod)
    for each in (external_class(), make_claim()):
        state.observe_storage(None, each)
    assert [each.node.metadata.name for each in state.schedule().provisionings] == [offered]


def test_what_a_pod_being_bound_was_promised_holds_for_the_next():
    nodes = [node_offering("n1"), node_offering("n2", cpu="16")]
    for node in nodes:
        node.metadata.annotations["h9s.io/local-path"] = "/data"
    waiting = volumes_pb2.StorageClass(
        provisioner="h9s.io/local-path", volume_binding_mode="WaitForFirstConsumer"
    )
    waiting.metadata.name = "local-path"
    first = claiming_pod("a")
    state = make_state(nodes[0], first)
    for each in (waiting, make_claim()):
        state.observe_storage(None, each)
    assert bound(state.schedule()) == {"a": "n1"}
    state.observe_node(None, nodes[1])
    state.observe_pod(None, claiming_pod("b"))
    assert bound(state.schedule()) == {"b": "n1"}
    state.observe_pod(None, claiming_pod("c"))
    state.forget_assumed(first)
    state.observe_pod(first, None)
    state.observe_pod(claiming_pod("b"), None)
    assert bound(state.schedule()) == {"c": "n2"}
