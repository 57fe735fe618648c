"""What a pod's worker does while one of the pod's claims is held for a snapshot or a restore."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.pods.claim_holds import Hold
from tests.unit.kubelet.world import NodeWithPod, assigned_pod

CLAIM = ("default", "data")


@pytest.fixture
def world() -> Iterator[NodeWithPod]:
    pod = assigned_pod(init_containers=[core_pb2.Container(name="prepare", image="app:1")])
    pod.spec.containers[0].liveness_probe.tcp_socket.port.int_value = 80
    pod.spec.volumes.add(name="data").persistent_volume_claim.claim_name = "data"
    world = NodeWithPod(pod)
    world.settle()
    world.runtime.exit("prepare-uid-1-0", 0)
    world.settle()
    yield world
    world.close()


def running(world: NodeWithPod) -> list[str]:
    return [run.id for run in world.there.running]


def test_a_frozen_pod_is_not_probed(world: NodeWithPod):
    world.holds["other", "data"] = Hold.FROZEN
    world.settle()
    assert world.probe_manager.asked() == {("main", "Liveness")}
    world.holds[CLAIM] = Hold.FROZEN
    world.settle()
    assert (world.probe_manager.asked(), running(world)) == (set(), ["main-uid-1-0"])
    world.holds.clear()
    world.settle()
    assert world.probe_manager.asked() == {("main", "Liveness")}


def test_a_stopped_pod_says_why_and_starts_again_with_its_init_containers_at_once(world: NodeWithPod):
    world.holds[CLAIM] = Hold.STOPPED
    world.settle()
    assert (running(world), world.there.sandboxes) == ([], ())
    assert (world.status.phase, world.container().state.waiting.reason) == ("Running", "RestoringVolume")
    world.holds.clear()
    world.settle()
    assert running(world) == ["prepare-uid-1-1"]
    world.runtime.exit("prepare-uid-1-1", 0)
    world.settle()
    assert running(world) == ["main-uid-1-1"]
