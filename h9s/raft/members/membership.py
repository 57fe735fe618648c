"""Which configuration is in effect on one replica: the last one in its log, committed or not.

A configuration takes effect when its entry is appended, and is undone when its entry is truncated. If the
log has none, the one of the newest snapshot is in effect. Without that it is the initial one: the members
from the settings, or none for a replica that joins.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from h9s.raft.log.entries import CONFIGURATION_COMMAND, Entry
from h9s.raft.members.configuration import Configuration, Member


class Membership:
    """The members as one replica knows them. `incarnation` is the replica's own."""

    def __init__(self, *, replica_id: str, incarnation: int = 0, initial: Configuration) -> None:
        self.replica_id = replica_id
        self.incarnation = incarnation
        #: Called when another configuration takes effect.
        self.on_change: Callable[[], None] = lambda: None
        self._initial = initial
        #: Index and configuration, ascending. The first one is the snapshot's, or the initial one at 0.
        self._stack: list[tuple[int, Configuration]] = [(0, initial)]

    # --- looking -----------------------------------------------------------------------------

    @property
    def effective(self) -> Configuration:
        """The configuration in effect."""
        return self._stack[-1][1]

    @property
    def index(self) -> int:
        """The index of the entry with the configuration in effect."""
        return self._stack[-1][0]

    @property
    def changes(self) -> tuple[tuple[int, Configuration], ...]:
        """All configurations in the log and the snapshot, with their indexes. The last one is in effect."""
        return tuple(self._stack)

    def configuration_at(self, index: int) -> tuple[int, Configuration]:
        """Return the configuration that was in effect after the entry `index`, and the index of its own
        entry."""
        return next((item for item in reversed(self._stack) if item[0] <= index), self._stack[0])

    def incarnation_of(self, replica_id: str) -> int:
        """Return the incarnation of a member; 0 for others."""
        member = self.effective.get(replica_id)
        return 0 if member is None else member.incarnation

    def is_member(self, replica_id: str, incarnation: int) -> bool:
        """Return whether the replica is a member with this incarnation."""
        member = self.effective.get(replica_id)
        return member is not None and member.incarnation == incarnation

    @property
    def self_member(self) -> Member | None:
        """This replica, if it is a member with its own incarnation."""
        member = self.effective.get(self.replica_id)
        return member if member is not None and member.incarnation == self.incarnation else None

    @property
    def is_voter(self) -> bool:
        """Whether this replica is a voter."""
        member = self.self_member
        return member is not None and member.voter

    def is_retired_at(self, index: int) -> bool:
        """Return whether this replica was removed by the configuration that was in effect after that
        entry."""
        return (self.replica_id, self.incarnation) in self.configuration_at(index)[1].retired

    # --- following the log -------------------------------------------------------------------

    def appended(self, index: int, command: bytes) -> None:
        """Put the configuration of an appended entry into effect, if the entry has one."""
        if command[:1] == CONFIGURATION_COMMAND:
            self._stack.append((index, Configuration.decode(command[1:])))
            self.on_change()

    def truncated(self, index: int) -> None:
        """Forget the configurations in the entries from `index` on, which were removed from the log."""
        before = len(self._stack)
        while len(self._stack) > 1 and self._stack[-1][0] >= index:
            self._stack.pop()
        if len(self._stack) != before:
            self.on_change()

    def reset_to_snapshot(
        self, index: int, configuration: Configuration | None, log: Iterable[Entry]
    ) -> None:
        """Begin with the configuration of the snapshot at `index`, which is None if the snapshot has none.
        `log` has the entries that follow the snapshot."""
        base = (0, self._initial) if configuration is None else (index, configuration)
        found = (
            (entry.index, Configuration.decode(entry.command[1:]))
            for entry in log
            if entry.index > index and entry.command[:1] == CONFIGURATION_COMMAND
        )
        self._stack = [base, *found]
        self.on_change()
