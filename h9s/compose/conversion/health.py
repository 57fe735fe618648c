"""A service's health check as probes."""

from __future__ import annotations

import math

from h9s.api.stacks import stack_labels
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.keys import Keys

#: How often a starting container is checked unless the file says otherwise, in seconds.
_START_INTERVAL = 2
#: The largest `failureThreshold`, for a probe that never gives up.
_NO_LIMIT = 2**31 - 1


def has_health_check(keys: Keys) -> bool:
    """Return whether the service's file gives it a health check."""
    check = keys.section("healthcheck")
    return not check.boolean("disable") and (check.peek("test") or ["NONE"])[0] != "NONE"


def is_unchecked(keys: Keys) -> bool:
    """Return whether the service's file turns every health check off, also that of its image."""
    check = keys.section("healthcheck")
    return check.boolean("disable") or (check.peek("test") or [""])[0] == "NONE"


def convert_health_check(service: Service) -> None:
    """Convert a service's health check to probes.

    In Swarm, a container gets no traffic before the first success, and is restarted after `retries` failures.
    In Compose, the check only tells whether it is healthy.
    """
    keys, container = service.keys.section("healthcheck"), service.container
    test = keys.take("test")
    if is_unchecked(service.keys):
        # The other settings have no effect in Docker either, so they need no warning.
        for key in keys:
            keys.take(key)
        return
    if not service.is_for_swarm:
        # Under Compose, a container gets traffic whether it is healthy or not.
        service.annotations[stack_labels.REACH_UNREADY] = "true"
    if not test:
        # The test comes from the image, so the howbelet gets only the settings, in an annotation.
        settings = {key: keys.seconds(key) for key in ("interval", "timeout", "start_period")}
        settings |= {"retries": keys.integer("retries"), "restart": int(service.is_for_swarm)}
        given = (f"{key}={value}" for key, value in settings.items() if value)
        service.annotations[stack_labels.HEALTH_CHECK] = ",".join(["image", *given])
        return
    if test[0] not in ("CMD", "CMD-SHELL"):
        raise keys.error("test", "expected CMD or CMD-SHELL and then a command, or NONE")
    if len(test) < 2:
        keys.note("test", "it has no command, so it always fails")
        test = ["CMD", "false"]
    command = test[1:] if test[0] == "CMD" else ["/bin/sh", "-c", *test[1:]]
    # The defaults for the interval, the retries and the timeout are Docker's.
    interval = keys.seconds("interval") or 30
    retries = keys.integer("retries") or 3
    probe = {"exec": {"command": command}, "timeoutSeconds": keys.seconds("timeout") or 30}
    start_interval = keys.seconds("start_interval") or min(interval, _START_INTERVAL)
    regular_probe = probe | {"periodSeconds": interval, "failureThreshold": retries}
    # Only a Swarm service uses `start_timeout`. Under Compose a start may take any time, which satisfies
    # `start_period` too. So the key is read in both cases, and causes no warning that it is ignored.
    start_timeout = keys.seconds("start_period") + interval * retries
    if not service.is_for_swarm:
        container["startupProbe"] = probe | {"periodSeconds": start_interval, "failureThreshold": _NO_LIMIT}
        container["readinessProbe"] = regular_probe
        return
    container["startupProbe"] = probe | {
        "periodSeconds": start_interval,
        "failureThreshold": math.ceil(start_timeout / start_interval) + 1,
    }
    container["livenessProbe"] = regular_probe
