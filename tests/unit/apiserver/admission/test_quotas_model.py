"""Any interleaving of decisions: a quota is never exceeded, nor says less than there is."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import config_pb2, core_pb2
from h9s.apiserver.commit.context import PreparedTransaction
from h9s.client.operations import create, delete, update, update_status
from h9s.syntax import quantity
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.unit.apiserver.support import CommitPath

NAMES = ("a", "b", "c", "d")
QUOTAS = ("q", "r")


@dataclass(frozen=True)
class Step:
    """One operation, decided now and applied after `delay` other steps have been decided."""

    verb: str
    name: str
    amount: int
    delay: int


steps = st.lists(
    st.builds(
        Step,
        st.sampled_from(
            ["create"] * 5
            + ["delete", "end", "quota", "limit", "count", "unquota", "both", "limit and create"]
        ),
        st.sampled_from(NAMES),
        st.integers(0, 3),
        st.integers(0, 3),
    ),
    max_size=40,
)


def pod_of(step: Step) -> core_pb2.Pod:
    wanted = pod(step.name)
    wanted.spec.containers[0].resources.requests["cpu"] = str(step.amount)
    return wanted


def quota_of(step: Step) -> config_pb2.ResourceQuota:
    name = QUOTAS[NAMES.index(step.name) % 2]
    made = config_pb2.ResourceQuota(metadata=meta(name, "default"))
    made.spec.hard.update({"pods": str(step.amount), "requests.cpu": str(step.amount + 1)})
    return made


def operations(step: Step) -> list[Any]:
    if step.verb == "both":
        return [create(quota_of(step)), create(pod_of(step))]
    if step.verb == "limit and create":
        return [update(quota_of(step)), create(pod_of(step))]
    return [operation(step)]


def operation(step: Step) -> Any:
    match step.verb:
        case "create":
            return create(pod_of(step))
        case "delete":
            return delete(pod(step.name), grace_period_seconds=0)
        case "end":
            ended = pod(step.name)
            ended.status.phase = "Failed"
            return update_status(ended)
        case "quota":
            return create(quota_of(step))
        case "limit":
            return update(quota_of(step))
        case "count":
            return update_status(quota_of(step))
    return delete(quota_of(step))


def there(world: CommitPath) -> dict[str, int]:
    """What the pods that run take."""
    found = [world.get(core_pb2.Pod, name) for name in NAMES]
    running = [pod for pod in found if pod is not None and pod.status.phase != "Failed"]
    cpu = sum(int(pod.spec.containers[0].resources.requests["cpu"]) for pod in running)
    return {"pods": len(running), "requests.cpu": cpu}


# A commit that makes or changes the quota itself ("both", "limit and create") comes with it, not after it.
def check(world: CommitPath, before: dict[str, int], *, created: bool) -> None:
    now = there(world)
    for name in QUOTAS:
        quota = world.get(config_pb2.ResourceQuota, name)
        if quota is None:
            continue
        for resource, amount in now.items():
            if created and amount > before[resource]:
                assert amount <= quantity.parse(quota.spec.hard[resource]), (name, resource)
            if quota.status.used and quota.status.hard == quota.spec.hard:
                assert quantity.parse(quota.status.used[resource]) >= amount, (name, resource)


def require_exact(world: CommitPath) -> None:
    for name in QUOTAS:
        quota = world.get(config_pb2.ResourceQuota, name)
        if quota is not None:
            (counted,) = world.commit(update_status(quota))
            used = {resource: quantity.parse(text) for resource, text in counted.status.used.items()}
            assert used == there(world)


@settings(max_examples=300, deadline=None)
@given(steps)
def test_a_quota_is_never_exceeded(history: list[Step]) -> None:
    world = CommitPath()
    pending: list[tuple[int, Step, PreparedTransaction]] = []
    for number, step in enumerate([*history, *[Step("count", "a", 0, 0)] * 4]):
        decision = world.decide(*operations(step))
        if isinstance(decision, PreparedTransaction):
            pending.append((number + step.delay, step, decision))
        due, pending = ([p for p in pending if p[0] <= number], [p for p in pending if p[0] > number])
        for _, applied, decided in due:
            before = there(world)
            world.apply(decided.transaction)
            check(world, before, created=applied.verb == "create")
    require_exact(world)


@settings(max_examples=200, deadline=None)
@given(st.lists(st.tuples(st.sampled_from(["create", "delete", "end"]), st.sampled_from(NAMES)), max_size=20))
def test_with_a_quota_in_place_its_figures_are_exact(history: list[tuple[str, str]]) -> None:
    world = CommitPath()
    world.commit(create(quota_of(Step("", "a", 3, 0))))
    for verb, name in history:
        decision = world.decide(operation(Step(verb, name, 1, 0)))
        if isinstance(decision, PreparedTransaction):
            world.apply(decision.transaction)
            quota = world.get(config_pb2.ResourceQuota, "q")
            used = {resource: quantity.parse(text) for resource, text in quota.status.used.items()}
            assert used in ({}, there(world))
