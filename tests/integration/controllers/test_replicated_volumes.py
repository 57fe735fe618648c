"""Scheduler and controllers place replicated volumes, over a real apiserver. The nodes only pretend."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from h9s._pb import core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.volumes import replication
from h9s.api.volumes.replication import Offer, current_nodes
from h9s.api.workloads import pods
from h9s.controllers.manager import Settings
from h9s.controllers.volumes import new_replicated_volumes
from h9s.errors import InvalidError
from tests.integration.controllers.control_plane import control_plane
from tests.integration.controllers.replicating_machines import GI, Claim, Machines
from tests.waiting import expiring

NO_TOOLS = Offer("it needs the package drbd-utils")


def claim(name: str, size: str = "1Gi", mode: str = "ReadWriteOnce") -> str:
    return f"""---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: {name}, namespace: default}}
spec: {{storageClassName: replicated, accessModes: [{mode}], resources: {{requests: {{storage: {size}}}}}}}
"""


def workload(name: str, *claims: str, replicas: int = 1, prefers: str = "n1") -> str:
    volumes = ", ".join(f"{{name: {each}, persistentVolumeClaim: {{claimName: {each}}}}}" for each in claims)
    preference = f"{{matchExpressions: [{{key: kubernetes.io/hostname, operator: In, values: [{prefers}]}}]}}"
    return f"""---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: {name}, namespace: default}}
spec:
  replicas: {replicas}
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec:
      containers: [{{name: main, image: "app:v1"}}]
      volumes: [{volumes}]
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution: [{{weight: 1, preference: {preference}}}]
"""


@pytest.fixture
async def machines() -> AsyncIterator[Machines]:
    settings = Settings(pod_eviction_timeout=expiring(0))
    async with control_plane(nodes=0, settings=settings, node_grace_period_ms=3000) as plane:
        made = Machines(plane)
        plane.start("copies", made.run())
        await made.add("n1", zone="east")
        yield made


async def test_a_pod_stays_while_its_primary_is_connected_and_then_follows_its_volumes(machines):
    plane = machines.plane
    await machines.add("n2", Offer("", 99 * GI), zone="east")
    await machines.add("n3", zone="west")
    await plane.apply(claim("a") + claim("b") + workload("db", "a", "b"))
    for name in "ab":
        await machines.until_on(name, "n1", "n3")
    await machines.until_pods_on("n1")
    assert machines.record("a").spec.port != machines.record("b").spec.port

    await plane.silence("n1")
    await plane.until(lambda: machines.record("a").status.successor == "n3")
    await plane.until_quiet(seconds=0.3)
    assert machines.record("a").spec.group == machines.record("b").spec.group != ""
    assert [(pod.spec.node_name, pods.is_ready(pod)) for pod in plane.running()] == [("n1", True)]

    machines.dead.add("n1")
    await machines.until_pods_on("n3")
    await machines.until_said("only the copy on n3 is up to date: n1 is away")

    sooner = {replication.REPLACE_AFTER: "10s"}
    await plane.edit(
        volumes_pb2.StorageClass, "replicated", lambda one: one.metadata.annotations.update(sooner)
    )
    for name in "ab":
        await machines.until_on(name, "n2", "n3")
        assert [each.node_name for each in machines.record(name).status.retired] == ["n1"]


async def test_one_copy_says_so_until_a_second_machine_joins(machines):
    plane = machines.plane
    await machines.add("n2", NO_TOOLS)
    await plane.apply(claim("a") + workload("db", "a", prefers="n2"))
    await machines.until_said("no other node can store one (n2: it needs the package drbd-utils)")
    assert not conditions.is_true(plane.get(Claim, "a").status.conditions, "Replicated")
    await machines.add("n3")
    await plane.until(lambda: conditions.is_true(plane.get(Claim, "a").status.conditions, "Replicated"))

    await plane.apply(workload("other", "a", replicas=2, prefers="n3"))
    await machines.until_pods_on("n1", "n1", "n1")

    # The primary has not reported the loss.
    await plane.silence("n3")
    await plane.until(lambda: machines.record("a").status.phase == replication.DEGRADED)


async def test_volumes_on_different_machines_come_together_for_a_pod(machines):
    plane = machines.plane
    await machines.add("n2")
    await plane.apply(claim("a") + workload("first", "a"))
    await machines.until_on("a", "n1", "n2")
    for name in ("n3", "n4"):
        await machines.add(name, Offer("", 99 * GI), zone=name)
    _, second = await plane.apply(claim("b") + workload("second", "b", prefers="n3"))
    await machines.until_on("b", "n3", "n4")
    await plane.client.delete(type(second), "second", "default")
    await machines.until_pods_on("n1")

    await plane.apply(workload("both", "a", "b"))
    await machines.until_on("b", "n1", "n2")
    await machines.until_pods_on("n1", "n1")


async def test_a_volume_that_a_move_fills_gets_its_copies_where_the_pods_other_volumes_are(machines):
    plane = machines.plane
    await machines.add("n2")
    local = claim("b").replace("replicated", "local-path")
    await plane.apply(claim("a") + local + workload("db", "a", "b"))
    await machines.until_on("a", "n1", "n2")
    await machines.until_pods_on("n1")
    await machines.add("n3", Offer("", 99 * GI))

    storage_class = plane.get(volumes_pb2.StorageClass, "replicated", namespace="")
    await plane.client.create(
        new_replicated_volumes.new_record("moved", plane.get(Claim, "b"), storage_class, "n1")
    )

    await plane.until(lambda: len(current_nodes(machines.record("b"))) == 2)
    assert current_nodes(machines.record("b")) == ["n1", "n2"]


async def test_a_copy_goes_to_the_only_node_that_its_pod_selects(machines):
    plane = machines.plane
    await machines.add("n2")
    _, first = await plane.apply(claim("a") + workload("first", "a"))
    await machines.until_on("a", "n1", "n2")
    await plane.client.delete(type(first), "first", "default")
    await machines.add("n3")
    await plane.apply(workload("tied", "a") + "      nodeSelector: {kubernetes.io/hostname: n3}")
    await machines.until_pods_on("n3")
    await machines.until_said("it could not fail over to n1: pod tied-0 cannot run there (didn")


async def test_a_taint_that_would_keep_a_pod_from_the_second_copy_is_named(machines):
    plane = machines.plane
    await machines.add("n2")
    await plane.apply(claim("a") + workload("db", "a"))
    await machines.until_on("a", "n1", "n2")
    await plane.edit(core_pb2.Node, "n2", lambda node: node.spec.taints.add(key="own", effect="NoSchedule"))
    await machines.until_said("not fail over to n2: pod db-0 cannot run there (untolerated taint own")
    assert [each.reason for each in plane.get(Claim, "a").status.conditions] == ["NoFailover"]


async def test_a_pod_that_takes_the_room_for_a_failover_is_noticed_as_it_comes_and_goes(machines):
    plane = machines.plane
    port = '"app:v1", ports: [{containerPort: 80, hostPort: 80}]'
    await machines.add("n2")
    await plane.apply(claim("a") + workload("db", "a").replace('"app:v1"', port))
    await machines.until_on("a", "n1", "n2")
    await machines.until_pods_on("n1")
    (rival,) = await plane.apply(workload("rival").replace('"app:v1"', port))
    await machines.until_said("not fail over to n2: pod db-0 cannot run there (host port 80/TCP is taken)")
    assert machines.record("a").status.cannot_fail_over
    await plane.client.delete(type(rival), "rival", "default")
    await plane.until(lambda: not machines.record("a").status.cannot_fail_over)


async def test_a_pod_follows_its_volume_to_a_node_that_is_low_on_disk(machines):
    plane = machines.plane
    await machines.add("n2")
    await plane.apply(claim("a") + workload("db", "a"))
    await machines.until_on("a", "n1", "n2")
    await machines.until_pods_on("n1")
    node = await plane.client.get(core_pb2.Node, "n2")
    node.metadata.resource_version = ""
    node.status.conditions.add(type="DiskPressure", status="True")
    await plane.client.update_status(node)
    await plane.until(lambda: plane.get(core_pb2.Node, "n2", "").spec.taints)
    await plane.until_quiet(seconds=0.3)
    assert not machines.record("a").status.message

    machines.dead.add("n1")
    await plane.silence("n1")
    await machines.until_pods_on("n2")
    assert replication.FOLLOWS_VOLUME in plane.running()[0].metadata.annotations


async def test_a_node_that_went_back_to_an_earlier_version_gets_no_copy(machines):
    plane = machines.plane
    await machines.add("n2")
    node = await plane.client.get(core_pb2.Node, "n2")
    node.metadata.resource_version, node.status.node_info.kubelet_version = "", "v0.3.0"
    await plane.client.update_status(node)
    await plane.apply(claim("a") + workload("db", "a"))
    await machines.until_said("n2: it runs h9s 0.3.0, but this cluster needs")


async def test_a_volume_does_not_grow_past_a_quota_by_itself(machines):
    plane = machines.plane
    quota = """
apiVersion: v1
kind: ResourceQuota
metadata: {name: team, namespace: default}
spec: {hard: {requests.storage: 2Gi}}
"""
    limit, *_ = await plane.apply(quota + claim("a") + workload("db", "a"))
    wishes = {replication.AUTO_GROW: "true", "h9s.io/needed-bytes": str(4 * GI)}
    await plane.edit(Claim, "a", lambda each: each.metadata.annotations.update(wishes))
    await machines.until_said("a quota counts only what its claim requests")
    await plane.client.delete(type(limit), "team", "default")
    await plane.until(lambda: machines.record("a").spec.size_bytes == 4 * GI)


async def test_a_volume_grows_only_as_its_class_and_a_limit_range_allow(machines):
    plane = machines.plane
    limits = """
apiVersion: v1
kind: LimitRange
metadata: {name: team, namespace: default}
spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 2Gi}}]}
"""

    async def allow(value: bool) -> None:
        found = await plane.client.get(volumes_pb2.StorageClass, replication.CLASS)
        found.allow_volume_expansion = value
        await plane.client.update(found)

    await machines.add("n2")
    await plane.apply(limits + claim("a") + workload("db", "a"))
    await machines.until_on("a", "n1", "n2")
    await allow(False)
    wishes = {replication.AUTO_GROW: "true", "h9s.io/needed-bytes": str(4 * GI)}
    await plane.edit(Claim, "a", lambda each: each.metadata.annotations.update(wishes))
    await machines.until_said("its class does not set `allowVolumeExpansion: true`")
    assert machines.record("a").spec.size_bytes == GI
    await allow(True)
    await machines.until_said("it has reached its limit of 2Gi")
    assert machines.record("a").spec.size_bytes == 2 * GI


async def test_what_cannot_be_had_names_its_cause(machines):
    plane = machines.plane
    await plane.apply(claim("huge", "1Ti") + workload("huge", "huge"))
    await machines.until_said("its disk has space for 8Gi, not for 1Ti")
    await plane.apply(claim("shared", mode="ReadWriteMany") + workload("shared", "shared"))
    await machines.until_said("one node at a time, not ReadWriteMany")
    assert not plane.all(ReplicatedVolume)

    await plane.apply(claim("a") + workload("db", "a"))
    await machines.until_on("a", "n1")
    await machines.request("a", "1Ti")
    await machines.until_said("it cannot grow to 1Ti on n1")
    assert [record.status.cannot_grow for record in plane.all(ReplicatedVolume)] == [True]
    await machines.request("a", "2Gi")
    await plane.until(lambda: plane.get(Claim, "a").status.capacity["storage"] == "2Gi")
    with pytest.raises(InvalidError, match="cannot be less than it was, 2Gi"):
        await machines.request("a", "1Gi")
    wrong = {replication.RESYNC_RATE: "fast"}
    with pytest.raises(InvalidError, match="bytes per second"):
        await plane.edit(
            volumes_pb2.StorageClass, "replicated", lambda one: one.metadata.annotations.update(wrong)
        )


@pytest.mark.parametrize("policy", ["Delete", "Retain"])
async def test_copies_are_released_only_with_the_policy_delete(machines, policy):
    plane, released = machines.plane, set()
    plane.cache.of(ReplicatedVolume).add_handler(lambda _, new: released.add(bool(new and new.spec.released)))
    _, db = await plane.apply(claim("a") + workload("db", "a"))
    await machines.until_on("a", "n1")
    name, volumes = machines.record("a").metadata.name, volumes_pb2.PersistentVolume
    await plane.edit(volumes, name, lambda one: setattr(one.spec, "persistent_volume_reclaim_policy", policy))
    await plane.client.delete(type(db), "db", "default")
    await plane.client.delete(Claim, "a", "default")
    if policy == "Retain":
        await plane.until(lambda: plane.get(volumes, name, "").status.phase == "Released")
        await plane.client.delete(volumes, name)
    await plane.until(lambda: not plane.all(ReplicatedVolume) and not plane.all(volumes))
    assert any(released) == (policy == "Delete")
