"""A cluster's configuration: its members, and how they may change. Pure.

A member is a replica's id together with an incarnation. A replica that lost its disk comes back with another
incarnation, as another member, so it cannot break what it had promised or acknowledged before. Voters
decide. Learners get the log, but do not count for a majority. A change adds or removes at most one voter, so
that any two majorities before and after it have a member in common (Raft dissertation, section 4.1).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import asdict, dataclass, fields, replace
from typing import NamedTuple

from h9s._pb import log_pb2
from h9s.errors import AlreadyExistsError, NotFoundError, RefusedError

#: The most former members that are remembered.
_MAX_RETIRED = 100


class MemberIncarnation(NamedTuple):
    """A replica with one particular disk."""

    id: str
    incarnation: int


@dataclass(frozen=True, kw_only=True)
class Member:
    """One replica in a configuration. Its addresses are "host:port"; they do not identify it.
    The fields are those of a member in `log_pb2.Configuration`."""

    id: str
    #: A number that stands for the replica's disk. It is 0 for an initial member, and for one that was added
    #: and has not connected yet.
    incarnation: int = 0
    voter: bool = True
    api_address: str = ""
    peer_address: str = ""
    #: A learner that becomes a voter automatically once it has caught up.
    promote: bool = False


@dataclass(frozen=True)
class Configuration:
    """The members of a cluster, sorted by id. There are none while they are not known yet.

    `retired` are former members. They are told to stop, and cannot be added again.
    """

    members: tuple[Member, ...] = ()
    retired: tuple[MemberIncarnation, ...] = ()

    @classmethod
    def of(cls, members: Iterable[Member], *, retired: Iterable[MemberIncarnation] = ()) -> Configuration:
        """Return a configuration with the members in order."""
        return cls(tuple(sorted(members, key=lambda member: member.id)), tuple(retired)[-_MAX_RETIRED:])

    @classmethod
    def decode(cls, data: bytes) -> Configuration:
        """Return the configuration that `encode` has made into these bytes."""
        message = log_pb2.Configuration.FromString(data)
        names = [field.name for field in fields(Member)]
        members = [Member(**{name: getattr(member, name) for name in names}) for member in message.members]
        return cls.of(
            members, retired=(MemberIncarnation(former.id, former.incarnation) for former in message.retired)
        )

    def encode(self) -> bytes:
        """Return the configuration as a serialized `log_pb2.Configuration`."""
        message = log_pb2.Configuration()
        for member in self.members:
            message.members.add(**asdict(member))
        for former in self.retired:
            message.retired.add(id=former.id, incarnation=former.incarnation)
        return message.SerializeToString(deterministic=True)

    def get(self, replica_id: str) -> Member | None:
        """Return the member with that id."""
        for member in self.members:
            if member.id == replica_id:
                return member
        return None

    @property
    def voters(self) -> tuple[str, ...]:
        """The ids of the voters."""
        return tuple(member.id for member in self.members if member.voter)

    @property
    def learners(self) -> tuple[str, ...]:
        """The ids of the learners."""
        return tuple(member.id for member in self.members if not member.voter)

    @property
    def voter_incarnations(self) -> frozenset[MemberIncarnation]:
        """The voters with their incarnations."""
        return frozenset(
            MemberIncarnation(member.id, member.incarnation) for member in self.members if member.voter
        )

    # --- changes -----------------------------------------------------------------------------

    def with_learner(
        self,
        replica_id: str,
        *,
        api_address: str,
        peer_address: str,
        incarnation: int = 0,
        promote: bool = False,
    ) -> Configuration:
        """Add a learner; with `promote` it becomes a voter once it has caught up. The call may be repeated
        with the same addresses. Raises AlreadyExistsError if the id is a member at other addresses, or if
        another member has one of the addresses."""
        self._refuse_retired(replica_id, incarnation)
        existing = self.get(replica_id)
        if existing is None:
            self._require_free(api_address, peer_address)
            return self._with(
                Member(
                    id=replica_id,
                    incarnation=incarnation,
                    voter=False,
                    api_address=api_address,
                    peer_address=peer_address,
                    promote=promote,
                )
            )
        if (existing.api_address, existing.peer_address) == (api_address, peer_address):
            if promote and not existing.voter:
                return self._with(replace(existing, promote=True))
            return self
        raise AlreadyExistsError(
            f"replica {replica_id} is already a member, at {existing.api_address} (API) and "
            f"{existing.peer_address} (peers); it announces new addresses automatically when it is started "
            "with them"
        )

    def with_voter(self, replica_id: str) -> Configuration:
        """Make a learner a voter. Nothing changes for a voter."""
        member = self._member(replica_id)
        # A learner with the incarnation 0 has never connected.
        if not member.voter and not member.incarnation:
            raise RefusedError(f"replica {replica_id} has not been started with `init --join` yet")
        return self._with(replace(member, voter=True, promote=False))

    def without(self, replica_id: str) -> Configuration:
        """Remove a replica. Nothing changes if it is no member."""
        if self.voters == (replica_id,):
            raise RefusedError(f"replica {replica_id} is the last voter: without it there is no cluster")
        others = [member for member in self.members if member.id != replica_id]
        return Configuration.of(others, retired=self._with_retired(replica_id))

    def with_incarnation(self, replica_id: str, incarnation: int) -> Configuration:
        """Make a replica that has lost its data a learner with a new incarnation. If it was a voter, it
        becomes one again once it has caught up."""
        member = self._member(replica_id)
        if member.incarnation == incarnation:
            return self
        if self.voters == (replica_id,):
            raise RefusedError(f"replica {replica_id} was the last voter, and has lost its data")
        self._refuse_retired(replica_id, incarnation)
        learner = replace(
            member, incarnation=incarnation, voter=False, promote=member.voter or member.promote
        )
        return replace(self._with(learner), retired=self._with_retired(replica_id))

    def with_addresses(self, replica_id: str, *, api_address: str, peer_address: str) -> Configuration:
        """Set the replica's addresses. An empty one stays as it is."""
        member = self._member(replica_id)
        return self._with(
            replace(
                member,
                api_address=api_address or member.api_address,
                peer_address=peer_address or member.peer_address,
            )
        )

    def missing_for_majority(self, reachable: Collection[str]) -> tuple[str, ...]:
        """Return nothing if the `reachable` voters are a majority, and otherwise all the other voters."""
        missing = tuple(voter for voter in self.voters if voter not in reachable)
        return missing if 2 * len(missing) >= len(self.voters) else ()

    def _require_free(self, api_address: str, peer_address: str) -> None:
        for member in self.members:
            # An empty address is an unknown one, which several members may have.
            taken = ({member.api_address, member.peer_address} & {api_address, peer_address}) - {""}
            if taken:
                raise AlreadyExistsError(f"{' and '.join(sorted(taken))} belongs to replica {member.id}")

    def _member(self, replica_id: str) -> Member:
        member = self.get(replica_id)
        if member is None:
            known = ", ".join(member.id for member in self.members)
            raise NotFoundError(f"there is no replica {replica_id} in this cluster; the replicas are {known}")
        return member

    def _with(self, member: Member) -> Configuration:
        others = [other for other in self.members if other.id != member.id]
        return Configuration.of([*others, member], retired=self.retired)

    def _with_retired(self, replica_id: str) -> tuple[MemberIncarnation, ...]:
        """Return the former members, with this one if it ever connected."""
        member = self.get(replica_id)
        if member is None:
            return self.retired
        has_never_connected = not member.voter and not member.incarnation
        if has_never_connected:
            return self.retired
        return (*self.retired, MemberIncarnation(member.id, member.incarnation))[-_MAX_RETIRED:]

    def _refuse_retired(self, replica_id: str, incarnation: int) -> None:
        # The argument 0 means that the disk is not known yet. A removed initial member is in `retired` with
        # the incarnation 0 too, and must not be taken for that unknown disk.
        if incarnation and (replica_id, incarnation) in self.retired:
            raise RefusedError(
                f"replica {replica_id} was removed while it had this data: delete the data, and run "
                "`howbe-apiserver init --join` again"
            )


class ReplicaAddress(NamedTuple):
    """Where a replica is reached, each "host:port". A replica is identified by its id, not by this."""

    api: str
    peer: str


def initial_configuration(addresses: Mapping[str, ReplicaAddress]) -> Configuration:
    """Return the members of a new cluster."""
    return Configuration.of(
        Member(id=name, api_address=address.api, peer_address=address.peer)
        for name, address in addresses.items()
    )
