"""Limits the rate of failed sign-ins. Only failures are counted and refused, so nobody can lock out a valid
credential, not even from the same address."""

from __future__ import annotations

import logging
from ipaddress import ip_network

from h9s.api.details import Details, Fault
from h9s.clock import Clock
from h9s.errors import TooManyFailuresError, UnauthenticatedError

logger = logging.getLogger(__name__)

#: How many failures a source may have at once.
BURST = 30
#: One failure is forgiven in each such interval.
INTERVAL_SECONDS = 2.0
#: How many pairs of network and cause are remembered. The one that was used longest ago is forgotten first.
MAX_SOURCES = 4096


class FailedSignIns:
    """The failures that one service of a replica has seen lately."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        #: By network and cause: the monotonic time at which all failures are forgiven, and whether the log
        #: has warned about them. The entry that was used last comes last.
        self._debts: dict[tuple[str, int], tuple[float, bool]] = {}

    def count(self, source: str, error: UnauthenticatedError) -> UnauthenticatedError:
        """Count a failed sign-in from the address `source`, and return the error to answer with. That is
        `error`, or TooManyFailuresError if the limit is exceeded. Callers keep the latter out of the audit
        log."""
        # Each cause is counted separately, so that a neighbour's guesses do not keep a client from hearing
        # that its token has expired.
        key = (network_of(source), hash(error.message))
        now = self._clock.monotonic()
        forgiven_at, is_logged = self._debts.pop(key, (now, False))
        if forgiven_at <= now:
            forgiven_at, is_logged = now, False
        if len(self._debts) >= MAX_SOURCES:
            del self._debts[next(iter(self._debts))]
        # Each failure moves `forgiven_at` one interval ahead. So its distance from now tells how many
        # failures still count.
        if forgiven_at - now <= (BURST - 1) * INTERVAL_SECONDS:
            self._debts[key] = (forgiven_at + INTERVAL_SECONDS, is_logged)
            return error
        self._debts[key] = (forgiven_at, True)
        if not is_logged:
            logger.warning("too many failed sign-ins from %s: %s", key[0], error.message)
        refusal = TooManyFailuresError(f"{TooManyFailuresError.PREFIX}{error.message}")
        return Details(Fault.TOO_MANY_FAILED_SIGN_INS).attach_to(refusal)


def network_of(source: str) -> str:
    """Return the IPv4 address itself, or the /64 of an IPv6 address, because one machine may have a whole
    /64."""
    try:
        return str(ip_network(f"{source}/64", strict=False)) if "." not in source else source
    except ValueError:
        return source
