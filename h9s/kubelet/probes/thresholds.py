"""Computes a probe's result from its answers, and when it runs next. The functions are pure.

The result changes after as many equal answers in a row as the probe's thresholds require. Until a startup
or readiness probe has succeeded once, it runs more often, at growing intervals up to its period. The failures
of these extra attempts do not count, so that the container has as much time as its probe allows.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, replace

from h9s._pb import probes_pb2
from h9s.kubelet.pods.sync_state import ProbeResult

_FIRST_PAUSE_SECONDS = 0.1
_PAUSE_FACTOR = 2.0
#: Timers are not exact, and may be a little early.
_TOLERANCE_SECONDS = 0.05


class ProbeKind(enum.Enum):
    """The kind of a probe: what its result means for the container."""

    STARTUP = "Startup"
    LIVENESS = "Liveness"
    READINESS = "Readiness"


@dataclass(frozen=True)
class Timings:
    """A probe's settings, with Kubernetes' defaults. The thresholds count answers in a row."""

    initial_delay_seconds: float = 0.0
    period_seconds: float = 10.0
    timeout_seconds: float = 1.0
    success_threshold: int = 1
    failure_threshold: int = 3

    @classmethod
    def of(cls, probe: probes_pb2.Probe) -> Timings:
        """Return the probe's settings. Where 0 makes no sense, it means the default, as in Kubernetes."""
        return cls(
            float(probe.initial_delay_seconds),
            float(probe.period_seconds or cls.period_seconds),
            float(probe.timeout_seconds or cls.timeout_seconds),
            probe.success_threshold or cls.success_threshold,
            probe.failure_threshold or cls.failure_threshold,
        )


@dataclass(frozen=True)
class ProbeHistory:
    """The answers of one probe for one run of a container. `successes` and `failures` count those in a
    row."""

    result: ProbeResult = ProbeResult.UNKNOWN
    successes: int = 0
    failures: int = 0
    #: Answers since the start, counted or not.
    answers: int = 0
    has_succeeded: bool = False
    #: The time of the last counted failure, on a monotonic clock.
    failed_at: float | None = None


def record_answer(history: ProbeHistory, timings: Timings, *, is_success: bool, now: float) -> ProbeHistory:
    """Return the history with one more answer. This is where a probe's result changes."""
    answers = history.answers + 1
    if is_success:
        successes = history.successes + 1
        is_enough = successes >= timings.success_threshold
        result = ProbeResult.SUCCESS if is_enough else history.result
        return replace(
            history,
            result=result,
            successes=successes,
            failures=0,
            answers=answers,
            has_succeeded=True,
            failed_at=None,
        )
    # At most one failure counts in each period.
    if (
        history.failed_at is not None
        and now - history.failed_at < timings.period_seconds - _TOLERANCE_SECONDS
    ):
        return replace(history, successes=0, answers=answers)
    failures = history.failures + 1
    result = ProbeResult.FAILURE if failures >= timings.failure_threshold else history.result
    return replace(history, result=result, successes=0, failures=failures, answers=answers, failed_at=now)


def next_delay_seconds(history: ProbeHistory, timings: Timings, kind: ProbeKind, *, now: float) -> float:
    """Return when the probe runs again, counted from the answer at `now`. Counted failures are one period
    apart; until the first success, the probe also runs in between."""
    if history.has_succeeded or kind is ProbeKind.LIVENESS or history.failed_at is None:
        return timings.period_seconds
    # The exponent is bounded so that a probe that fails for months does not overflow a float.
    pause = _FIRST_PAUSE_SECONDS * _PAUSE_FACTOR ** min(history.answers - 1, 32)
    return min(pause, max(history.failed_at + timings.period_seconds - now, _FIRST_PAUSE_SECONDS))


def is_final(history: ProbeHistory, kind: ProbeKind) -> bool:
    """Return whether further answers do not matter: the container has started, or will be stopped."""
    if kind is ProbeKind.STARTUP:
        return history.result is not ProbeResult.UNKNOWN
    return kind is ProbeKind.LIVENESS and history.result is ProbeResult.FAILURE
