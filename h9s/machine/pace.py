"""How slow this machine is just now, so that it is not given up while it is still working."""

from __future__ import annotations

import time

#: A server of today takes half of this time for so many steps.
_STEPS, _USUAL_SECONDS = 500_000, 0.06
_MOST = 10.0


def slowness() -> float:
    """By how much to multiply a time limit that suits a usual machine: from 1 to 10.

    Times a piece of work, so it sees a weak processor, other load and a quota alike. Blocks meanwhile.
    """
    begin = time.monotonic()
    sum(number * number for number in range(_STEPS))
    return min(max((time.monotonic() - begin) / _USUAL_SECONDS, 1.0), _MOST)
