"""The replacement of a replicated volume's writer gets ready while the old pod stops, and starts after it.

The cluster's invariants fail a story in which both run at the same time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import pytest

from cluster.sim.whole.cluster import SimCluster, simulate
from cluster.sim.whole.nodes import NodeSpec
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.workloads.single_pods import WRITER_LABEL
from h9s.client import operations
from h9s.compose.conversion.placement import on_machine_of
from tests.sim.restores.machines import Machines
from tests.sim.workloads import made, running, workload
from tests.unit.client.virtual import until

Way = Callable[[SimCluster, Pod], Awaitable[object]]


def writer(*, mounts: bool = True, is_kept_apart: bool = True) -> list[Any]:
    """Return a replicated claim, and a stack's service that writes to it."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = made("v1", "PersistentVolumeClaim", "data", spec={**spec, "storageClassName": "replicated"})
    label = {f"{WRITER_LABEL}data": "only"} if is_kept_apart else {}
    rules = [on_machine_of(label)] if is_kept_apart else []
    service = workload(
        "db",
        1,
        volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        affinity={"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": rules}},
        automountServiceAccountToken=False,
    )
    service.spec.strategy.type = "Recreate"
    service.spec.template.metadata.labels.update(label)
    if mounts:
        service.spec.template.spec.containers[0].volume_mounts.add(name="data", mount_path="/data")
    return [claim, service]


async def shut_down(cluster: SimCluster, pod: Pod) -> None:
    await cluster.shut_down(pod.spec.node_name)


async def drain(cluster: SimCluster, pod: Pod) -> None:
    node = await cluster.admin.get(Node, pod.spec.node_name)
    await cluster.edit(node, lambda stored: setattr(stored.spec, "unschedulable", True))
    await cluster.admin.commit([operations.evict(pod)])


async def delete(cluster: SimCluster, pod: Pod) -> None:
    await cluster.admin.commit([operations.delete(pod)])


def has_sandbox_early(objects: list[Any], way: Way) -> bool:
    """Replace a pod that needs 4 s to stop. Return whether its replacement has its sandbox before then."""

    async def story(cluster: SimCluster) -> bool:
        await cluster.rest(3)
        await cluster.create(objects)
        await cluster.rest(6)
        (old,) = cluster.objects(Pod)
        cluster.runtimes[old.spec.node_name].stop_seconds = (4.0, 4.0)
        ending = asyncio.ensure_future(way(cluster, old))
        await asyncio.sleep(3)
        assert list(running(cluster)) == [old.metadata.uid]
        others = [pod for pod in cluster.objects(Pod) if pod.metadata.uid != old.metadata.uid]
        await ending
        await cluster.rest(12)
        (uid,) = running(cluster)
        assert uid != old.metadata.uid
        return any(pod.status.pod_ip for pod in others)

    with pytest.MonkeyPatch.context() as patch:
        return simulate(story, [NodeSpec("n1"), NodeSpec("n2")], new_cluster=partial(Machines, patch))


@pytest.mark.parametrize("way", [shut_down, drain])
def test_the_replacement_gets_its_sandbox_while_the_old_pod_stops(way: Way) -> None:
    assert has_sandbox_early(writer(), way)


def test_a_deleted_pod_does_not_send_its_volume_to_another_machine() -> None:
    assert not has_sandbox_early(writer(), delete)


def test_a_claim_that_no_container_mounts_would_not_hold_the_replacement_back() -> None:
    assert not has_sandbox_early(writer(mounts=False), drain)


def test_a_cordon_alone_would_not_keep_the_replacement_off_the_machine() -> None:
    assert not has_sandbox_early(writer(is_kept_apart=False), drain)
    assert has_sandbox_early(writer(is_kept_apart=False), shut_down)


@pytest.mark.parametrize(("stop_seconds", "waits"), [(2.0, True), (12.0, False)])
def test_pods_that_keep_serving_give_a_database_a_head_start(stop_seconds: float, waits: bool) -> None:
    def is_web_replaced(cluster: SimCluster) -> bool:
        return sum(pod.metadata.labels["app"] == "web" for pod in cluster.objects(Pod)) > 1

    async def story(cluster: SimCluster) -> None:
        await cluster.rest(3)
        await cluster.create(writer())
        await cluster.rest(6)
        (old,) = cluster.objects(Pod)
        preference = [{"weight": 100, "podAffinityTerm": on_machine_of({"app": "db"})}]
        affinity = {"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preference}}
        await cluster.create([workload("web", 1, affinity=affinity)])
        await cluster.rest(6)
        assert {pod.spec.node_name for pod in cluster.objects(Pod)} == {old.spec.node_name}
        cluster.runtimes[old.spec.node_name].stop_seconds = (stop_seconds, stop_seconds)
        shutdown = asyncio.create_task(cluster.shut_down(old.spec.node_name))
        await until(lambda: is_web_replaced(cluster), seconds=7)
        (uid,) = running(cluster)
        assert (uid != old.metadata.uid) == waits
        await shutdown

    with pytest.MonkeyPatch.context() as patch:
        simulate(story, [NodeSpec("n1"), NodeSpec("n2")], new_cluster=partial(Machines, patch))
