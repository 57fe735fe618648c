"""The state machine's two clocks. Both follow the leaders' wall clocks.

`time_ms` is what the last leader's clock showed, right or wrong. It dates the history, and may go back.
`ids_ms` decides whether a request id is too old. It never goes back, because a refused id must stay refused.
And it never stands still, because then no remembered id would ever expire.

If a leader's clock was ahead once, `ids_ms` stays ahead. Clients are told, and correct their ids. It then
runs a little slower than time, until time has caught up.
"""

from __future__ import annotations

from typing import NamedTuple

from h9s.store.old_formats import TWO_CLOCKS_LEVEL
from h9s.store.requests import MAX_AHEAD_MS

#: A longer time between two entries more likely means that a clock was set, so only this much of it counts.
_LONGEST_PAUSE_MS = 60_000
#: While `ids_ms` is ahead, it runs slower than time by one part in so many. So it takes 80 s to lose
#: `MAX_AHEAD_MS`, the time by which a client's clock may be ahead.
_LAG = 8


class Clocks(NamedTuple):
    """The two clocks of the state machine, in milliseconds since 1970. `time_ms` is 0 below the feature level
    `TWO_CLOCKS_LEVEL`."""

    ids_ms: int = 0
    time_ms: int = 0

    def after(self, time_ms: int, *, feature_level: int) -> Clocks:
        """Return the clocks after an entry whose proposer's clock showed `time_ms`."""
        if feature_level < TWO_CLOCKS_LEVEL:
            return Clocks(max(self.ids_ms, time_ms))
        # A `time_ms` of 0 is reserved: it says that no entry has set that clock yet.
        time_ms = max(time_ms, 1)
        passed = min(max(time_ms - self.time_ms, 0), _LONGEST_PAUSE_MS) if self.time_ms else 0
        return Clocks(max(self.ids_ms + passed - passed // _LAG, time_ms), time_ms)

    def above(self, floor_ms: int) -> Clocks:
        """Return clocks at which new ids are not refused. Ids at or below `floor_ms` are refused (see
        `requests`), and clients take their ids from `ids_ms`. So if that clock is not above the floor, it
        moves ahead of every id that has been accepted."""
        return self if self.ids_ms > floor_ms else self._replace(ids_ms=floor_ms + MAX_AHEAD_MS + 1)
