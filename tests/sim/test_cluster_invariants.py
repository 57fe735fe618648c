"""Each invariant of the whole cluster holds in a small story, and breaks once a fault is planted in h9s."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any

import pytest

from cluster.sim.whole.cluster import CONTROLLERS, SimCluster, simulate
from h9s._pb.core_pb2 import Pod
from h9s.client import operations
from h9s.errors import TooManyDisruptionsError
from h9s.placement.preemption import Preemption
from h9s.settings.table import Rebalancing
from tests.sim.workloads import NODES, deploy, made, workload


def budget(name: str, needed: int) -> Any:
    return made(
        "policy/v1",
        "PodDisruptionBudget",
        name,
        spec={"selector": {"matchLabels": {"app": name}}, "minAvailable": needed},
    )


async def evict_all(cluster: SimCluster) -> None:
    await deploy(cluster, workload("web", 2), budget("web", 1))
    for pod in cluster.objects(Pod):
        with suppress(TooManyDisruptionsError):
            await cluster.admin.commit([operations.evict(pod)])


async def evict_without_controllers(cluster: SimCluster) -> None:
    await deploy(cluster, workload("web", 2), budget("web", 1))
    for machine in cluster.servers:
        await cluster.kill(machine, CONTROLLERS)
    one, two = cluster.objects(Pod)
    await cluster.admin.commit([operations.delete(one)])
    with suppress(TooManyDisruptionsError):
        await cluster.admin.commit([operations.evict(two)])
    for machine in cluster.servers:
        await cluster.power_on(machine)


async def roll_out(cluster: SimCluster) -> None:
    web = workload("web", 1)
    web.spec.strategy.rolling_update.max_unavailable.int_value = 0
    await deploy(cluster, web)
    await cluster.edit(web, lambda stored: setattr(stored.spec.template.spec.containers[0], "image", "app:2"))


async def overfill(cluster: SimCluster) -> None:
    await deploy(cluster, workload("web", 3, "600m"))


async def cut_off_a_member(cluster: SimCluster) -> None:
    await deploy(cluster, workload("db", 1, kind="StatefulSet"))
    node = cluster.objects(Pod)[0].spec.node_name
    cluster.cut(node)
    await cluster.rest(10)
    await cluster.power_on(node)


async def preempt(cluster: SimCluster) -> None:
    high = made("scheduling.k8s.io/v1", "PriorityClass", "high", value=10)
    await deploy(cluster, high, workload("small", 1), workload("web", 1, "600m"), budget("web", 1))
    await deploy(cluster, workload("important", 3, "600m", priorityClassName="high"))


def violations(story) -> str:
    found: list[str] = []

    async def run(cluster: SimCluster) -> None:
        cluster.invariants._fail = found.append
        await story(cluster)
        await cluster.rest(3, within=30)
        found.extend(cluster.invariants.at_rest())

    try:
        simulate(run, NODES)
    except AssertionError as error:
        found.append(str(error))
    return "\n".join(found)


def among_equals(self, name, priority, original=Preemption._occupants_of):
    return original(self, name, priority + 1)


FAULTS = [
    (evict_all, "apiserver.commit.disruption_budgets.charge", lambda *_: None, ["against its budget"]),
    (
        evict_without_controllers,
        "apiserver.commit.disruption_budgets._other_healthy_pods",
        lambda *_: ["/a/pod/that/is/gone"],
        ["against its budget"],
    ),
    (roll_out, "controllers.deployment.rollout.RolloutLimits.min_available", 0, ["against maxUnavailable"]),
    (roll_out, "controllers.deployment.rollout.available_of", lambda _: 0, ["does not finish its rollout"]),
    (overfill, "placement.node.ObservedNode.with_pods", lambda self, _: self, ["is bound to", "runs on"]),
    (overfill, "scheduler.scheduler.Scheduler._wake", lambda _: None, ["stays pending, but fits"]),
    (
        cut_off_a_member,
        "client.operations.delete",
        partial(operations.delete, grace_period_seconds=0),
        ["runs twice"],
    ),
    (preempt, "placement.preemption.Preemption._broken_budgets", lambda *_: {}, ["against its budget"]),
    (
        preempt,
        "placement.preemption.Preemption._occupants_of",
        among_equals,
        ["nothing more important", "does not come to rest"],
    ),
]


@pytest.mark.parametrize("story", dict.fromkeys(story for story, *_ in FAULTS))
def test_nothing_is_found_without_a_fault(story) -> None:
    assert not violations(story)


@pytest.mark.parametrize(("story", "place", "fault", "findings"), FAULTS, ids=[each[1] for each in FAULTS])
def test_a_planted_fault_is_found(story, place, fault, findings, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(f"h9s.{place}", fault)
    found = violations(story)
    assert all(each in found for each in findings), found


def test_rebalancing_that_swings_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    async def rebalance(cluster: SimCluster) -> None:
        await deploy(cluster, workload("web", 1))
        await deploy(cluster, Rebalancing(after=0, single_replicas=True).as_object())

    monkeypatch.setattr("h9s.placement.rebalance._CLEAR_GAIN", -1)
    assert not violations(rebalance)
    monkeypatch.setattr("h9s.placement.rebalance.REST_SECONDS", 0)
    assert "does not come to rest" in violations(rebalance)
