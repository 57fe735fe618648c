"""An image's health check, which the engine runs. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from h9s.kubelet.pods.observed import HEALTHY, STARTING, UNHEALTHY

#: The verdict if the engine could not run the last checks.
UNKNOWN = "unknown"

_DURATIONS = {"interval": "Interval", "timeout": "Timeout", "start_period": "StartPeriod"}
_DEFAULT_RETRIES = 3
_DEFAULT_TIMEOUT_SECONDS = 30
#: A check that is stopped for its timeout has ended so much later, unless the engine hangs.
_KILL_SECONDS = 11
#: What the engine says in place of a command's output if it does not reach containerd, or not in time.
_ENGINE_FAILURE = re.compile(
    r"timed out starting health check|containerd\.sock|transport is closing|error reading from server"
    r"|grpc: the client connection is closing|context (canceled|deadline exceeded)"
)


def is_engine_failure(message: str) -> bool:
    """Whether the engine's reason why a command has not run says nothing about the container."""
    return _ENGINE_FAILURE.search(message) is not None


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
    settings = inspected["Config"].get("Healthcheck") or {}
    retries = settings.get("Retries") or _DEFAULT_RETRIES
    if log and health["FailingStreak"] >= retries:
        timeout = settings.get("Timeout", 0) / 10**9 or _DEFAULT_TIMEOUT_SECONDS
        if any(_could_not_run(each, timeout) for each in log[-retries:]):
            return UNKNOWN, ""
        return UNHEALTHY, f"exit code {log[-1]['ExitCode']}: {log[-1]['Output'].strip()}".removesuffix(": ")
    has_succeeded = health["Status"] == HEALTHY or any(each["ExitCode"] == 0 for each in log)
    return HEALTHY if has_succeeded else STARTING, ""


def _could_not_run(check: Mapping[str, Any], timeout: float) -> bool:
    if check["ExitCode"] != -1:
        return False
    if not check["Output"].startswith("Health check exceeded timeout"):
        return is_engine_failure(check["Output"])
    took = datetime.fromisoformat(check["End"]) - datetime.fromisoformat(check["Start"])
    return took.total_seconds() > timeout + _KILL_SECONDS
