"""The administrator's requests to add, promote and remove members, and to transfer the leadership."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from h9s.errors import InvalidError, NotFoundError, RefusedError
from h9s.raft.members.configuration import Configuration
from h9s.raft.node import RaftNode


class Administration:
    """Carries out the administrator's requests to one replica. Every request may be repeated. All but
    `announce` raise NotLeaderError if the replica does not lead."""

    def __init__(self, node: RaftNode, transfer_leadership: Callable[[str], Awaitable[bool]]) -> None:
        self._node = node
        self._reconfiguration = node.reconfiguration
        self._membership = node.membership
        self._transfer_leadership = transfer_leadership

    async def add(
        self, replica_id: str, *, api_address: str, peer_address: str, promote: bool = False, timeout: float
    ) -> None:
        """Add a replica that was prepared with `init --join` as a learner. With `promote` it becomes a voter
        once it has caught up. Raises the errors of `Reconfiguration.change`."""
        if not replica_id or not api_address or not peer_address:
            raise InvalidError("a replica to add needs an id, an API address and a peer address")

        def decide(before: Configuration) -> Configuration:
            # `hello` is what the replica said about itself when it connected, or None before that. It has an
            # incarnation only if the replica was prepared with `init --join`.
            hello = self._node.peers.hellos.get(replica_id)
            if before.get(replica_id) is None and hello is not None and not hello.incarnation:
                raise RefusedError(
                    f"replica {replica_id} was prepared as a founding member: prepare an empty data "
                    "directory with `howbe-apiserver init --join`"
                )
            return before.with_learner(
                replica_id,
                api_address=api_address,
                peer_address=peer_address,
                incarnation=hello.incarnation if hello else 0,
                promote=promote,
            )

        await self._reconfiguration.change(decide, timeout=timeout)

    def announce(self, replica_id: str, peer_address: str) -> None:
        """Add an address at which to try a member, unless it is connected. Raises NotFoundError if it is no
        member."""
        if self._membership.effective.get(replica_id) is None:
            raise NotFoundError(f"replica {replica_id} is not a member")
        if replica_id not in self._node.peers.hellos:
            self._node.peers.announce(replica_id, peer_address)

    async def promote(self, replica_id: str, *, timeout: float) -> None:
        """Make a learner a voter, once it has caught up."""

        def decide(before: Configuration) -> Configuration:
            after = before.with_voter(replica_id)
            self._reconfiguration.require_caught_up(replica_id)
            return after

        await self._reconfiguration.change(decide, timeout=timeout)

    async def remove(self, replica_id: str, *, timeout: float) -> None:
        """Remove a replica. A leader that is to be removed first transfers its leadership, and then raises
        NotLeaderError with the address of the new leader."""
        if replica_id == self._membership.replica_id:
            await self._transfer_away()
        await self._reconfiguration.change(lambda before: before.without(replica_id), timeout=timeout)

    async def transfer(self, replica_id: str = "") -> None:
        """Transfer the leadership to that voter, or to any that has all entries."""
        self._reconfiguration.require_leadership()
        if replica_id == self._membership.replica_id:
            return
        member = self._membership.effective.get(replica_id)
        if replica_id and member is None:
            raise NotFoundError(f"there is no replica {replica_id} in this cluster")
        if member is not None and not member.voter:
            raise RefusedError(f"replica {replica_id} is a learner: it cannot lead")
        if not self._node.core.others:
            raise RefusedError("there is no other voter that could lead")
        if replica_id and replica_id not in self._node.peers.hellos:
            raise RefusedError(f"replica {replica_id} is not connected")
        reason_against = self._node.eligibility.reason_against(replica_id)
        if reason_against:
            raise RefusedError(f"replica {replica_id} cannot lead now: {reason_against}")
        if not await self._transfer_leadership(replica_id):
            what = f"replica {replica_id} did not take" if replica_id else "no other replica took"
            raise RefusedError(f"{what} the leadership over in time")
        if replica_id and self._node.core.leader_id != replica_id:
            raise RefusedError(
                f"replica {self._node.core.leader_id} was faster, and became the leader instead"
            )

    async def _transfer_away(self) -> None:
        """Transfer the leadership so that this replica can be removed, and raise NotLeaderError."""
        self._reconfiguration.require_leadership()
        if self._membership.effective.voters == (self._membership.replica_id,):
            # Only the error of this call is wanted: the last voter cannot be removed.
            self._membership.effective.without(self._membership.replica_id)
        await self.transfer()
        # This replica no longer leads, so this raises the NotLeaderError.
        self._reconfiguration.require_leadership()
