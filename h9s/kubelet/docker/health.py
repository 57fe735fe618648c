"""An image's health check, which the engine runs. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from h9s.kubelet.pods.observed import HEALTHY, STARTING, UNHEALTHY

_DURATIONS = {"interval": "Interval", "timeout": "Timeout", "start_period": "StartPeriod"}
_DEFAULT_RETRIES = 3


def request(settings: Mapping[str, int] | None) -> dict[str, Any]:
    """A new container's `Healthcheck`. The engine takes from the image what is left out or 0."""
    if settings is None:
        return {"Test": ["NONE"]}
    durations = {field: settings.get(name, 0) * 10**9 for name, field in _DURATIONS.items()}
    return {**durations, "Retries": settings.get("retries", 0)}


def verdict(inspected: Mapping[str, Any]) -> tuple[str, str]:
    """The health of a running container, "" if it has no check, and why it is unhealthy. The engine's own
    status would not do: a pause makes it unhealthy, whatever the checks have said."""
    health = inspected["State"].get("Health")
    if not health:
        return "", ""
    log = health.get("Log") or ()
    retries = (inspected["Config"].get("Healthcheck") or {}).get("Retries") or _DEFAULT_RETRIES
    if log and health["FailingStreak"] >= retries:
        return UNHEALTHY, f"exit code {log[-1]['ExitCode']}: {log[-1]['Output'].strip()}".removesuffix(": ")
    has_succeeded = health["Status"] == HEALTHY or any(each["ExitCode"] == 0 for each in log)
    return HEALTHY if has_succeeded else STARTING, ""
