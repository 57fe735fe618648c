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

#: If more time passes between two entries, it was rather a clock that was set.
_LONGEST_PAUSE_MS = 60_000
#: While `ids_ms` is ahead, it loses one part in so many. A client may be ahead by as much as that takes 80
#: s.
_LAG = 8


class Clocks(NamedTuple):
    """The two clocks of the state machine, in milliseconds since 1970. `time_ms` is 0 until there are two
    clocks."""

    ids_ms: int = 0
    time_ms: int = 0

    def after(self, time_ms: int, *, feature_level: int) -> Clocks:
        """Return the clocks after an entry whose proposer's clock showed `time_ms`."""
        if feature_level < TWO_CLOCKS_LEVEL:
            return Clocks(max(self.ids_ms, time_ms))
        time_ms = max(time_ms, 1)
        passed = min(max(time_ms - self.time_ms, 0), _LONGEST_PAUSE_MS) if self.time_ms else 0
        return Clocks(max(self.ids_ms + passed - passed // _LAG, time_ms), time_ms)

    def above(self, floor_ms: int) -> Clocks:
        """Return clocks at which new ids are not refused because of the floor. If they would be, the clock of
        the ids moves ahead of every id that has been accepted."""
        return self if self.ids_ms > floor_ms else self._replace(ids_ms=floor_ms + MAX_AHEAD_MS + 1)
