"""The pods that are worth least go first."""

from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s.controllers.replica_set.scale_down import DELETION_COST_ANNOTATION, pods_to_delete
from tests.builders.pods import pod
from tests.unit.controllers.world import START, set_ready


def replica(
    name: str,
    *,
    node: str = "n1",
    phase: str = "Running",
    ready_since: int | None = START,
    created: int = START,
    restarts: int = 0,
    cost: str = "",
) -> core_pb2.Pod:
    made = pod(name, node=node, phase=phase, uid=name, created=created)
    made.status.container_statuses.add(restart_count=restarts)
    if cost:
        made.metadata.annotations[DELETION_COST_ANNOTATION] = cost
    if ready_since is not None:
        set_ready(made, now=ready_since)
    return made


def names(pods: list[core_pb2.Pod], count: int) -> list[str]:
    return [pod.metadata.name for pod in pods_to_delete(pods, count)]


def test_each_difference_counts_in_its_order():
    in_order = [
        replica("unassigned", node="", phase="Pending", ready_since=None),
        replica("pending", phase="Pending", ready_since=None),
        replica("unknown", phase="Unknown", ready_since=None),
        replica("not-ready", ready_since=None),
        replica("cheap", cost="-5"),
        replica("crowded", node="n3"),
        replica("crowded-too", node="n3", created=START - 1),
        replica("ready-late", ready_since=START + 9, created=START - 9, node="n4"),
        replica("restarted", restarts=3, created=START - 9, node="n4"),
        replica("new", node="n4"),
        replica("old", created=START - 9, node="n4"),
        replica("dear", cost="5"),
    ]
    by_worth = names(list(reversed(in_order)), len(in_order))
    assert by_worth[:5] == ["unassigned", "pending", "unknown", "not-ready", "cheap"]
    assert by_worth[-1] == "dear"
    on_n4 = [name for name in by_worth if name in ("ready-late", "restarted", "new", "old")]
    assert on_n4 == ["ready-late", "restarted", "new", "old"]


def test_the_node_with_most_replicas_loses_the_first_pod_and_is_counted_again():
    pods = [replica(f"a{i}", node="a", created=START + i) for i in range(4)] + [replica("b", node="b")]
    assert names(pods, 3) == ["a3", "a2", "a1"]


def test_pods_with_lower_deletion_cost_count_toward_the_replicas_of_a_node():
    pods = [
        replica("a1", node="a"),
        replica("a2", node="a", ready_since=None),
        replica("a3", node="a", ready_since=None),
        replica("b1", node="b", created=START + 9),
    ]
    assert names(pods, 1) == ["a2"] or names(pods, 1) == ["a3"]
    assert set(names(pods, 3)) == {"a2", "a3", "b1"}


def test_an_invalid_deletion_cost_counts_as_zero():
    assert names([replica("a", cost="much"), replica("b", cost="-1")], 1) == ["b"]


some_pods = st.lists(
    st.builds(
        replica,
        name=st.integers(0, 999).map(str),
        node=st.sampled_from(["", "a", "b", "c"]),
        phase=st.sampled_from(["Pending", "Running"]),
        ready_since=st.sampled_from([None, START, START + 5]),
        created=st.sampled_from([START, START + 1]),
        cost=st.sampled_from(["", "3"]),
    ),
    max_size=12,
    unique_by=lambda pod: pod.metadata.name,
)


@given(some_pods, st.integers(0, 12), st.randoms())
def test_the_choice_depends_on_the_pods_alone(pods, count, rng):
    shuffled = list(pods)
    rng.shuffle(shuffled)
    chosen = names(pods, count)
    assert chosen == names(shuffled, count)
    assert len(set(chosen)) == min(count, len(pods))


@given(st.integers(1, 20), st.integers(0, 20))
def test_equal_pods_stay_spread(pod_count, count):
    pods = [replica(str(i), node="abc"[i % 3]) for i in range(pod_count)]
    gone = set(names(pods, count))
    left = Counter(pod.spec.node_name for pod in pods if pod.metadata.name not in gone)
    if left:
        assert max(left.values()) - min(left.get(node, 0) for node in "abc"[:pod_count]) <= 1
