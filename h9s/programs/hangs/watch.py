"""Follows the beats of one process, and logs and records when they stop.

A process counts *beats* while its event loop turns. One that stands still for a while is *stalled*. If that
lasts too long, it is *hung*, and is restarted.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from h9s.clock import Clock
from h9s.programs.hangs.records import Hang, HangRecords
from h9s.programs.hangs.standstill import RUNNING, STARTING, Limits, Standstill, Trouble
from h9s.programs.hangs.threads import Activity

logger = logging.getLogger(__name__)

#: A start consists of a few long steps, with at most one beat between two of them. So a process counts as
#: starting, with `limits_at_start`, until it has this many beats.
STARTING_BEATS = 5
#: A process is suspect once its event loop has waited or computed for so long without a beat.
_SUSPECT_SECONDS = 0.5


class HangWatch:
    """The watch over one run of one process. The watcher calls `look` about once a second."""

    def __init__(
        self,
        process: str,
        *,
        read_activity: Callable[[], Activity],
        records: HangRecords | None,
        clock: Clock,
        components: Sequence[str] = (),
        may_restart: bool = True,
        limits_at_start: Limits = STARTING,
    ) -> None:
        """Begin to watch a process.

        Without `records`, a hang is only logged. `components` is as in `Hang`. Unless the watcher
        `may_restart` the process, it is reported as stalled for as long as it stands still.
        """
        self._may_restart = may_restart
        self._limits_at_start = limits_at_start
        self._process = process
        self._components = components
        self._read_activity = read_activity
        self._records = records
        self._clock = clock
        self._beats = 0
        self._looked_at = clock.monotonic()
        #: The time since the last beat. It is None while the beats keep coming.
        self._standstill: Standstill | None = None
        #: What is wrong with the process, as of the last look. Once it is hung, the watcher kills it, and
        #: this does not change any more.
        self.hang: Hang | None = None
        if records is not None:
            # An earlier watcher may have ended before it could withdraw its record of a standstill.
            records.withdraw(process)

    @property
    def is_hung(self) -> bool:
        """Whether the process has to be restarted."""
        return self.hang is not None and self.hang.trouble is Trouble.HUNG

    @property
    def is_suspect(self) -> bool:
        """Whether the process has begun to stand still, and neither a disk nor the load is the cause."""
        if self._standstill is None or self._standstill.activity.is_blocked:
            return False
        return self._standstill.waiting + self._standstill.computing >= _SUSPECT_SECONDS

    def look(self, beats: int) -> None:
        """Judge the process, which has counted this many beats since it started."""
        if self.is_hung:
            return
        now = self._clock.monotonic()
        elapsed, self._looked_at = now - self._looked_at, now
        if beats != self._beats:
            self._beats, self._standstill = beats, None
            self.end()
            return
        if self._standstill is None:
            self._standstill = Standstill(self._read_activity())
        else:
            self._standstill = self._standstill.after_look(self._read_activity(), elapsed=elapsed)
            trouble = self._standstill.trouble(self._limits_at_start if beats < STARTING_BEATS else RUNNING)
            if trouble is Trouble.HUNG and not self._may_restart:
                trouble = Trouble.STALLED
            if trouble is not None:
                self._report(trouble)

    def end(self) -> None:
        """Withdraw the report of a standstill, because the process beats again or has ended by itself."""
        if self.hang is None or self.is_hung:
            return
        logger.info("the process %s no longer stands still", self._process)
        self.hang = None
        if self._records is not None:
            self._records.withdraw(self._process)

    def _report(self, trouble: Trouble) -> None:
        if self.hang is not None and self.hang.trouble is trouble:
            return
        self.hang = Hang(self._process, trouble, self._clock.wall(), self._components)
        if self._records is not None:
            self._records.save(self.hang)
        if trouble is Trouble.HUNG:
            logger.error("the process %s hangs: restarting it", self._process)
        else:
            logger.warning("%s", self.hang)
