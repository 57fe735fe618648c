"""The servers of the in-memory cluster in `h9s.testing.fake_api`: their objects, connections and faults."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from h9s._pb import api_pb2
from h9s.client.connection.transport import Method, NotConnectedError
from h9s.errors import NotLeaderError, RequestExpiredError, UnavailableError
from h9s.testing.fake_objects import FakeObjects

#: How long an answer takes, in seconds.
LATENCY = 0.001


class FakeServers:
    """The servers and their faults. Tests may change the attributes at any time."""

    def __init__(self, servers: tuple[str, ...] = ("a:1", "b:1", "c:1")) -> None:
        self.servers = servers
        self.objects = FakeObjects()
        #: The leader, which followers name; "": there is none.
        self.leader = servers[0]
        #: The servers that refuse connections.
        self.down: set[str] = set()
        #: The servers that never answer.
        self.hanging: set[str] = set()
        #: The servers that are stuck at an old revision, with that revision.
        self.lagging: dict[str, int] = {}
        #: So many of the next commits are executed, but their answers are lost.
        self.lost_answers = 0
        #: Called before every request is served; may raise an H9sError.
        self.intercept: Callable[[str, str, Message], None] | None = None
        #: (server, method) of every request that reached a server, except health checks.
        self.requests: list[tuple[str, str]] = []
        #: The server of every health check.
        self.health_checks: list[str] = []
        #: The node of every ordinary heartbeat.
        self.heartbeats: list[str] = []
        #: The last messages of nodes, each with its reason: stopping, unhealthy or shutting down.
        self.last_heartbeats: list[tuple[str, str]] = []
        #: (server, name, revision) of every report of a proxy.
        self.reports: list[tuple[str, str, int]] = []
        #: The uids of the pods to which a proxy still sends connections.
        self.held_pods: set[str] = set()
        #: What the leader tells howbelets about proxies that do not report.
        self.proxy_lag_ms = 0
        #: The servers' clock, in milliseconds since 1970; request ids more than 10 minutes off are refused.
        #: 0: none are refused.
        self.time_ms = 0
        #: By server: how often its connections were closed. A connection remembers this number as its
        #: *generation*, and counts as closed once the number has changed.
        self._generation: defaultdict[str, int] = defaultdict(int)
        self._changed = asyncio.Event()

    def kill(self, server: str) -> None:
        """Close all connections of the server, and refuse new ones."""
        self.down.add(server)
        self.break_connections(server)

    def hang(self, server: str) -> None:
        """Accept requests but never answer, like a process whose event loop stands still."""
        self.hanging.add(server)

    def restart(self, server: str) -> None:
        """Accept connections and answer again."""
        self.down.discard(server)
        self.hanging.discard(server)
        self.notify()

    def break_connections(self, server: str) -> None:
        """Close all connections, but accept new ones."""
        self._generation[server] += 1
        self.notify()

    def notify(self) -> None:
        """Wake the watches, because something has changed."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def reach(self, server: str) -> int:
        """Connect to the server, and return the generation of the connection."""
        if server in self.down:
            raise NotConnectedError(f"{server}: connection refused")
        generation = self._generation[server]
        await self.wait_while_hanging(server)
        await asyncio.sleep(LATENCY)
        self.check_connected(server, generation)
        return generation

    async def wait_while_hanging(self, server: str) -> None:
        """Wait until the server answers again."""
        while server in self.hanging:
            await self.wait_for_change()

    def check_connected(self, server: str, generation: int) -> None:
        """Raise UnavailableError if the connection was closed since."""
        if server in self.down or self._generation[server] != generation:
            raise UnavailableError(f"{server}: connection reset")

    async def wait_for_change(self) -> None:
        """Wait for the next `notify`."""
        await self._changed.wait()

    def record(self, server: str, method: Method[Any, Any], request: Message) -> None:
        """Record that a request has reached a server, and pass it to `intercept`."""
        self.requests.append((server, method.name))
        if self.intercept is not None:
            self.intercept(server, method.name, request)

    def commit(self, server: str, request: api_pb2.CommitRequest) -> api_pb2.CommitResponse:
        """Execute one Commit on `server`."""
        self.check_leader(server)
        age_ms = abs(self.time_ms - request.request_id.issued_at_ms)
        if self.time_ms and age_ms > 600_000:
            raise RequestExpiredError("the request id is too old", server_time_ms=self.time_ms)
        before = self.objects.revision
        try:
            return self.objects.commit(request)
        finally:
            if self.objects.revision != before:
                self.notify()

    def check_leader(self, server: str) -> None:
        """Raise NotLeaderError unless the server is the leader."""
        if server != self.leader:
            raise NotLeaderError(f"{server} does not lead", leader_address=self.leader)
