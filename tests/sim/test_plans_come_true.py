"""On generated clusters, a plan equals what then happens. `H9S_PLAN_SEEDS=A..B` chooses others.

The simulated machines take random times, as real ones do. That can give a pod another node than planned, and
where workloads compete for the last room, it can let another one win. `-s` prints how each case ended.
"""

from __future__ import annotations

import copy
import os
import random

import pytest

from cluster.sim.whole.cluster import simulate
from cluster.sim.whole.generator import generate_nodes, generate_objects, generate_workload
from h9s._pb.apps_pb2 import Deployment, StatefulSet
from h9s._pb.core_pb2 import Pod
from h9s.client import operations
from h9s.planning import plan as planning
from tests.sim.planning import by_workload, expected_after, serving

FIRST, LAST = map(int, os.environ.get("H9S_PLAN_SEEDS", "0..11").split(".."))


async def rest(cluster, quiet):
    await cluster.rest(quiet)
    # A controller whose pods were refused tries again after up to 30 s.
    if any(pod.metadata.namespace == "limited" for pod in cluster.objects(Pod)):
        await cluster.rest(32)


def compare(case, cluster, before, outcome, notes):
    """Returns whether every pod is on the node that was planned."""
    planned, real = expected_after(before, outcome), serving(cluster)
    has_same_numbers = by_workload(planned) == by_workload(real)
    likeness = "same nodes" if planned == real else "same numbers" if has_same_numbers else "other numbers"
    print(f"\n{case}: {likeness}{', contested' * (planning.CONTESTED in notes)}")
    assert has_same_numbers or planning.CONTESTED in notes, (case, planned - real, real - planned)
    if has_same_numbers:
        stopped = by_workload(before).keys() - by_workload(real).keys()
        said = [each for each in outcome.findings if each.message.startswith("stops")]
        assert {each.object.name for each in said} == stopped, case
    return planned == real


@pytest.mark.parametrize("seed", range(FIRST, LAST + 1))
def test_what_was_planned_happens(seed, monkeypatch):
    rng = random.Random(seed)
    nodes = generate_nodes(rng)

    async def change(case, cluster, changes):
        before, plan = serving(cluster), await cluster.admin.plan(changes)
        await cluster.admin.commit(changes)
        await rest(cluster, 5)
        return compare(case, cluster, before, plan.change, plan.notes) or planning.CONTESTED in plan.notes

    def any_workload(cluster):
        found = copy.deepcopy(rng.choice(cluster.objects(Deployment) + cluster.objects(StatefulSet)))
        found.metadata.resource_version = ""
        return found

    async def story(cluster):
        await cluster.create(generate_objects(rng, nodes))
        await rest(cluster, 5)
        new = generate_workload(rng, rng.choice(("Deployment", "StatefulSet")), "new", rng.randint(1, 5), 300)
        assert await change("creation", cluster, list(map(operations.create, new)))
        (scaled := any_workload(cluster)).spec.replicas = rng.randint(0, 7)
        assert await change("scaling", cluster, [operations.update(scaled)])
        (rolled := any_workload(cluster)).spec.template.spec.containers[0].image = "app:2"
        await change("rollout", cluster, [operations.update(rolled)])

        before, name = serving(cluster), rng.choice(nodes).name
        alone = await cluster.admin.plan(without_nodes=[name])
        each = await cluster.admin.plan(any_node=True)
        monkeypatch.setattr(planning, "FEW_PODS", 0)
        quick = await cluster.admin.plan(any_node=True)
        await cluster.power_off(name)
        await rest(cluster, 15)
        for case, plan in (("loss", alone), ("loss among all", each), ("loss by the shortcut", quick)):
            (outcome,) = (loss for loss in plan.losses if loss.nodes == [name])
            compare(case, cluster, before, outcome, alone.notes)
            assert plan is quick or outcome.pods == alone.losses[0].pods

    simulate(story, nodes, seed=seed)
