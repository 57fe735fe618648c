"""Rebalancing on a simulated cluster whose third node was away while the workloads started."""

from __future__ import annotations

import asyncio
import re

import pytest

from cluster.sim.whole.cluster import CONTROLLERS, simulate
from h9s._pb.apps_pb2 import ReplicaSet
from h9s._pb.core_pb2 import Event, Node, Pod
from h9s.api.scheduling.rebalancing import MOVE, last_failure, marked_to_move
from h9s.cli.commands.rebalance import rebalance
from h9s.client import operations
from h9s.errors import CommandError
from h9s.settings.table import Rebalancing
from tests.sim.planning import NAMES, THREE, budget, make, serving, workload


def after_return(*objects):
    def run(story):
        async def whole(cluster):
            await cluster.power_off("n3")
            await cluster.rest(10)
            await cluster.create(objects)
            await cluster.rest(4)
            await cluster.power_on("n3")
            await cluster.rest(4)
            await story(cluster)

        simulate(whole, THREE)

    return run


def spread(cluster, name="web"):
    return [serving(cluster)[name, node] for node in NAMES]


def test_pods_move_one_at_a_time_as_the_dry_run_says_and_start_first(capsys):
    @after_return(workload("web", 6, spec="minReadySeconds: 3"), budget("web", "maxUnavailable: 0"))
    async def _(cluster):
        before = cluster.objects(Pod)
        await rebalance(cluster.admin, Rebalancing(after=0), dry_run=True)
        said = capsys.readouterr().out
        assert cluster.objects(Pod) == before
        assert re.findall(r"n\d -> n\d", said) == ["n1 -> n3", "n2 -> n3"]

        moving, seen = asyncio.create_task(rebalance(cluster.admin, Rebalancing(after=0))), set()
        while not moving.done():
            (replica_set,) = cluster.objects(ReplicaSet)
            running = sum(len(each.running_pods()) for each in cluster.runtimes.values())
            seen.add((running, replica_set.status.replicas, replica_set.status.available_replicas))
            await asyncio.sleep(0.01)
        await moving
        assert seen == {(6, 6, 6), (7, 6, 6)}
        assert capsys.readouterr().out == said.replace("would move", "moved")
        assert spread(cluster) == [2, 2, 2]
        await rebalance(cluster.admin, Rebalancing(after=0))
        assert capsys.readouterr().out == "no movable pod has a clearly better node\n"


def test_single_replicas_and_volumes_move_only_when_told(capsys):
    @after_return(
        workload("one", 1, "500m"),
        workload("files", 3, pod="volumes: [{name: v, emptyDir: {}}]"),
        workload("ordered", 3, "300m", kind="StatefulSet"),
        workload("recreated", 3, "200m", spec="strategy: {type: Recreate}"),
        workload("short", 3),
        budget("short", "minAvailable: 4"),
    )
    async def _(cluster):
        def on_third():
            return {name for name, node in serving(cluster) if node == "n3"}

        await rebalance(cluster.admin, Rebalancing(after=0))
        said = capsys.readouterr().out
        assert on_third() == set()
        for words in ("1 pod without a second", "3 pods with volumes", "3 pods of no", "Recreate", "budgets"):
            assert words in said
        await rebalance(cluster.admin, Rebalancing(after=0, single_replicas=True))
        assert on_third() == {"one"}
        await rebalance(cluster.admin, Rebalancing(after=0, with_volumes=True))
        assert on_third() == {"one", "files"}


@pytest.mark.parametrize("cause", ["ImagePullBackOff", "resource quota"])
def test_a_pod_whose_replacement_fails_stays_and_is_not_tried_again(cause, capsys):
    most = 3 if "quota" in cause else 4

    @after_return(make("v1 ResourceQuota", "all", f"spec: {{hard: {{pods: '{most}'}}}}"), workload("web", 3))
    async def _(cluster):
        cluster.runtimes["n3"].missing_images.add("app:1")
        before = {pod.metadata.uid for pod in cluster.objects(Pod)}
        with pytest.raises(CommandError, match="1 of 1 moves failed"):
            await rebalance(cluster.admin, Rebalancing(after=0))
        assert cause in capsys.readouterr().err
        await cluster.rest(4)
        assert {pod.metadata.uid for pod in cluster.objects(Pod)} == before


def test_a_move_preempts_nobody():
    high = make("scheduling.k8s.io/v1 PriorityClass", "high", "value: 100", namespace="")

    @after_return(high, workload("web", 2, "1500m", pod="priorityClassName: high"))
    async def _(cluster):
        await cluster.create([workload("batch", 1, "1500m")])
        await cluster.rest(4)
        before = {pod.metadata.uid for pod in cluster.objects(Pod)}
        name = next(each.metadata.name for each in cluster.objects(Pod) if each.spec.priority)
        await cluster.admin.update(marked_to_move(await cluster.admin.get(Pod, name, "default")))
        await cluster.rest(12)
        assert {pod.metadata.uid for pod in cluster.objects(Pod)} == before
        assert "does not fit on any node" in last_failure(await cluster.admin.get(Pod, name, "default"))[1]


def test_a_move_outlasts_its_controller_and_ends_with_its_pod():
    async def begin(cluster):
        pod = next(each for each in cluster.objects(Pod) if each.spec.node_name == "n1")
        await cluster.admin.update(marked_to_move(await cluster.admin.get(Pod, pod.metadata.name, "default")))
        while len(cluster.objects(Pod)) == 6:
            await asyncio.sleep(0.005)
        return pod.metadata.name

    @after_return(workload("web", 6))
    async def _(cluster):
        await begin(cluster)
        await cluster.kill("server", CONTROLLERS)
        await cluster.power_on("server")
        await cluster.rest(10)
        assert spread(cluster) == [2, 3, 1]
        await cluster.admin.delete(Pod, await begin(cluster), "default")
        await cluster.rest(4)
        assert [pod.metadata.owner_references[0].kind for pod in cluster.objects(Pod)] == ["ReplicaSet"] * 6


def test_no_pod_goes_back_to_a_node_that_was_left_nor_leaves_a_cordoned_one():
    prefers = "{weight: 1, preference: {matchExpressions: [{key: fast, operator: Exists}]}}"
    affinity = f"affinity: {{nodeAffinity: {{preferredDuringSchedulingIgnoredDuringExecution: [{prefers}]}}}}"

    @after_return(workload("web", 3, pod=affinity))
    async def _(cluster):
        first = next(each for each in cluster.objects(Node) if each.metadata.name == "n1")
        for is_cordoned, expected in ((True, 2), (False, 1)):
            await cluster.edit(
                first, lambda node, value=is_cordoned: setattr(node.spec, "unschedulable", value)
            )
            await rebalance(cluster.admin, Rebalancing(after=0, max_moves=1))
            assert spread(cluster)[0] == expected
        await cluster.edit(first, lambda node: node.metadata.labels.update(fast="yes"))
        await rebalance(cluster.admin, Rebalancing(after=0))
        assert spread(cluster) == [1, 1, 1]


def test_the_setting_acts_once_for_each_return_when_the_node_has_stayed():
    @after_return(workload("web", 9))
    async def _(cluster):
        setting = await cluster.admin.create(Rebalancing(after=30, max_moves=2).as_object())
        for _ in range(2):
            await asyncio.sleep(15)
            assert spread(cluster)[2] == 0
            await cluster.rest(20)
            assert spread(cluster)[2] == 2
            await cluster.power_off("n3")
            await cluster.rest(12)
            await cluster.power_on("n3")
        third = await cluster.admin.get(Node, "n3")
        for is_cordoned, expected in ((True, 0), (False, 2)):
            await cluster.edit(
                third, lambda node, value=is_cordoned: setattr(node.spec, "unschedulable", value)
            )
            await cluster.rest(35)
            assert spread(cluster)[2] == expected
        await cluster.edit(setting, lambda stored: stored.data.update(after="soon"))
        await cluster.rest(4)
        assert "InvalidSetting" in {each.reason for each in (await cluster.admin.list(Event)).items}


def test_a_replacement_keeps_apart_from_the_other_replicas_also_on_the_fullest_node():
    @after_return(workload("web", 4), workload("other", cpu="300m", pod="nodeName: n3"))
    async def _(cluster):
        await rebalance(cluster.admin, Rebalancing(after=0))
        assert spread(cluster) == [1, 2, 1]


def test_an_order_can_be_given_again_and_a_replacement_that_a_budget_has_counted_stays():
    @after_return(workload("web", 4, spec="minReadySeconds: 8"), budget("web", "minAvailable: 4"))
    async def _(cluster):
        def order(stored):
            stored.CopyFrom(marked_to_move(stored))

        pod = cluster.objects(Pod)[0]
        for change, ready in ((order, 5), (lambda each: each.metadata.annotations.pop(MOVE), 4), (order, 5)):
            await cluster.edit(pod, change)
            await asyncio.sleep(4)
            assert sum(spread(cluster)) == ready
        await cluster.admin.commit([operations.evict(pod)])
        for _ in range(50):
            await asyncio.sleep(0.1)
            assert sum(spread(cluster)) == 4
        assert [len(each.metadata.owner_references) for each in cluster.objects(Pod)] == [1] * 4
