"""The scheduler knows which nodes have pods of which owner, from round to round."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s.placement.state import SchedulingState
from tests.unit.scheduler.builders import bound, node_offering, pod_requesting


def owned(name, *, owner="web", node="", cpu="100m"):
    pod = pod_requesting(name, cpu=cpu, node=node)
    if owner:
        pod.metadata.owner_references.add(kind="ReplicaSet", name=owner, uid=owner, controller=True)
    return pod


def test_a_replica_that_comes_later_goes_where_its_owner_has_none():
    state = SchedulingState()
    for name in ("n1", "n2"):
        state.observe_node(None, node_offering(name))
    state.observe_pod(None, owned("other", owner="", node="n1", cpu="2"))
    state.observe_pod(None, owned("web-1"))
    assert bound(state.schedule()) == {"web-1": "n2"}
    state.observe_pod(None, owned("web-2"))
    assert bound(state.schedule()) == {"web-2": "n1"}
    # Its place counts no more once it is gone.
    state.observe_pod(owned("web-1", node="n2"), None)
    state.observe_pod(None, owned("web-3"))
    assert bound(state.schedule()) == {"web-3": "n2"}


@given(st.lists(st.tuples(st.integers(0, 5), st.sampled_from(["", "n1", "n2", "gone"]))))
def test_what_is_known_of_owners_is_what_is_on_the_nodes(changes):
    state = SchedulingState()
    there: dict[int, core_pb2.Pod] = {}
    for number, node in changes:
        old = there.pop(number, None)
        if (node == "gone" and old is None) or (node == "" and old is not None and old.spec.node_name):
            # A bound pod stays bound.
            there.update({number: old} if old is not None else {})
            continue
        new = None if node == "gone" else owned(f"p{number}", owner=f"o{number % 2}", node=node)
        if new is not None:
            there[number] = new
        state.observe_pod(old, new)
    expected: dict[str, dict[str, int]] = {}
    for pod in there.values():
        if pod.spec.node_name:
            owner = expected.setdefault(pod.metadata.owner_references[0].uid, {})
            owner[pod.spec.node_name] = owner.get(pod.spec.node_name, 0) + 1
    assert state._cluster.pods_per_owner == expected
