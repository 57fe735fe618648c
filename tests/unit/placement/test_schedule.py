"""A batch is placed as if its pods came one after the other, each on the least loaded node."""

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from h9s.api.workloads.pods import Resources
from h9s.placement.filters import has_capacity, passes_static_filters, rejections
from h9s.placement.node import ObservedNode
from h9s.placement.node_affinity import Requirement, Term, matches_any
from h9s.placement.pod_requirements import HostPort, NodePreference, PodRequirements
from h9s.placement.schedule import Unschedulable
from h9s.placement.score import score
from h9s.placement.taints import Taint, Toleration
from tests.unit.placement.batches import ScheduleResult, placement_node, schedule_pods

GI = 1024**3


def batch(count: int, requirements: PodRequirements = PodRequirements()) -> list[tuple[str, PodRequirements]]:  # noqa: B008
    return [(f"p{index}", requirements) for index in range(count)]


def test_the_least_loaded_node_is_preferred():
    nodes = [
        placement_node("a", requested=Resources(2000, 0), nonzero_requested=Resources(2000, 0)),
        placement_node("b"),
    ]
    assert schedule_pods(batch(1), nodes).nodes == {"p0": "b"}


def test_load_is_a_fraction_of_what_the_node_offers():
    small = placement_node("a", allocatable=Resources(1000, GI))
    large = placement_node("b", allocatable=Resources(8000, 8 * GI), nonzero_requested=Resources(1000, GI))
    assert schedule_pods(batch(1, PodRequirements(Resources(500, GI // 2))), [small, large]).nodes == {
        "p0": "b"
    }


def test_pods_without_requests_spread_evenly():
    placement = schedule_pods(batch(30), [placement_node("a"), placement_node("b"), placement_node("c")])
    assert Counter(placement.nodes.values()) == {"a": 10, "b": 10, "c": 10}


def test_pods_without_requests_avoid_the_node_whose_resources_are_taken():
    busy = placement_node(
        "a", requested=Resources(3000, 6 * GI), nonzero_requested=Resources(3000, 6 * GI), pod_count=1
    )
    placement = schedule_pods(batch(4), [busy, placement_node("b")])
    assert set(placement.nodes.values()) == {"b"}


def test_a_batch_counts_what_it_has_already_placed():
    placement = schedule_pods(
        batch(3, PodRequirements(Resources(3000, 0))), [placement_node("a"), placement_node("b")]
    )
    assert placement.nodes == {"p0": "a", "p1": "b"}
    assert placement.unschedulable["p2"].summary() == "0/2 nodes are available: 2 Insufficient cpu."


def test_a_host_port_is_given_out_once_per_node():
    placement = schedule_pods(
        batch(3, PodRequirements(host_ports=(HostPort("TCP", 80),))),
        [placement_node("a"), placement_node("b")],
    )
    assert sorted(placement.nodes.values()) == ["a", "b"]
    assert list(placement.unschedulable) == ["p2"]


def test_the_summary_counts_nodes_per_reason():
    nodes = [
        placement_node("a", unschedulable=True, requested=Resources(4000, 0)),
        placement_node("b", requested=Resources(3000, 0)),
        placement_node("c", requested=Resources(3500, 0)),
    ]
    failure = schedule_pods(batch(1, PodRequirements(Resources(2000, 0))), nodes).unschedulable["p0"]
    assert failure.summary() == ("0/3 nodes are available: 1 node(s) were unschedulable, 2 Insufficient cpu.")
    assert failure.details() == (
        "a: unschedulable: the node is cordoned; Insufficient cpu: requested 2, free 0 of 4",
        "b: Insufficient cpu: requested 2, free 1 of 4",
        "c: Insufficient cpu: requested 2, free 0.5 of 4",
    )


def test_without_nodes_the_summary_says_so():
    failure = schedule_pods(batch(1), []).unschedulable["p0"]
    assert failure.summary() == failure.explanation() == "0/0 nodes are available: no node has joined yet."


def test_an_explanation_has_the_details_of_a_few_nodes():
    nodes = [placement_node(f"n{index}", unschedulable=True) for index in range(3)]
    failure = schedule_pods(batch(1), nodes).unschedulable["p0"]
    assert failure.explanation(limit=2) == (
        "0/3 nodes are available: 3 node(s) were unschedulable. "
        "n0: unschedulable: the node is cordoned; n1: unschedulable: the node is cordoned; and 1 more nodes"
    )


SSD = Term(labels=(Requirement("disk", "In", ("ssd",)),))
HDD = Term(labels=(Requirement("disk", "NotIn", ("ssd",)),))


def test_a_preferred_node_is_taken_although_it_is_fuller():
    nodes = [
        placement_node("a"),
        placement_node("b", labels={"disk": "ssd"}, nonzero_requested=Resources(3000, 6 * GI)),
    ]
    assert schedule_pods(batch(1, PodRequirements(preferences=(NodePreference(1, SSD),))), nodes).nodes == {
        "p0": "b"
    }


def test_the_heavier_preference_wins():
    nodes = [placement_node("a"), placement_node("b", labels={"disk": "ssd"})]
    requirements = PodRequirements(preferences=(NodePreference(1, HDD), NodePreference(5, SSD)))
    assert schedule_pods(batch(1, requirements), nodes).nodes == {"p0": "b"}


def test_a_node_that_would_rather_not_is_the_last_resort():
    nodes = [
        placement_node("a", taints=(Taint("slow", "", "PreferNoSchedule"),)),
        placement_node("b", nonzero_requested=Resources(3000, 6 * GI)),
    ]
    assert schedule_pods(batch(1), nodes).nodes == {"p0": "b"}
    tolerating = PodRequirements(tolerations=(Toleration("slow", "Exists", "", ""),))
    assert schedule_pods(batch(1, tolerating), nodes).nodes == {"p0": "a"}


# Generated clusters.

demands = st.builds(
    PodRequirements,
    requests=st.builds(
        Resources, st.sampled_from([0, 100, 700, 1500]), st.sampled_from([0, GI // 4, GI, 3 * GI])
    ),
    node_selector=st.sampled_from([(), (("disk", "ssd"),)]),
    host_ports=st.sampled_from([(), (HostPort("TCP", 80),)]),
    extended=st.sampled_from([(), (), (("dongle", 1),)]),
    node_terms=st.sampled_from([None, None, (), (SSD,)]),
    preferences=st.sampled_from(
        [(), (NodePreference(1, SSD),), (NodePreference(3, SSD), NodePreference(1, HDD))]
    ),
    tolerations=st.sampled_from(
        [(), (Toleration("gpu", "Exists", "", ""),), (Toleration("", "Exists", "", ""),)]
    ),
)
node_lists = st.lists(
    st.builds(
        ObservedNode,
        name=st.integers(0, 99).map(lambda number: f"n{number}"),
        labels=st.sampled_from([{}, {"disk": "ssd"}]),
        not_ready=st.sampled_from(["", "", "", "Ready is Unknown"]),
        unschedulable=st.sampled_from([False, False, True]),
        allocatable=st.builds(Resources, st.sampled_from([1000, 4000]), st.sampled_from([GI, 8 * GI])),
        max_pods=st.integers(0, 5),
        taints=st.sampled_from(
            [(), (), (Taint("gpu", "", "NoSchedule"),), (Taint("slow", "", "PreferNoSchedule"),)]
        ),
        extended=st.sampled_from([{}, {"dongle": 2}]),
    ),
    max_size=6,
    unique_by=lambda node: node.name,
)
batches = st.lists(demands, max_size=20).map(
    lambda some: [(str(i), requirements) for i, requirements in enumerate(some)]
)


def place_one_by_one(
    pods: list[tuple[str, PodRequirements]], nodes: list[ObservedNode]
) -> ScheduleResult[str]:
    """The definition: no cleverness."""
    current = {node.name: node for node in nodes}
    bindings: dict[str, str] = {}
    failures: dict[str, Unschedulable] = {}
    for pod, requirements in pods:
        candidates = [
            score(requirements, node) for node in current.values() if not rejections(requirements, node)
        ]
        if candidates:
            name = min(candidates).name
            bindings[pod] = name
            current[name] = current[name].with_pod(requirements)
        else:
            failures[pod] = Unschedulable(())
    return ScheduleResult(bindings, failures)


@given(batches, node_lists)
def test_a_batch_is_placed_like_its_pods_one_by_one(pods, nodes):
    placement, expected = schedule_pods(pods, nodes), place_one_by_one(pods, nodes)
    assert placement.nodes == expected.nodes
    assert placement.unschedulable.keys() == expected.unschedulable.keys()


@given(batches, node_lists)
def test_nothing_is_overcommitted_and_every_pod_is_accounted_for(pods, nodes):
    placement = schedule_pods(pods, nodes)
    assert sorted([*placement.nodes, *placement.unschedulable]) == sorted(pod for pod, _ in pods)
    by_pod = dict(pods)
    for node in nodes:
        taken = [by_pod[pod] for pod, name in placement.nodes.items() if name == node.name]
        full = node.with_pods(taken)
        assert not taken or not node.not_ready
        assert not node.unschedulable or all("" in {each.key for each in d.tolerations} for d in taken)
        assert all(
            requirements.tolerations or not any(t.effect == "NoSchedule" for t in node.taints)
            for requirements in taken
        )
        assert all(
            requirements.node_terms is None or matches_any(requirements.node_terms, node.name, node.labels)
            for requirements in taken
        )
        assert sum(
            amount for requirements in taken for _, amount in requirements.extended
        ) <= node.extended.get("dongle", 0)
        assert full.pod_count <= node.max_pods
        assert min(full.free) >= 0
        assert len(full.host_ports) <= 1
        assert all(
            node.labels.get(key) == value
            for requirements in taken
            for key, value in requirements.node_selector
        )


@given(demands, node_lists)
def test_the_quick_questions_have_the_answers_of_the_filters(requirements, nodes):
    for node in nodes:
        assert (passes_static_filters(requirements, node) and has_capacity(requirements, node)) is (
            not rejections(requirements, node)
        )


@given(batches, node_lists, st.randoms())
def test_the_order_of_nodes_does_not_matter(pods, nodes, rng):
    shuffled = list(nodes)
    rng.shuffle(shuffled)
    assert schedule_pods(pods, nodes) == schedule_pods(pods, shuffled)


@given(batches, node_lists)
def test_a_failure_names_every_node_with_a_reason(pods, nodes):
    for failure in schedule_pods(pods, nodes).unschedulable.values():
        assert [refusal.node for refusal in failure.rejections] == sorted(node.name for node in nodes)
        assert all(refusal.reasons for refusal in failure.rejections)
        assert failure.summary().startswith(f"0/{len(nodes)} nodes are available: ")


@given(st.integers(1, 40), st.integers(1, 6))
def test_equal_pods_on_equal_nodes_differ_by_one_at_most(pod_count, node_count):
    nodes = [placement_node(f"n{index}") for index in range(node_count)]
    counts = Counter(schedule_pods(batch(pod_count), nodes).nodes.values())
    assert max(counts.values()) - min(counts.get(node.name, 0) for node in nodes) <= 1
