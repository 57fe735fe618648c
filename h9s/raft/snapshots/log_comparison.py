"""After a majority was lost for ever: which replica's data to continue with, and what that loses. Pure.

By Raft's rule a log is more up to date if its last entry has a later term, or the same term and a higher
index. It has every committed entry that a less up-to-date log has. So no confirmed write is lost if every
possible majority includes one of the replicas whose data is left.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from h9s.raft.snapshots.inspection import DataReport


class ReplicaLog(NamedTuple):
    """The data of one replica."""

    replica_id: str
    report: DataReport
    incarnation: int = 0

    @property
    def is_undamaged(self) -> bool:
        """Whether no part of the data is damaged."""
        return not self.report.problems


@dataclass(frozen=True)
class LogComparison:
    """The data that is left of a cluster."""

    replicas: Sequence[ReplicaLog]
    #: The voters and their incarnations, if they are known.
    voters: Mapping[str, int] = field(default_factory=dict)

    @property
    def most_up_to_date(self) -> ReplicaLog | None:
        """The undamaged data with the most up-to-date log; None if all is damaged."""
        whole = [replica for replica in self.replicas if replica.is_undamaged]
        return max(whole, key=lambda replica: replica.report.last, default=None)

    @property
    def missing_voters(self) -> tuple[str, ...]:
        """The voters whose data is damaged or missing, or belongs to another incarnation."""
        there = {(each.replica_id, each.incarnation) for each in self.replicas if each.is_undamaged}
        return tuple(name for name, incarnation in self.voters.items() if (name, incarnation) not in there)

    @property
    def has_all_committed(self) -> bool:
        """Whether the most up-to-date log has every committed entry. That is certain if fewer than half of
        the voters are missing, since every majority then includes a voter whose data is left."""
        return bool(self.voters) and 2 * len(self.missing_voters) <= len(self.voters) - 1

    def uncommitted(self, replica: ReplicaLog) -> int:
        """Return how many entries of this log the most up-to-date one lacks. None of them was ever
        committed."""
        most_up_to_date = self.most_up_to_date
        if most_up_to_date is None or not replica.is_undamaged:
            return 0
        terms = {index: term for _, index, term in most_up_to_date.report.journal.entries}
        # Entries before the beginning of that log are in its snapshot, and cannot be compared.
        first = min(terms, default=0)
        entries = replica.report.journal.entries
        return sum(terms.get(index) != term for _, index, term in entries if index >= first)
