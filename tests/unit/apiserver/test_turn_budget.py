"""Requests share what one turn of the event loop may do."""

import asyncio
from collections import Counter

from h9s.apiserver.turn_budget import TurnBudget
from tests.unit.apiserver.support import Turns, virtual


async def work(budget, turns, steps, cost=1):
    """The turn of each step."""
    done = []
    for _ in range(steps):
        await budget.take(cost)
        done.append(turns.number)
    return done


@virtual
async def test_a_turn_has_the_same_limit_for_any_number_of_requests():
    budget = TurnBudget(10)
    with Turns() as turns:
        done = await asyncio.gather(*(work(budget, turns, 20) for _ in range(50)))
    assert max(Counter(turn for each in done for turn in each).values()) <= 22


@virtual
async def test_a_short_request_does_not_wait_for_long_ones():
    budget = TurnBudget(100)
    with Turns() as turns:
        *long, short = await asyncio.gather(*(work(budget, turns, steps) for steps in (2000, 2000, 50)))
    assert short[-1] < 8 < min(each[-1] for each in long)


@virtual
async def test_work_beyond_the_limit_gets_a_turn_and_a_cancelled_request_needs_none():
    budget = TurnBudget(10)
    with Turns() as turns:
        first, cancelled, last = (asyncio.create_task(work(budget, turns, 1, 1000)) for _ in range(3))
        await asyncio.sleep(0)
        cancelled.cancel()
        assert 0 < (await last)[0] - (await first)[0] <= 2
