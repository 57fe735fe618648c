"""An ordinary PostgreSQL for a `VolumeCluster`, and a client for it."""

from __future__ import annotations

import hashlib
import socket
import struct
from contextlib import AbstractContextManager

from cluster.lab.bare.commits import ANSWER_SECONDS, ApplicationError, CommitRecorder, receive
from cluster.lab.bare.volume_cluster import CLIENT, VolumeCluster

PORT, _USER, PASSWORD = 5432, "postgres", "laboratory"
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
  ports: [{{port: {PORT}}}]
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
            - {{name: POSTGRES_PASSWORD, value: {PASSWORD}}}
            # Without it, initdb searches all time zones, which takes a guest seconds.
            - {{name: TZ, value: UTC}}
          # The official image says this itself. With SIGTERM, PostgreSQL waits for its clients.
          lifecycle: {{stopSignal: SIGINT}}
          readinessProbe:
            tcpSocket: {{port: {PORT}}}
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


def recording_commits(
    cluster: VolumeCluster,
    name: str = "postgres",
    *,
    interval: float = 0.05,
    answer_seconds: float = ANSWER_SECONDS,
) -> AbstractContextManager[CommitRecorder]:
    """Write from `CLIENT` to the Service of `postgres_manifest` until the block ends. Raises MachineError if
    there is no such Service."""
    address = cluster.howbectl("get", "service", name, "-o", "jsonpath={.spec.clusterIP}").strip()
    recorder = CommitRecorder(cluster.lab.machine(CLIENT), (address, PORT), PostgresSession)
    return recorder.recording(interval, answer_seconds)


class PostgresSession:
    """As much of PostgreSQL's protocol as simple queries need. Raises OSError, ApplicationError."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._send(b"", struct.pack("!I", _PROTOCOL_VERSION) + f"user\0{_USER}\0\0".encode())
        self._read_until_ready()

    def create(self, table: str) -> None:
        """Make a table, unless it exists."""
        self.query(f"CREATE TABLE IF NOT EXISTS {table} (id bigint PRIMARY KEY)")

    def insert(self, table: str, row: int) -> None:
        """Commit a row."""
        self.query(f"INSERT INTO {table} VALUES ({row})")

    def rows(self, table: str) -> set[int]:
        """Return all rows of the table."""
        return set(map(int, self.query(f"SELECT id FROM {table}")))

    def query(self, statement: str) -> list[bytes]:
        """Run and commit a statement whose result has at most one column; return that."""
        self._send(b"Q", f"{statement}\0".encode())
        return self._read_until_ready()

    def _read_until_ready(self) -> list[bytes]:
        values: list[bytes] = []
        while True:
            kind, length = struct.unpack("!cI", receive(self._connection, 5))
            body = receive(self._connection, length - 4)
            if kind == b"Z":
                return values
            if kind == b"E":
                raise ApplicationError(body.replace(b"\0", b" ").decode(errors="replace"))
            if kind == b"R":
                self._authenticate(int.from_bytes(body[:4]), salt=body[4:])
            elif kind == b"D":
                # After the number of columns and the value's length.
                values.append(body[6:])

    def _authenticate(self, request: int, *, salt: bytes) -> None:
        if request == _MD5_WANTED:
            stored = hashlib.md5(f"{PASSWORD}{_USER}".encode()).hexdigest()
            self._send(b"p", f"md5{hashlib.md5(stored.encode() + salt).hexdigest()}\0".encode())
        elif request != _AUTHENTICATED:
            raise ApplicationError(f"the database asks for authentication of kind {request}, not for MD5")

    def _send(self, kind: bytes, body: bytes) -> None:
        self._connection.sendall(kind + struct.pack("!I", len(body) + 4) + body)
