"""Each way to get rid of a pod, on a whole cluster. Its invariants fail a story in which a pod runs twice."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Callable
from typing import Any

import pytest

from cluster.sim.whole.cluster import HOWBELET, SimCluster, simulate
from cluster.sim.whole.scenarios import renew
from h9s._pb.apps_pb2 import Deployment, StatefulSet
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.workloads.single_pods import WRITER_LABEL
from h9s.client import operations
from h9s.compose.conversion.placement import on_machine_of
from h9s.concurrency.tasks import cancel_and_wait
from h9s.controllers.node_evictions import STOPPED_SECONDS
from h9s.controllers.pod_gc import OUT_OF_SERVICE
from h9s.diagnosis.reading import Reader
from h9s.errors import RefusedError
from tests.sim.workloads import NODES, database, made, running, start, workload


def with_image(image: str) -> Callable[[Any], None]:
    return lambda stored: setattr(stored.spec.template.spec.containers[0], "image", image)


async def taint(cluster: SimCluster, node: Node, key: str) -> None:
    await cluster.edit(node, lambda stored: stored.spec.taints.add(key=key, effect="NoExecute"))


async def write_failed(cluster: SimCluster, pod: Pod, _: Node) -> None:
    failed = copy.deepcopy(pod)
    failed.status.Clear()
    failed.status.phase = "Failed"
    with pytest.raises(RefusedError, match="can report that it has terminated"):
        await cluster.admin.commit([operations.update_status(failed)])


async def preempt(cluster: SimCluster, pod: Pod, _: Node) -> None:
    on_its_node = {"kubernetes.io/hostname": pod.spec.node_name}
    important = workload("important", 1, "600m", priorityClassName="high", nodeSelector=on_its_node)
    await cluster.create([made("scheduling.k8s.io/v1", "PriorityClass", "high", value=10), important])


WAYS = {
    "nothing": lambda *_: asyncio.sleep(0),
    "delete": lambda cluster, pod, _: cluster.admin.commit([operations.delete(pod)]),
    "evict": lambda cluster, pod, _: cluster.admin.commit([operations.evict(pod, grace_period_seconds=0)]),
    "taint": lambda cluster, _, node: taint(cluster, node, "maintenance"),
    "preempt": preempt,
    "roll out": lambda cluster, *_: cluster.edit(cluster.objects(StatefulSet)[0], with_image("app:2")),
    "renew": lambda cluster, *_: renew(cluster, cluster.objects(StatefulSet)[0], "Background"),
    "phase": write_failed,
}
FORCED = {
    "force": lambda cluster, pod, _: cluster.admin.commit([operations.delete(pod, grace_period_seconds=0)]),
    "delete node": lambda cluster, _, node: cluster.admin.commit([operations.delete(node)]),
    "out of service": lambda cluster, _, node: taint(cluster, node, OUT_OF_SERVICE),
}


@pytest.mark.parametrize("way", WAYS)
def test_a_member_that_is_cut_off_is_replaced_only_when_its_node_is_back(way: str) -> None:
    async def story(cluster: SimCluster) -> None:
        pod, node = await start(cluster, database())
        cluster.cut(node.metadata.name)
        await WAYS[way](cluster, pod, node)
        await cluster.rest(12)
        assert running(cluster) == {pod.metadata.uid: node.metadata.name}
        await cluster.power_on(node.metadata.name)
        await cluster.rest(12)
        (uid,) = running(cluster)
        assert uid != pod.metadata.uid

    simulate(story, NODES)


@pytest.mark.parametrize("way", FORCED)
def test_a_person_can_force_it_and_the_machine_does_not_start_it_again_by_itself(way: str) -> None:
    async def story(cluster: SimCluster) -> None:
        pod, node = await start(cluster, database())
        name = node.metadata.name
        await cluster.power_off(name)
        await cluster.rest(8)
        await FORCED[way](cluster, pod, node)
        await cluster.rest(12)
        replaced = running(cluster)
        assert len(replaced) == 1
        assert name not in replaced.values()
        await cluster.power_on(name)
        cluster.cut(name)
        await cluster.rest(20)
        assert running(cluster) == replaced

    simulate(story, NODES)


def test_a_member_that_was_not_replaced_starts_again_when_an_apiserver_answers() -> None:
    async def story(cluster: SimCluster) -> None:
        pod, node = await start(cluster, database())
        for machine in ("server", node.metadata.name):
            await cluster.power_off(machine)
        await cluster.power_on(node.metadata.name)
        await asyncio.sleep(20)
        assert not running(cluster)
        await cluster.power_on("server")
        await cluster.rest(12)
        assert running(cluster) == {pod.metadata.uid: node.metadata.name}

    simulate(story, NODES)


def test_a_pod_without_a_grace_period_ends_at_once_on_a_healthy_node() -> None:
    async def story(cluster: SimCluster) -> None:
        pod, _ = await start(cluster, database())
        await cluster.admin.commit([operations.delete(pod)])
        await asyncio.sleep(0.04)
        assert not running(cluster)
        await asyncio.sleep(0.2)
        assert [each.metadata.uid != pod.metadata.uid for each in cluster.objects(Pod)] == [True]

    simulate(story, NODES)


def test_the_taint_out_of_service_forces_nothing_on_a_node_that_is_ready() -> None:
    async def story(cluster: SimCluster) -> None:
        _, node = await start(cluster, database(grace=30))
        cluster.runtimes[node.metadata.name].stop_seconds = (10.0, 10.0)
        await taint(cluster, node, OUT_OF_SERVICE)
        await cluster.rest(12)
        assert node.metadata.name not in running(cluster).values()

    simulate(story, NODES)


@pytest.mark.parametrize(
    ("rule", "story", "way"),
    [
        ("apiserver.commit.object_metadata.may_be_replaced", "cut off", "nothing"),
        ("apiserver.commit.object_metadata.may_be_replaced", "cut off", "evict"),
        ("kubelet.pod_workers.pod_worker.runs_once", "forced", "delete node"),
    ],
)
def test_without_its_rule_a_member_runs_twice(rule: str, story: str, way: str, monkeypatch) -> None:
    stories = {
        "cut off": test_a_member_that_is_cut_off_is_replaced_only_when_its_node_is_back,
        "forced": test_a_person_can_force_it_and_the_machine_does_not_start_it_again_by_itself,
    }
    monkeypatch.setattr(f"h9s.{rule}", lambda _: False)
    with pytest.raises(AssertionError, match="runs twice"):
        stories[story](way)


async def go_back(cluster: SimCluster, *_: object) -> None:
    for image in ("app:2", "app:1"):
        await cluster.edit(cluster.objects(Deployment)[0], with_image(image))
        await asyncio.sleep(1)


async def pause(cluster: SimCluster, *_: object) -> None:
    for change in (with_image("app:2"), lambda stored: setattr(stored.spec, "paused", True)):
        await cluster.edit(cluster.objects(Deployment)[0], change)
        await asyncio.sleep(1)


@pytest.mark.parametrize("way", [WAYS["delete"], WAYS["taint"], preempt, go_back, pause])
def test_with_recreate_a_pod_is_replaced_when_it_has_ended(way) -> None:
    async def story(cluster: SimCluster) -> None:
        pod, node = await start(cluster, database("Deployment", grace=30))
        cluster.runtimes[node.metadata.name].stop_seconds = (10.0, 10.0)
        await write_failed(cluster, pod, node)
        await way(cluster, pod, node)
        await cluster.rest(12)
        (uid,) = running(cluster)
        assert uid != pod.metadata.uid

    simulate(story, NODES)


def test_recreate_waits_for_a_lost_node_only_with_a_new_revision() -> None:
    async def story(cluster: SimCluster) -> None:
        pod, node = await start(cluster, database("Deployment"))
        cluster.cut(node.metadata.name)
        await cluster.admin.commit([operations.delete(pod)])
        await cluster.rest(12)
        assert len(running(cluster)) == 2
        await cluster.edit(cluster.objects(Deployment)[0], with_image("app:2"))
        await cluster.rest(12)
        assert list(running(cluster)) == [pod.metadata.uid]
        (verdict,) = await Reader(cluster.admin).diagnose(cluster.objects(Deployment))
        assert verdict.cause.startswith("with the strategy Recreate, the new version starts only when")
        assert verdict.next_step.startswith(f"start {node.metadata.name} again")

    simulate(story, NODES)


def test_a_pod_that_is_freed_from_its_lost_node_is_told_that_recreate_waits() -> None:
    async def story(cluster: SimCluster) -> None:
        tied = database("Deployment")
        tied.spec.template.spec.node_selector["kubernetes.io/hostname"] = NODES[0].name
        await start(cluster, tied)
        await cluster.power_off(NODES[0].name)
        await cluster.rest(12)
        await cluster.edit(tied, lambda stored: stored.spec.template.spec.node_selector.clear())
        await cluster.rest(12)
        (verdict,) = await Reader(cluster.admin).diagnose(cluster.objects(Deployment))
        assert verdict.cause.startswith("with the strategy Recreate")

    simulate(story, NODES)


def only_writer(value: str = "only", **pod: Any) -> Any:
    """A stack's service with a volume that all machines can mount."""
    label = {f"{WRITER_LABEL}data": value}
    apart = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [on_machine_of(label)]}}
    found = workload("db", 1, terminationGracePeriodSeconds=120, affinity=apart, **pod)
    found.spec.strategy.type = "Recreate"
    found.spec.template.metadata.labels.update(label)
    return found


@pytest.mark.parametrize("seconds", [-3, 1, 60], ids=["before the loss", "before the eviction", "after it"])
def test_the_new_version_of_a_stacks_only_writer_does_not_wait_for_a_lost_node(seconds) -> None:
    async def story(cluster: SimCluster) -> None:
        _, node = await start(cluster, only_writer())
        if seconds < 0:
            cluster.runtimes[node.metadata.name].stop_seconds = (100.0, 100.0)
        else:
            await cluster.power_off(node.metadata.name)
            await asyncio.sleep(seconds)
        await cluster.edit(cluster.objects(Deployment)[0], with_image("app:2"))
        if seconds < 0:
            await asyncio.sleep(-seconds)
            assert len(cluster.objects(Pod)) == 1
            await cluster.power_off(node.metadata.name)
        await asyncio.sleep(20)
        images = [
            pod.spec.containers[0].image
            for pod in cluster.objects(Pod)
            if pod.metadata.uid in running(cluster)
        ]
        assert images == ["app:2"]

    simulate(story, NODES)


@pytest.mark.parametrize("rolls_back", [False, True])
def test_a_stacks_only_writer_waits_for_a_stopped_howbelet_like_an_eviction(rolls_back) -> None:
    async def story(cluster: SimCluster) -> None:
        old, node = await start(cluster, only_writer())
        await cluster.kill(node.metadata.name, HOWBELET)
        await cluster.edit(cluster.objects(Deployment)[0], with_image("app:2"))
        await asyncio.sleep(90)
        if rolls_back:
            await cluster.edit(cluster.objects(Deployment)[0], with_image("app:1"))
        await asyncio.sleep(STOPPED_SECONDS - 90)
        (verdict,) = await Reader(cluster.admin).diagnose(cluster.objects(Deployment))
        assert verdict.next_step.endswith("they are replaced after 5 minutes")
        assert list(running(cluster)) == [old.metadata.uid]
        await asyncio.sleep(60)
        assert len(running(cluster)) == 2

    simulate(story, NODES)


@pytest.mark.parametrize(("value", "created"), [("only", 1), ("db", 0)], ids=["same label", "another label"])
def test_the_new_version_of_a_stacks_only_writer_waits_for_the_old_pod_on_its_machine(value, created) -> None:
    async def story(cluster: SimCluster) -> None:
        name = NODES[0].name
        there = {"kubernetes.io/hostname": name}
        old, _ = await start(cluster, only_writer(nodeSelector=there))
        cluster.runtimes[name].stop_seconds = (30.0, 30.0)
        cluster.cut(name)
        new = only_writer(value, nodeSelector=there)
        with_image("app:2")(new)
        await cluster.edit(
            cluster.objects(Deployment)[0], lambda stored: stored.spec.template.CopyFrom(new.spec.template)
        )
        await cluster.rest(12)
        assert len(cluster.objects(Pod)) == 1 + created
        await cluster.power_on(name)
        await asyncio.sleep(20)
        assert list(running(cluster)) == [old.metadata.uid]
        await cluster.rest(40)
        (uid,) = running(cluster)
        assert uid != old.metadata.uid

    simulate(story, NODES)


def test_the_new_version_of_a_stacks_only_writer_waits_out_the_grace_period_during_a_shutdown() -> None:
    async def story(cluster: SimCluster) -> None:
        old, node = await start(cluster, only_writer())
        # The howbelet announces the shutdown, and fails before the pod has stopped.
        cluster.runtimes[node.metadata.name].stop_seconds = (1000.0, 1000.0)
        shutdown = asyncio.create_task(cluster.shut_down(node.metadata.name))
        await asyncio.sleep(1)
        await cancel_and_wait(shutdown)
        await cluster.kill(node.metadata.name, HOWBELET)
        await cluster.edit(cluster.objects(Deployment)[0], with_image("app:2"))
        await asyncio.sleep(old.spec.termination_grace_period_seconds)
        assert list(running(cluster)) == [old.metadata.uid]
        await cluster.power_off(node.metadata.name)
        await asyncio.sleep(15)
        (uid,) = running(cluster)
        assert uid != old.metadata.uid

    simulate(story, NODES)


def test_with_recreate_a_short_toleration_ends_the_wait_for_a_stopped_howbelet() -> None:
    async def story(cluster: SimCluster) -> None:
        impatient = [{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 10}]
        _, node = await start(cluster, only_writer(tolerations=impatient))
        await cluster.kill(node.metadata.name, HOWBELET)
        await asyncio.sleep(70)
        assert len(running(cluster)) == 2

    simulate(story, NODES)
