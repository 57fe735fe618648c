"""Which nodes stand by for a workload, and how long its old pins stay."""

from __future__ import annotations

import copy

import pytest

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.images import image_pins
from h9s.api.objects import key_of
from h9s.api.volumes import replication, storage
from h9s.controllers import suitable_nodes
from h9s.placement.filters import passes_static_filters
from tests.sim.planning import make, workload
from tests.unit.controllers.image_caches import CLAIM, ControllerCache


async def test_the_node_of_the_second_copy_stands_by_and_no_other():
    world = ControllerCache(9)
    claim = make("v1 PersistentVolumeClaim", "data", "spec: {volumeName: v}")
    claim.status.phase = "Bound"
    world.put(claim)
    world.run("n0", pod=CLAIM)
    for second in ("n7", "n3"):
        record = ReplicatedVolume()
        record.metadata.name = "v"
        for name in ("n0", second):
            record.status.copies.add(node_name=name)
        world.put(record)
        assert await world.standby() == [second]
        assert [pin.spec.follows_volume for pin in await world.pins()] == [True]


@pytest.mark.parametrize(("has_folder", "expected"), [(False, ["n1"]), (True, [])])
async def test_the_second_copy_needs_no_image_while_another_volume_ties_the_pod(has_folder, expected):
    world, record = ControllerCache(3), ReplicatedVolume()
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n0"]}]}
    on_n0 = {"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}}
    for name in ("data", "folder"):
        claim = make("v1 PersistentVolumeClaim", name, f"spec: {{volumeName: {name}}}")
        volume = make("v1 PersistentVolume", name, on_n0, namespace="")
        claim.status.phase = "Bound"
        if name == "data":
            volume.metadata.annotations[storage.PROVISIONED_BY] = replication.PROVISIONER
        world.put(claim)
        world.put(volume)
    record.metadata.name = "data"
    for name in ("n0", "n1"):
        record.status.copies.add(node_name=name)
    world.put(record)
    folder = "{name: f, persistentVolumeClaim: {claimName: folder}}, "
    world.run("n0", pod=CLAIM.replace("[", "[" + folder * has_folder))
    assert await world.standby() == expected


async def test_the_pods_of_a_large_workload_are_not_read_anew_for_each_that_changes():
    world = ControllerCache(3)
    pod = world.run("n0")
    for number in range(1000):
        another = copy.deepcopy(pod)
        another.metadata.name = f"db-{number}"
        world.put(another)
    (first,) = await world.standby()
    another = copy.deepcopy(another)
    another.spec.node_name = first
    world.put(another)
    decision = await world.controller.decide(image_pins.Workload("default", "Deployment", "db"))
    assert not decision.operations
    assert decision.requeue_after == pytest.approx(1, abs=0.1)
    world.now += 2
    assert await world.standby() == sorted({"n1", "n2"} - {first})


async def test_the_further_node_could_take_the_pod_and_has_no_replica():
    world = ControllerCache(4)
    for name in ("n0", "n1"):
        world.run(name, cpu="1")
    world.put(workload("large", kind="Pod", cpu="1500m", pod="nodeName: n2"))
    assert await world.standby() == ["n3"]
    world.cluster.pods.apply(("default", "large"), None)
    assert await world.standby() == ["n3"]
    world.put(workload("large", kind="Pod", cpu="1500m", pod="nodeName: n3"))
    assert await world.standby() == ["n2"]


@pytest.mark.parametrize(
    ("pod", "standbys", "most_tries"),
    [
        ("", 1, 10),
        ("nodeSelector: {kubernetes.io/hostname: n0}", 0, 0),
        ("nodeSelector: {pool: p0}", 0, 1000),
    ],
)
async def test_a_workload_rarely_makes_it_look_at_all_nodes(monkeypatch, pod, standbys, most_tries):
    world, tried = ControllerCache(1000), []

    def counted(requirements, node):
        tried.append(node.name)
        return passes_static_filters(requirements, node)

    monkeypatch.setattr(suitable_nodes, "passes_static_filters", counted)
    world.run("n0", pod=pod)
    assert len(await world.standby()) == standbys
    assert len(tried) <= most_tries


async def test_a_workload_remembers_ten_revisions_and_has_a_standby_for_the_latest():
    world = ControllerCache(2)
    for number in range(14):
        world.now += 1
        pod = world.run("n0", str(number))
        pins = await world.pins()
    assert len(pins) == 11
    assert [key_of(each) for each in pins if each.spec.standby_nodes] == [image_pins.pin_key(pod)]
    world.cluster.pods.apply(key_of(pod), None)
    assert sum(len(each.spec.standby_nodes) for each in await world.pins()) == 1
    world.now += 600
    assert sum(len(each.spec.standby_nodes) for each in await world.pins()) == 0
