"""Counts the function calls of a process between two signals.

Python loads this module at its start if the folder is in PYTHONPATH. It knows nothing of h9s, so it works
with every version, and it costs no time until the first signal.
"""

from __future__ import annotations

import cProfile
import os
import signal
from pathlib import Path

_FOLDER = Path(os.environ["H9S_BENCH_PROFILES"])
_profile = cProfile.Profile()


def _toggle(*_: object) -> None:
    """Start counting, or stop and write the profile. The file PID.counting exists in between."""
    marker = _FOLDER / f"{os.getpid()}.counting"
    if marker.exists():
        _profile.dump_stats(marker.with_suffix(".profile"))
        _profile.clear()
        marker.unlink()
    else:
        marker.touch()
        _profile.enable()


signal.signal(signal.SIGRTMIN, _toggle)
