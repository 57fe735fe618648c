"""Replicas and Failovers, from what the replicas have answered."""

from __future__ import annotations

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse, Failover
from h9s.gateway.own_api.raft_state import RaftState

NAMES = ("r1", "r2", "r3")
NOW = 1_700_000_000


def answer(name, *, leader="r1", term=4, names=NAMES, lags=None):
    role = "leader" if name == leader else "follower"
    made = ClusterStatusResponse(
        replica_id=name,
        role=role,
        leader_id=leader,
        term=term,
        last_log_index=500,
        wall_time_ms=NOW * 1000 + 5,
    )
    for member in names:
        replica = made.replicas.add(id=member, voter=True, connected=True)
        if role == "leader":
            replica.lag_entries = (lags or {}).get(member, 0)
            replica.caught_up = not replica.lag_entries
    return made


def state(*answers):
    return RaftState({f"{each.replica_id}:1": each for each in answers})


def statuses(found, **options):
    return {each["metadata"]["name"]: each["status"] for each in found.replicas(**options)}


def remembering(name, *failovers):
    made = answer(name)
    for previous, previous_term, leader, term, seconds in failovers:
        made.recent.failovers.add(
            previous_leader_id=previous,
            previous_term=previous_term,
            leader_id=leader,
            term=term,
            leaderless_seconds=seconds,
            lost_at_ms=NOW * 1000 + 250,
            cause=Failover.SILENCE,
        )
    return made


def test_a_replica_that_does_not_answer_has_only_the_lag_that_the_leader_knows():
    found = statuses(state(answer("r1", lags={"r3": 7}), answer("r2")))
    assert [each.get("role") for each in found.values()] == ["Leader", "Follower", None]
    assert found["r2"]["connectedTo"] == ["r1", "r3"]
    assert found["r3"] == {"answers": False, "lag": 7}


def test_a_new_leader_does_not_know_the_lag_of_a_replica_that_it_has_not_heard():
    assert statuses(state(answer("r1", lags={"r3": 500})))["r3"] == {"answers": False}


def test_a_leader_of_an_earlier_term_is_not_believed():
    found = state(answer("r1", lags={"r2": 9}), answer("r2", leader="", term=5))
    assert found.leader is None
    assert "lag" not in statuses(found)["r2"]
    assert found.servers_by_preference() == ["r2:1", "r1:1"]


def test_a_replica_with_two_addresses_is_listed_once():
    assert list(statuses(RaftState({"a:1": answer("r1"), "b:1": answer("r1")}))) == list(NAMES)


def test_latencies_are_those_of_ten_seconds_with_samples_on_request():
    leader = answer("r1")
    for age, count, total, longest in ((30, 1, 9.0, 9.0), (9, 3, 0.003, 0.002), (0, 1, 0.005, 0.005)):
        leader.recent.syncs.add(
            wall_second=NOW - age, count=count, total_seconds=total, longest_seconds=longest
        )
    found = statuses(state(leader, answer("r2")))
    assert found["r1"]["diskLatency"] == {"count": 4, "meanMs": 2.0, "maxMs": 5.0}
    assert found["r1"]["commitLatency"] == {"count": 0}
    # As a replica of the previous version answers.
    assert "diskLatency" not in found["r2"]
    samples = statuses(state(leader), sample_seconds=2)["r1"]["diskLatency"]["samples"]
    assert samples == [{"time": "2023-11-14T22:13:20Z", "count": 1, "meanMs": 5.0, "maxMs": 5.0}]


def test_each_failover_is_told_by_the_replica_that_knows_best():
    found = state(
        remembering("r1", ("r1", 1, "r2", 2, 9.0), ("r2", 2, "r1", 3, 0.03)),
        remembering("r2", ("r2", 2, "r1", 3, 0.001), ("r1", 3, "r3", 4, 0.04)),
        # It was cut off during the third term.
        remembering("r3", ("r1", 1, "r2", 2, 0.02), ("r2", 2, "r3", 4, 600.0)),
    ).failovers()
    told = [tuple(each["status"][key] for key in ("from", "to", "leaderlessMs", "witness")) for each in found]
    assert told == [("r1", "r2", 20, "r3"), ("r2", "r1", 30, "r1"), ("r1", "r3", 40, "r2")]
    assert found[0]["metadata"]["name"] == "term-2"
    assert (found[0]["status"]["time"], found[0]["status"]["cause"]) == (
        "2023-11-14T22:13:20.250000Z",
        "Silence",
    )


FIVE = (*NAMES, "r4", "r5")


@pytest.mark.parametrize(
    ("answers", "reason"),
    [
        ([answer(name) for name in NAMES], ""),
        ([answer(name, names=FIVE) for name in FIVE[:4]], ""),
        ([answer(name, leader="r2") for name in NAMES], "it is not the leader, r2 is"),
        ([answer("r1", leader="")], "no replica leads"),
        ([answer("r1"), answer("r2")], "quorum: r3 must answer and catch up first"),
        ([answer(name, lags={"r2": 9}) for name in NAMES], ""),
        ([answer(name, lags={"r2": 101}) for name in NAMES], "quorum: r2 must answer and catch up first"),
        ([answer(name, names=FIVE) for name in NAMES], "quorum: r4 and r5 must answer and catch up first"),
        ([answer(name, names=NAMES[:2]) for name in NAMES[:2]], "quorum: there are too few voters"),
    ],
)
def test_only_a_leader_that_the_quorum_can_spare_is_killed(answers, reason):
    found = state(*answers).reason_against_killing("r1")
    assert found.removeprefix("the cluster would lose its ") == reason
