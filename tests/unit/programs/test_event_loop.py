"""Long turns of the event loop are seen, and told from a busy machine."""

import asyncio
import time

import pytest

from h9s.clock import LoopClock, SystemClock
from h9s.monitoring.metrics import INTERVAL_SECONDS, measure_turns
from h9s.testing.virtual_loop import VirtualTimeLoop, run_virtual
from tests.waiting import until


def observed(turns: list[float], *, has_processor: bool = True) -> list[float]:
    """Return what is observed of turns that take so many seconds each, on virtual time."""
    found: list[float] = []
    used: list[float] = []

    async def run() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualTimeLoop)
        measuring = measure_turns(LoopClock(loop), processor_seconds=lambda: sum(used), observe=found.append)
        task = asyncio.create_task(measuring)
        await asyncio.sleep(0.03)
        for seconds in turns:
            loop.select(seconds)
            used.append(seconds if has_processor else 0.0)
            await asyncio.sleep(0.03)
        task.cancel()
        await asyncio.wait([task])

    run_virtual(run)
    return found


def test_a_long_turn_is_observed_with_its_processor_time():
    assert observed([0.2]) == [pytest.approx(0.2, abs=INTERVAL_SECONDS)]


def test_a_turn_that_merely_got_no_processor_is_none():
    assert observed([0.2], has_processor=False) == []


def test_many_short_turns_are_not_one_long():
    assert observed([0.002] * 20) == []


async def test_by_default_only_the_processor_time_of_the_thread_counts():
    found: list[float] = []
    began = time.thread_time()
    task = asyncio.create_task(measure_turns(SystemClock(), observe=found.append))
    await asyncio.sleep(0)
    time.sleep(0.2)  # noqa: ASYNC251
    end = time.thread_time() + 0.05
    while time.thread_time() < end:
        pass
    await until(lambda: found)
    task.cancel()
    await asyncio.wait([task])
    assert 0.05 <= sum(found) <= time.thread_time() - began
