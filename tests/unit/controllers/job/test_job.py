"""A Job runs its pods to the end, counts each once, and says how it ended."""

from __future__ import annotations

import copy

import pytest

from h9s._pb import api_pb2, batch_pb2, core_pb2, meta_pb2
from h9s.api.objects import is_controlled_by
from h9s.client import operations
from h9s.controllers.decision import BATCH_SIZE
from h9s.controllers.job.decide import decide, release_pods
from h9s.controllers.job.job_spec import is_tracked
from h9s.errors import ConflictError, ForbiddenError
from tests.unit.controllers.job_world import JobWorld, exit_code_rule

Op = api_pb2.Operation


def test_a_job_runs_one_pod_and_completes():
    world = JobWorld()
    world.settle()
    (pod,) = world.active()
    assert pod.metadata.name.startswith("work-")
    assert is_controlled_by(pod, world.job)
    assert pod.metadata.labels["job-name"] == "work"
    assert pod.metadata.labels["batch.kubernetes.io/controller-uid"] == world.job.metadata.uid
    assert is_tracked(pod)
    assert world.status.active == 1
    assert world.status.HasField("start_time")
    world.end(pod)
    world.settle()
    assert (world.status.active, world.status.succeeded, world.status.failed) == (0, 1, 0)
    assert world.is_true("SuccessCriteriaMet")
    assert world.reason("Complete") == "CompletionsReached"
    assert world.status.HasField("completion_time")
    assert not any(map(is_tracked, world.pods()))


def test_no_more_pods_run_than_completions_are_missing():
    world = JobWorld(completions=5, parallelism=3)
    world.settle()
    assert len(world.active()) == 3
    world.end(world.active()[0])
    world.settle()
    assert len(world.active()) == 3
    for pod in world.active()[:2]:
        world.end(pod)
    world.settle()
    assert (len(world.active()), world.status.succeeded) == (2, 3)
    for pod in world.active():
        world.end(pod)
    world.settle()
    assert world.status.succeeded == 5
    assert world.is_true("Complete")
    assert len(world.pods()) == 5


def test_large_pods_that_end_at_once_are_counted_in_several_commits():
    world = JobWorld(completions=60, parallelism=60)
    world.edit(lambda spec: spec.template.metadata.annotations.update(event_notes="x" * 20_000))
    world.settle()
    for pod in world.active():
        world.end(pod)
    sizes = []
    while operations_now := world.step().operations:
        sizes.append(sum(operation.ByteSize() for operation in operations_now))
    assert world.status.succeeded == 60
    assert max(sizes) < 1_000_000


def test_a_job_of_no_completions_is_complete_at_once():
    world = JobWorld(completions=0, parallelism=2)
    world.settle()
    assert not world.pods()
    assert world.is_true("Complete")


def test_a_work_queue_is_done_when_one_has_succeeded_and_the_others_have_ended():
    world = JobWorld(parallelism=3)
    world.settle()
    first, second, third = world.active()
    world.end(first)
    world.settle()
    assert not world.is_true("Complete")
    assert len(world.active()) == 2
    world.end(second, code=1)
    world.settle()
    assert len(world.pods()) == 3, "after a success nothing is started any more"
    world.end(third)
    world.settle()
    assert world.is_true("Complete")
    assert (world.status.succeeded, world.status.failed) == (2, 1)


def test_very_many_pods_come_and_are_counted_in_several_commits():
    world = JobWorld(completions=2 * BATCH_SIZE + 1, parallelism=2 * BATCH_SIZE + 1)
    world.settle()
    assert len(world.active()) == world.status.active == 2 * BATCH_SIZE + 1
    for pod in world.active():
        world.end(pod)
    world.settle()
    assert world.status.succeeded == 2 * BATCH_SIZE + 1
    assert world.is_true("Complete")


# Failures.


def test_a_failed_pod_is_replaced_after_a_wait_that_doubles():
    world = JobWorld()
    world.settle()
    for failures, seconds in enumerate((10, 20, 40), start=1):
        world.end(world.active()[0], code=1)
        world.settle()
        assert not world.active()
        assert decide(world.observe()).requeue_after == seconds
        world.now += seconds
        world.settle()
        assert len(world.active()) == 1
        assert world.status.failed == failures


def test_a_job_fails_when_more_pods_have_failed_than_its_backoff_limit():
    world = JobWorld(backoff_limit=1)
    world.settle()
    world.end(world.active()[0], code=1)
    world.settle_later(10)
    world.end(world.active()[0], code=1)
    world.settle()
    assert world.status.failed == 2
    assert world.reason("Failed") == "BackoffLimitExceeded"
    assert not world.active()
    world.now += 1000
    assert not decide(world.observe()).operations


def test_failing_stops_the_pods_that_still_run_and_waits_for_them():
    world = JobWorld(backoff_limit=0, completions=2, parallelism=2)
    world.settle()
    one, two = world.active()
    world.start(two)
    world.end(one, code=1)
    world.settle()
    assert world.is_true("FailureTarget")
    assert not world.is_true("Failed")
    assert (world.status.failed, world.status.active, world.status.terminating) == (2, 0, 1)
    world.stop_deleted()
    world.settle()
    assert world.is_true("Failed")
    assert world.status.terminating == 0


def test_restarts_of_containers_count_where_they_are_restarted():
    world = JobWorld(backoff_limit=2, restart_policy="OnFailure")
    world.settle()
    pod = copy.deepcopy(world.start(world.active()[0]))
    pod.status.container_statuses.add(name="main", restart_count=1)
    world.put(pod)
    world.settle()
    assert not world.is_true("FailureTarget")
    pod.status.container_statuses[0].restart_count = 2
    world.put(pod)
    world.settle()
    assert world.reason("FailureTarget") == "BackoffLimitExceeded"


def test_a_job_fails_after_its_active_deadline():
    world = JobWorld(active_deadline_seconds=30)
    world.settle()
    assert decide(world.observe()).requeue_after == 30
    world.now += 30
    world.settle()
    assert world.reason("Failed") == "DeadlineExceeded"
    assert not world.active()


def test_a_deleted_pod_counts_as_failed_and_is_replaced_at_once():
    world = JobWorld()
    world.settle()
    world.start(world.active()[0])
    world.commit([operations.delete(world.active()[0])])
    world.settle()
    assert (world.status.failed, world.status.active, world.status.terminating) == (1, 1, 1)


def test_a_deleted_pod_is_replaced_only_when_it_has_stopped_if_so_asked():
    world = JobWorld(pod_replacement_policy="Failed")
    world.settle()
    world.start(world.active()[0])
    world.commit([operations.delete(world.active()[0])])
    world.settle()
    assert (world.status.failed, world.status.active, world.status.terminating) == (0, 0, 1)
    world.stop_deleted()
    world.settle()
    assert (world.status.failed, world.status.active, world.status.terminating) == (1, 1, 0)


# Pod failure policy.


def test_an_exit_code_can_fail_the_job_at_once():
    world = JobWorld(pod_failure_policy=exit_code_rule("FailJob", 42))
    world.settle()
    world.end(world.active()[0], code=42)
    world.settle()
    assert world.reason("Failed") == "PodFailurePolicy"
    assert "exit code 42 matching FailJob rule at index 0" in world.status.conditions[-1].message


def test_other_exit_codes_are_counted():
    world = JobWorld(pod_failure_policy=exit_code_rule("FailJob", 42))
    world.settle()
    world.end(world.active()[0], code=1)
    world.settle_later(10)
    assert (world.status.failed, world.status.active) == (1, 1)


def test_a_disrupted_pod_can_be_ignored():
    rule = batch_pb2.PodFailurePolicyRule(action="Ignore")
    rule.on_pod_conditions.add(type="DisruptionTarget")
    world = JobWorld(backoff_limit=0, pod_failure_policy=batch_pb2.PodFailurePolicy(rules=[rule]))
    world.settle()
    pod = copy.deepcopy(world.active()[0])
    pod.status.phase = "Failed"
    pod.status.conditions.add(type="DisruptionTarget", status="True")
    world.put(pod)
    world.settle_later(10)
    assert (world.status.failed, world.status.active) == (0, 1)
    assert not any(is_tracked(one) for one in world.pods() if one.status.phase == "Failed")


@pytest.mark.parametrize(("kind", "failed"), [("DisruptionTarget", 0), ("Other", 1)])
def test_the_failure_of_a_pod_of_a_deleted_node_can_be_ignored(kind, failed):
    rule = batch_pb2.PodFailurePolicyRule(action="Ignore")
    rule.on_pod_conditions.add(type="DisruptionTarget")
    by_code = exit_code_rule("FailJob", 0, operator="NotIn").rules[0]
    policy = batch_pb2.PodFailurePolicy(rules=[by_code, rule])
    world = JobWorld(pod_failure_policy=policy)
    world.settle()
    pod = copy.deepcopy(world.start(world.active()[0]))
    pod.metadata.deletion_timestamp.seconds = world.now
    pod.metadata.deletion_grace_period_seconds = 0
    pod.status.conditions.add(type=kind, status="True")
    pod.status.container_statuses.add(name="main").state.terminated.exit_code = 137
    world.put(pod)
    world.settle_later(10)
    assert (world.status.failed, world.status.active) == (failed, 1)


# Suspending, scaling, ending.


def test_a_suspended_job_runs_nothing_and_loses_nothing():
    world = JobWorld(completions=3, parallelism=2, active_deadline_seconds=30)
    world.settle()
    world.end(world.active()[0])
    world.edit(lambda spec: setattr(spec, "suspend", True))
    world.settle()
    assert not world.active()
    assert (world.status.succeeded, world.status.failed, world.status.active) == (1, 0, 0)
    assert world.is_true("Suspended")
    world.now += 1000
    world.settle()
    assert not world.is_true("FailureTarget"), "the deadline does not run meanwhile"
    world.edit(lambda spec: setattr(spec, "suspend", False))
    world.settle()
    assert len(world.active()) == 2
    assert world.reason("Suspended") == "JobResumed"
    assert world.status.start_time.seconds == world.now


def test_a_job_can_begin_suspended():
    world = JobWorld(suspend=True)
    world.settle()
    assert not world.pods()
    assert not world.status.HasField("start_time")


def test_less_parallelism_stops_pods_without_counting_them():
    world = JobWorld(completions=5, parallelism=4)
    world.settle()
    world.edit(lambda spec: setattr(spec, "parallelism", 1))
    world.settle()
    assert (len(world.active()), world.status.failed) == (1, 0)


def test_a_finished_job_is_deleted_after_its_ttl():
    world = JobWorld(ttl_seconds_after_finished=60)
    world.settle()
    world.end(world.active()[0])
    world.settle()
    assert decide(world.observe()).requeue_after == 60
    world.now += 60
    (deletion,) = decide(world.observe()).operations
    assert deletion.propagation_policy == "Foreground"
    assert deletion.key.name == "work"


def test_a_deleted_job_releases_its_pods():
    world = JobWorld(parallelism=2, completions=2)
    world.settle()
    gone = copy.deepcopy(world.job)
    gone.metadata.deletion_timestamp.seconds = world.now
    world.put(gone)
    world.settle()
    assert not any(map(is_tracked, world.pods()))
    assert len(release_pods([]).operations) == 0


def relabelled_and_going(world: JobWorld) -> core_pb2.Pod:
    """A pod that the Job's selector does not match any more when it is deleted."""
    pod = copy.deepcopy(world.start(world.active()[0]))
    pod.metadata.labels.clear()
    pod.metadata.deletion_timestamp.seconds = world.now
    world.put(pod)
    return pod


@pytest.mark.parametrize("fate", ["running", "deleted", "finished"])
def test_a_terminating_pod_without_its_labels_loses_the_tracking_finalizer(fate):
    world = JobWorld(parallelism=2, completions=2)
    world.settle()
    pod = relabelled_and_going(world)
    changed = copy.deepcopy(world.job)
    if fate == "deleted":
        changed.metadata.deletion_timestamp.seconds = world.now
    elif fate == "finished":
        changed.status.conditions.add(type="Failed", status="True")
    world.put(changed)
    world.settle()
    left = world.get(core_pb2.Pod, pod.metadata.name)
    assert left is None or not is_tracked(left)
    assert any(map(is_tracked, world.pods())) is (fate == "running")


def test_a_job_of_another_controller_is_left_alone():
    world = JobWorld(managed_by="example.com/other")
    assert not decide(world.observe()).operations


def test_an_orphan_is_adopted_and_counted():
    world = JobWorld(
        manual_selector=True, selector=meta_pb2.LabelSelector(match_labels={"app": "work"}), completions=1
    )
    world.put(core_pb2.Pod(metadata=meta_pb2.ObjectMeta(name="lonely", labels={"app": "work"})))
    world.settle()
    (pod,) = world.active()
    assert pod.metadata.name == "lonely"
    assert is_tracked(pod)
    world.end(pod)
    world.settle()
    assert world.is_true("Complete")


def test_where_pods_are_refused_fewer_are_made_and_what_has_ended_is_counted_all_the_same():
    world = JobWorld(completions=9, parallelism=4)
    world.settle()
    world.end(world.active()[0])
    error = ForbiddenError("exceeded quota")
    decision = decide(world.observe())
    assert sum(op.verb == Op.CREATE for op in decision.operations) == 1
    assert decision.if_refused is not None
    less = decision.if_refused(error)
    assert less.failure is error
    assert [note.reason for note in less.event_notes] == ["FailedCreate"]
    world.commit(less.operations)
    assert (world.status.succeeded, world.status.active) == (1, 3)


def test_refused_pods_are_halved_until_the_apiserver_accepts_them():
    decision = decide(JobWorld(completions=9, parallelism=9).observe())
    counts = []
    while decision.failure is None:
        counts.append(sum(op.verb == Op.CREATE for op in decision.operations))
        assert decision.if_refused is not None
        decision = decision.if_refused(ForbiddenError("exceeded quota"))
    assert counts == [9, 4, 2, 1]


def test_of_two_decisions_on_one_state_only_one_succeeds():
    world = JobWorld(completions=3, parallelism=3)
    observed = world.observe()
    world.commit(decide(observed).operations)
    with pytest.raises(ConflictError):
        world.commit(decide(observed).operations)
    world.end(world.active()[0])
    observed = world.observe()
    world.commit(decide(observed).operations)
    with pytest.raises(ConflictError):
        world.commit(decide(observed).operations)
    assert world.status.succeeded == 1


def test_pods_of_a_failed_job_are_kept_for_their_logs():
    world = JobWorld(backoff_limit=1, parallelism=2, completions=2)
    world.edit(lambda spec: setattr(spec.template.spec, "restart_policy", "OnFailure"))
    world.settle()
    crashing, unheard = world.active()
    changed = copy.deepcopy(world.start(crashing))
    status = changed.status.container_statuses.add(name="main", restart_count=1)
    status.last_state.terminated.exit_code = 3
    world.put(changed)
    world.settle()
    assert world.reason("FailureTarget") == "BackoffLimitExceeded"
    assert not world.is_true("Failed")
    world.stop_deleted()
    world.settle()
    assert world.is_true("Failed")
    world.stop_deleted()
    (left,) = world.pods()
    assert (left.metadata.name, left.status.phase) == (crashing.metadata.name, "Failed")
    assert not left.metadata.finalizers
    assert (world.status.failed, world.status.active) == (2, 0)
    assert unheard.metadata.name != crashing.metadata.name


def test_a_start_time_in_the_future_does_not_delay_a_job():
    world = JobWorld(active_deadline_seconds=100, ttl_seconds_after_finished=100)
    world.now += 10**9
    world.settle()
    world.end(world.active()[0], code=1)
    world.now -= 10**9
    world.settle()
    (again,) = world.active()
    assert world.status.start_time.seconds == world.now
    world.now += 10**9
    world.end(again)
    world.settle()
    assert world.is_true("Failed") or world.is_true("Complete")
    world.now -= 10**9
    (deletion,) = decide(world.observe()).operations
    assert deletion.key.name == "work"
