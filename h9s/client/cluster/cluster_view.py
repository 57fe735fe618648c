"""What the answers of the apiserver's replicas say about the control plane as a whole. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from h9s._pb import cluster_pb2

UNREACHABLE = "unreachable"
_REPLICA_HEADER = ["REPLICA", "ROLE", "ADDRESS", "TERM", "COMMIT", "APPLIED", "REVISION", "LAG", "VERSION"]
_NO_VALUE = "-"


@dataclass(frozen=True)
class ClusterView:
    """The status of each replica of the apiserver, by address. It is None if the replica did not answer."""

    answers: Mapping[str, cluster_pb2.ClusterStatusResponse | None]
    #: Addresses where no replica answers and none is expected any more.
    stale_addresses: tuple[str, ...] = ()

    @property
    def leader(self) -> cluster_pb2.ClusterStatusResponse | None:
        """The status of the leader. If two replicas say that they lead, the one with the later term is
        right."""
        leaders = [
            answer for answer in self.answers.values() if answer is not None and answer.role == "leader"
        ]
        return max(leaders, key=lambda answer: answer.term, default=None)

    @property
    def members(self) -> dict[str, str]:
        """The replica id of each member that any replica knows, by address."""
        known = {
            replica.api_address: replica.id
            for answer in self._answered()
            for replica in answer.replicas
            if replica.api_address
        }
        for address, answer in self.answers.items():
            if answer is not None:
                known[address] = answer.replica_id
        return known

    def without_duplicates(self) -> ClusterView:
        """Return the view without extra addresses of replicas that answer, such as a virtual one, or their
        address before a move."""
        kept: dict[str, cluster_pb2.ClusterStatusResponse | None] = {}
        stale_addresses: list[str] = []
        answering: set[str] = set()
        member_addresses = {replica.api_address for answer in self._answered() for replica in answer.replicas}
        # If a replica answers at several addresses, keep the one in the list of members, which sorts first.
        for address, answer in sorted(self.answers.items(), key=lambda each: each[0] not in member_addresses):
            if answer is not None and answer.replica_id not in answering:
                answering.add(answer.replica_id)
                kept[address] = answer
        members = self.members
        all_answer = bool(answering) and answering.issuperset(members.values())
        for address, answer in self.answers.items():
            if answer is not None:
                continue
            # A member's silent address is stale if that member answers at another one. An unknown address may
            # belong to a silent replica, so it is stale only if all replicas have answered.
            is_stale = members[address] in answering if address in members else all_answer
            if is_stale:
                stale_addresses.append(address)
            else:
                kept[address] = None
        return ClusterView(kept, tuple(stale_addresses))

    def _answered(self) -> list[cluster_pb2.ClusterStatusResponse]:
        return [answer for answer in self.answers.values() if answer is not None]

    @property
    def is_healthy(self) -> bool:
        """Whether writes succeed: there is a leader, and a majority of the voters answers."""
        if self.leader is None:
            return False
        learners = self.learners
        voting = sum(answer.replica_id not in learners for answer in self._answered())
        return 2 * voting > self.size - len(learners)

    @property
    def size(self) -> int:
        """The number of replicas that the cluster should have."""
        expected = max((len(answer.replicas) for answer in self._answered()), default=0)
        # If no answer lists the members, assume one replica for each address that was asked.
        return expected or len(self.answers)

    @property
    def learners(self) -> frozenset[str]:
        """The replicas without a vote, according to the leader."""
        replicas = self.leader.replicas if self.leader else ()
        return frozenset(replica.id for replica in replicas if not replica.voter)

    def rows(self) -> list[list[str]]:
        """Return the table of replicas, header first, sorted by replica id."""
        members = self.members
        # "~" sorts after the ids, so addresses of unknown replicas come last.
        ordered = sorted(self.answers.items(), key=lambda item: (members.get(item[0], "~"), item[0]))
        return [
            _REPLICA_HEADER,
            *(self._row(members.get(address, "?"), address, answer) for address, answer in ordered),
        ]

    def _row(self, name: str, address: str, answer: cluster_pb2.ClusterStatusResponse | None) -> list[str]:
        if answer is None:
            return [name, UNREACHABLE, address, *[_NO_VALUE] * 6]
        numbers = [answer.term, answer.commit_index, answer.applied_index, answer.revision]
        role = "learner" if name in self.learners else answer.role
        return [name, role, address, *map(str, numbers), self._lag(name), answer.version]

    def _lag(self, name: str) -> str:
        """Return how many log entries the replica is behind, according to the leader."""
        leader = self.leader
        if leader is None:
            return _NO_VALUE
        if name == leader.replica_id:
            return "0"
        entries: Sequence[int] = [
            replica.lag_entries
            for replica in leader.replicas
            if replica.id == name and replica.HasField("lag_entries")
        ]
        return str(entries[0]) if entries else _NO_VALUE

    def summary(self) -> str:
        """Return one sentence about the health of the control plane."""
        answering = len(self._answered())
        text = f"{answering} of {self.size} replicas answer"
        if self.leader is None:
            return f"{text}; there is no leader: writes are blocked"
        text += (
            f"; {self.leader.replica_id} leads in term {self.leader.term}, revision {self.leader.revision}"
        )
        return text if self.is_healthy else f"{text}; without a majority, writes are blocked"
