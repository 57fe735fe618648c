"""Machines that shut down, on a whole cluster: which pods serve until they are replaced, and which do not
wait."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from cluster.sim.whole.cluster import CONTROLLERS, SimCluster, simulate
from h9s._pb.core_pb2 import Pod
from h9s.api.stacks.stack_labels import DEPENDS_ON, SERVICE_LABEL, STACK_LABEL
from h9s.api.workloads import pods
from h9s.api.workloads.shutdowns import SERVING_SECONDS
from h9s.client import operations
from h9s.concurrency.tasks import cancel_and_wait
from tests.sim.workloads import NODES, database, deploy, made, start, workload
from tests.unit.client.virtual import until

#: Simulated containers take up to 2 s to stop. A shutdown that takes longer than this has waited for
#: something.
AT_ONCE_SECONDS = 3.0


def serving(cluster: SimCluster) -> list[Pod]:
    """Return the pods that a Service would send traffic to, and that really run."""
    running = {pod.uid for runtime in cluster.runtimes.values() for pod in runtime.running_pods()}
    ready = [pod for pod in cluster.objects(Pod) if pods.is_active(pod) and pods.is_ready(pod)]
    return [pod for pod in ready if pod.metadata.uid in running]


async def seconds_of_shutdown(cluster: SimCluster, *machines: str) -> float:
    began = cluster.loop.time()
    await asyncio.gather(*map(cluster.shut_down, machines))
    return cluster.loop.time() - began


def mounting(source: dict[str, Any], *, read_only: bool = False) -> Any:
    found = workload("web", 1, volumes=[{"name": "files", **source}])
    found.spec.template.spec.containers[0].volume_mounts.add(
        name="files", mount_path="/files", read_only=read_only
    )
    return found


SERVING = {
    "plain": lambda: workload("web", 1),
    "emptyDir": lambda: mounting({"emptyDir": {}}),
    "a folder that it only reads": lambda: mounting({"hostPath": {"path": "/"}}, read_only=True),
    "critical": lambda: workload("web", 1, priorityClassName="system-cluster-critical"),
    "tolerates everything": lambda: workload(
        "web", 1, tolerations=[{"operator": "Exists", "effect": "NoExecute"}]
    ),
}


@pytest.mark.parametrize("kind", SERVING)
def test_a_pod_without_data_serves_until_its_replacement_is_ready(kind: str) -> None:
    async def story(cluster: SimCluster) -> None:
        old, _ = await start(cluster, SERVING[kind]())
        shutdown = asyncio.create_task(cluster.shut_down(old.spec.node_name))
        while not shutdown.done():
            assert serving(cluster)
            await asyncio.sleep(0.01)
        await cluster.rest(12)
        (new,) = cluster.objects(Pod)
        assert new.spec.node_name != old.spec.node_name
        assert [owner.kind for owner in new.metadata.owner_references] == ["ReplicaSet"]
        assert cluster.invariants.counts["started containers"] == 2

    simulate(story, NODES)


def test_a_budget_does_not_keep_a_pod_that_is_replaced() -> None:
    async def story(cluster: SimCluster) -> None:
        old, _ = await start(cluster, workload("web", 1))
        spec = {"selector": {"matchLabels": {"app": "web"}}, "minAvailable": 5}
        await deploy(cluster, made("policy/v1", "PodDisruptionBudget", "web", spec=spec))
        assert await seconds_of_shutdown(cluster, old.spec.node_name) < 5 + 2 * AT_ONCE_SECONDS

    simulate(story, NODES)


def test_a_replacement_without_a_readiness_probe_gets_time_to_start() -> None:
    async def story(cluster: SimCluster) -> None:
        old, _ = await start(cluster, workload("web", 1))
        shutdown = asyncio.create_task(cluster.shut_down(old.spec.node_name))
        await until(lambda: any(pod.metadata.uid != old.metadata.uid for pod in serving(cluster)), seconds=5)
        await asyncio.sleep(3)
        assert len(serving(cluster)) == 2
        await shutdown

    simulate(story, NODES)


SINGLE = {
    "Recreate": lambda: database("Deployment", grace=30),
    "StatefulSet": lambda: database(grace=30),
    "a folder that it writes": lambda: mounting({"hostPath": {"path": "/"}}),
    "bare": lambda: made("v1", "Pod", "web", spec={"containers": [{"name": "main", "image": "app:1"}]}),
}


@pytest.mark.parametrize("kind", SINGLE)
def test_a_pod_that_cannot_run_beside_a_replacement_stops_at_once(kind: str) -> None:
    async def story(cluster: SimCluster) -> None:
        old, _ = await start(cluster, SINGLE[kind]())
        cluster.runtimes[old.spec.node_name].stop_seconds = (2.0, 2.0)
        shutdown = asyncio.create_task(seconds_of_shutdown(cluster, old.spec.node_name))
        await asyncio.sleep(0.5)
        assert old.metadata.uid not in [pod.metadata.uid for pod in serving(cluster)]
        assert await shutdown < AT_ONCE_SECONDS

    simulate(story, NODES)


def test_a_pod_whose_replacement_fits_nowhere_stops_at_once() -> None:
    async def story(cluster: SimCluster) -> None:
        await deploy(cluster, workload("web", 2, "600m"))
        assert await seconds_of_shutdown(cluster, "n1") < AT_ONCE_SECONDS
        await cluster.rest(12)
        assert sorted(pod.spec.node_name for pod in cluster.objects(Pod)) == ["", "n2"]

    simulate(story, NODES)


def service(name: str, *, needs: str = "", **pod: Any) -> Any:
    """Return a stack's service that never runs beside its replacement."""
    found = workload(name, 1, terminationGracePeriodSeconds=10, **pod)
    found.spec.strategy.type = "Recreate"
    found.spec.template.metadata.labels.update({STACK_LABEL: "shop", SERVICE_LABEL: name})
    found.spec.template.metadata.annotations[DEPENDS_ON] = needs
    return found


@pytest.mark.parametrize("can_move", [False, True])
def test_a_database_serves_until_its_application_has_stopped_unless_it_can_move(can_move: bool) -> None:
    async def story(cluster: SimCluster) -> None:
        await cluster.power_off("n2")
        await cluster.rest(12)
        place = {} if can_move else {"kubernetes.io/hostname": "n1"}
        await deploy(cluster, service("db", nodeSelector=place), service("app", needs="db"))
        await cluster.power_on("n2")
        await cluster.rest(5)
        cluster.runtimes["n1"].stop_seconds = (4.0, 4.0)
        shutdown = asyncio.create_task(seconds_of_shutdown(cluster, "n1"))
        await asyncio.sleep(3)
        assert [pod.metadata.labels["app"] for pod in serving(cluster)] == ([] if can_move else ["db"])
        assert await shutdown == pytest.approx(4 if can_move else 8, abs=1)

    simulate(story, NODES)


def test_a_pod_that_is_tied_to_its_machine_waits_for_no_replacement() -> None:
    async def story(cluster: SimCluster) -> None:
        await start(cluster, workload("web", 1, nodeSelector={"kubernetes.io/hostname": "n1"}))
        assert await seconds_of_shutdown(cluster, "n1") < AT_ONCE_SECONDS

    simulate(story, NODES)


def test_the_only_machine_does_not_wait() -> None:
    async def story(cluster: SimCluster) -> None:
        await start(cluster, workload("web", 1))
        assert await seconds_of_shutdown(cluster, "n1") < AT_ONCE_SECONDS

    simulate(story, NODES[:1])


@pytest.mark.parametrize("delay", [0.0, 0.05, 0.3])
def test_machines_that_all_shut_down_do_not_wait_for_each_other(delay: float) -> None:
    async def story(cluster: SimCluster) -> None:
        await deploy(cluster, workload("web", 2))
        first = asyncio.create_task(seconds_of_shutdown(cluster, "n1"))
        await asyncio.sleep(delay)
        assert max(await seconds_of_shutdown(cluster, "n2"), await first) < 2 * AT_ONCE_SECONDS
        for name in ("n1", "n2"):
            await cluster.power_on(name)
        await cluster.rest(12)
        assert len(serving(cluster)) == len(cluster.objects(Pod)) == 2

    simulate(story, NODES)


def test_without_controllers_a_pod_still_gets_half_of_the_time_to_stop() -> None:
    async def story(cluster: SimCluster) -> None:
        old, _ = await start(cluster, workload("web", 1))
        await cluster.kill("server", CONTROLLERS)
        assert 15 < await seconds_of_shutdown(cluster, old.spec.node_name) < 15 + 5 + AT_ONCE_SECONDS

    simulate(story, NODES)


def test_a_pod_whose_machine_loses_its_power_meanwhile_leaves_its_services() -> None:
    async def story(cluster: SimCluster) -> None:
        never_ready = workload("web", 1, readinessGates=[{"conditionType": "example.com/open"}])
        old, _ = await start(cluster, never_ready)
        stored = await cluster.admin.get(Pod, old.metadata.name, "default")
        stored.status.conditions.add(type="example.com/open", status="True")
        await cluster.admin.commit([operations.update_status(stored)])
        await cluster.rest(3)
        shutdown = asyncio.create_task(cluster.shut_down(old.spec.node_name))
        await asyncio.sleep(5)
        assert len(serving(cluster)) == 1
        await cancel_and_wait(shutdown)
        await cluster.power_off(old.spec.node_name)
        await asyncio.sleep(SERVING_SECONDS)
        assert not any(map(pods.is_ready, cluster.objects(Pod)))
        assert len(list(filter(pods.is_active, cluster.objects(Pod)))) == 1

    simulate(story, NODES)
