"""A leader whose disk is full or hangs transfers its leadership to another replica.

Each replica tells the others in its messages if it should not lead. Safety does not depend on this: such a
replica votes, stores entries and may be elected, but it soon transfers the leadership.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection

from h9s.raft.core import RaftCore

log = logging.getLogger(__name__)

#: Seconds between two attempts to transfer the leadership because of a full disk.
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
        #: Why this replica should not lead; empty if it may.
        self.own_reason_against = ""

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


class FullDiskLeadershipTransfer:
    """Transfers the leadership if this replica's disk is full."""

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
        """Begin a transfer if the disk is full and an eligible successor exists. Call this while the replica
        leads, as often as you like."""
        now = self._monotonic()
        if not self._eligibility.own_reason_against or now < self._next_at:
            return
        if not self._eligibility.has_eligible_successor():
            return
        self._next_at = now + _PAUSE
        log.warning("transferring the leadership: %s", self._eligibility.own_reason_against)
        self._transfer_leadership()


class SlowDiskLeadershipTransfer:
    """Transfers the leadership if this replica's disk hangs. A hanging disk is dangerous: the entries that
    the others commit would pile up in memory, and nobody would notice that one copy is missing."""

    def __init__(self, core: RaftCore, transfer_leadership: Callable[[], None]) -> None:
        self._core = core
        self._timeout = core.settings.disk_timeout
        self._transfer_leadership = transfer_leadership
        #: The journal's write that was running at the last tick, and when it was first seen.
        self._write: object = None
        self._since = 0.0

    def advance(self) -> None:
        """Check how long the current write has taken, and begin a transfer if the disk hangs. Call this at
        every tick."""
        write, now = self._core.journal.current_write, self._core.monotonic()
        if write is not self._write or not self._core.is_leader:
            self._write, self._since = write, now
        elif write is not None and now - self._since >= self._timeout and self._core.others:
            log.warning(
                "the disk has not answered for %.1f s: another replica should lead", now - self._since
            )
            self._since = now
            self._transfer_leadership()
