"""Pods of one owner do not all go to the emptiest node."""

from collections import Counter, defaultdict

from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s.api.workloads.pods import Resources
from h9s.placement.cluster import ObservedPod
from h9s.placement.filters import rejections
from h9s.placement.pod_requirements import PodRequirements
from h9s.placement.replica_spread import spread_cost, spread_owner_of
from h9s.placement.score import score
from tests.unit.placement.batches import PLAIN, cluster_of, placement_node, schedule_pods

GI = 1024**3


def loaded_node(name, *, load=0.0, **fields):
    taken = Resources(int(4000 * load), int(8 * GI * load))
    return placement_node(name, requested=taken, nonzero_requested=taken, **fields)


def bind(owners, nodes, *, placed=None, requirements=PodRequirements()):  # noqa: B008
    cluster = cluster_of(nodes)
    cluster.pods_per_owner.update({owner: Counter(counts) for owner, counts in (placed or {}).items()})
    return schedule_pods(
        enumerate(ObservedPod(requirements, PLAIN, owner) for owner in owners), cluster
    ).nodes


def test_replicas_are_spread_although_one_node_is_emptier():
    bindings = bind(["web"] * 2, [loaded_node("busy", load=0.4), loaded_node("empty")])
    assert set(bindings.values()) == {"busy", "empty"}


def test_many_replicas_follow_the_load():
    counts = Counter(bind(["web"] * 20, [loaded_node("busy", load=0.6), loaded_node("empty")]).values())
    assert counts["empty"] > counts["busy"] > 0


def test_replicas_that_are_there_already_count():
    nodes = [loaded_node("a", load=0.1), loaded_node("b")]
    assert bind(["web"], nodes, placed={"web": {"b": 1}}) == {0: "a"}


def test_other_owners_pods_do_not_count():
    nodes = [loaded_node("a", load=0.1), loaded_node("b")]
    assert bind(["web"], nodes, placed={"db": {"b": 3}}) == {0: "b"}


def test_pods_without_an_owner_go_by_the_load_alone():
    assert set(bind(["", ""], [loaded_node("busy", load=0.4), loaded_node("empty")]).values()) == {"empty"}


def test_who_says_how_it_wants_to_be_spread_is_not_spread_otherwise():
    pod = core_pb2.Pod()
    assert spread_owner_of(pod) == ""
    pod.metadata.owner_references.add(uid="u1", controller=True)
    assert spread_owner_of(pod) == "u1"
    pod.spec.topology_spread_constraints.add(max_skew=1)
    assert spread_owner_of(pod) == ""


@given(
    st.lists(st.sampled_from(["", "web", "db"]), max_size=20),
    st.lists(st.floats(0, 0.9), min_size=1, max_size=5),
    st.dictionaries(st.sampled_from(["n0", "n1", "gone"]), st.integers(1, 5)),
)
def test_a_batch_is_placed_like_its_pods_one_by_one(owners, loads, placed):
    nodes = [loaded_node(f"n{index}", load=load) for index, load in enumerate(loads)]
    requirements = PodRequirements(Resources(300, GI // 2))
    current = {node.name: node for node in nodes}
    counts = defaultdict(Counter, {"web": Counter(placed)})
    expected = {}
    for index, owner in enumerate(owners):
        scores = [
            (own := score(requirements, node))._replace(
                cost=own.cost + spread_cost(counts[owner][node.name] if owner else 0)
            )
            for node in current.values()
            if not rejections(requirements, node)
        ]
        if scores:
            name = expected[index] = min(scores).name
            current[name] = current[name].with_pod(requirements)
            counts[owner][name] += 1
    assert bind(owners, nodes, placed={"web": placed}, requirements=requirements) == expected
