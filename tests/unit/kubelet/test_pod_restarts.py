import pytest

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.kubelet.runtime.observed import State
from tests.unit.kubelet.world import NodeWithPod, assigned_pod, two_containers


def test_a_restart_keeps_the_address(world):
    world.settle()
    before = world.status.pod_ip
    world.runtime.exit(world.run_of().id, 1)
    world.settle()
    assert world.status.pod_ip == before
    assert world.run_of().attempt == 1


def test_pods_that_an_engine_ended_when_it_stopped_start_again_at_once(world):
    def stop_engine():
        world.runtime.exit(world.run_of().id, 0)
        world.runtime.lose_sandbox(world.run_of().sandbox_id, leave_dead=True)
        world.settle()
        return [run.attempt for run in world.there.running]

    world.settle()
    assert [stop_engine() for _ in range(5)] == [[1], [2], [3], [4], [5]]
    # A pod may also end its own sandbox, again and again.
    assert [stop_engine() for _ in range(2)] == [[6], []]


def test_what_runs_in_an_outdated_sandbox_stays_until_something_has_to_start():
    world = NodeWithPod(two_containers())
    world.settle()
    old = world.there.sandbox
    assert old is not None
    world.runtime.outdate_sandbox(old.id)
    world.settle()
    assert [run.attempt for run in world.there.running] == [0, 0]
    world.runtime.exit(world.run_of().id, 1)
    world.settle_for(60)
    (new,) = world.there.sandboxes
    assert new.id != old.id
    assert [(run.attempt, run.sandbox_id) for run in world.there.running] == [(1, new.id)] * 2
    world.close()


@pytest.mark.parametrize("policy", ["Never", "OnFailure"])
def test_running_jobs_are_not_stopped_for_a_new_sandbox(policy):
    first, second = (core_pb2.Container(name=f"c{number}", image=f"app:{number}") for number in (1, 2))
    world = NodeWithPod(assigned_pod(first, second, policy=policy))
    world.runtime.missing_images = {"app:2"}
    world.settle()
    (working,) = world.there.running
    assert world.there.sandbox is not None
    world.runtime.outdate_sandbox(world.there.sandbox.id)
    world.runtime.missing_images = set()
    world.settle_for(60)
    assert [(run.name, run.attempt) for run in world.there.running] == [("c1", 0), ("c2", 0)]
    assert world.there.running[0].id == working.id
    world.close()


def test_a_container_restarts_at_once_after_the_first_kill(world):
    world.settle()
    world.runtime.exit(world.run_of().id, 137)
    world.settle()
    assert world.run_of().state is State.RUNNING
    assert world.container().restart_count == 1
    assert world.container().last_state.terminated.exit_code == 137


def test_repeated_kills_cause_a_back_off(world):
    world.settle()
    waits = []
    for _ in range(7):
        world.runtime.exit(world.run_of().id, 137)
        result = world.settle()
        waits.append(result.wake_in)
        world.settle_for(result.wake_in or 0)
    assert waits == [None] * 6 + [10]


def test_a_kill_does_not_make_the_next_crash_a_repeated_one(world):
    world.settle()
    world.runtime.exit(world.run_of().id, 137)
    world.settle()
    world.runtime.exit(world.run_of().id, 1)
    assert world.settle().wake_in is None


def test_running_out_of_memory_is_a_crash(world):
    world.settle()
    world.runtime.exit(world.run_of().id, 137, reason="OOMKilled")
    world.settle()
    world.runtime.exit(world.run_of().id, 137, reason="OOMKilled")
    assert world.settle().wake_in == 10


def test_what_was_stopped_for_the_pods_own_sake_is_no_crash(world):
    world.settle()
    for number in range(2, 6):
        world.change(lambda pod, number=number: setattr(pod.spec.containers[0], "image", f"app:{number}"))
        world.settle()
    assert world.there.sandbox is not None
    world.runtime.lose_sandbox(world.there.sandbox.id)
    world.settle()
    assert world.run_of().state is State.RUNNING
    world.runtime.exit(world.run_of().id, 1)
    assert world.settle().wake_in is None


def test_a_removed_container_is_back_at_once_every_time(world):
    world.settle()
    for attempt in range(1, 6):
        world.runtime.lose_container(world.run_of().id)
        world.settle()
        assert world.run_of().state is State.RUNNING
        assert world.container().restart_count == attempt
    assert world.container().last_state.terminated.reason == "ContainerStatusUnknown"
    assert world.container().last_state.terminated.exit_code == 137


def test_a_crashing_container_waits_longer_every_time_up_to_five_minutes(world):
    world.settle()
    waits = []
    for _ in range(8):
        world.runtime.exit(world.run_of().id, 1)
        result = world.settle()
        waits.append(result.wake_in)
        if result.wake_in is not None:
            assert world.container().state.waiting.reason == "CrashLoopBackOff"
            assert world.container().last_state.terminated.exit_code == 1
            assert world.status.phase == "Running"
            world.clock.now += result.wake_in
            world.settle()
        assert world.run_of().state is State.RUNNING
    assert waits == [None, 10, 20, 40, 80, 160, 300, 300]
    assert world.recorder.reasons().count("BackOff") == 7
    assert len(world.worker._announced) == 1, "a pod can crash for a year"


def test_after_ten_good_minutes_a_crash_is_the_first_again(world):
    world.settle()
    for _ in range(3):
        world.runtime.exit(world.run_of().id, 1)
        world.settle_for(100)
    world.clock.now += 601
    world.runtime.exit(world.run_of().id, 1)
    assert world.settle().wake_in is None
    assert world.run_of().state is State.RUNNING


def test_completing_is_no_reason_to_stay_away_where_the_policy_is_always(world):
    world.settle()
    world.runtime.exit(world.run_of().id, 0)
    world.settle()
    assert world.run_of().attempt == 1
    assert world.container().last_state.terminated.reason == "Completed"


@pytest.mark.parametrize(
    ("policy", "code", "phase"),
    [("Never", 0, "Succeeded"), ("Never", 3, "Failed"), ("OnFailure", 0, "Succeeded")],
)
def test_a_pod_that_is_over_keeps_its_containers_without_a_network(policy, code, phase):
    world = NodeWithPod(assigned_pod(policy=policy))
    world.settle()
    address = world.status.pod_ip
    world.runtime.exit(world.run_of().id, code)
    world.settle()
    assert world.status.phase == phase
    assert world.container().state.terminated.exit_code == code
    assert world.there.sandboxes == ()
    assert len(world.there.containers) == 1
    assert world.status.pod_ip == address
    ready = conditions.get(world.status.conditions, "Ready")
    assert ready is not None
    assert ready.status == "False"
    world.close()


def test_a_pod_that_is_over_stays_over_when_nothing_of_it_is_left():
    world = NodeWithPod(assigned_pod(policy="OnFailure"))
    world.settle()
    world.runtime.exit(world.run_of().id, 0)
    world.settle()
    world.deliver()
    world.runtime.lose_container(world.run_of().id)
    world.worker = world.new_worker()
    world.settle()
    assert world.there.is_empty
    assert world.status.phase == "Succeeded"
    world.close()


def test_a_pod_on_failure_runs_on_while_one_container_has_completed():
    world = NodeWithPod(two_containers(policy="OnFailure"))
    world.settle()
    world.runtime.exit(world.run_of("side").id, 0)
    world.settle()
    assert world.status.phase == "Running"
    assert world.container("side").state.terminated.reason == "Completed"
    assert not world.container("side").ready
    world.runtime.exit(world.run_of("main").id, 2)
    world.settle()
    assert world.run_of("main").attempt == 1
    assert world.run_of("side").attempt == 0
    world.close()


def test_a_container_that_vanishes_is_not_run_again_where_the_policy_is_never():
    world = NodeWithPod(assigned_pod(policy="Never"))
    world.settle()
    world.runtime.lose_container(world.run_of().id)
    world.settle()
    assert world.there.containers == ()
    assert world.status.phase == "Failed"
    assert world.container().state.terminated.reason == "ContainerStatusUnknown"
    world.close()
