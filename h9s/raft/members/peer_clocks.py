"""The wall clocks of the other replicas, as their messages show them.

A connection between replicas outlasts a jump of either clock. So they still see each other's time when
certificates no longer let anybody else connect.
"""

from __future__ import annotations

from h9s.clock import Clock


class PeerClocks:
    """The clocks of the connected replicas. Followers hear from each other only in elections."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        #: By replica: its wall clock minus this machine's monotonic one, in seconds. That stays true when
        #: this machine's wall clock is set.
        self._offsets: dict[str, float] = {}

    def heard(self, name: str, time_ms: int) -> None:
        """Record the time in a message that has just arrived. It is 0 if the message has none."""
        if time_ms:
            self._offsets[name] = time_ms / 1000 - self._clock.monotonic()

    def disconnected(self, name: str) -> None:
        """Forget a replica's clock."""
        self._offsets.pop(name, None)

    def ahead_ms(self, name: str) -> int | None:
        """Return how far a replica's clock is ahead of this machine's, or None if that is not known."""
        if name not in self._offsets:
            return None
        return round((self._offsets[name] + self._clock.monotonic() - self._clock.wall()) * 1000)
