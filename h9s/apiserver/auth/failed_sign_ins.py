"""Limits the rate of failed sign-ins. Only failures are counted and refused, so nobody can lock out a valid
credential, not even from the same address."""

from __future__ import annotations

import logging
from ipaddress import ip_network

from h9s.api.details import Details, Fault
from h9s.clock import Clock
from h9s.errors import TooManyFailuresError, UnauthenticatedError

logger = logging.getLogger(__name__)

#: So many failures at once, and then one for each interval.
BURST, INTERVAL_SECONDS = 30, 2.0
MAX_SOURCES = 4096


class FailedSignIns:
    """The failures that one service of a replica has seen lately."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        #: When all failures are forgiven (monotonic), and whether the log has said so; the newest last.
        self._debts: dict[tuple[str, int], tuple[float, bool]] = {}

    def count(self, source: str, error: UnauthenticatedError) -> UnauthenticatedError:
        """Return the error to answer with: `error`, or TooManyFailuresError, which is not for the audit
        log."""
        # By cause too: a neighbour's guesses must not keep a client from hearing that its token has expired.
        key, now = (network_of(source), hash(error.message)), self._clock.monotonic()
        until, is_logged = self._debts.pop(key, (now, False))
        if until <= now:
            until, is_logged = now, False
        if len(self._debts) >= MAX_SOURCES:
            del self._debts[next(iter(self._debts))]
        if until - now <= (BURST - 1) * INTERVAL_SECONDS:
            self._debts[key] = (until + INTERVAL_SECONDS, is_logged)
            return error
        self._debts[key] = (until, True)
        if not is_logged:
            logger.warning("too many failed sign-ins from %s: %s", key[0], error.message)
        refusal = TooManyFailuresError(f"{TooManyFailuresError.PREFIX}{error.message}")
        return Details(Fault.TOO_MANY_FAILED_SIGN_INS).on(refusal)


def network_of(source: str) -> str:
    """Return the IPv4 address itself, or the /64 of an IPv6 address, because one machine may have a whole
    /64."""
    try:
        return str(ip_network(f"{source}/64", strict=False)) if "." not in source else source
    except ValueError:
        return source
