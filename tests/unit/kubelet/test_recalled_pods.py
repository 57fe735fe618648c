"""A howbelet that starts while the control plane is away, on a machine where no container is left."""

from __future__ import annotations

from pathlib import Path

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.pods.desired_pods import DesiredPods, PodCheckpoint
from tests.unit.kubelet.world import FakeStatusReporter, NodeWithPod, assigned_pod, two_containers


def start_anew(world: NodeWithPod) -> None:
    """All that was in memory or in the runtime is gone, and the apiservers do not answer."""
    for run in world.there.containers:
        world.runtime.lose_container(run.id)
    for box in world.there.sandboxes:
        world.runtime.lose_sandbox(box.id)
    world.reports = FakeStatusReporter()
    folder = Path(world._folder.name) / "pods"
    world.desired = DesiredPods(PodCheckpoint(folder), on_change=lambda uid: None)
    world.desired.restore()
    world.worker = world.new_worker()


@pytest.mark.parametrize(("policy", "code"), [("Never", 3), ("OnFailure", 0)])
def test_how_a_pod_has_ended_stays_known(policy, code):
    world = NodeWithPod(assigned_pod(policy=policy))
    world.settle()
    world.runtime.exit(world.run_of().id, code)
    world.settle()
    world.deliver()
    before = world.status
    start_anew(world)
    world.settle_for(600)
    assert not world.there.containers
    assert world.reports.reported.get(world.uid, before).container_statuses == before.container_statuses
    assert world.reports.latest(world.pod).phase == before.phase
    world.close()


def test_a_completed_container_does_not_restart_while_another_one_runs():
    world = NodeWithPod(two_containers(policy="OnFailure"))
    world.settle()
    world.runtime.exit(world.run_of("side").id, 0)
    world.settle()
    world.deliver()
    start_anew(world)
    world.settle_for(60)
    assert {run.name for run in world.there.containers} == {"main"}
    assert world.container("side").state.terminated.reason == "Completed"
    world.close()


def test_of_a_pod_that_is_known_to_be_over_and_no_more_nothing_is_said():
    pod = assigned_pod(policy="Never")
    pod.status.CopyFrom(core_pb2.PodStatus(phase="Failed", reason="Evicted"))
    world = NodeWithPod(pod)
    world.settle()
    assert not world.reports.history
    assert not world.there.containers
    world.close()
