"""A service's health check as probes."""

from __future__ import annotations

import math

from h9s.compose.conversion.context import Service
from h9s.compose.conversion.keys import Keys

#: How often a starting container is checked unless the file says otherwise, in seconds.
_START_INTERVAL = 2


def has_health_check(keys: Keys) -> bool:
    """Whether the service's file gives it a health check."""
    check = keys.section("healthcheck")
    return not check.boolean("disable") and (check.peek("test") or ["NONE"])[0] != "NONE"


def convert_health_check(service: Service) -> None:
    """As in Swarm: no traffic before the first success, and a restart after `retries` failures."""
    keys, container = service.keys.section("healthcheck"), service.container
    test = keys.take("test")
    if keys.boolean("disable") or (test and test[0] == "NONE"):
        for key in keys:
            keys.take(key)
        return
    if not test:
        if list(keys):
            keys.note("", "ignored: it needs a test, since the HEALTHCHECK of an image is not run")
        return
    if test[0] not in ("CMD", "CMD-SHELL") or len(test) < 2:
        raise keys.error("test", "expected CMD or CMD-SHELL and then a command, or NONE")
    command = test[1:] if test[0] == "CMD" else ["/bin/sh", "-c", *test[1:]]
    interval, retries = keys.seconds("interval") or 30, keys.integer("retries") or 3
    probe = {"exec": {"command": command}, "timeoutSeconds": keys.seconds("timeout") or 30}
    early = keys.seconds("start_interval") or min(interval, _START_INTERVAL)
    patience = keys.seconds("start_period") + interval * retries
    container["startupProbe"] = probe | {
        "periodSeconds": early,
        "failureThreshold": math.ceil(patience / early) + 1,
    }
    container["livenessProbe"] = probe | {"periodSeconds": interval, "failureThreshold": retries}
