"""EVICT: a pod goes unless a PodDisruptionBudget is against it."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import core_pb2, meta_pb2, policy_pb2
from h9s.api import conditions
from h9s.api.workloads.pods import MAX_GUARDED_BY_DISRUPTION
from h9s.client.operations import create, delete, evict, update_status
from h9s.errors import ForbiddenError, InvalidError, RefusedError, TooManyDisruptionsError
from tests.builders.metadata import meta
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.unit.apiserver.support import NODE_1, CommitPath


@pytest.fixture
def world():
    return CommitPath()


def running(
    world: CommitPath, name: str = "web", *, ready: bool = True, app: str = "web", on: str = "n1"
) -> core_pb2.Pod:
    created: core_pb2.Pod = world.commit_one(create(pod(name, node=on, labels={"app": app})))
    created.status.phase = "Running"
    created.status.conditions.add(type="Ready", status="True" if ready else "False")
    world.commit(update_status(created))
    return created


def protect(
    world: CommitPath,
    name: str = "budget",
    *,
    allowed: int,
    policy: str = "",
    healthy: int = 1,
    worked_out: bool = True,
) -> policy_pb2.PodDisruptionBudget:
    spec = policy_pb2.PodDisruptionBudgetSpec(
        selector=meta_pb2.LabelSelector(match_labels={"app": "web"}), unhealthy_pod_eviction_policy=policy
    )
    spec.min_available.int_value = 1
    budget: policy_pb2.PodDisruptionBudget = world.commit_one(
        create(policy_pb2.PodDisruptionBudget(metadata=meta(name, "default"), spec=spec))
    )
    budget.status.disruptions_allowed = allowed
    budget.status.desired_healthy = 1
    budget.status.current_healthy = healthy
    budget.status.observed_generation = int(worked_out)
    world.commit(update_status(budget))
    return budget


def test_without_a_budget_it_is_a_deletion_that_says_why(world):
    (gone,) = world.commit(evict(running(world), grace_period_seconds=5))
    assert gone.metadata.deletion_grace_period_seconds == 5
    target = conditions.get(gone.status.conditions, "DisruptionTarget")
    assert target is not None
    assert (target.status, target.reason) == ("True", "EvictionByEvictionAPI")


def test_a_budget_pays_for_it_in_the_same_transaction(world):
    budget, one, two = protect(world, allowed=1), running(world, "one"), running(world, "two")
    world.commit(evict(one))
    assert world.get(budget).status.disruptions_allowed == 0
    with pytest.raises(TooManyDisruptionsError, match="needs 1 healthy pods and has 1"):
        world.commit(evict(two))
    assert not world.get(two).metadata.HasField("deletion_timestamp")


def test_several_evictions_of_one_commit_pay_one_by_one(world):
    protect(world, allowed=1)
    one, two = running(world, "one"), running(world, "two")
    with pytest.raises(TooManyDisruptionsError):
        world.commit(evict(one), evict(two))
    assert not world.get(one).metadata.HasField("deletion_timestamp")


def lose(world: CommitPath, lost: core_pb2.Pod, way: str) -> None:
    if way == "not ready":
        lost = world.get(lost)
        lost.status.conditions[-1].status = "False"
        world.commit(update_status(lost))
    elif way == "with its node":
        silent = world.commit_one(create(node(lost.spec.node_name)))
        silent.status.conditions.add(type="Ready", status="Unknown")
        world.commit(update_status(silent))
    else:
        world.commit(delete(lost, grace_period_seconds=0 if way == "gone" else 30))


@pytest.mark.parametrize("ready", [True, False])
@pytest.mark.parametrize("way", ["not ready", "terminating", "gone", "with its node"])
def test_a_lost_pod_blocks_an_eviction_that_the_outdated_status_allows(world, way, ready):
    budget = protect(world, allowed=1)
    one, two = running(world, "one", on="n2"), running(world, "two", ready=ready)
    running(world, "web-of-another-app", app="webmail")
    lose(world, one, way)
    with pytest.raises(TooManyDisruptionsError, match=f"needs 1 healthy pods and has {int(ready)}"):
        world.commit(evict(two))
    assert world.get(budget).status.disruptions_allowed == 1


def test_an_eviction_fails_if_a_needed_pod_is_lost_before_the_commit(world):
    protect(world, allowed=1)
    one, two = running(world, "one"), running(world, "two")
    decided = world.decided(evict(two))
    lose(world, one, "terminating")
    world.apply(decided)
    assert not world.get(two).metadata.HasField("deletion_timestamp")


@pytest.mark.parametrize(("needed", "guarded"), [(-1, 0), (3, 3), (110, MAX_GUARDED_BY_DISRUPTION)])
def test_the_transaction_guards_the_needed_pods_up_to_a_limit(world, needed, guarded):
    budget = world.get(protect(world, allowed=1))
    budget.status.desired_healthy = needed
    world.commit(update_status(budget))
    for number in range(max(needed, 0) + 2):
        running(world, f"staying-{number}")
    guards = world.decided(evict(running(world))).guards
    assert sum("/staying-" in each.key for each in guards) == guarded


def test_a_budget_that_is_not_worked_out_yet_allows_nothing(world):
    protect(world, allowed=5, worked_out=False)
    with pytest.raises(TooManyDisruptionsError, match="no current status"):
        world.commit(evict(running(world)))


def test_a_pod_that_does_not_run_goes_for_nothing(world):
    budget = protect(world, allowed=0)
    waiting = world.commit_one(create(pod("new", labels={"app": "web"})))
    world.commit(evict(waiting))
    assert world.get(waiting) is None
    assert world.get(budget).status.disruptions_allowed == 0


def test_a_pod_that_is_not_ready_goes_while_enough_others_are(world):
    protect(world, allowed=0, healthy=1)
    running(world, "healthy")
    sick = running(world, ready=False)
    world.commit(evict(sick))
    assert world.get(sick).metadata.HasField("deletion_timestamp")


def test_a_pod_that_is_not_ready_stays_while_too_few_others_are(world):
    protect(world, allowed=0, healthy=0)
    with pytest.raises(TooManyDisruptionsError):
        world.commit(evict(running(world, ready=False)))


def test_a_pod_that_is_not_ready_always_goes_if_so_asked(world):
    protect(world, allowed=0, healthy=0, policy="AlwaysAllow")
    world.commit(evict(running(world, ready=False)))


def test_several_budgets_on_one_pod_are_refused(world):
    protect(world, "one", allowed=1)
    protect(world, "two", allowed=1)
    with pytest.raises(RefusedError, match="one, two"):
        world.commit(evict(running(world)))


def test_only_pods_can_be_evicted(world):
    other = world.commit_one(create(node("n1")))
    with pytest.raises(InvalidError, match="only pods"):
        world.commit(evict(other))


def test_a_node_evicts_nothing(world):
    with pytest.raises(ForbiddenError):
        world.commit(evict(running(world)), caller=NODE_1)


@settings(max_examples=50, deadline=None)
@given(st.integers(0, 4), st.lists(st.integers(0, 5), max_size=12))
def test_never_more_go_than_the_budget_allows(allowed, picks):
    world = CommitPath()
    protect(world, allowed=allowed)
    pods = [running(world, f"p{number}") for number in range(6)]
    for pick in picks:
        try:
            world.commit(evict(pods[pick]))
        except TooManyDisruptionsError:
            continue
    going = sum(world.get(each).metadata.HasField("deletion_timestamp") for each in pods)
    assert going == min(allowed, len(set(picks)))
