"""Notices when HAProxy no longer answers, and kills it if it hangs. `Haproxy.run` then starts it again."""

from __future__ import annotations

import asyncio
from typing import NoReturn

from h9s.clock import Clock
from h9s.concurrency.periods import sleep_until_next
from h9s.concurrency.tasks import cancel_and_wait
from h9s.ingress.haproxy import Haproxy
from h9s.programs.hangs.records import HangRecords
from h9s.programs.hangs.threads import read_activity
from h9s.programs.hangs.watch import STARTING_BEATS, HangWatch

#: HAProxy's name in the records of hangs.
HAPROXY = "HAProxy"
#: The time between two commands that test whether HAProxy answers.
_ASK_SECONDS = 2.0
#: The time between two checks for a hang while such a command is unanswered.
_LOOK_SECONDS = 1.0


async def watch_haproxy(haproxy: Haproxy, *, records: HangRecords | None, clock: Clock) -> NoReturn:
    """Watch each HAProxy that is started, until cancelled.

    A `HangWatch` judges a process by a count of *beats*, which must keep growing. Here each answer is a beat.
    """
    while True:
        await sleep_until_next(_ASK_SECONDS)
        if haproxy.master is None:
            continue
        watch = HangWatch(
            HAPROXY, read_activity=lambda: read_activity(haproxy.processes), records=records, clock=clock
        )
        try:
            await _watch_one(haproxy, watch)
        finally:
            watch.end()
            haproxy.set_hang("")  # No hang is reported any longer.


async def _watch_one(haproxy: Haproxy, watch: HangWatch) -> None:
    """Return when the HAProxy that runs now has ended, or has been killed."""
    master = haproxy.master
    # `master` is set only after HAProxy has begun to serve. So the count begins at the number of beats with
    # which the watch no longer treats a process as starting.
    answers = STARTING_BEATS
    question = asyncio.create_task(haproxy.is_answering())
    try:
        while haproxy.master == master:
            await asyncio.wait([question], timeout=_LOOK_SECONDS)
            # The master does not answer while it reads a configuration, which has a time limit of its own.
            if haproxy.is_loading or (question.done() and question.result()):
                answers += 1
            watch.look(answers)
            if watch.is_hung:
                await haproxy.kill()
                return
            haproxy.set_hang(str(watch.hang or ""))
            if question.done():
                await sleep_until_next(_ASK_SECONDS)
                question = asyncio.create_task(haproxy.is_answering())
    finally:
        await cancel_and_wait(question)
