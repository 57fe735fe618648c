"""Measures how slow this machine is at the moment, and stretches timeouts by that factor."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from h9s.clock import Clock, SystemClock
from h9s.concurrency.waiting import wait_until
from h9s.errors import TimeoutExpiredError

#: The length of the loop that is timed.
_STEPS = 500_000
#: A *usual machine* runs that loop within this time. A current server needs about half of it.
_USUAL_SECONDS = 0.06
_LARGEST_FACTOR = 10.0
#: How long a usual machine may take to start its components.
_START_SECONDS = 90.0
#: How often a usual machine is asked whether it is ready.
_INTERVAL_SECONDS = 0.1
_SYSTEM_CLOCK = SystemClock()


def slowness(clock: Clock = _SYSTEM_CLOCK) -> float:
    """Return the factor, from 1 to 10, by which to multiply a time limit that suits a usual machine.

    It times a piece of work, so it sees a weak processor, other load and a quota alike. The call blocks
    meanwhile.
    """
    begin = clock.monotonic()
    sum(number * number for number in range(_STEPS))
    return min(max((clock.monotonic() - begin) / _USUAL_SECONDS, 1.0), _LARGEST_FACTOR)


async def await_on_this_machine(
    check: Callable[[], Awaitable[str]],
    *,
    what: str,
    seconds: float = _START_SECONDS,
    watch: Callable[[], None] | None = None,
    on_missing: Callable[[str], None] | None = None,
    clock: Clock = _SYSTEM_CLOCK,
) -> None:
    """Repeat `check`, which returns what is still missing, until it returns "". Raises TimeoutExpiredError.

    The timeout is `seconds` on a usual machine. A slow one gets more time, and is asked less often. `watch`
    may raise an error to end the wait early, and `on_missing` is told what is missing.
    """
    begin, factor = clock.monotonic(), 1.0
    missing = ""

    def note(found: str) -> None:
        nonlocal missing
        missing = found
        if on_missing is not None:
            on_missing(found)

    # Wait in parts, because the load that slows the machine down may only come with what is awaited.
    while True:
        waited = clock.monotonic() - begin
        factor = max(factor, slowness())
        if waited >= seconds * factor:
            break
        with suppress(TimeoutExpiredError):
            await wait_until(
                check,
                what=what,
                timeout=seconds / 3,
                interval=_INTERVAL_SECONDS * factor,
                watch=watch,
                on_missing=note,
                clock=clock,
            )
            return
    raise TimeoutExpiredError(f"{what}: timed out after {waited:.0f} s, waiting for {missing}")
