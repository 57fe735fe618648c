"""Turns the replicas' status responses into the API's documents of the kinds Replica and Failover. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from h9s._pb.cluster_pb2 import ClusterStatusResponse, Failover, LatencySample, Replica
from h9s.api.kubernetes.times import format_micro_time, format_time
from h9s.diagnosis.servers import best_informed, of_servers
from h9s.gateway.own_api.answers import Document
from h9s.gateway.resources import OWN_VERSION

#: The mean and the maximum of a latency are those of this many seconds.
SUMMARY_SECONDS = 10
_MAX_FAILOVERS = 20
#: A follower that lacks at most this many entries counts as keeping up. Under load it always lacks a few.
_USUAL_LAG = 100
_CAUSES = {
    Failover.CONNECTION_LOST: "ConnectionLost",
    Failover.SILENCE: "Silence",
    Failover.TRANSFER: "Transfer",
    Failover.STEPPED_DOWN: "SteppedDown",
}


@dataclass(frozen=True)
class RaftState:
    """What the replicas have answered. `answers` has at least one answer, by the address that was asked. A
    replica may have several addresses."""

    answers: dict[str, ClusterStatusResponse]

    @property
    def leader(self) -> ClusterStatusResponse | None:
        """The answer of the leader. A former one that has not noticed its successor does not count."""
        newest = self._newest
        return newest if newest.role == "leader" else None

    @property
    def _newest(self) -> ClusterStatusResponse:
        return best_informed(self.answers.values())

    def servers_by_preference(self) -> list[str]:
        """Return the addresses that answered: the leader's first, then those of replicas that know a
        leader."""

        def rank(server: str) -> tuple[int, bool, bool]:
            answer = self.answers[server]
            return answer.term, answer.role == "leader", bool(answer.leader_id)

        return sorted(self.answers, key=rank, reverse=True)

    def replicas(self, *, sample_seconds: int = 0) -> list[Document]:
        """Return all members, by name. The latencies have a sample for each of the last `sample_seconds`."""
        newest = self._newest
        by_id = {answer.replica_id: answer for answer in self.answers.values()}
        members = newest.replicas or [Replica(id=name, voter=True) for name in by_id]
        found = {
            member.id: _replica(member, by_id.get(member.id), self.leader, sample_seconds)
            for member in sorted(members, key=lambda member: member.id)
        }
        for server, verdict in of_servers(self.answers.values()).items():
            if verdict.is_unwell:
                found[server.name]["diagnosis"] = verdict.document()
        return list(found.values())

    def failovers(self) -> list[Document]:
        """Return the last failovers that any replica remembers, the oldest first."""
        # Several replicas may report the failover to one term. Sort their accounts so that the best comes
        # last, and so wins below:
        # 1. Prefer the latest previous term, since a replica that was cut off sees several failovers as one.
        # 2. Prefer the new leader's account, since it knows best when writes could go on.
        # 3. Avoid the previous leader's account, since it knows least about when it was lost.
        accounts = sorted(
            (
                (answer.replica_id, each)
                for answer in self.answers.values()
                for each in answer.recent.failovers
            ),
            key=lambda account: (
                account[1].term,
                account[1].previous_term,
                account[0] == account[1].leader_id,
                account[0] != account[1].previous_leader_id,
                account[0],
            ),
        )
        best = {failover.term: (witness, failover) for witness, failover in accounts}
        return [_failover(*account) for account in best.values()][-_MAX_FAILOVERS:]

    def reason_against_killing(self, name: str) -> str:
        """Return why that replica should not be killed now; "" if it leads and a majority would be left."""
        leader = self.leader
        if leader is None:
            return "no replica leads"
        if leader.replica_id != name:
            return f"it is not the leader, {leader.replica_id} is"
        answering = {answer.replica_id for answer in self.answers.values()}
        others = [member for member in leader.replicas if member.voter and member.id != name]
        missing = [one.id for one in others if one.id not in answering or not _keeps_up(one, leader)]
        # The voters that keep up must be a majority of all voters, among which the leader still counts.
        if len(others) - len(missing) > (len(others) + 1) // 2:
            return ""
        why = (
            f"{' and '.join(missing)} must answer and catch up first"
            if missing
            else "there are too few voters"
        )
        return f"the cluster would lose its quorum: {why}"


def _lag(member: Replica, leader: ClusterStatusResponse) -> int | None:
    """Return how many entries the member lacks, or None if that is not known. Until a new leader hears from
    a replica, it assumes that the replica's log is empty. So a lag of the whole log counts as unknown."""
    is_known = member.HasField("lag_entries") and member.lag_entries < leader.last_log_index
    return member.lag_entries if is_known else None


def _keeps_up(member: Replica, leader: ClusterStatusResponse) -> bool:
    lag = _lag(member, leader)
    has_usual_lag = lag is not None and lag <= _USUAL_LAG
    return member.connected and (member.caught_up or has_usual_lag)


def _replica(
    member: Replica,
    answer: ClusterStatusResponse | None,
    leader: ClusterStatusResponse | None,
    sample_seconds: int,
) -> Document:
    status: Document = {"answers": answer is not None}
    if leader is not None and (lag := _lag(member, leader)) is not None:
        status["lag"] = lag
    if answer is not None:
        status |= _own_account(answer, is_voter=member.voter, sample_seconds=sample_seconds)
    return {
        "kind": "Replica",
        "apiVersion": OWN_VERSION,
        "metadata": {"name": member.id},
        "spec": {"apiAddress": member.api_address, "peerAddress": member.peer_address, "voter": member.voter},
        "status": status,
    }


def _own_account(answer: ClusterStatusResponse, *, is_voter: bool, sample_seconds: int) -> Document:
    account: Document = {
        "role": answer.role.capitalize() if is_voter else "Learner",
        "leader": answer.leader_id,
        "term": answer.term,
        "lastLogIndex": answer.last_log_index,
        "commitIndex": answer.commit_index,
        "appliedIndex": answer.applied_index,
        "revision": answer.revision,
        "connectedTo": [one.id for one in answer.replicas if one.connected and one.id != answer.replica_id],
        "version": answer.version,
        "time": _micro_time(answer.wall_time_ms),
    }
    if answer.HasField("recent"):
        now = answer.wall_time_ms // 1000
        account["diskLatency"] = _latency(answer.recent.syncs, now, sample_seconds)
        account["commitLatency"] = _latency(answer.recent.commits, now, sample_seconds)
    return account


def _latency(samples: Sequence[LatencySample], now: int, sample_seconds: int) -> Document:
    latency = _summary([each for each in samples if each.wall_second > now - SUMMARY_SECONDS])
    if sample_seconds:
        latency["samples"] = [
            {"time": format_time(each.wall_second), **_summary([each])}
            for each in samples
            if each.wall_second > now - sample_seconds
        ]
    return latency


def _summary(samples: Iterable[LatencySample]) -> Document:
    count, total, longest = 0, 0.0, 0.0
    for each in samples:
        count += each.count
        total += each.total_seconds
        longest = max(longest, each.longest_seconds)
    return {"count": count, "meanMs": _ms(total / count), "maxMs": _ms(longest)} if count else {"count": 0}


def _failover(witness: str, failover: Failover) -> Document:
    """Return a Failover. `witness` is the replica that has reported it."""
    return {
        "kind": "Failover",
        "apiVersion": OWN_VERSION,
        "metadata": {
            "name": f"term-{failover.term}",
            "creationTimestamp": format_time(failover.lost_at_ms // 1000),
        },
        "status": {
            "term": failover.term,
            "from": failover.previous_leader_id,
            "to": failover.leader_id,
            "time": _micro_time(failover.lost_at_ms),
            "leaderlessMs": _ms(failover.leaderless_seconds),
            "cause": _CAUSES.get(failover.cause, "Unknown"),
            "witness": witness,
        },
    }


def _ms(seconds: float) -> float:
    return round(seconds * 1000, 3)


def _micro_time(milliseconds: int) -> str:
    return format_micro_time(milliseconds // 1000, milliseconds % 1000 * 1_000_000)
