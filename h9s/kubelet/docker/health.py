"""Configures an image's health check, which the engine runs, and interprets its results.

A check can also fail because the engine or containerd is slow or down. Such failures do not make the
container unhealthy. The functions are pure.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from itertools import zip_longest
from typing import Any

from h9s.kubelet.runtime.observed import HEALTHY, STARTING, UNHEALTHY

#: The verdict if the engine could not run the last checks.
UNKNOWN = "unknown"

_DURATIONS = {"interval": "Interval", "timeout": "Timeout", "start_period": "StartPeriod"}
_DEFAULT_RETRIES = 3
_DEFAULT_SECONDS = 30
#: The engine counts as delayed if it needs longer than this to end a check, or to ask containerd.
LATE_SECONDS = 2
#: The exit code that the engine records for a check that timed out or could not be run.
_NO_EXIT_CODE = -1
#: How the output of a check that took too long begins.
TIMED_OUT = "Health check exceeded timeout"
#: What the engine says in place of a command's output if it does not reach containerd, or not in time.
_ENGINE_FAILURE = re.compile(
    r"timed out starting health check|containerd\.sock|transport is closing|error reading from server"
    r"|the client connection is closing|ttrpc: closed|context (canceled|deadline exceeded)"
)


def is_engine_failure(message: str) -> bool:
    """Return whether the engine's reason why a command has not run says nothing about the container."""
    return _ENGINE_FAILURE.search(message) is not None


def request(settings: Mapping[str, int] | None) -> dict[str, Any]:
    """Return the `Healthcheck` of a new container. The engine takes from the image what is left out or 0.

    If `settings` is None, the image's check is turned off.
    """
    if settings is None:
        return {"Test": ["NONE"]}
    durations = {field: settings.get(name, 0) * 10**9 for name, field in _DURATIONS.items()}
    return {**durations, "Retries": settings.get("retries", 0)}


def verdict(inspected: Mapping[str, Any], *, now: float = 0.0, held_up_until: float = 0.0) -> tuple[str, str]:
    """Return the health of a running container ("" if it has no check), and why it is unhealthy.

    The engine's own status is not enough, because it calls a paused container unhealthy, whatever the checks
    have said. `now` is the time of the inspection, in seconds since 1970. Checks that began before the time
    `held_up_until` may have timed out because containerd was slow, so their timeouts are not blamed on the
    container. The health is `UNKNOWN` if the engine is to blame for the failures.
    """
    health = inspected["State"].get("Health")
    if not health:
        return "", ""
    log = health.get("Log") or ()
    settings = inspected["Config"].get("Healthcheck") or {}
    retries = settings.get("Retries") or _DEFAULT_RETRIES
    if log and health["FailingStreak"] >= retries:
        is_blamed = _blames_container(log, settings, now, held_up_until)
        # The end of the last check is estimated as `now`, so that check seems late if it ended a while ago.
        # It is therefore enough if the checks before it are real failures.
        were_enough_before = health["FailingStreak"] > retries and all(is_blamed[:-1][-retries:])
        if not (all(is_blamed[-retries:]) or were_enough_before):
            return UNKNOWN, ""
        return UNHEALTHY, f"exit code {log[-1]['ExitCode']}: {log[-1]['Output'].strip()}".removesuffix(": ")
    has_succeeded = health["Status"] == HEALTHY or any(each["ExitCode"] == 0 for each in log)
    return (HEALTHY if has_succeeded else STARTING), ""


def _blames_container(
    log: Sequence[Mapping[str, Any]], settings: Mapping[str, Any], now: float, held_up_until: float
) -> list[bool]:
    """Return for each check whether its result is caused by the container, and not by the engine.

    The engine may count the time that it needs to start a check towards the timeout. Such a slow engine is
    often also late in ending the check, so a timeout counts only if the check ended on time. Its end is
    estimated from the start of the next check, or is `now` for the last one.
    """
    timeout, interval = (settings.get(key, 0) / 10**9 or _DEFAULT_SECONDS for key in ("Timeout", "Interval"))
    results = []
    for check, following in zip_longest(log, log[1:]):
        if check["ExitCode"] != _NO_EXIT_CODE:
            results.append(True)
        elif check["Output"].startswith(TIMED_OUT):
            ended_by = now if following is None else _start(following) - interval
            results.append(
                _start(check) >= held_up_until and ended_by < _start(check) + timeout + LATE_SECONDS
            )
        else:
            results.append(not is_engine_failure(check["Output"]))
    return results


def _start(check: Mapping[str, Any]) -> float:
    return datetime.fromisoformat(check["Start"]).timestamp()
