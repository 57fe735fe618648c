"""Says which rule holds for each quantity, and makes a table of a run. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from h9s.api.workloads.saved_logs import NODE_BYTES
from h9s.raft.log.journal import DEFAULT_SEGMENT_BYTES
from h9s.raft.settings import StoreSettings
from tests.lab.churn import workload
from tests.lab.churn.growth import Levels, Returns, Rule, Within, periods

#: The quantities after one round, by host (or "cluster") and name. A quantity that is missing is 0.
Sample = Mapping[str, Mapping[str, float]]

_DATA = "/var/lib/h9s/server/data"
#: Raft's log reaches back to the older one of two snapshots. No setting shortens it.
_LOG_KIB = 2 * StoreSettings().snapshot_min_bytes / 1024
#: That log is also in the apiserver's memory, where each byte of it may take so many.
_LOG_IN_MEMORY = 2
#: SQLite writes its write-ahead log back after 1,000 pages of 16 KiB.
_WAL_KIB = 17 << 10

#: The first pattern that matches counts.
RULES: Mapping[str, Rule] = {
    "count: restarts": Within(0),
    "count: series *": Within(0),
    "count: zombies": Within(0),
    "count: *": Returns(),
    # The present revision of the stack that stays, and ten for rollbacks.
    "objects: ReplicaSet": Within(11),
    "objects: ImagePin": Within(11),
    "objects: *": Returns(),
    "seconds: age of the oldest event": Within(2 * workload.EVENT_SECONDS),
    "store KiB: journal": Within(_LOG_KIB),
    "store KiB: archive": Within(1.25 * workload.HISTORY_KIB),
    "store KiB: recent_history": Within(1.25 * workload.RECENT_HISTORY_KIB),
    f"disk KiB: {_DATA}/journal": Within(_LOG_KIB + DEFAULT_SEGMENT_BYTES / 1024),
    f"disk KiB: {_DATA}/history": Within(2 * workload.HISTORY_KIB + _WAL_KIB),
    f"disk KiB: {_DATA}/audit": Within(1.25 * workload.AUDIT_KIB),
    "disk KiB: /var/log/journal": Within(1.25 * workload.SYSTEM_JOURNAL_KIB),
    "files: /var/log/journal": Within(12),
    # They stay for a week, and no setting shortens that.
    "disk KiB: /var/lib/h9s/howbelet/saved-logs": Within(NODE_BYTES / 1024),
    "files: /var/lib/h9s/howbelet/saved-logs": Within(4096),
    # Each backup adds 400 KiB, and a prune leaves a few percent of unused data.
    "disk KiB: backup target": Levels(20),
    # These remember up to 4,096 events, 8,192 pod specs or 2,048 decoded objects. That takes hours of
    # rounds to fill, and no setting shortens it, so a smaller leak is only seen in the table of a longer run.
    **{f"memory KiB: {name}": Levels(256) for name in ("apiserver", "control-loops", "howbelet")},
    "memory KiB: *": Levels(64),
    # Docker's programs collect their garbage when their heap has doubled.
    "other memory KiB: *": Levels(512),
    "* KiB: *": Levels(4),
    # Each host serves the commands of every third round.
    "*": Levels(0.2),
}


class Row(NamedTuple):
    """One quantity of one host. `problem` is empty if it has come to rest."""

    name: str
    place: str
    values: Sequence[float]
    problem: str

    def __str__(self) -> str:
        figures = (self.values[0], *map(min, periods(self.values)), max(self.values))
        return f"{self.name:52}{self.place:8}{''.join(f'{each:10.0f}' for each in figures)}  {self.problem}"


def judge(samples: Sequence[Sample]) -> list[Row]:
    """Return a row for each quantity that any sample has. Raises ValueError if there are too few samples."""
    rows = []
    quantities = {(name, place) for each in samples for place in each for name in each[place]}
    for name, place in sorted(quantities):
        judged = values = [each[place].get(name, 0) for each in samples]
        if fnmatchcase(name, "memory KiB: *apiserver"):
            logs = (each[place]["store KiB: journal"] for each in samples)
            judged = [value - _LOG_IN_MEMORY * log for value, log in zip(values, logs, strict=True)]
        rule = next(rule for pattern, rule in RULES.items() if fnmatchcase(name, pattern))
        rows.append(Row(name, place, values, rule.problem(judged)))
    return rows


def table(rows: Sequence[Row]) -> str:
    """Return the first value of each row, the lowest of each period, and the highest of all."""
    titles = "".join(f"{title:>10}" for title in ("first", "period 1", "period 2", "period 3", "highest"))
    return "\n".join((" " * 60 + titles, *map(str, rows)))
