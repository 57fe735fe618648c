"""Computes when something that failed may be retried. The functions are pure; the numbers are Kubernetes'."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class BackoffPolicy:
    """How the delay before a retry grows, in seconds. A delay is reset `reset_after` seconds after its last
    increase."""

    initial: float = 10.0
    maximum: float = 300.0
    factor: float = 2.0
    reset_after: float = 600.0

    def delay(self, failures: int) -> float:
        """Return the delay after this many failures in a row, counted from 1."""
        # The exponent is bounded so that a pod that fails for months does not overflow a float.
        return min(self.initial * self.factor ** min(failures - 1, 64), self.maximum)


@dataclass(frozen=True)
class Backoff:
    """The delay before the next restart, and when it was set."""

    delay: float
    since: float


def retry_at(policy: BackoffPolicy, backoff: Backoff | None, failed_at: float) -> float | None:
    """Return when something that ended at `failed_at` may start again, or None if it may at once."""
    if backoff is None or failed_at - backoff.since > policy.reset_after:
        return None
    return failed_at + backoff.delay


def advance(policy: BackoffPolicy, backoff: Backoff | None, failed_at: float, now: float) -> Backoff:
    """Return the back-off after a restart at `now`: at first the initial delay, then doubled each time."""
    if backoff is None or failed_at - backoff.since > policy.reset_after:
        return Backoff(policy.initial, now)
    return Backoff(min(backoff.delay * policy.factor, policy.maximum), now)
