"""How slow this machine is. All time-outs of tests and of the laboratory grow with it.

`python -m cluster.slowness` prints the factor.
"""

from __future__ import annotations

import functools
import math
import os
import statistics
import time
from collections.abc import Callable

from h9s.errors import UsageError

#: If it is set, nothing is measured. Otherwise the result goes there, for the processes that this one starts.
VARIABLE = "H9S_TEST_SLOWNESS"
#: How long `_work` takes on a machine for which the time-outs are written.
_USUAL_SECONDS = 0.028
_ROUNDS = 5


def scaled(seconds: float) -> float:
    """Return the time-out for this machine. Such a limit promises nothing, and only ends what hangs."""
    return seconds * slowness()


@functools.cache
def slowness() -> float:
    """Return the factor, which is at least 1. Raises UsageError if the variable has no such number."""
    if not os.environ.get(VARIABLE):
        os.environ[VARIABLE] = f"{measure(time.perf_counter):g}"
    try:
        factor = float(os.environ[VARIABLE])
    except ValueError:
        factor = math.nan
    if not 1 <= factor < math.inf:
        raise UsageError(f"{VARIABLE} must be a number of at least 1, not {os.environ[VARIABLE]!r}")
    return factor


def measure(now: Callable[[], float]) -> float:
    """Time some work. The clock is the wall's, so a machine that is busy counts as slow too."""
    took = []
    for _ in range(_ROUNDS):
        begin = now()
        _work()
        took.append(now() - begin)
    return max(1.0, round(statistics.median(took) / _USUAL_SECONDS, 1))


def _work() -> None:
    sorted({str(number): number for number in range(60_000)}.items())


if __name__ == "__main__":
    try:
        print(f"{slowness():g}")
    except UsageError as error:
        raise SystemExit(f"error: {error.message}") from None
