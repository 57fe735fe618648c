"""An Indexed Job has each of its indexes succeed once."""

from __future__ import annotations

from h9s._pb import batch_pb2
from tests.unit.controllers.job_world import JobWorld, exit_code_rule


def test_each_index_gets_a_pod_that_knows_it():
    world = JobWorld(completion_mode="Indexed", completions=3, parallelism=2)
    world.settle()
    assert world.indexes() == [0, 1]
    pod = world.at(1)
    assert pod.metadata.name.startswith("work-1-")
    assert pod.spec.hostname == "work-1"
    assert pod.metadata.labels["batch.kubernetes.io/job-completion-index"] == "1"
    variable = pod.spec.containers[0].env[0]
    assert variable.name == "JOB_COMPLETION_INDEX"
    assert variable.value_from.field_ref.field_path == (
        "metadata.annotations['batch.kubernetes.io/job-completion-index']"
    )


def test_an_index_succeeds_once_and_a_failed_one_is_tried_again():
    world = JobWorld(completion_mode="Indexed", completions=3, parallelism=3)
    world.settle()
    world.end(world.at(0))
    world.end(world.at(2))
    world.end(world.at(1), code=1)
    world.settle_later(10)
    assert world.indexes() == [1]
    assert (world.status.completed_indexes, world.status.succeeded) == ("0,2", 2)
    world.end(world.at(1))
    world.settle()
    assert world.status.completed_indexes == "0-2"
    assert world.is_true("Complete")


def test_each_index_may_have_its_own_limit():
    world = JobWorld(
        completion_mode="Indexed", completions=2, parallelism=2, backoff_limit=100, backoff_limit_per_index=1
    )
    world.settle()
    world.end(world.at(0), code=1)
    world.settle()
    assert world.indexes() == [1], "the index waits for itself"
    world.now += 10
    world.settle()
    assert world.indexes() == [0, 1]
    again = world.at(0)
    assert again.metadata.annotations["batch.kubernetes.io/job-index-failure-count"] == "1"
    world.end(again, code=1)
    world.settle_later(100)
    assert (world.indexes(), world.status.failed_indexes) == ([1], "0")
    assert not world.is_true("Failed")
    world.end(world.at(1))
    world.settle()
    assert world.reason("Failed") == "FailedIndexes"
    assert (world.status.completed_indexes, world.status.failed) == ("1", 2)


def test_too_many_failed_indexes_fail_the_job():
    world = JobWorld(
        completion_mode="Indexed",
        completions=4,
        parallelism=4,
        backoff_limit=100,
        backoff_limit_per_index=0,
        max_failed_indexes=1,
    )
    world.settle()
    world.end(world.at(0), code=1)
    world.settle()
    assert not world.is_true("FailureTarget")
    world.end(world.at(1), code=1)
    world.settle()
    assert world.reason("Failed") == "MaxFailedIndexesExceeded"
    assert world.status.failed_indexes == "0-1"


def test_a_rule_can_fail_one_index():
    world = JobWorld(
        completion_mode="Indexed",
        completions=2,
        parallelism=2,
        backoff_limit=100,
        backoff_limit_per_index=5,
        pod_failure_policy=exit_code_rule("FailIndex", 7),
    )
    world.settle()
    world.end(world.at(0), code=7)
    world.settle()
    assert (world.status.failed_indexes, world.status.failed) == ("0", 1)
    assert world.indexes() == [1]


def test_a_success_policy_ends_a_job_early():
    policy = batch_pb2.SuccessPolicy(
        rules=[batch_pb2.SuccessPolicyRule(succeeded_indexes="0,2-3", succeeded_count=1)]
    )
    world = JobWorld(completion_mode="Indexed", completions=10, parallelism=10, success_policy=policy)
    world.settle()
    for pod in world.active():
        world.start(pod)
    world.end(world.at(1))
    world.settle()
    assert not world.is_true("SuccessCriteriaMet")
    world.end(world.at(2))
    world.settle()
    assert world.reason("SuccessCriteriaMet") == "SuccessPolicy"
    assert not world.is_true("Complete")
    world.stop_deleted()
    world.settle()
    assert world.reason("Complete") == "SuccessPolicy"
    assert (world.status.completed_indexes, world.status.failed) == ("1-2", 0)


def test_an_indexed_job_may_shrink_and_grow():
    world = JobWorld(completion_mode="Indexed", completions=3, parallelism=3)
    world.settle()

    def resize(spec: batch_pb2.JobSpec, size: int) -> None:
        spec.completions = spec.parallelism = size

    world.edit(lambda spec: resize(spec, 1))
    world.settle()
    assert world.indexes() == [0]
    world.edit(lambda spec: resize(spec, 4))
    world.settle()
    assert world.indexes() == [0, 1, 2, 3]
    assert world.status.failed == 0
