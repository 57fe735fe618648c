"""Containers that stay ended after a success, and the health checks of images."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from h9s.api.stacks import stack_labels
from h9s.kubelet.docker import health
from tests.unit.kubelet.world import NodeWithPod, assigned_pod


def test_the_settings_of_an_annotation_reach_the_engine() -> None:
    pod = assigned_pod()
    assert health.request(stack_labels.health_check(pod, "main")) == {"Test": ["NONE"]}
    pod.metadata.annotations[stack_labels.HEALTH_CHECK] = "image,interval=5,retries=2,timeout=x"
    wanted = {"Interval": 5 * 10**9, "Timeout": 0, "StartPeriod": 0, "Retries": 2}
    assert health.request(stack_labels.health_check(pod, "main")) == wanted


@pytest.mark.parametrize(
    ("status", "codes", "streak", "wanted"),
    [
        ("starting", [], 0, ("starting", "")),
        ("starting", [1] * 5, 0, ("starting", "")),
        ("healthy", [0, 1, 1], 2, ("healthy", "")),
        ("unhealthy", [0, 1, 1, 1], 3, ("unhealthy", "exit code 1: no")),
        pytest.param("unhealthy", [0], 0, ("healthy", ""), id="after a pause"),
    ],
)
def test_health_follows_the_checks(status: str, codes: list[int], streak: int, wanted: object) -> None:
    log = [{"ExitCode": code, "Output": "no\n"} for code in codes]
    state = {"Health": {"Status": status, "FailingStreak": streak, "Log": log}}
    assert health.verdict({"State": state, "Config": {}}) == wanted


@pytest.fixture
def task() -> Iterator[NodeWithPod]:
    pod = assigned_pod()
    pod.metadata.annotations[stack_labels.RESTART] = stack_labels.ON_FAILURE
    world = NodeWithPod(pod)
    world.settle()
    world.deliver()
    yield world
    world.close()


def test_a_crash_is_restarted_and_a_success_is_not(task: NodeWithPod) -> None:
    task.runtime.exit(task.run_of().id, 1)
    task.settle()
    task.runtime.exit(task.run_of().id, 0)
    task.settle()
    # The howbelet restarts before the API has heard of the end.
    task.reports.reported.clear()
    task.worker = task.new_worker()
    task.settle()
    task.deliver()
    task.settle_for(600)
    assert (task.status.phase, task.run_of().attempt, task.there.sandboxes) == ("Succeeded", 1, ())


@pytest.mark.parametrize("leave_dead", [True, False])
def test_a_server_that_was_stopped_with_its_machine_comes_back(task: NodeWithPod, leave_dead: bool) -> None:
    task.runtime.exit(task.run_of().id, 0)
    task.runtime.lose_sandbox(task.run_of().sandbox_id, leave_dead=leave_dead)
    task.worker = task.new_worker()
    task.settle()
    assert [run.attempt for run in task.there.running] == [1]
