"""When a machine may restart, in which order, and when it is back."""

import pytest

from h9s._pb import cluster_pb2
from h9s.api.cluster.components import HOWBELET_RESTARTING
from h9s.client.machines.maintenance_plans import restart_sequence
from h9s.machine.supervisor.state import ComponentState, SupervisorState
from h9s.machine.upgrade.readiness import (
    broken_component,
    missing_components,
    missing_node,
    missing_replica,
    restart_problem,
)
from tests.builders.nodes import node


def leader(**replicas):
    """The status of the first replica, which leads. The others are well, silent, behind or learners."""
    return cluster_pb2.ClusterStatusResponse(
        replica_id=next(iter(replicas)),
        replicas=[
            cluster_pb2.Replica(
                id=name, connected=state != "silent", voter=state != "learner", caught_up=state == "well"
            )
            for name, state in replicas.items()
        ],
    )


@pytest.mark.parametrize(
    ("replicas", "problem"),
    [
        pytest.param({"m1": "well"}, "", id="one server"),
        pytest.param({"m1": "well", "m2": "well"}, "", id="two servers"),
        pytest.param({"m2": "well", "m1": "silent"}, "", id="the machine itself is down"),
        pytest.param({"m1": "well", "m2": "silent"}, "m2 does not answer", id="two, one silent"),
        pytest.param({"m1": "well", "m2": "well", "m3": "well"}, "", id="three servers"),
        pytest.param({"m2": "well", "m1": "well", "m3": "behind"}, "m3 lags behind", id="three, one behind"),
        pytest.param({"m1": "well", "m2": "well", "m3": "learner"}, "", id="learners do not count"),
        pytest.param(
            {"m1": "well", "m2": "well", "m3": "well", "m4": "well", "m5": "silent"},
            "",
            id="five, one silent",
        ),
        pytest.param(
            {"m1": "well", "m2": "well", "m3": "well", "m4": "behind", "m5": "silent"},
            "m4 lags behind and m5 does not answer",
            id="five, two missing",
        ),
    ],
)
def test_a_server_restarts_only_if_the_others_are_a_majority(replicas, problem):
    found = restart_problem(leader(**replicas), "m1")
    assert found.endswith(problem)
    assert bool(found) == bool(problem)


def test_a_worker_may_always_restart():
    assert restart_problem(leader(m1="well", m2="silent"), "w1") == ""


def upgraded_node(name, *, reason="KubeletReady", status="True", version="v2"):
    found = node(name, ready=status, version=version)
    found.status.conditions[0].reason = reason
    return found


def test_servers_come_first_with_their_leader_last_and_lost_workers_at_the_end():
    nodes = [
        upgraded_node("w2"),
        upgraded_node("w1", status="Unknown"),
        upgraded_node("m1"),
        upgraded_node("w3"),
    ]
    sequence = restart_sequence(leader(m2="well", m3="well", m1="well"), nodes)
    assert sequence == ["m1", "m3", "m2", "w2", "w3", "w1"]


def test_a_replica_is_back_when_it_has_the_whole_log():
    status = leader(m1="well", m2="well", m3="behind")
    assert [missing_replica(status, name) for name in ("m1", "m2", "m3", "m4")] == [
        "",
        "",
        "the replica m3 to catch up",
        "m4 to be a member of the cluster",
    ]


def test_a_node_is_back_when_its_new_howbelet_reports():
    assert missing_node(upgraded_node("w1"), version="2") == ""
    assert "ready" in missing_node(upgraded_node("w1", reason=HOWBELET_RESTARTING), version="2")
    assert "ready" in missing_node(upgraded_node("w1", status="Unknown"), version="2")
    assert "new version" in missing_node(upgraded_node("w1", version="v1"), version="2")


def test_a_component_that_ends_again_and_again_is_broken():
    ended = ComponentState("apiserver", pid=0, started_at=11.0, restarts=5, last_exit=3)
    state = SupervisorState("2", 1, 11.0, (ended,))
    assert broken_component(state, started_after=5.0) == (
        "apiserver keeps crashing, most recently with exit code 3"
    )
    # That is the version that is being replaced.
    assert broken_component(state, started_after=11.0) == broken_component(None, started_after=5.0) == ""


def test_components_are_back_when_a_later_supervisor_runs_them_all():
    running = ComponentState("howbelet", pid=7, started_at=11.0)
    ended = ComponentState("howbelet", pid=0, started_at=11.0, last_exit=3)
    assert missing_components(SupervisorState("2", 1, 11.0, (running,)), started_after=5.0) == ""
    assert "howbelet" in missing_components(SupervisorState("2", 1, 11.0, (ended,)), started_after=5.0)
    for state in (None, SupervisorState("1", 1, 5.0, (running,))):
        assert missing_components(state, started_after=5.0) == "h9s to start again"
