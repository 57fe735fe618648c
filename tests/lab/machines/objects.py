"""Waits for objects with the howbectl of a bare host."""

from __future__ import annotations

from cluster.lab.bare.laboratory import BareLaboratory
from tests.waiting import TIMEOUT_SECONDS


def wait_for(lab: BareLaboratory, host: str, goal: str, *words: str) -> None:
    """Wait until objects are as `wait --for` says. `words`: the objects, and further options."""
    # The command itself says best what was still missing.
    limit = f"--timeout={TIMEOUT_SECONDS:.0f}s"
    lab.run(host, "howbectl", "wait", f"--for={goal}", *words, limit, timeout=2 * TIMEOUT_SECONDS)
