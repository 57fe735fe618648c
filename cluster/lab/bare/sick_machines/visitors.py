"""Clients outside the cluster that ask for a page again and again, and record what they get."""

from __future__ import annotations

import http.client
import socket
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import NamedTuple

from cluster.lab.machines import Machine
from h9s.clock import SystemClock
from h9s.network.namespaces import namespace_of, run_inside

_CLOCK = SystemClock()
_INTERVAL = 1 / 3
#: Longer than a request is held, and about as long as a browser waits.
_PATIENCE_SECONDS = 60.0
OK = "200"


class Site(NamedTuple):
    """A page at this port of the virtual address. The Ingress tells sites apart by `host`."""

    host: str
    port: int


class Visit(NamedTuple):
    """One request. `result` is the status of its answer, or the name of its error."""

    site: Site
    begin: float
    seconds: float
    result: str


class Visitors:
    """Each visit uses a new connection, and is never repeated. A slow visit does not delay the next."""

    def __init__(self, client: Machine, address: str, sites: Sequence[Site]) -> None:
        self._client, self._address, self._sites = client, address, sites
        #: The monotonic time at which each visit was started, and its result.
        self._visits: list[tuple[float, Future[Visit]]] = []

    @contextmanager
    def visiting(self) -> Iterator[None]:
        """Visit each site three times a second, until the block ends."""
        stop = threading.Event()
        most_at_once = round(len(self._sites) * _PATIENCE_SECONDS / _INTERVAL)
        with ThreadPoolExecutor(most_at_once + 1) as threads:
            starting = threads.submit(self._start_visits, threads, stop)
            try:
                yield
            finally:
                stop.set()
                starting.result()

    def since(self, begin: float) -> list[Visit]:
        """Return the visits from the monotonic time `begin` until now. Blocks until they have ended."""
        return [visit.result() for started, visit in list(self._visits) if started >= begin]

    def failing_sites(self) -> list[str]:
        """Visit each site once, now. Return a line for each one that does not answer with its page."""
        visits = [self._visit(site) for site in self._sites]
        return [f"{visit.site.host}: {visit.result}" for visit in visits if visit.result != OK]

    def _start_visits(self, threads: ThreadPoolExecutor, stop: threading.Event) -> None:
        while not stop.wait(_INTERVAL):
            for site in self._sites:
                self._visits.append((_CLOCK.monotonic(), threads.submit(self._visit, site)))

    def _visit(self, site: Site) -> Visit:
        begin = _CLOCK.monotonic()
        try:
            result = self._ask(site)
        except (OSError, http.client.HTTPException) as error:
            result = type(error).__name__
        return Visit(site, begin, _CLOCK.monotonic() - begin, result)

    def _ask(self, site: Site) -> str:
        with run_inside(namespace_of(self._client.pid), socket.socket) as connection:
            connection.settimeout(_PATIENCE_SECONDS)
            connection.connect((self._address, site.port))
            session = http.client.HTTPConnection(site.host)
            session.sock, session.auto_open = connection, 0
            session.request("GET", "/", headers={"Connection": "close"})
            with session.getresponse() as answer:
                answer.read()
                return str(answer.status)
