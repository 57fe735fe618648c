"""Watches the supervisor, as it watches the components. `h9s.machine.supervisor.watchdog` explains why."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import NoReturn

from h9s.clock import Clock
from h9s.concurrency.periods import sleep_until_next
from h9s.machine.supervisor.watchdog import Watchdog
from h9s.machine_parts.layout import SUPERVISOR
from h9s.programs.hangs.pulse import BEAT_SECONDS, Supervision
from h9s.programs.hangs.threads import read_activity
from h9s.programs.hangs.watch import HangWatch

logger = logging.getLogger(__name__)

#: systemd takes two seconds to end the supervisor, and this process then gets SIGTERM.
_RESTART_SECONDS = 10.0


async def watch_supervisor(
    supervision: Supervision, watchdog: Watchdog | None, *, pid: int, clock: Clock
) -> NoReturn:
    """Report when the supervisor stands still, and have systemd restart it if it hangs.

    Without a `watchdog`, nothing would start the supervisor again, so it is only reported.
    """
    new_watch = partial(
        HangWatch,
        SUPERVISOR,
        read_activity=partial(read_activity, [pid]),
        records=supervision.records,
        clock=clock,
    )
    watch = new_watch(may_restart=watchdog is not None)
    while True:
        await sleep_until_next(BEAT_SECONDS)
        watch.look(supervision.supervisor_pulse.beats)
        if watch.is_hung and watchdog is not None and watchdog.trigger():
            await asyncio.sleep(_RESTART_SECONDS)
            logger.error(
                "systemd has not restarted the supervisor: check NotifyAccess in `systemctl cat h9s`"
            )
            watch = new_watch(may_restart=False)
