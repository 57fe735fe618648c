"""When the authority wants its certificates renewed (RFC 9773).

Each howbe-ingress asks by itself, and keeps the answers in memory: asking needs no account and no Lease.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import NamedTuple, NoReturn

from h9s.clock import Clock
from h9s.concurrency.time_limit import is_set_within
from h9s.ingress.acme.authority import AuthorityError, Connect, Session, Window
from h9s.ingress.acme.schedule import DAY, HOUR, MINUTE
from h9s.ingress.acme.wanted import digest
from h9s.monitoring.certificates import date_of

logger = logging.getLogger(__name__)

#: The time between two questions about a certificate, unless the authority names another.
_USUAL_PAUSE = 6 * HOUR
_PAUSE_AFTER_ERROR = HOUR
_NEVER = float("inf")


class _Advice(NamedTuple):
    """When the authority wants one certificate renewed, and when to ask it again."""

    #: This is None if the authority has named no time.
    renewal_time: float | None
    next_question: float


def time_within(window: Window, certificate_id: str) -> float:
    """Return the time within the window at which to renew the certificate. These times are spread evenly over
    all certificates, and are the same on every machine."""
    part = int(digest(certificate_id)[:8], 16) / 2**32
    return window.start + (window.end - window.start) * part


class Renewals:
    """Asks the authority when to renew each certificate, and calls `on_change` after each round of questions.

    In the methods, `name` is a certificate's id.
    """

    def __init__(self, connect: Connect, clock: Clock, *, on_change: Callable[[], None]) -> None:
        self._connect = connect
        self._clock = clock
        self._on_change = on_change
        self._expiries: Mapping[str, float] = {}
        self._advice: dict[str, _Advice] = {}
        self._changed = asyncio.Event()

    def follow(self, expiries: Mapping[str, float]) -> None:
        """Ask about these certificates, and no others. `expiries` has their times of expiry, by their ids."""
        self._expiries = expiries
        self._advice = {name: advice for name, advice in self._advice.items() if name in expiries}
        self._changed.set()

    def time_for(self, certificate_id: str) -> float | None:
        """Return when to renew the certificate. That is None if the authority does not say, and infinite
        until it has been asked."""
        # A certificate without an id cannot be asked about.
        if certificate_id not in self._advice:
            return _NEVER if certificate_id else None
        return self._advice[certificate_id].renewal_time

    def is_known(self, certificate_id: str) -> bool:
        """Return whether the authority has named a time for the certificate, and so has issued it."""
        return self.time_for(certificate_id) not in (None, _NEVER)

    async def run(self) -> NoReturn:
        """Ask the authority about the certificates when that is due, until cancelled."""
        while True:
            self._changed.clear()
            now = self._clock.wall()
            times = {
                name: self._advice[name].next_question if name in self._advice else now
                for name, expiry in self._expiries.items()
                if expiry > now
            }
            if due := [name for name, time in times.items() if time <= now]:
                await self._ask_about(due)
                self._on_change()
            else:
                # The wall clock may jump, so look again after an hour at the latest.
                await is_set_within(self._changed, min([now + HOUR, *times.values()]) - now)

    async def _ask_about(self, due: list[str]) -> None:
        pause = _PAUSE_AFTER_ERROR
        try:
            # An empty key opens a session without an account.
            async with self._connect(b"") as session:
                while due:
                    await self._ask(session, due[-1])
                    due.pop()
        except AuthorityError as error:
            logger.warning("cannot ask when to renew certificates: %s", error.message)
            pause = error.retry_after or pause
        except Exception:
            # No answer of an authority may end the process that forwards the cluster's requests.
            logger.exception("cannot ask when to renew certificates")
        for name in due:
            self._note(name, None, pause)

    async def _ask(self, session: Session, name: str) -> None:
        window = await session.renewal_window(name)
        if window is None:
            self._note(name, None, _USUAL_PAUSE)
            return
        time = time_within(window, name)
        if time != self.time_for(name):
            reason = f" (see {window.explanation})" if window.explanation else ""
            logger.info("the authority wants certificate %s renewed at %s%s", name, date_of(time), reason)
        self._note(name, time, window.retry_after or _USUAL_PAUSE)

    def _note(self, name: str, time: float | None, pause: float) -> None:
        """Record the authority's advice, and when to ask again. Without a new time, the last one holds."""
        if time is None and name in self._advice:
            time = self._advice[name].renewal_time
        self._advice[name] = _Advice(time, self._clock.wall() + min(max(pause, MINUTE), DAY))
