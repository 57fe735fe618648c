"""A node's container runtime is away, or the node itself for a while: only pods that gain by it are ended."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace

import pytest

from cluster.sim.whole.cluster import simulate
from cluster.sim.whole.generator import generate_nodes, generate_objects
from h9s._pb.core_pb2 import Node, Pod
from h9s.api import conditions
from h9s.api.nodes.drain_guards import new_drain_guard
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.diagnosis.nodes import of_node
from h9s.diagnosis.pods import of_pod
from tests.sim.planning import THREE, make, said, serving, workload
from tests.unit.diagnosis.objects import snapshot_of
from tests.waiting import until

NODES = [replace(THREE[0], labels={"disk": "ssd"}), THREE[1]]
AFFINITY = "{nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}"
CLAIM = "volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]"
#: What ties the pods of a Deployment to n1.
TIES = {
    "claim": CLAIM,
    "selector": "nodeSelector: {disk: ssd}",
    "affinity": f"affinity: {{nodeAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: {AFFINITY}}}}}",
    "named": "nodeName: n1",
}


async def cordon(cluster, name, *, is_on=True):
    await cluster.edit(
        stored_node(cluster, name), lambda stored: setattr(stored.spec, "unschedulable", is_on)
    )


async def fill_n1(cluster, *others):
    """Returns the uids of the pods by app: one for each tie, and `free`."""
    claim = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}"
    await cordon(cluster, "n2")
    tied = (workload(name, pod=text) for name, text in TIES.items())
    await cluster.create([make("v1 PersistentVolumeClaim", "data", claim), *tied, workload("free"), *others])
    await cluster.rest(5)
    await cordon(cluster, "n2", is_on=False)
    assert {place for _, place in serving(cluster)} == {"n1"}
    return uids(cluster)


def uids(cluster):
    return {
        pod.metadata.labels["app"]: pod.metadata.uid for pod in cluster.objects(Pod) if pods.is_active(pod)
    }


def stored_node(cluster, name):
    return next(each for each in cluster.objects(Node) if each.metadata.name == name)


def pod_of(cluster, app):
    (found,) = (pod for pod in cluster.objects(Pod) if pod.metadata.labels["app"] == app)
    return found


def is_ready(cluster, name):
    return conditions.is_true(stored_node(cluster, name).status.conditions, "Ready")


def kill_processes(cluster, *apps):
    runtime = cluster.runtimes["n1"]
    for app in apps:
        for run in runtime.everything(pod_of(cluster, app).metadata.uid).running:
            runtime.exit(run.id, 137)


def stop_engine(cluster, name="n1"):
    cluster.runtimes[name].available, cluster.runtimes[name].is_mute = False, True


def start_engine(cluster, name="n1"):
    cluster.runtimes[name].available, cluster.runtimes[name].is_mute = True, False


def test_pods_that_work_outlast_the_engine_and_new_ones_go_elsewhere():
    async def story(cluster):
        before = await fill_n1(cluster)
        statuses = {app: pod_of(cluster, app).status for app in before}
        stop_engine(cluster)
        await asyncio.sleep(5)
        await cluster.create([workload("new", 4)])
        await asyncio.sleep(120)
        assert is_ready(cluster, "n1")
        assert serving(cluster)["new", "n2"] == 4
        assert (
            "container runtime is not responding"
            in of_node(stored_node(cluster, "n1"), snapshot_of([])).cause
        )
        start_engine(cluster)
        await cluster.rest()
        assert {app: pod_of(cluster, app).status for app in before} == statuses
        assert of_node(stored_node(cluster, "n1"), snapshot_of([])).level == "ok"

    simulate(story, NODES)


@pytest.mark.parametrize("survivors", [[], ["well"]])
def test_without_an_engine_pods_that_have_failed_move_if_they_can(survivors):
    async def story(cluster):
        before = await fill_n1(cluster, workload("set", kind="StatefulSet"), *map(workload, survivors))
        stop_engine(cluster)
        kill_processes(cluster, *TIES, "free", "set")
        await until(lambda: [app for app, _ in serving(cluster)] == survivors, seconds=4)
        await asyncio.sleep(15)
        assert uids(cluster) == before
        moved = {("free", "n2"), ("set", "n2"), *((app, "n1") for app in survivors)}
        await until(lambda: serving(cluster).keys() == moved, seconds=13)
        assert is_ready(cluster, "n1") is bool(survivors)
        snapshot = snapshot_of([*cluster.objects(Node), *cluster.objects(Pod)])
        assert "container runtime of the node n1" in of_pod(pod_of(cluster, "claim"), snapshot).cause
        await asyncio.sleep(60)
        start_engine(cluster)
        await cluster.rest()
        assert [uids(cluster)[app] for app in TIES] == [before[app] for app in TIES]
        assert not list(cluster.invariants.at_rest())

    simulate(story, NODES)


@pytest.mark.parametrize("keeps_power", [True, False])
def test_a_node_that_comes_back_still_has_the_pods_that_could_not_move(keeps_power):
    async def story(cluster):
        before = await fill_n1(cluster)
        (planned,) = (await cluster.admin.plan([], without_nodes=["n1"])).losses
        cluster.cut("n1") if keeps_power else await cluster.power_off("n1")
        await cluster.rest()
        assert list(serving(cluster)) == [("free", "n2")]
        assert {app for app, finding in said(planned).items() if finding.startswith("Outage")} >= TIES.keys()
        assert [pod.workload.name for pod in planned.pods if pod.fate != "Lost"] == ["free"]
        assert "its volume (data) is on that machine" in pods.why_lost(pod_of(cluster, "claim"))
        assert "no other node could run the pod" in pods.why_lost(pod_of(cluster, "selector"))
        await cluster.power_on("n1")
        await cluster.rest()
        for app in TIES:
            pod = pod_of(cluster, app)
            assert (pod.metadata.uid, pods.is_ready(pod), pod.status.reason) == (before[app], True, "")
            assert pod.status.container_statuses[0].restart_count == (0 if keeps_power else 1)

    simulate(story, NODES)


def test_a_pod_that_stays_goes_when_another_node_can_run_it_or_a_person_says_so():
    async def story(cluster):
        before = await fill_n1(cluster)
        await cluster.power_off("n1")
        await cluster.rest()
        await cluster.edit(
            stored_node(cluster, "n2"), lambda stored: stored.metadata.labels.update(disk="hdd")
        )
        await until(lambda: serving(cluster)["affinity", "n2"], seconds=5)
        await cluster.admin.commit([operations.evict(pod_of(cluster, "selector"))])
        await cluster.rest(5)
        assert [app for app in TIES if uids(cluster)[app] == before[app]] == ["claim", "named"]
        await cluster.edit(
            stored_node(cluster, "n1"), lambda stored: stored.spec.taints.add(key="go", effect="NoExecute")
        )
        await cluster.rest(5)
        assert not set(uids(cluster).values()) & set(before.values())

    simulate(story, NODES)


@pytest.mark.parametrize("survivors", [[], ["well"]])
def test_a_pod_without_an_owner_waits_for_the_engine(survivors):
    async def story(cluster):
        before = await fill_n1(cluster, workload("bare", kind="Pod"), *map(workload, survivors))
        stop_engine(cluster)
        kill_processes(cluster, *TIES, "free", "bare")
        await asyncio.sleep(60)
        start_engine(cluster)
        await cluster.rest()
        assert (uids(cluster)["bare"], serving(cluster)["bare", "n1"]) == (before["bare"], 1)

    simulate(story, NODES)


def test_a_drain_guard_troubles_nobody_and_goes_with_the_cordon():
    async def story(cluster):
        await cordon(cluster, "n1")
        guard = new_drain_guard(stored_node(cluster, "n1"))
        plan = await cluster.admin.plan([operations.create(guard)], without_nodes=["n1"])
        assert not any(each.pods or said(each).get("n1") for each in (plan.change, *plan.losses))
        await cluster.admin.commit([operations.create(guard), operations.update_status(guard)])
        await cluster.rest(30)
        (stored,) = cluster.objects(Pod)
        assert (stored.status, cluster.runtimes["n1"].running()) == (guard.status, [])
        assert of_pod(stored, snapshot_of([*cluster.objects(Node), stored])).level not in ("warning", "error")
        await cordon(cluster, "n1", is_on=False)
        await until(lambda: not cluster.objects(Pod), seconds=2)

    simulate(story, NODES)


def test_the_only_node_keeps_all_its_pods():
    async def story(cluster):
        await cluster.create([workload("dead"), workload("well")])
        await cluster.rest(5)
        before = uids(cluster)
        stop_engine(cluster)
        kill_processes(cluster, "dead")
        await asyncio.sleep(60)
        start_engine(cluster)
        await cluster.rest()
        assert (uids(cluster), serving(cluster).total()) == (before, 2)

    simulate(story, NODES[:1])


@pytest.mark.parametrize("seed", range(2))
def test_a_generated_cluster_recovers_from_engines_that_come_and_go(seed):
    rng = random.Random(seed)
    nodes = generate_nodes(rng, 3)

    async def story(cluster):
        await cluster.create(generate_objects(rng, nodes, load=0.5))
        await cluster.rest(4)
        for name in rng.choices(sorted(cluster.nodes), k=3):
            runtime = cluster.runtimes[name]
            stop_engine(cluster, name)
            for run in runtime.running():
                if rng.random() < 0.5:
                    runtime.exit(run.id, 137)
            await asyncio.sleep(rng.uniform(15, 35))
            start_engine(cluster, name)
            await asyncio.sleep(rng.uniform(0, 5))
        await cluster.rest(35)
        assert not list(cluster.invariants.at_rest())

    simulate(story, nodes, seed=seed)
