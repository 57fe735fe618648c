"""Logs refused connections without filling the log: a refused replica tries again at once."""

from __future__ import annotations

import logging
from collections.abc import Callable

#: Between two warnings of the same reason, in seconds.
_REMINDER_INTERVAL = 60.0

log = logging.getLogger(__name__)


class RefusedConnections:
    """The refused replicas, by the name in their certificates. Times are in seconds."""

    def __init__(self, *, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        #: The last warning of each, and when it was logged.
        self._said: dict[str, tuple[str, float]] = {}

    def refused(self, name: str, reason: str) -> None:
        """Log a warning if the reason is new, or was logged long ago."""
        now = self._monotonic()
        last_reason, last_said = self._said.get(name, ("", now))
        if reason != last_reason or now >= last_said + _REMINDER_INTERVAL:
            self._said[name] = reason, now
            log.warning("refusing the connection of %s: %s", name or "?", reason)

    def accepted(self, name: str) -> None:
        """Forget the refusals of a replica that is accepted now, so that the next one is logged at once."""
        self._said.pop(name, None)
