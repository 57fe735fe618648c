"""Asks this machine's supervisor to end the pods, and waits for that."""

from __future__ import annotations

import os
import signal

from h9s.clock import Clock
from h9s.concurrency.waiting import becomes_true
from h9s.errors import TimeoutExpiredError
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine_parts.layout import HOWBELET, Layout

_TIMEOUT_SECONDS = 80.0


def stop_pods(layout: Layout, *, clock: Clock) -> bool:
    """End this machine's pods in order and have them replaced elsewhere. Return False if h9s does not run.

    The howbelet is not restarted until h9s starts again. Raises TimeoutExpiredError.
    """
    state = load_supervisor(layout.supervisor_state)
    if state is None:
        return False
    os.kill(state.pid, signal.SIGUSR1)
    if not becomes_true(lambda: not _howbelet_runs(layout), timeout=_TIMEOUT_SECONDS, clock=clock):
        raise TimeoutExpiredError(f"the howbelet is still running after {_TIMEOUT_SECONDS:.0f} s")
    return True


def _howbelet_runs(layout: Layout) -> bool:
    state = load_supervisor(layout.supervisor_state)
    return state is not None and any(each.name == HOWBELET and each.pid for each in state.components)
