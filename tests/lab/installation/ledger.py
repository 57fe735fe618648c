"""A client that keeps writing to the stacks, and knows which writes were confirmed."""

from __future__ import annotations

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.lab.installation.support import await_equal
from tests.waiting import expiring

#: How its entries begin.
MARK = "ledger-"
#: They write to PostgreSQL, to a host folder, and to an SMB share.
HOSTS = ("wiki", "notes", "scans")
#: The machines share their cores with this client, so it must leave them some time.
_SECONDS_BETWEEN_WRITES = 0.5


class Ledger:
    """Writes as the visitor, at the address that the visitor uses."""

    def __init__(self, visitor):
        self._visitor = visitor
        #: By host: the confirmed entries, each with the time of its answer.
        self._confirmed: dict[str, dict[str, float]] = {host: {} for host in HOSTS}

    @contextmanager
    def writing(self):
        done = threading.Event()
        with ThreadPoolExecutor(len(HOSTS)) as pool:
            writers = [pool.submit(self._write, host, done) for host in HOSTS]
            try:
                yield
            finally:
                done.set()
        for writer in writers:
            writer.result()

    def await_writes(self):
        """Wait until each host has confirmed a write that began after this call."""
        wanted = {host: len(entries) + 2 for host, entries in self._confirmed.items()}
        await_equal(lambda: [host for host in HOSTS if len(self._confirmed[host]) < wanted[host]], [])

    def longest_pauses(self, since):
        """Return for each host the longest time between two confirmed writes, of those that ended since."""
        pauses = {}
        for host, entries in self._confirmed.items():
            pairs = itertools.pairwise(list(entries.values()))
            pauses[host] = round(max(later - earlier for earlier, later in pairs if later > since), 1)
        return pauses

    def assert_nothing_lost(self):
        for host in HOSTS:
            confirmed = set(self._confirmed[host])
            await_equal(lambda host=host, confirmed=confirmed: confirmed - self._stored(host), set())

    def _stored(self, host):
        return set(self._ask(host)[1].split())

    def _write(self, host, done):
        for number in itertools.count():
            entry = f"{MARK}{number}"
            if self._ask(host, "-d", entry, seconds=expiring(5))[0] == 200:
                self._confirmed[host][entry] = time.monotonic()
            if done.wait(_SECONDS_BETWEEN_WRITES):
                return

    def _ask(self, host, *options, seconds=None):
        visitor = self._visitor
        return visitor.site.ask(host, "-b", visitor.cookies, *options, at=visitor.at, seconds=seconds)
