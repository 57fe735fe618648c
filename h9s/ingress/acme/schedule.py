"""Decides when to order which certificate. Pure.

The invariant: orders stay within the limits of Let's Encrypt, however often they fail. A host that fails does
not keep the other hosts of its certificate from getting one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from h9s._pb.acme_pb2 import AcmeFailure, AcmeState
from h9s.api.ingress.routing.rules import Problem
from h9s.ingress.acme.tls_secrets import Stored
from h9s.ingress.acme.wanted import Wanted, digest
from h9s.ingress.certificate_list import is_among
from h9s.monitoring.certificates import date_of

MINUTE = 60.0
HOUR = 3600.0
DAY = 86_400.0
WEEK = 604_800.0
FAILED, DELAYED = "CertificateFailed", "CertificateDelayed"

# The authority allows 300 orders in 3 hours. The limits for one namespace, and for retries, are lower, so
# that these leave room for other orders.
ORDER_WINDOW = 3 * HOUR
_MAX_ORDERS = 250
_MAX_ORDERS_OF_NAMESPACE = 100
_MAX_ORDERS_FOR_RETRY = 125
_MAX_ORDERS_OF_NAMESPACE_FOR_RETRY = 50
#: The authority allows 5 certificates a week for the same hosts. This many are ordered without a delay.
_QUICK_DUPLICATES = 3
#: The time between further ones. Only 2 such gaps fit into the 168 hours of a week, which makes 5 in all.
_DUPLICATE_GAP = 60 * HOUR
#: The least time between two renewals, as a fraction of the certificate's lifetime. Without it, a machine
#: with a wrong clock would find each new certificate due at once.
_RENEWAL_GAP = 1 / 50
#: A shorter gap, in seconds, for the first renewals that the authority asks for: it may be about to revoke
#: the certificate.
_SUGGESTED_GAP = HOUR
#: The prefix of the kinds of failures in publishing a TXT record. The authority does not see these
#: failures, so they do not count against its limits.
DNS_FAILURE = "dns:"


class Backoff(NamedTuple):
    """The seconds to wait after a failure.

    The wait begins at `first`, and doubles with each failure up to `longest`. It is at most `changed` if
    the configuration that failed has changed since.
    """

    first: float
    longest: float
    changed: float

    def retry_time(self, failure: AcmeFailure | None, version: str) -> float:
        """Return the earliest time for the next attempt. `version` identifies the present configuration."""
        if failure is None or not failure.count:
            return 0.0
        delay = min(self.first * 2.0 ** min(failure.count - 1, 20), self.longest)
        if version != failure.version:
            delay = min(delay, self.changed)
        return max(failure.time + delay, failure.retry_after)


#: The authority allows 5 failed validations of a host in an hour. It also blocks a host that keeps failing
#: more than once a day over a long time.
HOST_BACKOFF = Backoff(5 * MINUTE, DAY, 30 * MINUTE)
#: For all other failures.
ERROR_BACKOFF = Backoff(MINUTE, HOUR, MINUTE)


class Notice(NamedTuple):
    """A warning for an Ingress. It is recorded again if `since` changes."""

    problem: Problem
    since: float = 0.0


class Step(NamedTuple):
    """What to do for one certificate: order these hosts now, if any; look again at `next_time`."""

    hosts: tuple[str, ...] = ()
    next_time: float = float("inf")
    notices: tuple[Notice, ...] = ()
    #: Orders with fewer failures go first.
    failures: int = 0


class _Wait(NamedTuple):
    """One reason to put an order off: until when, and what the Ingresses are told about it."""

    until: float = 0.0
    notices: tuple[Notice, ...] = ()


def next_step(
    wanted: Wanted,
    stored: Stored,
    state: AcmeState,
    *,
    versions: Mapping[str, str],
    email: str,
    now: float,
    suggested: float | None = None,
) -> Step:
    """Return the next step for a certificate.

    `stored` is what its Secret holds now, and `wanted.secret` is that Secret's namespace and name. `versions`
    has a hash of each host's configuration: a host that has failed is retried sooner when its hash changes.
    The account's `email` does the same for a failure of the authority. `suggested` is when the authority
    wants the stored certificate renewed.
    """
    if stored.is_foreign:
        return Step()

    # Leave out the hosts that have failed lately.
    failed = {host: state.host_failures[host] for host in wanted.hosts if host in state.host_failures}
    retries = {
        host: _backoff_of(failure).retry_time(failure, versions[host]) for host, failure in failed.items()
    }
    usable = tuple(host for host in wanted.hosts if retries.get(host, 0.0) <= now)
    next_retry = min((time for time in retries.values() if time > now), default=float("inf"))
    notices = _notices_about_hosts(wanted, failed, versions)

    # Go on with an order that was placed. Otherwise wait until a new one is needed.
    order = state.orders.get("/".join(wanted.secret))
    if order is not None and order.url and set(order.hosts) <= set(usable):
        hosts, is_placed = tuple(order.hosts), True
    else:
        hosts, is_placed = usable, False
        due = _due_time(wanted, usable, stored, suggested)
        if due > now:
            return Step((), min(due, next_retry), notices)

    # Wait after errors. The authority's limits hold up only a new order.
    own_failure = state.certificate_failures.get(digest(*wanted.hosts))
    counts = [failure.count for failure in (*map(failed.get, hosts), own_failure) if failure is not None]
    failures = max(counts, default=0)
    waits = [_after_error(wanted, state.authority_failure, email), _after_error(wanted, own_failure, "")]
    if not is_placed:
        waits.append(_after_same_hosts(wanted, hosts, stored, state, now, is_suggested=suggested is not None))
        waits.append(_after_many_orders(wanted, state, now, is_retry=failures > 0))
    for wait in waits:
        notices += wait.notices
    allowed = max(wait.until for wait in waits)
    if allowed > now:
        return Step((), min(allowed, next_retry), notices)
    return Step(hosts, notices=notices, failures=failures)


def _warn(wanted: Wanted, reason: str, message: str, since: float = 0.0) -> tuple[Notice, ...]:
    """Return the same warning for each Ingress that wants the certificate."""
    return tuple(Notice(Problem(key, reason, message), since) for key in wanted.ingresses)


def _notices_about_hosts(
    wanted: Wanted, failed: Mapping[str, AcmeFailure], versions: Mapping[str, str]
) -> tuple[Notice, ...]:
    """Return the warnings about hosts that cannot be ordered, or have failed."""
    notices = tuple(Notice(problem) for problem in wanted.problems)
    for host, failure in failed.items():
        # A DNS failure is not reported once the settings have changed: they may be right now, which the
        # next attempt will soon show.
        if failure.version == versions[host] or not failure.kind.startswith(DNS_FAILURE):
            notices += _warn(wanted, FAILED, f"{host}: {failure.message}", failure.described)
    return notices


def _after_error(wanted: Wanted, failure: AcmeFailure | None, version: str) -> _Wait:
    """Return the wait after a failure that is not that of one host."""
    if failure is None or not failure.count:
        return _Wait()
    notices = _warn(wanted, FAILED, f"secret {wanted.secret[1]!r}: {failure.message}", failure.described)
    return _Wait(ERROR_BACKOFF.retry_time(failure, version), notices)


def _after_same_hosts(
    wanted: Wanted, hosts: Sequence[str], stored: Stored, state: AcmeState, now: float, *, is_suggested: bool
) -> _Wait:
    """Return the wait after the earlier certificates for exactly these hosts."""
    same_hosts = digest(*hosts)
    duplicates = sorted(use.time for use in state.issued if use.key == same_hosts)
    if not duplicates:
        return _Wait()
    if stored.hosts == set(hosts):
        # This is a renewal. It must only wait some time after the last certificate.
        gap = max((stored.not_after - stored.not_before) * _RENEWAL_GAP, MINUTE)
        if is_suggested and len(duplicates) < _QUICK_DUPLICATES:
            gap = min(gap, _SUGGESTED_GAP)
        return _Wait(duplicates[-1] + gap)
    allowed = _duplicate_time(duplicates)
    if allowed <= now:
        return _Wait()
    reason = f"its hosts have had {_QUICK_DUPLICATES} certificates in a week"
    message = f"secret {wanted.secret[1]!r}: {reason}; the next can be ordered at {date_of(allowed)}"
    return _Wait(allowed, _warn(wanted, DELAYED, message))


def _after_many_orders(wanted: Wanted, state: AcmeState, now: float, *, is_retry: bool) -> _Wait:
    """Return the wait after too many orders. A retry has a warning about its failure already."""
    allowed = _order_time(state, wanted.secret[0], is_retry=is_retry)
    if allowed <= now or is_retry:
        return _Wait(allowed)
    message = f"secret {wanted.secret[1]!r}: waiting after too many orders in 3 hours"
    return _Wait(allowed, _warn(wanted, DELAYED, message))


def _backoff_of(failure: AcmeFailure) -> Backoff:
    return ERROR_BACKOFF if failure.kind.startswith(DNS_FAILURE) else HOST_BACKOFF


def _due_time(wanted: Wanted, usable: Sequence[str], stored: Stored, suggested: float | None) -> float:
    """Return the time from which the Secret needs a certificate for the usable hosts.

    A certificate is renewed when the authority suggests, or else when a third of its lifetime is left. At
    the latest, it is renewed when a sixth is left.
    """
    if not usable:
        return float("inf")
    lifetime = stored.not_after - stored.not_before
    latest = stored.not_after - lifetime / 6
    if not all(is_among(host, usable) for host in stored.hosts & {*wanted.hosts, *wanted.unordered}):
        # A host that fails now would lose its valid certificate, so it gets time to recover.
        return latest
    if stored.hosts != set(usable):
        # The Secret has no certificate, or one for other hosts, so a new one is due at once.
        return 0.0
    return stored.not_after - lifetime / 3 if suggested is None else min(suggested, latest)


def _duplicate_time(earlier: Sequence[float]) -> float:
    """Return when the same hosts may get another certificate, after those at these times (sorted)."""
    if len(earlier) < _QUICK_DUPLICATES:
        return 0.0
    return min(earlier[-1] + _DUPLICATE_GAP, earlier[-_QUICK_DUPLICATES] + WEEK)


def _order_time(state: AcmeState, namespace: str, *, is_retry: bool) -> float:
    """Return when the namespace may place another order."""
    everybody = [use.time for use in state.placed]
    own = [use.time for use in state.placed if use.key == namespace]
    limits = (
        (everybody, _MAX_ORDERS_FOR_RETRY if is_retry else _MAX_ORDERS),
        (own, _MAX_ORDERS_OF_NAMESPACE_FOR_RETRY if is_retry else _MAX_ORDERS_OF_NAMESPACE),
    )
    # The times are in order. Under each limit, there is room again once the oldest of the last `limit`
    # orders has left the window.
    return max((times[-limit] + ORDER_WINDOW for times, limit in limits if len(times) >= limit), default=0.0)
