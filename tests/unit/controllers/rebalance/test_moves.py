"""When the move off a machine that shuts down ends. `tests/sim/test_shutdowns.py` has the whole story."""

from __future__ import annotations

import pytest

from h9s._pb import api_pb2, core_pb2
from h9s.api.scheduling.rebalancing import marked_to_move
from h9s.controllers.rebalance.moves import ObservedMove, decide
from tests.builders.pods import pod
from tests.builders.workloads import replica_set

NOW = 1000


def replacement(*, ready: bool = False, has_probe: bool = False) -> core_pb2.Pod:
    """Return a pod that was created a moment ago."""
    new = pod("new", node="n2", phase="Running", ready=ready, uid="new")
    new.metadata.creation_timestamp.seconds = NOW - 1
    new.status.conditions[0].last_transition_time.seconds = NOW - 1
    if has_probe:
        new.spec.containers[0].readiness_probe.tcp_socket.port.int_value = 80
    return new


def deleted(new: core_pb2.Pod, *, is_old_ready: bool = True) -> list[str]:
    old = marked_to_move(pod("old", node="n1", phase="Running", ready=is_old_ready, uid="old"))
    decision = decide(ObservedMove(old, replica_set(), [new], NOW, must_leave=True))
    return [each.key.name for each in decision.operations if each.verb == api_pb2.Operation.DELETE]


@pytest.mark.parametrize(("has_probe", "names"), [(True, ["old"]), (False, [])])
def test_only_a_probe_shows_at_once_that_the_replacement_serves(has_probe, names):
    assert deleted(replacement(ready=True, has_probe=has_probe)) == names


def test_a_replacement_that_still_starts_is_kept_when_the_old_pod_runs_out_of_time():
    assert deleted(replacement()) == []
    assert deleted(replacement(), is_old_ready=False) == ["old"]


def test_a_replacement_that_cannot_get_its_image_is_not_waited_for():
    new = replacement()
    new.status.container_statuses.add(name="main").state.waiting.reason = "ImagePullBackOff"
    assert deleted(new) == ["old"]


def test_a_replacement_that_has_ended_goes_with_the_old_pod():
    new = replacement()
    new.status.phase = "Failed"
    assert deleted(new) == ["old", "new"]
