"""Pods are scheduled near other pods, away from them and evenly over domains, as their terms ask for."""

from __future__ import annotations

from collections import Counter

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import core_pb2, meta_pb2, placement_pb2
from h9s.api.labels import Selector
from h9s.placement.cluster import ObservedPod
from h9s.placement.node import ObservedNode
from h9s.placement.pod_info import (
    PodAffinityTerm,
    PodInfo,
    SpreadConstraint,
    WeightedPodAffinityTerm,
    read_pod_info,
)
from h9s.placement.pod_requirements import PodRequirements, requirements_of
from tests.unit.placement.batches import ScheduleResult, cluster_of, placement_node, schedule_pods

GI = 1024**3
HOST, ZONE = "kubernetes.io/hostname", "zone"


def node_in_zone(name: str, zone: str = "", **fields) -> ObservedNode:
    labels = {HOST: name}
    if zone:
        labels[ZONE] = zone
    return placement_node(name, labels=labels, **fields)


NODES = [node_in_zone("a1", "a"), node_in_zone("a2", "a"), node_in_zone("b1", "b"), node_in_zone("x1")]


def term(
    selector: str, key: str = HOST, *, namespaces=("default",), all_of: str | None = None
) -> PodAffinityTerm:
    return PodAffinityTerm(
        Selector.parse(selector), namespaces, Selector.parse(all_of) if all_of is not None else None, key
    )


def spread(selector: str, key: str = ZONE, skew: int = 1, **fields) -> SpreadConstraint:
    return SpreadConstraint(Selector.parse(selector), key, skew, **fields)


def pod_info(app: str, namespace: str = "default", **fields) -> PodInfo:
    return PodInfo(namespace, {"app": app}, **fields)


def place_all(
    pending_pods: list[PodInfo],
    placed: list[tuple[str, PodInfo]] = [],  # noqa: B006
    nodes: list[ObservedNode] = NODES,
    namespaces: dict[str, dict[str, str]] | None = None,
    requirements: PodRequirements = PodRequirements(),  # noqa: B008
) -> ScheduleResult[int]:
    cluster = cluster_of(nodes)
    cluster.counts.namespaces.update(namespaces or {})
    for index, (name, info) in enumerate(placed):
        cluster.counts.add(("placed", str(index)), info, name)
    return schedule_pods(enumerate(ObservedPod(requirements, info) for info in pending_pods), cluster)


def places(*args, **kwargs) -> list[str]:
    placement = place_all(*args, **kwargs)
    return [placement.nodes.get(index, "-") for index in range(len(args[0]))]


# Affinity.


def test_a_pod_goes_to_the_zone_of_those_that_it_must_be_near():
    web = pod_info("web", affinity=(term("app=db", ZONE),))
    assert places([web], [("b1", pod_info("db"))]) == ["b1"]


def test_a_node_without_the_label_is_near_to_nothing():
    web = pod_info("web", affinity=(term("app=db", ZONE),))
    placement = place_all([web], [("x1", pod_info("db"))])
    assert placement.unschedulable[0].summary() == (
        "0/4 nodes are available: 4 node(s) didn't match pod affinity rules."
    )


def test_pods_of_another_namespace_are_not_meant_unless_said_so():
    db = [("b1", pod_info("db", "other"))]
    assert places([pod_info("web", affinity=(term("app=db"),))], db) == ["-"]
    assert places([pod_info("web", affinity=(term("app=db", namespaces=("other",)),))], db) == ["b1"]
    labelled = term("app=db", namespaces=(), all_of="team=x")
    assert places([pod_info("web", affinity=(labelled,))], db) == ["-"]
    assert places([pod_info("web", affinity=(labelled,))], db, namespaces={"other": {"team": "x"}}) == ["b1"]


def test_the_first_of_those_that_want_to_be_together_is_free_to_choose():
    together = pod_info("web", affinity=(term("app=web", ZONE),))
    found = places([together] * 5)
    assert set(found) <= {"a1", "a2"} or set(found) == {"b1"}
    assert places([pod_info("other", affinity=(term("app=web", ZONE),))]) == ["-"]


def test_one_that_is_in_no_zone_keeps_nobody_waiting_for_its_company():
    web = pod_info("web", affinity=(term("app=web", ZONE),))
    placed = places([web, web], [("x1", web)])
    assert placed in (["a1", "a2"], ["a2", "a1"], ["b1", "b1"])


def test_one_pod_must_be_meant_by_all_the_terms():
    affinity = (term("app=db", ZONE), term("app", ZONE))
    assert places([pod_info("web", affinity=affinity)], [("a1", pod_info("db"))])[0] in ("a1", "a2")
    both = (term("app=db", ZONE), term("app=cache", ZONE))
    assert places([pod_info("web", affinity=both)], [("a1", pod_info("db")), ("a2", pod_info("cache"))]) == [
        "-"
    ]


def test_those_placed_earlier_in_a_batch_count():
    assert places([pod_info("db"), pod_info("web", affinity=(term("app=db"),))], nodes=NODES[:3]) == [
        "a1",
        "a1",
    ]


# Anti-affinity.


def test_pods_that_keep_apart_get_a_node_each():
    lonely = pod_info("web", anti_affinity=(term("app=web"),))
    found = places([lonely] * 5)
    assert sorted(found) == ["-", "a1", "a2", "b1", "x1"]


def test_keeping_apart_by_zone():
    lonely = pod_info("web", anti_affinity=(term("app=web", ZONE),))
    found = places([lonely] * 3, nodes=NODES[:3])
    assert sorted(zone[0] for zone in found) == ["-", "a", "b"]


def test_those_who_are_there_can_keep_others_off():
    lonely = pod_info("db", anti_affinity=(term("app=web", ZONE),))
    assert set(places([pod_info("web")] * 4, [("a1", lonely)])) == {"b1", "x1"}
    assert set(places([pod_info("other")] * 4, [("a1", lonely)])) == {"a1", "a2", "b1", "x1"}
    placement = place_all([pod_info("web")], [("a1", lonely)], NODES[:2])
    assert placement.unschedulable[0].summary() == (
        "0/2 nodes are available: 2 node(s) didn't satisfy existing pods anti-affinity rules."
    )


# RequestedSettings.


def test_wishes_weigh_more_than_load_and_are_no_condition():
    wish = WeightedPodAffinityTerm(10, term("app=db", ZONE))
    assert places([pod_info("web", preferred=(wish,))], [("b1", pod_info("db"))]) == ["b1"]
    assert places([pod_info("web", preferred=(wish,))]) == ["a1"]
    avoid = WeightedPodAffinityTerm(-10, term("app=noisy"))
    noisy = [("a1", pod_info("noisy")), ("a2", pod_info("noisy")), ("x1", pod_info("noisy"))]
    assert places([pod_info("web", preferred=(avoid,))], noisy) == ["b1"]


def test_others_have_wishes_too():
    friend = pod_info("db", preferred=(WeightedPodAffinityTerm(5, term("app=web")),))
    assert places([pod_info("web")], [("b1", friend)]) == ["b1"]
    assert places(
        [pod_info("web")], [("a1", pod_info("db", preferred=(WeightedPodAffinityTerm(-5, term("app=web")),)))]
    ) == ["a2"]


# Spreading.


def test_domains_differ_by_the_skew_at_most():
    web = pod_info("web", spread_constraints=(spread("app=web"),))
    found = Counter(name[0] for name in places([web] * 6))
    assert found == {"a": 3, "b": 3}


def test_a_skew_of_two_lets_one_be_two_ahead():
    web = pod_info("web", spread_constraints=(spread("app=web", skew=2),))
    cordoned = [node_in_zone("a1", "a"), node_in_zone("b1", "b", unschedulable=True)]
    assert places([web] * 3, nodes=cordoned) == ["a1", "a1", "-"]


def test_a_node_without_the_label_takes_none():
    web = pod_info("web", spread_constraints=(spread("app=web"),))
    placement = place_all([web], nodes=[node_in_zone("x1")])
    assert "(missing required label)" in placement.unschedulable[0].summary()


def test_pods_that_are_leaving_do_not_count():
    web = pod_info("web", spread_constraints=(spread("app=web"),))
    terminating = [("a1", pod_info("web", is_terminating=True)), ("a2", pod_info("web", is_terminating=True))]
    found = Counter(name[0] for name in places([web] * 4, terminating))
    assert found == {"a": 2, "b": 2}


def test_too_few_domains_count_as_empty_ones():
    web = pod_info("web", spread_constraints=(spread("app=web", min_domains=3),))
    assert sorted(places([web] * 3, nodes=NODES[:3])) == ["-", "a1", "b1"]


def test_only_nodes_that_the_pod_can_have_count():
    requirements = PodRequirements(node_selector=((ZONE, "a"),))
    heeding = pod_info("web", spread_constraints=(spread("app=web"),))
    assert set(places([heeding] * 3, requirements=requirements)) == {"a1", "a2"}
    heedless = pod_info("web", spread_constraints=(spread("app=web", honors_node_affinity=False),))
    assert "-" in places([heedless] * 3, requirements=requirements)


def test_spreading_where_possible_is_no_condition():
    web = pod_info("web", spread_constraints=(spread("app=web", is_required=False),))
    assert Counter(name[0] for name in places([web] * 4, nodes=NODES[:3])) == {"a": 2, "b": 2}
    assert places([web] * 2, nodes=[node_in_zone("x1")]) == ["x1", "x1"]


# Reading.


def selector(**labels: str) -> meta_pb2.LabelSelector:
    return meta_pb2.LabelSelector(match_labels=labels)


def test_relations_are_read_from_the_pod():
    pod = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(namespace="shop", labels={"app": "web", "hash": "1"}))
    plain = PodInfo("shop", {"app": "web", "hash": "1"})
    assert read_pod_info(pod) == plain
    pod.spec.affinity.node_affinity.SetInParent()
    assert read_pod_info(pod) == plain
    affinity, anti_affinity = pod.spec.affinity.pod_affinity, pod.spec.affinity.pod_anti_affinity
    affinity.required_during_scheduling_ignored_during_execution.add(
        label_selector=selector(app="db"), topology_key=ZONE, match_label_keys=["hash", "none"]
    )
    anti_affinity.required_during_scheduling_ignored_during_execution.add(
        topology_key=HOST, namespaces=["b", "a"]
    )
    weighted = anti_affinity.preferred_during_scheduling_ignored_during_execution.add(weight=7)
    weighted.pod_affinity_term.CopyFrom(
        placement_pb2.PodAffinityTerm(
            label_selector=selector(),
            namespace_selector=selector(team="x"),
            topology_key=HOST,
            mismatch_label_keys=["hash"],
        )
    )
    pod.spec.topology_spread_constraints.add(
        label_selector=selector(app="web"),
        topology_key=ZONE,
        max_skew=2,
        when_unsatisfiable="ScheduleAnyway",
        node_taints_policy="Honor",
    )
    assert read_pod_info(pod) == plain._replace(
        affinity=(PodAffinityTerm(Selector.parse("app=db,hash=1"), ("shop",), None, ZONE),),
        anti_affinity=(PodAffinityTerm(None, ("a", "b"), None, HOST),),
        preferred=(
            WeightedPodAffinityTerm(
                -7, PodAffinityTerm(Selector.parse("hash!=1"), (), Selector.parse("team=x"), HOST)
            ),
        ),
        spread_constraints=(
            SpreadConstraint(Selector.parse("app=web"), ZONE, 2, is_required=False, honors_taints=True),
        ),
    )


def test_a_selector_that_makes_no_sense_matches_nothing():
    pod = core_pb2.Pod(metadata=meta_pb2.ObjectMeta(namespace="shop"))
    anti_affinity = pod.spec.affinity.pod_anti_affinity.required_during_scheduling_ignored_during_execution
    odd = anti_affinity.add(topology_key=HOST)
    odd.label_selector.match_expressions.add(key="app", operator="Like")
    odd.namespace_selector.match_expressions.add(key="app", operator="Like")
    assert read_pod_info(pod) == PodInfo("shop", {}, anti_affinity=(PodAffinityTerm(None, (), None, HOST),))


# Generated pods.

apps = st.sampled_from(["web", "db"])
terms = st.builds(term, st.sampled_from(["app=web", "app=db", "app"]), st.sampled_from([HOST, ZONE]))
pod_infos = st.builds(
    PodInfo,
    is_nominated=st.just(False),
    namespace=st.sampled_from(["default", "other"]),
    labels=apps.map(lambda app: {"app": app}),
    affinity=st.lists(terms, max_size=1).map(tuple),
    anti_affinity=st.lists(terms, max_size=2).map(tuple),
    preferred=st.lists(st.builds(WeightedPodAffinityTerm, st.sampled_from([-9, 4]), terms), max_size=1).map(
        tuple
    ),
    spread_constraints=st.lists(
        st.builds(
            spread,
            st.sampled_from(["app=web", "app"]),
            st.sampled_from([HOST, ZONE]),
            st.integers(1, 2),
            is_required=st.booleans(),
        ),
        max_size=2,
    ).map(tuple),
    is_terminating=st.booleans(),
)
plain_pod_infos = st.builds(
    lambda namespace, app, is_terminating: pod_info(app, namespace, is_terminating=is_terminating),
    st.sampled_from(["default", "other"]),
    apps,
    st.booleans(),
)
# Most pods have no terms at all.
pod_infos = st.one_of(plain_pod_infos, plain_pod_infos, pod_infos)
assigned_pods = st.lists(st.tuples(st.sampled_from([node.name for node in NODES]), pod_infos), max_size=6)


def may_be_at(one: PodInfo, node: ObservedNode, placed: list[tuple[str, PodInfo]]) -> bool:
    """The definition, without any counting ahead."""
    by_name = {each.name: each for each in NODES}

    def together(key: str, name: str) -> bool:
        there = by_name[name].labels.get(key)
        return there is not None and there == node.labels.get(key)

    for name, other in placed:
        if any(each.matches(one, {}) and together(each.topology_key, name) for each in other.anti_affinity):
            return False
        if any(each.matches(other, {}) and together(each.topology_key, name) for each in one.anti_affinity):
            return False
    friends = [
        name
        for name, other in placed
        if all(each.matches(other, {}) for each in one.affinity)
        and any(each.topology_key in by_name[name].labels for each in one.affinity)
    ]
    for each in one.affinity:
        if each.topology_key not in node.labels:
            return False
        alone = not friends and all(every.matches(one, {}) for every in one.affinity)
        if not alone and not any(together(each.topology_key, name) for name in friends):
            return False
    keys = [each.topology_key for each in one.spread_constraints if each.is_required]
    for rule in one.spread_constraints:
        if not rule.is_required:
            continue
        if rule.topology_key not in node.labels:
            return False
        assert rule.selector is not None
        sizes = Counter(
            {
                there.labels[rule.topology_key]: 0
                for there in NODES
                if all(key in there.labels for key in keys)
            }
        )
        for name, other in placed:
            value = by_name[name].labels.get(rule.topology_key)
            if (
                not other.is_terminating
                and other.namespace == one.namespace
                and rule.selector.matches(other.labels)
                and all(key in by_name[name].labels for key in keys)
            ):
                sizes[value or ""] += 1
        own = 1 if rule.selector.matches(one.labels) else 0
        if sizes[node.labels[rule.topology_key]] + own - min(sizes.values(), default=0) > rule.max_skew:
            return False
    return True


@settings(max_examples=500, deadline=None)
@given(st.lists(pod_infos, max_size=8), assigned_pods)
def test_everybody_is_where_they_may_be_and_nobody_waits_in_vain(pending_pods, placed):
    placement = place_all(pending_pods, placed)
    so_far = list(placed)
    for index, one in enumerate(pending_pods):
        name = placement.nodes.get(index)
        allowed = {node.name for node in NODES if may_be_at(one, node, so_far)}
        if name is None:
            assert not allowed
            assert all(refusal.reasons for refusal in placement.unschedulable[index].rejections)
        else:
            assert name in allowed
            so_far.append((name, one))


@settings(max_examples=200, deadline=None)
@given(st.lists(pod_infos, max_size=8), assigned_pods, st.randoms())
def test_the_order_of_nodes_and_assigned_pods_does_not_matter(pending_pods, placed, rng):
    nodes, shuffled = list(NODES), list(placed)
    rng.shuffle(nodes)
    rng.shuffle(shuffled)
    assert place_all(pending_pods, placed) == place_all(pending_pods, shuffled, nodes)


@given(st.lists(apps, max_size=20))
def test_pods_that_nobody_has_to_do_with_are_placed_as_if_alone(names):
    requirements = requirements_of(core_pb2.Pod())
    alone = schedule_pods([(index, requirements) for index in range(len(names))], NODES)
    assert place_all([pod_info(name) for name in names], requirements=requirements) == alone


def test_a_node_is_told_every_constraint_that_it_fails_and_counts_under_the_first():
    web = pod_info(
        "web",
        affinity=(term("app=db"),),
        anti_affinity=(term("app=web", ZONE),),
        spread_constraints=(spread("app=web"),),
    )
    placed = [
        ("a1", pod_info("web")),
        ("a2", pod_info("web")),
        ("a1", pod_info("shy", anti_affinity=(term("app=web"),))),
    ]
    why = place_all([web], placed).unschedulable[0]
    assert why.summary() == "0/4 nodes are available: 4 node(s) didn't match pod affinity rules."
    assert [reason.detail.partition(": ")[2] for reason in why.rejections[0].reasons] == [
        f"{HOST}=a1 has 0 pod(s) with app=db",
        "zone=a has 2 pod(s) with app=web",
        f"{HOST}=a1 has 1 pod(s) that keep away from pods with app=web",
        "zone=a has 2 pod(s) with app=web and the emptiest domain 0, so the skew would be 3 (maxSkew is 1)",
    ]
