"""An ordinary PostgreSQL for a `VolumeCluster`, and a client that records every commit."""

from __future__ import annotations

import hashlib
import itertools
import socket
import struct
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import NamedTuple

from cluster.lab.bare.volume_cluster import CLIENT, TIMEOUT, VolumeCluster
from h9s.clock import SystemClock
from h9s.concurrency.waiting import becomes_true
from h9s.errors import H9sError, TimeoutExpiredError
from h9s.network.namespaces import namespace_of, run_inside

_CLOCK = SystemClock()
_PORT, _USER, _PASSWORD = 5432, "postgres", "laboratory"
#: A machine without power refuses nothing, so only these limits lead a client to the next one.
_CONNECT_SECONDS, _ANSWER_SECONDS = 0.5, 3.0
#: Each attempt costs a database that is recovering a new process.
_RETRY_SECONDS = 0.25
_PROTOCOL_VERSION = 3 << 16
_AUTHENTICATED, _MD5_WANTED = 0, 5


def postgres_manifest(storage_class: str, *, name: str = "postgres", size: str = "256Mi") -> str:
    """Return a StatefulSet and its Service. The pod is NAME-0, with the label app=NAME and the claim
    data-NAME-0."""
    return f"""\
apiVersion: v1
kind: Service
metadata: {{name: {name}}}
spec:
  selector: {{app: {name}}}
  ports: [{{port: {_PORT}}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: {name}}}
spec:
  serviceName: {name}
  selector:
    matchLabels: {{app: {name}}}
  template:
    metadata:
      labels: {{app: {name}}}
    spec:
      os: {{name: linux}}
      containers:
        - name: postgres
          image: postgres
          imagePullPolicy: Never
          env:
            - {{name: POSTGRES_PASSWORD, value: {_PASSWORD}}}
            # Without it, initdb searches all time zones, which takes a guest seconds.
            - {{name: TZ, value: UTC}}
          # The official image says this itself. With SIGTERM, PostgreSQL waits for its clients.
          lifecycle: {{stopSignal: SIGINT}}
          readinessProbe:
            tcpSocket: {{port: {_PORT}}}
            periodSeconds: 2
          volumeMounts: [{{name: data, mountPath: /var/lib/postgresql/data}}]
  volumeClaimTemplates:
    - metadata: {{name: data}}
      spec:
        storageClassName: {storage_class}
        accessModes: [ReadWriteOnce]
        resources:
          requests: {{storage: {size}}}
"""


class PostgresError(H9sError):
    """The database has refused something."""


class Commit(NamedTuple):
    """A row, and the monotonic time at which the database confirmed it."""

    row: int
    confirmed: float


class CommitRecorder:
    """Inserts rows into a table of its own, each in one transaction, from the network of `CLIENT`."""

    def __init__(self, cluster: VolumeCluster, address: str) -> None:
        self.commits: list[Commit] = []
        #: Why the latest attempt failed, if one has.
        self.last_failure = ""
        self._client = cluster.lab.machine(CLIENT)
        self._address = address
        self._table = f"commits_{int(_CLOCK.monotonic() * 1e6)}"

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

    def missing_rows(self) -> list[int]:
        """Return the confirmed rows that the database does not have. Raises OSError, PostgresError."""
        confirmed = {commit.row for commit in self.commits}
        with self._connect(TIMEOUT, TIMEOUT) as session:
            return sorted(confirmed - set(map(int, session.query(f"SELECT id FROM {self._table}"))))

    def run(self, stop: threading.Event, interval: float, answer_seconds: float) -> None:
        """Insert rows until `stop` is set. A row without an answer is not tried again."""
        rows = itertools.count()
        while not stop.is_set():
            try:
                with self._connect(_CONNECT_SECONDS, answer_seconds) as session:
                    if not self.commits:
                        session.query(f"CREATE TABLE IF NOT EXISTS {self._table} (id bigint PRIMARY KEY)")
                    while not stop.wait(interval):
                        row = next(rows)
                        session.query(f"INSERT INTO {self._table} VALUES ({row})")
                        self.commits.append(Commit(row, _CLOCK.monotonic()))
            except (OSError, H9sError) as error:
                self.last_failure = repr(error)
                stop.wait(_RETRY_SECONDS)

    @contextmanager
    def _connect(self, connect_seconds: float, answer_seconds: float) -> Iterator[_Session]:
        with run_inside(namespace_of(self._client.pid), socket.socket) as connection:
            connection.settimeout(connect_seconds)
            connection.connect((self._address, _PORT))
            connection.settimeout(answer_seconds)
            session = _Session(connection)
            session.log_in()
            yield session


@contextmanager
def recording_commits(
    cluster: VolumeCluster,
    name: str = "postgres",
    *,
    interval: float = 0.05,
    answer_seconds: float = _ANSWER_SECONDS,
) -> Iterator[CommitRecorder]:
    """Write to the Service of `postgres_manifest` until the block ends, with `interval` seconds between rows.
    The database need not run yet. Raises MachineError if there is no such Service."""
    address = cluster.howbectl("get", "service", name, "-o", "jsonpath={.spec.clusterIP}").strip()
    recorder, stop = CommitRecorder(cluster, address), threading.Event()
    with ThreadPoolExecutor(1) as thread:
        writing = thread.submit(recorder.run, stop, interval, answer_seconds)
        try:
            yield recorder
        finally:
            stop.set()
            writing.result()


class _Session:
    """As much of PostgreSQL's protocol as simple queries need. Raises OSError, PostgresError."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection

    def log_in(self) -> None:
        self._send(b"", struct.pack("!I", _PROTOCOL_VERSION) + f"user\0{_USER}\0\0".encode())
        self._read_until_ready()

    def query(self, statement: str) -> list[bytes]:
        """Run and commit a statement whose result has at most one column; return that."""
        self._send(b"Q", f"{statement}\0".encode())
        return self._read_until_ready()

    def _read_until_ready(self) -> list[bytes]:
        values: list[bytes] = []
        while True:
            kind, length = struct.unpack("!cI", self._read(5))
            body = self._read(length - 4)
            if kind == b"Z":
                return values
            if kind == b"E":
                raise PostgresError(body.replace(b"\0", b" ").decode(errors="replace"))
            if kind == b"R":
                self._authenticate(int.from_bytes(body[:4]), salt=body[4:])
            elif kind == b"D":
                # After the number of columns and the value's length.
                values.append(body[6:])

    def _authenticate(self, request: int, *, salt: bytes) -> None:
        if request == _MD5_WANTED:
            stored = hashlib.md5(f"{_PASSWORD}{_USER}".encode()).hexdigest()
            self._send(b"p", f"md5{hashlib.md5(stored.encode() + salt).hexdigest()}\0".encode())
        elif request != _AUTHENTICATED:
            raise PostgresError(f"the database asks for authentication of kind {request}, not for MD5")

    def _send(self, kind: bytes, body: bytes) -> None:
        self._connection.sendall(kind + struct.pack("!I", len(body) + 4) + body)

    def _read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (part := self._connection.recv(size - len(data))):
                raise ConnectionResetError("the database has closed the connection")
            data += part
        return data
