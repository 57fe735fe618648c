"""Init containers and sidecars: their order, what holds the others up, and how they end."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.kubelet.pods.sync_state import ContainerHealth, HookState, ProbeResult
from h9s.kubelet.runtime.observed import State
from tests.unit.kubelet.world import NodeWithPod, assigned_pod


def init(name, **fields):
    return core_pb2.Container(name=name, image="app:1", **fields)


def sidecar(name, **fields):
    return init(name, restart_policy="Always", **fields)


@pytest.fixture
def open_world():
    worlds = []

    def make(*inits, **fields):
        world = NodeWithPod(assigned_pod(init_containers=inits, **fields))
        worlds.append(world)
        return world

    yield make
    for world in worlds:
        world.close()


def running(world):
    return sorted(run.name for run in world.there.running)


def condition(world, type_):
    found = conditions.get(world.status.conditions, type_)
    assert found is not None
    return found


def finish(world, name, code=0):
    world.runtime.exit(world.run_of(name).id, code)
    world.settle()


def test_init_containers_run_one_after_the_other_before_the_rest(open_world):
    world = open_world(init("first"), init("second"))
    world.settle()
    assert running(world) == ["first"]
    assert world.status.phase == "Pending"
    assert world.container("second").state.waiting.reason == "PodInitializing"
    assert world.container("main").state.waiting.reason == "PodInitializing"
    assert condition(world, "Initialized").reason == "ContainersNotInitialized"
    assert condition(world, "Initialized").message == "containers with incomplete status: [first second]"
    finish(world, "first")
    assert running(world) == ["second"]
    assert world.container("first").ready
    finish(world, "second")
    assert running(world) == ["main"]
    assert world.status.phase == "Running"
    assert condition(world, "Initialized").status == "True"
    assert condition(world, "Ready").status == "True"


def test_an_init_container_that_succeeded_is_not_run_again(open_world):
    world = open_world(init("first"))
    world.settle()
    finish(world, "first")
    for code in (1, 0, 137):
        finish(world, "main", code)
        world.settle_for(100)
    world.runtime.lose_container(world.run_of("first").id)
    world.deliver()
    world.worker = world.new_worker()
    world.settle_for(100)
    assert running(world) == ["main"]
    assert world.container("first").restart_count == 0


def test_a_failing_init_container_is_tried_again_with_a_growing_wait(open_world):
    world = open_world(init("first"))
    world.settle()
    finish(world, "first", 3)
    assert world.run_of("first").attempt == 1
    world.runtime.exit(world.run_of("first").id, 3)
    assert world.settle().wake_in == 10
    assert world.container("first").state.waiting.reason == "CrashLoopBackOff"
    assert world.container("first").last_state.terminated.exit_code == 3
    assert world.status.phase == "Pending"
    world.settle_for(10)
    finish(world, "first")
    assert running(world) == ["main"]


@pytest.mark.parametrize("policy", ["pod", "container"])
def test_an_init_container_that_may_not_be_repeated_fails_its_pod(open_world, policy):
    own = {"restart_policy": "Never"} if policy == "container" else {}
    world = open_world(
        sidecar("proxy"), init("first", **own), policy="Never" if policy == "pod" else "Always"
    )
    world.settle()
    finish(world, "first", 1)
    world.settle_for(60)
    assert world.status.phase == "Failed"
    assert running(world) == []
    assert world.there.newest("main") is None
    assert world.there.sandboxes == ()


def test_a_new_sandbox_is_prepared_again(open_world):
    world = open_world(init("first"))
    world.settle()
    finish(world, "first")
    assert world.there.sandbox is not None
    world.runtime.lose_sandbox(world.there.sandbox.id)
    world.settle()
    assert running(world) == ["first"]
    assert world.run_of("first").attempt == 1
    assert world.container("main").state.waiting.reason == "PodInitializing"
    finish(world, "first")
    assert running(world) == ["main"]
    assert world.run_of("main").sandbox_id == world.run_of("first").sandbox_id


def test_a_sidecar_keeps_running_while_later_containers_start(open_world):
    world = open_world(sidecar("proxy"), init("first"))
    world.settle()
    assert running(world) == ["first", "proxy"]
    finish(world, "first")
    assert running(world) == ["main", "proxy"]
    assert world.status.phase == "Running"


def test_a_sidecar_restarts_even_where_the_pod_never_does(open_world):
    world = open_world(sidecar("proxy"), policy="Never")
    world.settle()
    finish(world, "proxy", 0)
    assert running(world) == ["main", "proxy"]
    assert world.container("proxy").restart_count == 1
    assert world.run_of("main").attempt == 0


def test_a_sidecar_that_is_not_ready_keeps_its_pod_from_being_ready(open_world):
    world = open_world(sidecar("proxy", readiness_probe=core_pb2.Container().readiness_probe))
    world.change(lambda pod: pod.spec.init_containers[0].readiness_probe.SetInParent())
    world.settle()
    assert running(world) == ["main", "proxy"]
    assert condition(world, "Ready").message == "containers with unready status: [proxy]"


def test_sidecars_end_when_the_work_is_done_the_last_one_first(open_world):
    world = open_world(sidecar("one"), sidecar("two"), policy="Never")
    world.settle()
    world.runtime.stubborn = {"two"}
    finish(world, "main")
    assert running(world) == ["one", "two"]
    assert world.status.phase == "Running"
    world.runtime.exit(world.run_of("two").id, 0)
    world.settle()
    assert running(world) == []
    assert world.status.phase == "Succeeded"


def test_sidecars_stop_after_the_main_containers(open_world):
    world = open_world(sidecar("proxy"))
    world.settle()
    world.runtime.stubborn = {"main"}
    world.delete(grace=10)
    world.settle()
    assert running(world) == ["main", "proxy"]
    assert world.runtime.operations.count("terminate_container") == 1
    world.runtime.exit(world.run_of("main").id, 0)
    assert world.settle().finished


def test_a_sidecar_gets_a_little_time_even_where_the_work_took_it_all(open_world):
    world = open_world(sidecar("proxy"))
    world.settle()
    world.runtime.stubborn = {"main", "proxy"}
    world.delete(grace=10)
    world.settle_for(10)
    assert running(world) == ["proxy"]
    assert world.settle_for(1).finished is False
    assert world.settle_for(1).finished


def test_a_pod_past_its_deadline_is_stopped_and_failed(open_world):
    world = open_world(active_deadline_seconds=60)
    world.settle()
    world.deliver()
    assert world.settle().wake_in == 60
    world.runtime.stubborn = {"main"}
    world.settle_for(61)
    assert world.status.phase == "Running"
    world.runtime.exit(world.run_of().id, 0)
    world.settle()
    assert (world.status.phase, world.status.reason) == ("Failed", "DeadlineExceeded")
    world.settle_for(1000)
    assert running(world) == []


def test_a_readiness_gate_waits_for_its_condition(open_world):
    world = open_world(readiness_gates=[core_pb2.PodReadinessGate(condition_type="example.com/served")])
    world.settle()
    assert condition(world, "ContainersReady").status == "True"
    assert condition(world, "Ready").reason == "ReadinessGatesNotReady"
    world.change(lambda pod: pod.status.conditions.add(type="example.com/served", status="True"))
    world.reports.reported.clear()
    world.settle()
    assert condition(world, "Ready").status == "True"


@pytest.mark.parametrize(("code", "attempt"), [(42, 1), (1, 0)])
def test_rules_on_exit_codes_override_the_restart_policy(code, attempt):
    container = core_pb2.Container(name="main", image="app:1", restart_policy="Never")
    rule = container.restart_policy_rules.add(action="Restart")
    rule.exit_codes.operator = "In"
    rule.exit_codes.values.append(42)
    world = NodeWithPod(assigned_pod(container, core_pb2.Container(name="other", image="app:1")))
    world.settle()
    finish(world, "main", code)
    assert world.run_of("main").attempt == attempt
    world.close()


DISTURBANCES = st.lists(
    st.tuples(
        st.sampled_from(
            [
                "exit",
                "liveness",
                "startup",
                "ready",
                "hook ends",
                "hook fails",
                "wait",
                "no sandbox",
                "restart",
            ]
        ),
        st.integers(0, 5),
    ),
    max_size=15,
)


def probed(name, **fields):
    """A container with everything that can be asked of it, and both hooks."""
    made = core_pb2.Container(name=name, image="app:1", **fields)
    for probe in (made.startup_probe, made.liveness_probe, made.readiness_probe):
        probe.tcp_socket.port.int_value = 80
    made.lifecycle.post_start.sleep.seconds = made.lifecycle.pre_stop.sleep.seconds = 1
    return made


def end_hooks(world, *, failed=False):
    for (container_id, kind), state in list(world.probe_manager.hooks.items()):
        if state is HookState.RUNNING:
            ended = HookState.FAILED if failed else HookState.DONE
            world.probe_manager.hooks[container_id, kind] = ended


def disturb(world, kind, which):
    alive = world.there.running
    victim = alive[which % len(alive)] if alive else None
    health = world.probe_manager.health.get(victim.id) if victim else None
    match kind:
        case "exit" if victim:
            world.runtime.exit(victim.id, which % 2)
        case "liveness" | "startup" if victim and health:
            world.probe_manager.health[victim.id] = replace(health, **{kind: ProbeResult.FAILURE})
        case "ready" if victim and health:
            world.probe_manager.health[victim.id] = ContainerHealth(*[ProbeResult.SUCCESS] * 3)
        case "hook ends" | "hook fails":
            end_hooks(world, failed=kind == "hook fails")
        case "wait":
            world.settle_for(7 * which)
        case "no sandbox" if world.there.sandbox:
            world.runtime.lose_sandbox(world.there.sandbox.id)
        case "restart":
            world.deliver()
            world.worker = world.new_worker()


@given(story=DISTURBANCES, stubborn=st.booleans(), grace=st.integers(0, 20))
@settings(max_examples=150, deadline=None)
def test_whatever_probes_and_hooks_find_a_pod_recovers_and_can_be_deleted(story, stubborn, grace):
    # FakeRuntime fails the test by itself where two runs of a container would run at once.
    world = NodeWithPod(
        assigned_pod(probed("main"), init_containers=[probed("proxy", restart_policy="Always")])
    )
    for kind, which in story:
        world.settle()
        disturb(world, kind, which)
    for _ in range(6):
        world.settle_for(400)
        end_hooks(world)
        world.settle()
        for run in world.there.running:
            if run.id in world.probe_manager.health and run.id not in world.worker._sync_state.stops:
                world.probe_manager.health[run.id] = ContainerHealth(*[ProbeResult.SUCCESS] * 3)
    world.settle()
    assert running(world) == ["main", "proxy"]
    assert condition(world, "Ready").status == "True"
    world.runtime.stubborn = {"main", "proxy"} if stubborn else set()
    world.delete(grace=grace)
    # No hook ever ends: each has the grace period, and what is left of it or two seconds after it.
    assert world.settle_for(grace + 10).finished
    assert world.there.is_empty
    world.close()


def test_a_restarted_howbelet_does_not_reuse_the_attempt_of_a_removed_sandbox():
    world = NodeWithPod(assigned_pod(init_containers=[init("c0")]))
    world.settle()
    world.runtime.exit(world.run_of("c0").id, 0)
    world.settle()
    assert running(world) == ["main"]
    box = world.there.sandbox
    assert box is not None
    world.runtime.lose_sandbox(box.id)
    world.runtime.exit(world.run_of("main").id, 0)
    world.deliver()
    world.worker = world.new_worker()
    world.settle()
    # All is before the pod again.
    assert running(world) == ["c0"]
    world.close()


PARTS = st.lists(st.sampled_from(["init", "sidecar"]), max_size=4)
EVENTS = st.lists(
    st.tuples(
        st.sampled_from(["succeed", "fail", "lose", "no sandbox", "wait", "restart howbelet"]),
        st.integers(0, 5),
    ),
    max_size=15,
)


def assert_order(world, names):
    """Whoever runs in the present sandbox has everybody before it behind or beside it."""
    box = world.there.sandbox
    if box is None:
        return
    in_it = {run.name for run in world.there.containers if run.sandbox_id == box.id}
    begun = [name for name in names if name in in_it]
    if begun:
        assert names[: names.index(begun[-1])] == begun[:-1]


@given(parts=PARTS, events=EVENTS, policy=st.sampled_from(["Always", "OnFailure"]))
@settings(max_examples=150, deadline=None)
def test_whatever_happens_the_order_holds_and_the_work_gets_done(parts, events, policy):
    inits = [
        sidecar(f"c{number}") if part == "sidecar" else init(f"c{number}")
        for number, part in enumerate(parts)
    ]
    names = [*(one.name for one in inits), "main"]
    world = NodeWithPod(assigned_pod(init_containers=inits, policy=policy))
    #: Somebody removed their runs: they may be waiting to run again.
    lost: set[str] = set()
    for event, which in events:
        world.settle()
        assert_order(world, [name for name in names if name not in lost])
        alive = world.there.running
        victim = alive[which % len(alive)] if alive else None
        if event in ("succeed", "fail") and victim:
            world.runtime.exit(victim.id, 0 if event == "succeed" else 1)
        elif event == "lose" and victim:
            world.runtime.lose_container(victim.id)
            lost.add(victim.name)
        elif event == "no sandbox" and world.there.sandbox:
            lost.clear()
            world.runtime.lose_sandbox(world.there.sandbox.id)
        elif event == "wait":
            world.settle_for(40)
        elif event == "restart howbelet":
            world.deliver()
            world.worker = world.new_worker()
    for _ in range(len(parts) + 1):
        world.settle_for(700)
        for run in world.there.running:
            if run.name != "main" and f"{run.name}" in [one.name for one in inits if not one.restart_policy]:
                world.runtime.exit(run.id, 0)
    world.settle_for(700)
    if world.status.phase != "Succeeded":
        assert [run.name for run in world.there.running if run.name == "main"] == ["main"]
        peers_on_this_host = {one.name for one in inits if one.restart_policy}
        assert {run.name for run in world.there.running} == {"main", *peers_on_this_host}
        world.runtime.exit(world.run_of("main").id, 0)
        world.settle_for(700)
    if policy == "OnFailure":
        assert world.status.phase == "Succeeded"
        assert all(run.state is not State.RUNNING for run in world.there.containers)
    else:
        assert world.status.phase == "Running"
    world.close()
