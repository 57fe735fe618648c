"""A replica that should not lead, for example because its disk is full, leaves that to another one.

Each replica tells the others in its messages if it should not lead. Safety does not depend on this, and
neither does having a leader: such a replica votes and stores entries. It stands for election only after the
others have had their turn (`pre_vote`). If it is elected, it leads until an eligible replica can take over.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection

from h9s.raft.core import RaftCore

log = logging.getLogger(__name__)

#: Seconds between two attempts to transfer the leadership.
_PAUSE = 10.0
#: A replica that lacks at most this many entries gets them in a moment.
_MAX_LAG = 1000


class LeaderEligibility:
    """The reason why each replica should not lead, such as a full disk. A replica without one is eligible."""

    def __init__(
        self, *, core: RaftCore, is_connected: Callable[[str], bool], level_of: Callable[[str], int]
    ) -> None:
        self._core = core
        self._is_connected = is_connected
        self._level_of = level_of
        self._reasons: dict[str, str] = {}
        #: What speaks against this replica: the state of its disk, and that of its machine. "" is nothing.
        self.disk_trouble = self.machine_trouble = ""

    @property
    def own_reason_against(self) -> str:
        """Why this replica should not lead; empty if it may."""
        return self.machine_trouble or self.disk_trouble

    def update(self, name: str, reason_against: str) -> None:
        """Record the reason that the replica `name` gives against its own leadership."""
        # This runs for every message. Until some replica has given a reason, there is nothing to store.
        if reason_against or self._reasons:
            self._reasons[name] = reason_against

    def reason_against(self, name: str) -> str:
        """Return why the replica should not lead; empty if it may."""
        return self._reasons.get(name, "")

    def successors(self) -> Collection[str]:
        """Return the connected voters that could lead instead of this replica, those with the highest feature
        level first. If none is eligible, return all connected voters."""
        connected = [
            name for name in (str(voter.id) for voter in self._core.others) if self._is_connected(name)
        ]
        fit = [name for name in connected if not self.reason_against(name)]
        return sorted(fit or connected, key=self._level_of, reverse=True)

    def has_eligible_successor(self) -> bool:
        """Return whether an eligible replica has nearly all entries."""
        core = self._core
        return any(
            not self.reason_against(name) and core.match_index(name) >= core.last_index - _MAX_LAG
            for name in self.successors()
        )


class IneligibleLeaderTransfer:
    """Transfers the leadership if this replica should not lead."""

    def __init__(
        self,
        eligibility: LeaderEligibility,
        transfer_leadership: Callable[[], None],
        monotonic: Callable[[], float],
    ) -> None:
        self._eligibility = eligibility
        self._transfer_leadership = transfer_leadership
        self._monotonic = monotonic
        self._next_at = float("-inf")

    def consider(self) -> None:
        """Begin a transfer if this replica should not lead and an eligible successor exists. Call this while
        the replica leads, as often as you like."""
        now = self._monotonic()
        if not self._eligibility.own_reason_against or now < self._next_at:
            return
        if not self._eligibility.has_eligible_successor():
            return
        self._next_at = now + _PAUSE
        log.warning("transferring the leadership: %s", self._eligibility.own_reason_against)
        self._transfer_leadership()
