"""Decides whether a process hangs. Pure.

A process's event loop counts a *beat* every second. A *standstill* is the time since the last beat.

Only time that is the process's own fault counts against it. The watcher looks about once a second, and books
the time since its last look by the first of these rules that applies:

1. A thread is blocked, as on a disk. That never counts, because killing the process would gain nothing: it
   ends only when the disk answers, and the next one would block as well.
2. The loop's thread runs, or waits for a CPU. Only the CPU time that it got counts, so an overloaded machine
   does not make a process hang.
3. The loop's thread sleeps while another one runs. It may be waiting for that thread, so the time counts as
   computing too.
4. All threads sleep or are stopped. That is a deadlock, and the time counts as waiting.

The process hangs when waiting and computing together have used up its `Limits`. One look books two seconds at
most. If it comes later, the watcher itself was frozen or starved, and the process has had no chance either.
"""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass, replace
from typing import NamedTuple

from h9s.programs.hangs.threads import Activity

LONGEST_LOOK_SECONDS = 2.0
#: A standstill is reported once it has used this share of its limits.
NOTICE_SHARE = 0.4
#: A process is reported once it has been blocked for so long.
BLOCKED_SECONDS = 6.0


class Limits(NamedTuple):
    """The seconds for which an event loop may wait or compute without a beat. The shares add up: half of each
    limit is a hang too."""

    waiting: float
    computing: float


#: On a very slow machine, an ordinary turn of the loop can take several seconds of CPU time. But the node of
#: a hung howbelet stays ready for only 40 s, and the restart must come before its pods are replaced.
RUNNING = Limits(waiting=15.0, computing=30.0)
STARTING = Limits(waiting=40.0, computing=50.0)
#: The start of an apiserver replays its log and migrates its files, which takes longer the more data it has.
REPLAYING = Limits(waiting=40.0, computing=math.inf)


class Trouble(enum.StrEnum):
    """What is wrong with a process that stands still. The values are stored in records."""

    #: It stands still, and will be restarted if that goes on.
    STALLED = "Stalled"
    #: The process waits for a disk, and is left alone.
    BLOCKED = "BlockedOnDisk"
    #: It has stood still for too long, and is restarted.
    HUNG = "Hung"


@dataclass(frozen=True)
class Standstill:
    """How a process has spent the time since its last beat, in seconds."""

    #: What its threads did at the last look.
    activity: Activity
    waiting: float = 0.0
    computing: float = 0.0
    blocked: float = 0.0

    def after_look(self, activity: Activity, *, elapsed: float) -> Standstill:
        """Return the standstill after another look, `elapsed` seconds after the one before."""
        seconds = min(elapsed, LONGEST_LOOK_SECONDS)
        if activity.is_blocked:
            return replace(self, activity=activity, blocked=self.blocked + seconds)
        if activity.is_loop_runnable:
            # The CPU time may be the sum for several processes, which falls when one of them ends.
            used = max(activity.loop_cpu_seconds - self.activity.loop_cpu_seconds, 0.0)
            return replace(self, activity=activity, computing=self.computing + min(used, seconds))
        if activity.is_runnable:
            return replace(self, activity=activity, computing=self.computing + seconds)
        return replace(self, activity=activity, waiting=self.waiting + seconds)

    def trouble(self, limits: Limits) -> Trouble | None:
        """Return what is wrong with the process, or None if it is too early to say."""
        used_share = self.waiting / limits.waiting + self.computing / limits.computing
        if used_share >= 1.0:
            return Trouble.HUNG
        # A start that reads a long log from a slow disk is blocked now and then, but it gets on.
        if self.blocked >= BLOCKED_SECONDS and self.blocked > self.waiting + self.computing:
            return Trouble.BLOCKED
        if used_share >= NOTICE_SHARE:
            return Trouble.STALLED
        return None
