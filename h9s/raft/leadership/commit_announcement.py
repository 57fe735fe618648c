"""When the leader sends its commit index (Raft's leaderCommit) to the followers, so that they can apply.

The next AppendEntries with an entry carries it as well. If a writer writes again as soon as it is answered,
a message for the commit index alone is superfluous, and would wake every follower once more for each write.
So the leader waits a moment for the next entry, as TCP delays its acknowledgements.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from h9s.raft.core import RaftCore

#: How long to wait for the next entry. A client on the same network is back after one to three milliseconds.
_DELAY_SECONDS = 0.004
#: A wait that ends without a new entry has delayed the followers for nothing. So the next commit indexes are
#: sent at once: this many at first, and twice as many after each further such wait, up to the maximum.
_MIN_AT_ONCE = 4
_MAX_AT_ONCE = 256


class CommitAnnouncement:
    """Calls `announce` for a commit index, unless an entry has carried it before."""

    def __init__(
        self, *, core: RaftCore, announce: Callable[[], None], loop: asyncio.AbstractEventLoop
    ) -> None:
        self._core = core
        self._announce = announce
        self._loop = loop
        self._is_scheduled = False
        #: How many commit indexes are still to be sent at once, and how many there were after the last wait.
        self._at_once = self._last_at_once = 0

    def consider(self) -> None:
        """Call this when something may have been committed."""
        if self._is_scheduled or not self._core.must_send_commit_index:
            return
        if self._at_once:
            self._at_once -= 1
            self._announce()
        else:
            self._is_scheduled = True
            self._loop.call_later(_DELAY_SECONDS, self._after_delay, self._core.commit_index)

    def _after_delay(self, commit_index: int) -> None:
        self._is_scheduled = False
        if self._core.sent_commit_index >= commit_index:
            # The wait has saved a message: another message has carried the commit index.
            self._last_at_once = 0
            self.consider()
            return
        self._at_once = self._last_at_once = min(max(2 * self._last_at_once, _MIN_AT_ONCE), _MAX_AT_ONCE)
        self._announce()
