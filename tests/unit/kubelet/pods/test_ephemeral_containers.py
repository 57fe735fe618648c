"""Ephemeral containers run once, and never decide what becomes of their pod."""

from __future__ import annotations

from contextlib import closing

from h9s._pb import core_pb2
from h9s.api import conditions
from tests.unit.kubelet.world import NodeWithPod, assigned_pod


def debug(world, name="debug", **fields):
    world.settle()
    world.change(lambda pod: pod.spec.ephemeral_containers.add(name=name, image="app:1", **fields))
    world.settle()


def running(world):
    return sorted(run.name for run in world.there.running)


def finish(world, name, code=0):
    world.runtime.exit(world.run_of(name).id, code)
    world.settle_for(60)


def test_it_is_never_ready_and_never_restarted():
    with closing(NodeWithPod(assigned_pod(policy="Always"))) as world:
        debug(world)
        assert running(world) == ["debug", "main"]
        assert not world.container("debug").ready
        finish(world, "debug", 1)
        assert running(world) == ["main"]
        assert world.container("debug").state.terminated.exit_code == 1
        assert conditions.is_true(world.status.conditions, "Ready")


def test_a_new_howbelet_does_not_repeat_one_that_only_the_status_knows():
    with closing(NodeWithPod(assigned_pod())) as world:
        debug(world)
        finish(world, "debug")
        world.deliver()
        world.runtime.lose_container(world.run_of("debug").id)
        world.worker = world.new_worker()
        world.settle_for(60)
        assert running(world) == ["main"]


def test_it_waits_for_its_target_but_not_for_init_containers():
    with closing(
        NodeWithPod(assigned_pod(init_containers=[core_pb2.Container(name="init", image="app:1")]))
    ) as world:
        debug(world, "early", target_container_name="init")
        debug(world, "late", target_container_name="main")
        assert running(world) == ["early", "init"]
        assert world.container("late").state.waiting.message == "its target container main is not running"
        finish(world, "init")
        assert running(world) == ["early", "late", "main"]


def test_it_ends_with_its_pod_and_none_starts_afterwards():
    with closing(NodeWithPod(assigned_pod(policy="Never"))) as world:
        debug(world)
        finish(world, "main")
        debug(world, "too-late")
        assert (running(world), world.status.phase) == ([], "Succeeded")
