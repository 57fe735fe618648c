"""Decides when a replica ticks its Raft core, and stops the replica at the first exception.

The core does nothing by itself. A tick is one pass in which it does what is due: it begins an election,
appends proposals, commits and applies entries, and sends heartbeats. A tick is due when a message arrived,
when something was proposed, and when the core's next deadline passes.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from h9s.concurrency.periods import until_beat
from h9s.raft.core import RaftCore
from h9s.raft.environment import Environment

log = logging.getLogger(__name__)


class Ticker:
    """Ticks the core of one replica, on its event loop. Everything that may change the core runs through
    `run_or_stop`."""

    def __init__(
        self,
        core: RaftCore,
        environment: Environment,
        *,
        tick: Callable[[], None],
        after_tick: Callable[[], None],
        on_timer: Callable[[], None],
        on_stall: Callable[[float], None],
    ) -> None:
        """Set the callbacks. After an error, nothing is called any more.

        `tick` does the work of one tick, and `after_tick` is called if that has succeeded. `on_timer` is
        called at least once per `idle_heartbeat_interval`. `on_stall` gets the seconds in which this process
        did not run.
        """
        self._core = core
        self._environment = environment
        self._do_tick = tick
        self._after_tick = after_tick
        self._do_on_timer = on_timer
        self._on_stall = on_stall
        self._tick_is_scheduled = False
        #: Whether `run_or_stop` is running a function. It may be changing the core, so no tick may begin.
        self._is_running = False
        self._timer: asyncio.TimerHandle | None = None
        #: When the timer is due. If this process runs much later than that, it was stalled.
        self._expected = core.monotonic()
        self.is_stopped = False
        self._has_failed = False

    def start(self) -> None:
        """Set the timer for the next tick. Each time that it fires, it is set again."""
        now = self._core.monotonic()
        longest = self._core.settings.idle_heartbeat_interval
        if not self._core.is_leader:
            # Fire together with the other periodic timers of this process, so that it wakes only once.
            longest = until_beat(longest, now=now)
        # A timer may fire just before the core's deadline. It is then set again, for at least a millisecond.
        wait = max(min(self._core.next_deadline() - now, longest), 0.001)
        self._expected = now + wait
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._environment.loop.call_later(wait, self._on_timer)

    def stop(self) -> None:
        """Stop ticking, and call nothing any more."""
        self.is_stopped = True
        if self._timer is not None:
            self._timer.cancel()

    def fail(self, error: BaseException) -> None:
        """Stop because of an error. Only the first one is reported: others often follow from it."""
        self.stop()
        if not self._has_failed:
            self._has_failed = True
            self._environment.on_fatal(error)

    def run_or_stop(self, act: Callable[[], None]) -> bool:
        """Call `act`, unless this replica has stopped, and return whether it succeeded. An exception stops
        the replica."""
        if self.is_stopped:
            return False
        outer, self._is_running = self._is_running, True
        try:
            act()
        except Exception as error:  # noqa: BLE001 - whatever it is, the replica must not go on
            self.fail(error)
            return False
        finally:
            self._is_running = outer
        return True

    def tick_now(self) -> None:
        """Tick now. If called from within `run_or_stop`, tick at the next turn of the event loop instead."""
        if self._is_running:
            self.tick_soon()
        else:
            self._tick()

    def tick_soon(self) -> None:
        """Tick at the next turn of the event loop. All calls until then share that tick."""
        if not self._tick_is_scheduled and not self.is_stopped:
            self._tick_is_scheduled = True
            self._environment.loop.call_soon(self._scheduled_tick)

    def run_then_tick_if_needed(self, act: Callable[[], None]) -> None:
        """Call `act` as `run_or_stop` does, and tick at the next turn if something can be applied or
        committed afterwards."""
        if self.run_or_stop(act) and self._has_work_left():
            self.tick_soon()

    def detect_stall(self) -> None:
        """Report the time in which this process did not run to `on_stall`. Call this before anything is
        judged by the time that has passed. Messages that arrived while this process did not run still wait in
        the sockets, so that time must not count as silence of the others."""
        now = self._core.monotonic()
        late = now - self._expected
        if late <= self._core.settings.heartbeat_interval:
            return
        self._expected = now
        self._on_stall(late)
        if late > self._core.settings.election_timeout_min / 2:
            log.warning("this replica was stalled for %.2f s", late)

    def _scheduled_tick(self) -> None:
        self._tick_is_scheduled = False
        self._tick()

    def _tick(self) -> None:
        if not self.run_or_stop(self._do_tick):
            return
        self._after_tick()
        if self._has_work_left():
            self.tick_soon()
        # If the tick has moved the core's deadline to before the timer, the timer is set anew.
        if not self.is_stopped and self._core.next_deadline() < self._expected:
            self.start()

    def _has_work_left(self) -> bool:
        """Return whether there is more to apply, or an entry can be committed because it is on this disk now.
        In the second case no message from another replica will cause the tick."""
        core, synced = self._core, self._core.journal.synced_index
        if core.applied_index < core.commit_index:
            return True
        if not core.is_leader:
            return False
        is_alone = not core.others and synced >= (core.term_start_index or 0)
        if is_alone and core.applied_index < synced:
            return True
        # `waits_for_own_sync` is the entry that the last tick did not commit only because it was not on this
        # disk yet, or 0. It may have reached the disk since.
        return 0 < core.waits_for_own_sync <= synced

    def _on_timer(self) -> None:
        if self.is_stopped:
            return
        self._tick()
        self.run_or_stop(self._do_on_timer)
        if not self.is_stopped:
            self.start()
