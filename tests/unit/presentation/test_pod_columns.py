from __future__ import annotations

import pytest

from h9s._pb import core_pb2
from h9s.presentation.columns.column import cell_text
from h9s.presentation.columns.pods import pod_ready, pod_restarts, pod_status
from tests.builders.metadata import START
from tests.builders.pods import reported_pod


def _waiting(reason: str) -> core_pb2.Pod:
    result = reported_pod(ready=False)
    result.status.container_statuses[0].state.Clear()
    result.status.container_statuses[0].state.waiting.reason = reason
    return result


def _ended(*, reason: str = "", exit_code: int = 0, signal: int = 0, phase: str = "Running") -> core_pb2.Pod:
    result = reported_pod(ready=False, phase=phase)
    ended = result.status.container_statuses[0].state.terminated
    ended.reason, ended.exit_code, ended.signal = reason, exit_code, signal
    return result


@pytest.mark.parametrize(
    "reason", ["CrashLoopBackOff", "ErrImagePull", "ImagePullBackOff", "ContainerCreating"]
)
def test_the_status_of_a_waiting_container(reason: str) -> None:
    assert pod_status(_waiting(reason)) == reason


def test_the_status_of_a_terminated_container() -> None:
    assert pod_status(_ended(reason="Completed", phase="Succeeded")) == "Completed"
    assert pod_status(_ended(reason="OOMKilled", exit_code=137)) == "OOMKilled"
    assert pod_status(_ended(exit_code=3)) == "ExitCode:3"
    assert pod_status(_ended(signal=9)) == "Signal:9"


def test_the_phase_is_the_default_status() -> None:
    assert pod_status(core_pb2.Pod()) == "Pending"
    assert pod_status(reported_pod(phase="Failed")) == "Failed"
    evicted = reported_pod(phase="Failed")
    evicted.status.reason = "Evicted"
    assert pod_status(evicted) == "Evicted"
    evicted.status.container_statuses.extend(_ended(reason="Error", exit_code=137).status.container_statuses)
    assert pod_status(evicted) == "Evicted"


def test_a_pod_that_is_deleted() -> None:
    leaving = reported_pod()
    leaving.metadata.deletion_timestamp.seconds = START
    assert pod_status(leaving) == "Terminating"
    leaving.status.reason = "NodeLost"
    assert (pod_ready(leaving), pod_status(leaving)) == ("0/1", "NodeLost")
    done = _ended(reason="Completed", phase="Succeeded")
    done.metadata.deletion_timestamp.seconds = START
    assert pod_status(done) == "Completed"


def test_a_pod_that_stays_on_a_lost_node_is_not_shown_as_running() -> None:
    staying = reported_pod()
    assert (pod_ready(staying), pod_status(staying)) == ("1/1", "Running")
    del staying.status.conditions[:]
    staying.status.conditions.add(type="Ready", status="False", reason="NodeNotReady")
    assert (pod_ready(staying), pod_status(staying)) == ("0/1", "NodeLost")


def test_the_first_failing_container_counts() -> None:
    both = reported_pod(containers=("a", "b"))
    for status, reason in zip(
        both.status.container_statuses, ("ErrImagePull", "CrashLoopBackOff"), strict=True
    ):
        status.state.Clear()
        status.state.waiting.reason = reason
    assert pod_status(both) == "ErrImagePull"


def test_one_container_done_and_one_running_is_running() -> None:
    mixed = reported_pod(containers=("job", "server"))
    mixed.status.container_statuses[0].ready = False
    mixed.status.container_statuses[0].state.Clear()
    mixed.status.container_statuses[0].state.terminated.reason = "Completed"
    assert pod_status(mixed) == "Running"
    assert pod_ready(mixed) == "1/2"
    mixed.status.conditions[0].status = "False"
    assert pod_status(mixed) == "NotReady"


def test_restarts_say_when_the_last_one_was() -> None:
    restarted = reported_pod(containers=("a", "b"))
    assert cell_text(pod_restarts(restarted), START) == "0"
    for status, count, ago in zip(restarted.status.container_statuses, (2, 1), (600, 180), strict=True):
        status.restart_count = count
        status.last_state.terminated.finished_at.seconds = START - ago
    assert cell_text(pod_restarts(restarted), START) == "3 (3m ago)"


def _preparing(*states: str, sidecar: bool = False) -> core_pb2.Pod:
    """A pod with an init container in each of these states: a waiting reason, `running`, or an exit code."""
    result = reported_pod(ready=False, phase="Pending")
    result.status.container_statuses[0].state.Clear()
    result.status.container_statuses[0].state.waiting.reason = "PodInitializing"
    for number, state in enumerate(states):
        result.spec.init_containers.add(name=f"i{number}", restart_policy="Always" if sidecar else "")
        status = result.status.init_container_statuses.add(name=f"i{number}", restart_count=number)
        if state == "running":
            status.state.running.SetInParent()
            status.ready = status.started = sidecar
        elif state.isdecimal():
            status.state.terminated.exit_code = int(state)
            status.state.terminated.reason = "Error" if int(state) else "Completed"
        else:
            status.state.waiting.reason = state
    return result


@pytest.mark.parametrize(
    ("states", "word"),
    [
        (("running", "PodInitializing"), "Init:0/2"),
        (("0", "running"), "Init:1/2"),
        (("0", "1"), "Init:Error"),
        (("0", "CrashLoopBackOff"), "Init:CrashLoopBackOff"),
        (("ErrImagePull", "PodInitializing"), "Init:ErrImagePull"),
        (("0", "0"), "PodInitializing"),
    ],
)
def test_init_container_progress(states: tuple[str, ...], word: str) -> None:
    assert pod_status(_preparing(*states)) == word


def test_sidecars_count_as_containers() -> None:
    assert pod_ready(_preparing("running", "running", sidecar=True)) == "2/3"
    assert pod_ready(_preparing("0", "0")) == "0/1"


def test_restarts_of_init_containers_count_until_initialized() -> None:
    preparing = _preparing("0", "running")
    assert cell_text(pod_restarts(preparing), START) == "1"
    preparing.status.conditions.add(type="Initialized", status="True")
    assert cell_text(pod_restarts(preparing), START) == "0"


def test_a_scheduling_gated_pod() -> None:
    gated = reported_pod(phase="Pending", node="")
    gated.status.conditions.add(type="PodScheduled", status="False", reason="SchedulingGated")
    assert pod_status(gated) == "SchedulingGated"
