import pytest

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.kubelet.runtime.interface import RuntimeUnavailableError, SandboxError
from h9s.kubelet.runtime.observed import State
from tests.unit.kubelet.world import NodeWithPod, assigned_pod, two_containers


def test_a_new_pod_gets_a_sandbox_and_its_containers(world):
    world.settle()
    assert world.runtime.operations == [
        *("observe", "create_sandbox", "observe", "ensure_image", "create_container", "start_container"),
        "observe",
    ]
    assert world.recorder.reasons() == ["Pulled", "Created", "Started"]
    status = world.status
    assert status.phase == "Running"
    assert status.pod_ip == "10.0.0.2"
    assert [ip.ip for ip in status.pod_ips] == ["10.0.0.2"]
    assert status.host_ip == "192.0.2.1"
    assert status.qos_class == "BestEffort"
    assert world.container().state.running.started_at.seconds == int(world.clock.now)
    assert world.container().ready
    assert world.container().container_id == "fake://main-uid-1-0"
    assert {c.type: c.status for c in status.conditions} == dict.fromkeys(
        ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"), "True"
    )


def test_while_it_starts_its_status_says_container_creating(world):
    world.settle()
    first = world.reports.history[0]
    assert first.phase == "Pending"
    assert first.container_statuses[0].state.waiting.reason == "ContainerCreating"
    ready = conditions.get(first.conditions, "Ready")
    assert ready is not None
    assert (ready.status, ready.reason) == ("False", "ContainersNotReady")
    assert ready.message == "containers with unready status: [main]"


def test_containers_of_a_pod_share_one_sandbox_and_its_address():
    world = NodeWithPod(two_containers())
    world.settle()
    assert {run.sandbox_id for run in world.there.running} == {"sandbox-uid-1-0"}
    assert len(world.there.running) == 2
    world.close()


@pytest.mark.parametrize("leave_dead", [False, True])
def test_containers_of_a_dead_sandbox_restart_in_a_new_one(leave_dead):
    world = NodeWithPod(two_containers())
    world.settle()
    old = world.status.pod_ip
    assert world.there.sandbox is not None
    world.runtime.lose_sandbox(world.there.sandbox.id, leave_dead=leave_dead)
    world.settle()
    assert world.there.sandbox.id == "sandbox-uid-1-1"
    assert {run.sandbox_id for run in world.there.running} == {"sandbox-uid-1-1"}
    assert len(world.there.running) == 2
    assert len(world.there.sandboxes) == 1
    assert world.status.pod_ip != old
    world.close()


def test_a_new_sandbox_waits_for_the_old_ones_containers_but_not_for_long(world):
    world.runtime.stubborn = {"main"}
    world.settle()
    assert world.there.sandbox is not None
    world.runtime.lose_sandbox(world.there.sandbox.id)
    result = world.settle()
    assert world.there.sandbox is None
    assert result.wake_in == 0.5
    world.clock.now += 0.5
    world.settle()
    assert world.there.sandbox is not None
    assert [run.attempt for run in world.there.running] == [1]


def test_a_missing_image_is_shown_with_its_reason_and_tried_again(world):
    world.runtime.missing_images = {"app:1"}
    result = world.settle()
    waiting = world.container().state.waiting
    assert (waiting.reason, waiting.message) == ("ErrImagePull", "nobody has an image app:1")
    assert world.status.phase == "Pending"
    assert result.wake_in == 10
    world.clock.now += 10
    assert world.settle().wake_in == 20
    waiting = world.container().state.waiting
    assert waiting.reason == "ImagePullBackOff"
    assert "nobody has an image app:1" in waiting.message
    world.runtime.missing_images = set()
    world.clock.now += 20
    world.settle()
    assert world.status.phase == "Running"
    assert world.container().restart_count == 0
    assert ("Warning", "Failed", "ErrImagePull: nobody has an image app:1") in world.recorder.events


def test_another_image_is_tried_at_once(world):
    world.runtime.missing_images = {"app:1"}
    world.settle()
    world.change(lambda pod: setattr(pod.spec.containers[0], "image", "app:2"))
    world.settle()
    assert world.run_of().image == "app:2"


def test_another_image_for_a_running_container_replaces_it(world):
    world.settle()
    world.change(lambda pod: setattr(pod.spec.containers[0], "image", "app:2"))
    world.settle()
    assert [(run.image, run.attempt) for run in world.there.running] == [("app:2", 1)]
    assert "Killing" in world.recorder.reasons()


def test_an_image_with_pull_policy_never_must_exist():
    pod = assigned_pod(core_pb2.Container(name="main", image="app:1", image_pull_policy="Never"))
    world = NodeWithPod(pod)
    world.runtime.missing_images = {"app:1"}
    world.settle()
    assert world.container().state.waiting.reason == "ErrImageNeverPull"
    world.close()


def test_a_program_that_cannot_be_started_shows_why_and_backs_off(world):
    world.runtime.broken_images = {"app:1"}
    result = world.settle()
    assert world.run_of().attempt == 1
    waiting = world.container().state.waiting
    assert waiting.reason == "RunContainerError"
    assert "app:1 has no program that can be run" in waiting.message
    assert world.container().last_state.terminated.exit_code == 127
    assert result.wake_in == 10


@pytest.mark.parametrize(
    ("words", "is_shown"),
    [
        ({"command": ["$(KEY)"]}, False),
        ({"args": ["--url=$(URL)"]}, False),
        ({"command": ["app"], "args": ["$(KEY)"]}, True),
        ({"args": ["--mode=$(MODE)", "$(KEY)"]}, True),
    ],
)
def test_the_reason_of_a_failed_start_is_not_shown_if_it_may_quote_a_secret(words, is_shown):
    container = core_pb2.Container(name="main", image="app:1", **words)
    reference = container.env.add(name="KEY").value_from.secret_key_ref
    reference.name, reference.key, reference.optional = "passwords", "key", True
    container.env.add(name="URL", value="db://$(KEY)")
    container.env.add(name="MODE", value="fast")
    world = NodeWithPod(assigned_pod(container))
    world.runtime.broken_images = {"app:1"}
    world.settle()
    for said in (str(world.container()), str(world.recorder.events)):
        assert ("has no program that can be run" in said) == is_shown
        assert ("may come from a Secret" in said) != is_shown
    world.close()


def test_a_reference_to_a_field_that_pods_do_not_have_is_a_config_error():
    variable = core_pb2.EnvVar(name="X")
    variable.value_from.field_ref.field_path = "spec.nonsense"
    world = NodeWithPod(assigned_pod(core_pb2.Container(name="main", image="app:1", env=[variable])))
    world.settle()
    waiting = world.container().state.waiting
    assert waiting.reason == "CreateContainerConfigError"
    assert "spec.nonsense" in waiting.message
    world.close()


def test_a_sandbox_that_cannot_be_made_is_tried_again(world):
    def fail(operation):
        if operation == "create_sandbox":
            raise SandboxError("port 80 is taken")

    world.runtime.before = fail
    result = world.settle()
    assert result.wake_in == 1
    waiting = world.container().state.waiting
    assert (waiting.reason, waiting.message) == ("ContainerCreating", "port 80 is taken")
    assert world.recorder.reasons() == ["FailedCreatePodSandBox"]
    world.runtime.before = lambda operation: None
    world.clock.now += 1
    world.settle()
    assert world.status.phase == "Running"


def test_a_restarted_howbelet_adopts_what_runs(world):
    world.settle()
    world.runtime.exit(world.run_of().id, 1)
    world.settle()
    world.deliver()
    before = world.there
    world.runtime.operations.clear()
    world.worker = world.new_worker()
    world.settle()
    assert world.there == before
    assert world.runtime.operations == ["observe"]
    assert world.container().restart_count == 1
    assert world.container().last_state.terminated.exit_code == 1


def test_a_container_that_was_made_but_not_started_is_started(world):
    def fail(operation):
        if operation == "start_container":
            raise RuntimeUnavailableError("cut off")

    world.runtime.before = fail
    with pytest.raises(RuntimeUnavailableError):
        world.settle()
    assert world.run_of().state is State.CREATED
    world.runtime.before = lambda operation: None
    world.worker = world.new_worker()
    world.settle()
    assert [(run.attempt, run.state) for run in world.there.containers] == [(0, State.RUNNING)]
    assert world.container().restart_count == 0


def test_an_unexpected_error_causes_an_event_and_a_retry(world, caplog):
    def fail(operation):
        if operation == "create_container":
            raise ValueError("embedded null byte")

    world.runtime.before = fail

    def runs_once_that_is_over():
        if "FailedSync" in world.recorder.reasons():
            world.runtime.before = lambda operation: None
            world.worker.wake()
        return bool(world.there.running)

    world.run_until(runs_once_that_is_over)
    assert ("Warning", "FailedSync", "ValueError: embedded null byte") in world.recorder.events
    assert "Traceback" in caplog.text


def test_the_engine_away_is_not_the_containers_problem(world):
    world.settle()
    world.runtime.available = False
    with pytest.raises(RuntimeUnavailableError):
        world.reconcile()
    world.runtime.available = True
    assert not world.reconcile().acted
    assert world.container().restart_count == 0


def test_a_container_that_vanishes_before_an_action_is_observed_again(world):
    def vanish(operation):
        if operation == "create_container":
            world.runtime.before = lambda operation: None
            assert world.there.sandbox is not None
            world.runtime.lose_sandbox(world.there.sandbox.id)

    world.runtime.before = vanish
    world.settle()
    assert world.status.phase == "Running"
    assert world.there.sandbox is not None
    assert world.there.sandbox.attempt == 1


def test_the_last_dead_run_is_kept_for_its_output_and_older_ones_are_not(world):
    world.settle()
    for _ in range(4):
        world.runtime.exit(world.run_of().id, 1)
        world.settle_for(400)
    assert [run.attempt for run in world.there.containers] == [3, 4]


def test_containers_that_the_spec_does_not_have_are_removed():
    world = NodeWithPod(two_containers())
    world.settle()
    world.change(lambda pod: pod.spec.containers.pop())
    world.settle()
    assert [run.name for run in world.there.containers] == ["main"]
    world.close()


def test_conditions_of_others_and_times_of_what_did_not_change_are_kept(world):
    world.settle()
    began = world.status.start_time.seconds
    world.change(lambda pod: pod.status.conditions.add(type="Gate", status="True"))
    world.reports.reported.clear()
    world.clock.now += 50
    world.runtime.exit(world.run_of().id, 1)
    world.settle()
    found = {condition.type: condition for condition in world.status.conditions}
    assert found["Gate"].status == "True"
    assert found["PodScheduled"].last_transition_time.seconds == began
    assert world.status.start_time.seconds == began


def test_unsupported_settings_cause_warnings(world):
    world.runtime.warnings = ["no limits here"]
    world.settle()
    assert ("Warning", "NotEnforced", "container main: no limits here") in world.recorder.events
