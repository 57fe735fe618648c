"""Judges this machine's clock: how far it is from a server's, and whether a program keeps it right."""

from __future__ import annotations

import ctypes
from collections.abc import Iterator

from h9s.clock import MAX_CLOCK_DIFFERENCE
from h9s.diagnosis.clocks import offset_words
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.machine.checks.finding import refuse
from h9s.machine.identity import Role

#: A larger difference, in seconds, gets a warning, because it distorts the times in the history and in
#: `howbectl`. Clocks that are synchronized by NTP differ by far less.
_NOTABLE_DIFFERENCE = 2.0
_REMEDY = (
    "keep the clocks of all machines in sync with NTP: run `timedatectl set-ntp true`, or install chrony"
)


def clock_findings(ahead: float, *, server: str) -> Iterator[Verdict]:
    """Judge the difference between two clocks. `ahead` is this machine's time minus that of `server`, in
    seconds."""
    if abs(ahead) <= _NOTABLE_DIFFERENCE:
        return
    yield (warning if abs(ahead) <= MAX_CLOCK_DIFFERENCE else fault)(
        f"this machine's clock is {offset_words(ahead)} that of {server}", _REMEDY
    )


def refuse_wrong_clock(ahead: float, *, role: Role) -> None:
    """Raise RefusedError if this machine's clock differs too much from that of the cluster that it joins."""
    refuse(clock_findings(ahead, server="the cluster"), role=role)


class _Timex(ctypes.Structure):
    """The beginning of the kernel's struct timex (adjtimex(2)), and more than enough room for the rest."""

    _fields_ = (
        ("modes", ctypes.c_uint),
        ("offset", ctypes.c_long),
        ("frequency", ctypes.c_long),
        ("maximum_error", ctypes.c_long),
        ("rest", ctypes.c_byte * 512),
    )


#: In microseconds. The kernel lets the error grow to this while no program corrects the clock.
_UNKNOWN_ERROR = 16_000_000


def is_synchronized() -> bool:
    """Return whether a program such as chrony keeps this machine's clock right, as `timedatectl` tells it."""
    timex = _Timex()
    return bool(ctypes.CDLL(None).adjtimex(ctypes.byref(timex)) >= 0 and timex.maximum_error < _UNKNOWN_ERROR)
