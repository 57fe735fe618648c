"""How a pod's worker grants a resize, and carries it out."""

import copy

import pytest

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.workloads import resize
from h9s.kubelet.containers.resource_fields import Allocatable
from h9s.kubelet.pods.desired_pods import DesiredPods, PodCheckpoint
from h9s.kubelet.runtime.configs import Size
from h9s.kubelet.runtime.interface import ContainerSample, RuntimeFailureError
from tests.unit.kubelet.world import NodeWithPod, assigned_pod

RESTARTS_FOR_MEMORY = [{"resource_name": "memory", "restart_policy": "RestartContainer"}]


def container(name="main", cpu="1", **fields):
    resources = core_pb2.ResourceRequirements(requests={"cpu": cpu}, limits={"memory": "1Gi"})
    return core_pb2.Container(name=name, image="app:1", resources=resources, **fields)


@pytest.fixture
def running():
    worlds = []

    def make(*containers, **spec):
        world = NodeWithPod(assigned_pod(*(containers or [container()]), **spec))
        worlds.append(world)
        world.run_options.allocatable = Allocatable(4000, 8 << 30)
        world.settle()
        return world

    yield make
    for world in worlds:
        world.close()


def asking(world, *, cpu="", memory="", index=0):
    pod = copy.deepcopy(world.desired.resize_request(world.uid) or world.pod)
    pod.status.CopyFrom(world.status)
    pod.metadata.generation += 1
    resources = pod.spec.containers[index].resources
    resources.requests.update({"cpu": cpu} if cpu else {})
    resources.limits.update({"memory": memory} if memory else {})
    return pod


def ask(world, **amounts):
    world.desired.update(world.pod, asking(world, **amounts))
    world.settle()


def restart_howbelet(world, pod, folder):
    world.desired = DesiredPods(PodCheckpoint(folder), on_change=lambda _: None)
    world.desired.update(None, pod)
    world.worker = world.new_worker()
    world.settle()


def said(status):
    kinds = (resize.PENDING, resize.IN_PROGRESS)
    return [(each.type, each.reason) for each in status.conditions if each.type in kinds]


def size(world, name="main"):
    return world.runtime.configs[world.run_of(name).id].size


def test_it_is_in_progress_until_the_running_container_has_it(running):
    world = running()
    ask(world, cpu="2", memory="2Gi")
    during = world.reports.history[-2]
    status = during.container_statuses[0]
    assert said(during) == [(resize.IN_PROGRESS, "")]
    assert (status.allocated_resources["cpu"], status.resources.requests["cpu"]) == ("2", "1")
    assert (said(world.status), world.container().resources.requests["cpu"]) == ([], "2")
    assert (size(world), world.container().restart_count) == (Size(2000, 0, 2 << 30), 0)
    assert world.recorder.reasons().count("ResizeCompleted") == 1


@pytest.mark.parametrize(("own_policy", "restarts"), [("", 1), ("Never", 0)])
def test_only_the_resource_that_the_policy_names_restarts_it(running, own_policy, restarts):
    world = running(container(resize_policy=RESTARTS_FOR_MEMORY, restart_policy=own_policy))
    ask(world, cpu="2")
    assert world.container().restart_count == 0
    ask(world, memory="2Gi")
    assert (size(world), world.container().restart_count) == (Size(2000, 0, 2 << 30), restarts)
    assert said(world.status) == []


def test_a_new_image_still_restarts_a_resized_container(running):
    world = running()
    ask(world, cpu="2")
    world.change(lambda pod: setattr(pod.spec.containers[0], "image", "app:2"))
    world.settle()
    assert (world.run_of().image, size(world).cpu_request_millis) == ("app:2", 2000)


def test_a_container_that_is_done_stays_done(running):
    world = running(container(resize_policy=RESTARTS_FOR_MEMORY), container("other"), policy="OnFailure")
    world.runtime.exit(world.run_of().id, 0)
    world.settle()
    ask(world, memory="2Gi")
    assert world.container().state.terminated.reason == "Completed"


def test_it_waits_for_room_and_what_restarts_meanwhile_has_the_old_size(running):
    world = running()
    other = assigned_pod(container(cpu="2"), uid="other", name="other")
    world.desired.update(None, other)
    ask(world, cpu="5")
    assert said(world.status) == [(resize.PENDING, "Infeasible")]
    ask(world, cpu="3")
    pending = conditions.get(world.status.conditions, resize.PENDING)
    assert pending is not None
    assert (pending.reason, pending.observed_generation) == ("Deferred", 2)
    assert pending.message == "the pod requests 3 of cpu, and its node has left 2"
    world.runtime.exit(world.run_of().id, 1)
    world.settle_for(15)
    assert (size(world).cpu_request_millis, world.container().restart_count) == (1000, 1)
    world.desired.update(other, None)
    world.settle_for(3)
    assert (size(world).cpu_request_millis, said(world.status)) == (3000, [])
    assert [each for each in world.recorder.reasons() if each.startswith("Resize")] == [
        "ResizeInfeasible",
        "ResizeDeferred",
        "ResizeCompleted",
    ]


def test_a_pod_may_shrink_on_a_node_that_is_too_full(running):
    world = running(container(cpu="6"))
    ask(world, cpu="5")
    assert size(world).cpu_request_millis == 5000


def test_a_memory_limit_waits_until_the_container_uses_less(running):
    world = running()
    world.runtime.samples[world.run_of().id] = ContainerSample(0, 600 << 20)
    ask(world, memory="512Mi")
    assert (said(world.status), size(world).memory_limit_bytes) == ([(resize.IN_PROGRESS, "Error")], 1 << 30)
    world.runtime.samples.clear()
    world.settle_for(2)
    assert (said(world.status), size(world).memory_limit_bytes) == ([], 512 << 20)


def test_what_the_runtime_refuses_or_ignores_is_told(running):
    def refuse(operation):
        if operation == "resize_container":
            raise RuntimeFailureError("no")

    world = running()
    world.runtime.before = refuse
    ask(world, cpu="2")
    assert ("Warning", "ResizeError", "container main: no") in world.recorder.events
    assert world.container().resources.requests["cpu"] == "1"
    world.runtime.before, world.runtime.warnings = lambda _: None, ["no limits here"]
    world.settle_for(2)
    assert ("Warning", "NotEnforced", "container main: no limits here") in world.recorder.events


def test_resizes_while_the_howbelet_is_away_restart_nothing(running, tmp_path):
    world = running(container(), core_pb2.Container(name="bare", image="app:1"))
    restart_howbelet(world, asking(world, cpu="9", index=1), tmp_path)
    assert said(world.status) == [(resize.PENDING, "Infeasible")]
    restart_howbelet(world, asking(world, cpu="1", index=1), tmp_path)
    restart_howbelet(world, asking(world, cpu="2"), tmp_path)
    assert [size(world, name).cpu_request_millis for name in ("main", "bare")] == [2000, 1000]
    assert [each.restart_count for each in world.status.container_statuses] == [0, 0]
    world.forget()
    assert list(tmp_path.iterdir()) == []


def test_containers_have_at_most_the_limits_of_their_pod(running):
    own = {"requests": {"cpu": "1500m", "memory": "2Gi"}, "limits": {"cpu": "2", "memory": "2Gi"}}
    world = running(container(), core_pb2.Container(name="bare", image="app:1"), resources=own)
    assert [size(world), size(world, "bare")] == [Size(1000, 2000, 1 << 30), Size(0, 2000, 2 << 30)]
    config = world.runtime.configs[world.run_of("bare").id]
    assert (config.pod_size, config.qos_class) == (Size(1500, 2000, 2 << 30), "Burstable")
