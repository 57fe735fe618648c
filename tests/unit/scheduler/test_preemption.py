"""Who goes first, who has to go, and that it ends."""

from __future__ import annotations

import copy
import random
from typing import Any

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2, policy_pb2
from h9s.api import conditions
from h9s.api.objects import from_any
from h9s.api.workloads import pods
from h9s.placement.state import MAX_PODS_PER_ROUND, SchedulingState
from h9s.scheduler.commits import commits_of
from tests.unit.scheduler.builders import bound, labelled_node, node_offering, pod_requesting, ranked, related


def ranked_pod(name: str, priority: int = 0, node: str = "", cpu: int = 4) -> core_pb2.Pod:
    made = ranked(pod_requesting(name, cpu=str(cpu), node=node), priority)
    made.metadata.labels["app"] = name.partition("-")[0]
    return made


def ending(running: core_pb2.Pod, grace: int = 30) -> core_pb2.Pod:
    new = copy.deepcopy(running)
    new.metadata.deletion_timestamp.seconds, new.metadata.deletion_grace_period_seconds = 1, grace
    return new


def budget(app: str, *, allowed: int, desired: int) -> policy_pb2.PodDisruptionBudget:
    made = policy_pb2.PodDisruptionBudget(metadata=ranked_pod("budget").metadata)
    made.spec.selector.match_labels["app"] = app
    made.status.disruptions_allowed, made.status.desired_healthy = allowed, desired
    return made


class ScheduledNodes:
    """Nodes of 4 cores, on which the scheduler's commits are carried out."""

    def __init__(self, nodes: int, *objects) -> None:
        self.state, self.objects, self.victims = SchedulingState(), dict[str, Any](), list[str]()
        self.add(*(labelled_node(f"n{number + 1}") for number in range(nodes)), *objects)

    def put(self, obj) -> None:
        self.state.observe(self.objects.get(obj.metadata.name), obj)
        self.objects[obj.metadata.name] = obj

    def add(self, *objects) -> None:
        for obj in objects:
            self.put(obj)
        for _ in range(20):
            for commit in commits_of(self.state.schedule(), Timestamp(seconds=1)):
                for operation in commit:
                    if operation.verb == api_pb2.Operation.DELETE:
                        self.victims.append(operation.key.name)
                        self.put(ending(self.objects[operation.key.name]))
                    elif operation.HasField("object"):
                        self.put(from_any(operation.object))
            if not self.state.waiting_count:
                return
        raise AssertionError("the scheduler does not come to rest")

    def remove(self, name: str) -> None:
        self.state.observe(self.objects.pop(name), None)
        self.add()

    def place(self, name: str) -> str:
        found = self.objects[name]
        return found.spec.node_name or f"({found.status.nominated_node_name})"


def test_the_higher_priority_goes_first():
    world = ScheduledNodes(1, ranked_pod("low"), ranked_pod("high", 1))
    assert (world.place("high"), world.place("low"), world.victims) == ("n1", "()", [])


@pytest.mark.parametrize("restarts", [False, True])
def test_room_is_made_and_kept_for_the_pod(restarts):
    world = ScheduledNodes(1, ranked_pod("a", 0, "n1", 2), ranked_pod("b", 0, "n1", 2), ranked_pod("high", 5))
    assert (world.place("high"), world.victims) == ("(n1)", ["a", "b"])
    target = conditions.get(world.objects["a"].status.conditions, "DisruptionTarget")
    assert target is not None
    assert (target.status, target.reason) == ("True", "PreemptionByScheduler")
    world.remove("a")
    if restarts:
        world = ScheduledNodes(0, ranked_pod("equal", 5, cpu=1), *world.objects.values())
    world.add(ranked_pod("equal", 5, cpu=1), ranked_pod("low", cpu=1))
    world.remove("b")
    assert [*map(world.place, ("high", "equal", "low"))] == ["n1", "()", "()"]


def test_kept_room_goes_to_a_higher_priority_and_is_free_when_its_pod_is_deleted():
    world = ScheduledNodes(1, ranked_pod("a", 0, "n1", 2), ranked_pod("high", 5), ranked_pod("low", cpu=1))
    world.add(ranked_pod("higher", 6))
    assert [*map(world.place, ("higher", "high", "low")), *world.victims] == ["(n1)", "()", "()", "a"]
    world.remove("high")
    world.remove("higher")
    assert world.place("low") == "n1"


@pytest.mark.parametrize(
    ("running", "victims"),
    [
        ([ranked_pod("a", 5, "n1"), ranked_pod("b", 6, "n2")], []),
        ([ranked_pod("a", 2, "n1"), ranked_pod("b", 1, "n2")], ["b"]),
        ([ranked_pod("a", 0, "n1", 1), ranked_pod("b", 5, "n1", 3), ranked_pod("c", 5, "n2")], []),
        (
            [
                *(ranked_pod(name, rank, "n1", 1) for rank, name in enumerate("abcd")),
                ranked_pod("e", 2, "n2"),
            ],
            ["b", "a"],
        ),
        ([*(ranked_pod(name, 0, "n1", 1) for name in "abcd"), ranked_pod("e", 0, "n2")], ["e"]),
        ([ranked_pod("a", 0, "n1"), ending(ranked_pod("b", 9, "n2"))], []),
        ([ranked_pod("a", 0, "n1"), ending(ranked_pod("b", 9, "n2"), 3600)], ["a"]),
        ([ranked_pod("a", 0, "n1"), ending(ranked_pod("b", 0, "n2"), 0)], ["a"]),
        ([ranked_pod("a", 0, "n1"), ranked_pod("b", 4, "n2"), budget("a", allowed=0, desired=1)], ["b"]),
        (
            [
                ranked_pod("a", 0, "n1", 2),
                ranked_pod("b", 4, "n1", 2),
                ranked_pod("c", 5, "n2"),
                budget("a", allowed=0, desired=1),
            ],
            ["b"],
        ),
    ],
)
def test_victims_are_as_few_and_as_unimportant_as_can_be(running, victims):
    assert ScheduledNodes(2, *running, ranked_pod("high", 5, cpu=2)).victims == victims


def test_a_budget_is_spent_once_and_broken_last():
    running = ranked_pod("db-1", 0, "n1"), ranked_pod("db-2", 0, "n2"), ranked_pod("web", 1, "n3")
    world = ScheduledNodes(
        3, *running, budget("db", allowed=1, desired=1), ranked_pod("x", 5), ranked_pod("y", 5)
    )
    assert world.victims == ["db-1", "web"]
    world.add(ranked_pod("z", 5))
    assert "breaking PodDisruptionBudget budget" in world.objects["db-2"].status.conditions[-1].message


@pytest.mark.parametrize(("allowed", "checked"), [(1, ["db-2", "db-3"]), (0, [])])
def test_a_preemption_within_a_budget_depends_on_the_pods_that_the_budget_needs(allowed, checked):
    staying = (
        ranked_pod("db-2", 9, "n2"),
        ranked_pod("db-3", 9, "n3"),
        ranked_pod("db-4", 9, "n4"),
        ranked_pod("api", 9, "n5"),
    )
    for each in staying:
        each.metadata.resource_version = "7"
    world = ScheduledNodes(5, ranked_pod("db-1", 0, "n1"), *staying, budget("db", allowed=allowed, desired=2))
    world.put(ranked_pod("high", 5))
    (commit,) = commits_of(world.state.schedule(), Timestamp(seconds=1))
    assert [each.key.name for each in commit if each.verb == api_pb2.Operation.DELETE] == ["db-1"]
    checks = [each for each in commit if each.verb == api_pb2.Operation.CHECK]
    assert {each.key.name: each.preconditions.mod_revision for each in checks} == dict.fromkeys(checked, 7)


def test_a_budget_does_not_count_on_a_pod_whose_node_is_lost():
    running = ranked_pod("db-1", 0, "n1"), ranked_pod("db-2", 0, "n2"), ranked_pod("web", 1, "n3")
    world = ScheduledNodes(3, *running, budget("db", allowed=1, desired=1))
    lost = copy.deepcopy(world.objects["n2"])
    lost.status.conditions[0].status = "Unknown"
    world.add(lost, ranked_pod("high", 5))
    assert world.victims == ["web"]


@pytest.mark.parametrize("policy", ["Never", ""])
def test_only_the_policy_lets_a_pod_preempt(policy):
    high = ranked_pod("high", 5)
    high.spec.preemption_policy = policy
    assert ScheduledNodes(1, ranked_pod("a", 0, "n1"), high).victims == []


def test_a_number_that_no_class_has_given_preempts_nobody():
    high = ranked_pod("high", 5)
    high.spec.priority_class_name = ""
    assert ScheduledNodes(1, ranked_pod("a", 0, "n1"), high).victims == []


@pytest.mark.parametrize("class_name", ["important", ""])
def test_pods_of_unknown_priority_and_those_that_would_be_back_at_once_are_spared(class_name):
    earlier, pinned = pod_requesting("earlier", cpu="4", node="n1"), ranked_pod("pinned", 0, "n2")
    earlier.spec.priority_class_name = class_name
    pinned.metadata.generation = 1
    pinned.metadata.owner_references.add(uid="owner", controller=True)
    assert ScheduledNodes(2, earlier, pinned, ranked_pod("high", 5)).victims == []


def test_nobody_waits_for_victims_on_a_lost_node():
    high = ranked_pod("high", 5)
    high.spec.tolerations.add(operator="Exists")
    world = ScheduledNodes(
        3, ranked_pod("a", 0, "n1"), ranked_pod("b", 1, "n2"), ranked_pod("c", 2, "n3"), high
    )
    world.add(node_offering("n1", ready=False))
    assert world.place("high") == "(n2)"
    world.remove("n2")
    assert (world.place("high"), world.victims) == ("(n3)", ["a", "b", "c"])


@pytest.mark.parametrize("what", ["port", "device", "own term", "its term"])
def test_the_pod_that_is_in_the_way_goes(what):
    node = labelled_node("n1")
    node.status.allocatable["example.com/gpu"] = "1"
    held = ranked(related("held", apart="high" * (what == "its term"), node="n1"), 1)
    high = ranked(related("high", apart="held" * (what == "own term")), 5)
    for container in (held.spec.containers[0], high.spec.containers[0]):
        container.ports.add(container_port=80, host_port=80 * (what == "port"))
        container.resources.requests["example.com/gpu"] = str(int(what == "device"))
    world = ScheduledNodes(0, node, ranked_pod("other", 0, "n1", 1), held, high)
    world.remove("held")
    assert (world.victims, world.place("high")) == (["held"], "n1")


def test_a_nominated_pod_is_no_company_yet():
    friend = related("friend", near="high")
    friend.spec.containers[0].ClearField("resources")
    world = ScheduledNodes(1, ranked_pod("a", 0, "n1"), ranked_pod("high", 5), friend)
    assert world.place("friend") == "()"
    world.remove("a")
    assert world.place("friend") == "n1"


def test_many_important_pods_that_fit_nowhere_starve_nobody():
    state = ScheduledNodes(
        1, *(ranked_pod(f"huge-{number}", 5, cpu=9) for number in range(MAX_PODS_PER_ROUND))
    ).state
    state.observe(None, ranked_pod("small", cpu=1))
    found: dict[str, str] = {}
    for cpu in "56":
        state.observe(None, node_offering(cpu=cpu))
        found |= bound(state.schedule())
    assert found == {"small": "n1"}


def test_costs_name_the_nodes_that_fit_with_the_best_first():
    state = ScheduledNodes(3, ranked_pod("a", 0, "n1"), ranked_pod("b", 0, "n2", 2)).state
    costs = state.costs(ranked_pod("new", cpu=1))
    assert list(costs) == ["n3", "n2"]
    assert costs["n2"] - costs["n3"] == pytest.approx((2 / 4 + 200 / 8192) / 2)


def random_pod(rng: random.Random, name: str) -> core_pb2.Pod:
    made = ranked(related(name, apart=rng.choice(["", "", "", "a", "b"])), rng.randrange(4))
    made.metadata.labels["app"] = rng.choice("abc")
    made.spec.containers[0].resources.requests["cpu"] = rng.choice("1123")
    if rng.random() < 0.3:
        spread = made.spec.topology_spread_constraints.add(topology_key="kubernetes.io/hostname", max_skew=1)
        spread.label_selector.match_labels.update(made.metadata.labels)
    return made


@pytest.mark.parametrize("seed", range(40))
def test_it_comes_to_rest_although_victims_are_replaced(seed):
    rng, world, leaving = random.Random(seed), ScheduledNodes(3), []
    for step in range(200):
        if step < 16:
            world.add(random_pod(rng, f"p{step}"))
        if world.victims:
            leaving.append(world.victims.pop())
            old = world.objects[leaving[-1]]
            new = core_pb2.Pod(metadata=ranked_pod(f"again{step}").metadata, spec=old.spec)
            new.metadata.labels.update(old.metadata.labels)
            new.spec.node_name = ""
            world.add(new)
        if leaving and rng.random() < 0.3:
            world.remove(leaving.pop(rng.randrange(len(leaving))))
    assert not world.victims + leaving
    found = [each for each in world.objects.values() if isinstance(each, core_pb2.Pod)]
    for node in ("n1", "n2", "n3"):
        there = (each for each in found if each.spec.node_name == node)
        assert sum(pods.cpu_and_memory_requests(each).cpu_millis for each in there) <= 4000
    # A scheduler that has kept nothing finds nothing to do, and answers the same.
    fresh = ScheduledNodes(0, *world.objects.values())
    assert not fresh.victims
    for each in found:
        assert (
            fresh.place(each.metadata.name)
            == world.place(each.metadata.name)
            == (each.spec.node_name or "()")
        )
        probe = random_pod(rng, "probe")
        assert fresh.state.try_pod(probe) == world.state.try_pod(probe)
