"""A client that writes numbered rows to an application, and records each one that is confirmed."""

from __future__ import annotations

import itertools
import math
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import NamedTuple, Protocol, Self

from cluster.lab.bare.volume_cluster import TIMEOUT
from cluster.lab.machines import Machine
from h9s.clock import SystemClock
from h9s.concurrency.waiting import becomes_true
from h9s.errors import H9sError, TimeoutExpiredError
from h9s.network.namespaces import namespace_of, run_inside

_CLOCK = SystemClock()
#: A machine without power refuses nothing, so only these limits lead a client to the next one.
_CONNECT_SECONDS, ANSWER_SECONDS = 0.5, 3.0
#: Each attempt costs a database that is recovering a new process.
_RETRY_SECONDS = 0.25


class ApplicationError(H9sError):
    """The application has refused something."""


class Session(Protocol):
    """One connection to an application. Its methods raise OSError and ApplicationError."""

    def create(self, table: str) -> None:
        """Make a table, unless it exists."""

    def insert(self, table: str, row: int) -> None:
        """Return when the application has confirmed that the row is on disk."""

    def rows(self, table: str) -> set[int]:
        """Return all rows of the table."""


class Commit(NamedTuple):
    """A row, and the monotonic time at which the application confirmed it."""

    row: int
    confirmed: float


class CommitRecorder:
    """Inserts rows into a table of its own, one at a time, from the network of the machine `client`, or
    else from this machine's."""

    def __init__(
        self,
        client: Machine | None,
        address: tuple[str, int],
        open_session: Callable[[socket.socket], Session],
    ) -> None:
        self.commits: list[Commit] = []
        #: How many attempts have failed.
        self.failures = 0
        #: Why the latest attempt failed, if one has.
        self.last_failure = ""
        self._failed_at = -math.inf
        self._client, self._address, self._open_session = client, address, open_session
        self.table = f"commits_{int(_CLOCK.monotonic() * 1e6)}"

    @contextmanager
    def recording(
        self, interval: float, answer_seconds: float = ANSWER_SECONDS, retry_seconds: float = _RETRY_SECONDS
    ) -> Iterator[Self]:
        """Write until the block ends, with `interval` seconds between rows. The application need not run."""
        stop = threading.Event()
        with ThreadPoolExecutor(1) as thread:
            writing = thread.submit(self._write, stop, interval, answer_seconds, retry_seconds)
            try:
                yield self
            finally:
                stop.set()
                writing.result()

    @property
    def is_answering(self) -> bool:
        """Whether the latest attempt has succeeded."""
        return bool(self.commits) and self.commits[-1].confirmed > self._failed_at

    def await_commits(self, count: int = 1, *, timeout: float = TIMEOUT) -> None:
        """Block until so many more rows are confirmed. Raises TimeoutExpiredError."""
        wanted = len(self.commits) + count
        if not becomes_true(lambda: len(self.commits) >= wanted, timeout=timeout):
            raise TimeoutExpiredError(f"no {count} commits in {timeout:.0f} s: {self.last_failure}")

    def longest_pause(self, begin: float) -> float:
        """Return the longest time without a commit from the monotonic time `begin` until now."""
        times = [commit.confirmed for commit in self.commits if commit.confirmed > begin]
        moments = [begin, *times, _CLOCK.monotonic()]
        return max(later - earlier for earlier, later in itertools.pairwise(moments))

    def recovery(self, begin: float) -> float:
        """Return the seconds from `begin` to the first commit after which no attempt has failed."""
        since = max(begin, self._failed_at)
        return next((each.confirmed for each in self.commits if each.confirmed > since), math.inf) - begin

    def missing_rows(self) -> list[int]:
        """Return the confirmed rows that the application does not have. Raises OSError, ApplicationError."""
        confirmed = {commit.row for commit in self.commits}
        with self._connect(TIMEOUT, TIMEOUT) as session:
            return sorted(confirmed - session.rows(self.table))

    def _write(
        self, stop: threading.Event, interval: float, answer_seconds: float, retry_seconds: float
    ) -> None:
        # A row without an answer is not tried again.
        rows = itertools.count()
        while not stop.is_set():
            try:
                with self._connect(_CONNECT_SECONDS, answer_seconds) as session:
                    if not self.commits:
                        session.create(self.table)
                    while not stop.is_set():
                        row = next(rows)
                        session.insert(self.table, row)
                        self.commits.append(Commit(row, _CLOCK.monotonic()))
                        stop.wait(interval)
            except (OSError, H9sError) as error:
                self.last_failure, self._failed_at = repr(error), _CLOCK.monotonic()
                self.failures += 1
                stop.wait(retry_seconds)

    @contextmanager
    def _connect(self, connect_seconds: float, answer_seconds: float) -> Iterator[Session]:
        with self._new_socket() as connection:
            connection.settimeout(connect_seconds)
            connection.connect(self._address)
            connection.settimeout(answer_seconds)
            yield self._open_session(connection)

    def _new_socket(self) -> socket.socket:
        if self._client is None:
            return socket.socket()
        return run_inside(namespace_of(self._client.pid), socket.socket)


def receive(connection: socket.socket, size: int) -> bytes:
    """Read exactly so many bytes. Raises OSError."""
    data = b""
    while len(data) < size:
        if not (part := connection.recv(size - len(data))):
            raise ConnectionResetError("the application has closed the connection")
        data += part
    return data
