"""Whether the replicas of a simulated cluster have converged: one leader, the same log, the same state."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from h9s.raft.members.configuration import Configuration, Member
from h9s.raft.replicated_store import ReplicatedStore


class Convergence:
    """Reads the running replicas, and changes nothing.

    `names`: all replicas; `stores`: the running ones; `incarnations`: the number of each replica's disk.
    """

    def __init__(
        self, names: Sequence[str], stores: Mapping[str, ReplicatedStore], incarnations: Mapping[str, int]
    ) -> None:
        self._names = names
        self._stores = stores
        self._incarnations = incarnations
        #: The replica that lost its disk last, and the newest configuration at that time.
        self._loss: tuple[str, int] | None = None

    def ready_leaders(self) -> list[str]:
        """The replicas that believe to lead and accept writes."""
        return [name for name in sorted(self._stores) if self._stores[name].leadership().ready]

    def members(self) -> list[str]:
        """The members that the leader knows; all replicas while there is not exactly one leader."""
        leaders = self.ready_leaders()
        if len(leaders) != 1:
            return sorted(self._names)
        return [member.id for member in self._with_a_machine(self._stores[leaders[0]].membership.effective)]

    def _with_a_machine(self, configuration: Configuration) -> list[Member]:
        """The members, except for a name that was added again before its removed replica had stopped.

        That replica has to stop all the same, and the name then waits for a new disk, which nobody brings.
        """
        stopped = {former.id for former in configuration.retired} - set(self._names)
        return [
            each for each in configuration.members if each.voter or each.incarnation or each.id not in stopped
        ]

    def is_retired(self, name: str) -> bool:
        """Whether a committed configuration has removed the replica."""
        return any(
            (name, self._incarnations[name])
            in store.membership.configuration_at(store.node.core.commit_index)[1].retired
            for store in self._stores.values()
        )

    # --- lost disks --------------------------------------------------------------------------

    def lost_disk(self, name: str) -> None:
        """The replica is about to lose its disk."""
        self._loss = name, max((store.membership.index for store in self._stores.values()), default=0)

    @property
    def all_have_their_data(self) -> bool:
        """Whether the last replica that lost its disk is a member with the new disk, or was removed."""
        if self._loss is None:
            return True
        lost, newest = self._loss
        return any(self._has_recovered(store, lost, newest) for store in self._stores.values())

    def _has_recovered(self, store: ReplicatedStore, lost: str, newest: int) -> bool:
        index, configuration = store.membership.configuration_at(store.node.core.commit_index)
        member = configuration.get(lost)
        if member is None:
            return index > newest
        return member.incarnation == self._incarnations[lost] and not member.promote

    def may_lose(self, name: str) -> bool:
        """Whether the cluster is sure to survive the loss of this replica's disk: all others run and have
        their data, no change of members is running, and the others are a majority."""
        leaders = self.ready_leaders()
        if not self.all_have_their_data or len(leaders) != 1:
            return False
        configuration = self._stores[leaders[0]].membership.effective
        if self._unsettled(leaders[0]) or not configuration.get(name):
            return False
        if any(self._stores[member].membership.effective != configuration for member in self.members()):
            return False
        others = set(configuration.voters) - {name}
        return 2 * len(others) > len(configuration.voters)

    # --- level -------------------------------------------------------------------------------

    def remaining_difference(self) -> str:
        """Why the members have not converged; empty if they have."""
        if sorted(self._stores) != sorted(self._names):
            return f"only {sorted(self._stores)} are up"
        leaders = self.ready_leaders()
        if len(leaders) != 1:
            return f"{leaders} lead"
        unsettled = self._unsettled(leaders[0])
        if unsettled:
            return unsettled
        members = self.members()
        cores = {name: self._stores[name].node.core for name in members}
        positions = {
            name: (core.last_index, core.commit_index, core.applied_index) for name, core in cores.items()
        }
        if len({index for position in positions.values() for index in position}) != 1:
            return f"(last, committed, applied) differ: {positions}"
        if len({self._stores[name].machine.state_hash() for name in members}) != 1:
            return "the state hashes differ"
        return ""

    def _unsettled(self, leader: str) -> str:
        """What is still to be done about the members; empty if nothing is."""
        store = self._stores[leader]
        membership = store.membership
        if membership.index > store.node.core.commit_index:
            return f"the configuration {membership.index} is not committed"
        for member in self._with_a_machine(membership.effective):
            if member.promote:
                return f"{member.id} has not caught up"
            if member.id not in self._stores:
                return f"the member {member.id} does not run"
            if member.voter and member.incarnation != self._incarnations[member.id]:
                return f"{member.id} has lost its data, and is a voter"
        retired = membership.effective.retired
        staying = [name for name in sorted(self._stores) if (name, self._incarnations[name]) in retired]
        return f"{staying} were removed, and do not stop" if staying else ""
