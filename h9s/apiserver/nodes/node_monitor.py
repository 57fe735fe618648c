"""Keeps the condition Ready of all nodes up to date, on the leader.

Heartbeats never enter the log: they are in the leader's memory, and only a change of the condition is
committed. A new leader has no heartbeats yet, so it gives every node a new grace period. The controllers
replace the pods of lost nodes.

The reports of bad paths are kept in the same way. `path_health` says when they overrule the heartbeats.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from typing import Protocol

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import HOWBELET_READY, READY
from h9s.api.network.paths import PATHS_IMPAIRED
from h9s.api.nodes import heartbeats
from h9s.api.objects import collection_prefix, object_key, to_any
from h9s.apiserver import metrics
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.object_metadata import NODE
from h9s.apiserver.errors import not_found, require_leading
from h9s.apiserver.nodes.node_health import NodeHealth, ProbeResult, ReadyCondition
from h9s.apiserver.nodes.path_health import PathHealth
from h9s.clock import Clock, now_timestamp
from h9s.concurrency.periods import until_beat
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import ConflictError, H9sError, NotLeaderError
from h9s.store.model import KeyValue
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

_PREFIX = collection_prefix(NODE)
_CHECKS_PER_GRACE_PERIOD = 10
#: If more than this many intervals pass between two checks, this replica is short of processor time.
_LATE = 1.5
#: Of a longer pause between two checks, only this many intervals count as the silence of nodes.
_MAX_PAUSE = 2


class Prober(Protocol):
    """Finds out whether a node's howbelet or machine is up."""

    async def probe(self, node: core_pb2.Node) -> ProbeResult:
        """Probe the node. The call takes two seconds at most, unless this process is held up, and raises
        nothing."""
        ...


class NodeMonitor:
    """Receives heartbeats, probes silent nodes, and commits their condition Ready.

    Time in which this replica was blocked does not count as silence: heartbeats that arrived meanwhile are
    not read yet.
    """

    def __init__(
        self,
        store: Store,
        *,
        committer: Committer,
        clock: Clock,
        grace_period: float,
        prober: Prober | None = None,
    ) -> None:
        """Prepare to watch the nodes. Without a `prober`, nodes without heartbeats are lost."""
        self._store = store
        self._committer = committer
        self._clock = clock
        self._prober = prober
        self._node_health = NodeHealth(grace_period=grace_period)
        self._path_health = PathHealth()
        self._interval = grace_period / _CHECKS_PER_GRACE_PERIOD
        self._wake = asyncio.Event()
        #: The Raft term of the last check. In a new term, all that is known of the nodes is forgotten.
        self._term = 0
        #: The time of the last check, on the monotonic clock.
        self._checked_at = clock.monotonic()
        #: For how many seconds this replica had been able to receive heartbeats at the last check (`_now`).
        self._listened = 0.0
        #: By the key of a Node: its mod_revision, and the status and reason of its condition Ready. With
        #: this, unchanged Nodes need not be decoded.
        self._ready: dict[str, tuple[int, tuple[str, str]]] = {}
        #: The Nodes of the last check, and until when its result is valid for them.
        self._checked: list[KeyValue] = []
        self._stable_until = float("-inf")
        self._probes: set[asyncio.Task[None]] = set()

    def heartbeat(self, node_name: str) -> None:
        """Record a heartbeat. Raises NotLeaderError, and NotFoundError if there is no Node object."""
        if self.report(api_pb2.HeartbeatReport(alive=[node_name])):
            raise not_found(NODE, "", node_name)

    def shutting_down(self, node_name: str) -> None:
        """Record that the node's machine shuts down. Raises NotLeaderError, and NotFoundError if there is no
        Node object."""
        require_leading(self._store.leadership())
        if self._store.view().get(object_key(NODE, "", node_name)) is None:
            raise not_found(NODE, "", node_name)
        self._node_health.shutting_down(node_name, now=self._now())
        self._check_soon()

    def report(self, report: api_pb2.HeartbeatReport) -> list[str]:
        """Record what a replica has received. Return the nodes without a Node object. Raises
        NotLeaderError."""
        require_leading(self._store.leadership())
        metrics.HEARTBEATS.inc(len(report.alive))
        view = self._store.view()
        health = self._node_health
        now = self._now()
        missing, has_news = [], bool(report.lost or report.stopping or report.unhealthy)

        def exists(name: str) -> bool:
            return view.get(object_key(NODE, "", name)) is not None

        for name in report.alive:
            if exists(name):
                has_news |= health.heartbeat(name, now=now)
            else:
                missing.append(name)
        # Deleted nodes do not count as silent.
        for names, record in (
            (report.lost, health.disconnected),
            (report.stopping, health.stopping),
            (report.unhealthy, health.unhealthy),
        ):
            for name in filter(exists, names):
                record(name, now=now)
        if has_news:
            self._check_soon()
        return missing

    def report_paths(self, report: api_pb2.PathReport) -> None:
        """Record what a node measures on the paths to other nodes. Raises NotLeaderError."""
        require_leading(self._store.leadership())
        self._path_health.record(report.node_name, report.paths, now=self._now())

    async def run(self) -> None:
        """Check all nodes periodically, until cancelled."""
        try:
            while True:
                await self.check()
                await is_set_within(self._wake, until_beat(self._interval, now=self._clock.monotonic()))
                self._wake.clear()
        finally:
            for probe in self._probes:
                probe.cancel()

    async def check(self) -> None:
        """Check every node and commit the conditions that change. A follower does nothing."""
        now = self._now()
        if now - self._listened > _LATE * self._interval:
            self._node_health.held_up(now=now)
        self._listened = now
        self._checked_at = self._clock.monotonic()
        leadership = self._store.leadership()
        if not leadership.ready or leadership.term != self._term:
            self._node_health.reset()
            self._path_health.reset()
            self._term = leadership.term
            self._stable_until = float("-inf")
        if not leadership.ready:
            metrics.NODES_ALIVE.set(0)
            return
        nodes = list(self._store.view().siblings(f"{_PREFIX}/"))
        if now < self._stable_until and nodes == self._checked and self._path_health.is_quiet:
            # The usual case, and quick: unchanged nodes are the same Python objects.
            return
        for found in nodes:
            self._read(found)
        if len(nodes) != len(self._ready):
            names = {found.key: _name_of(found) for found in nodes}
            self._node_health.keep_only(names.values())
            self._path_health.keep_only(names.values())
            self._ready = {key: known for key, known in self._ready.items() if key in names}
        self._path_health.judge(now=now)
        changes = []
        for found in sorted(nodes):
            ready = self._next_condition(found, now)
            if ready is not None or self._path_health.is_outdated(_name_of(found)):
                changes.append(self._commit(found, ready))
        metrics.NODES_ALIVE.set(self._node_health.count_alive())
        self._probe_silent_nodes(now)
        # A commit can fail: then the next check tries again.
        self._stable_until = float("-inf") if changes else self._node_health.stable_until(now)
        self._checked = nodes
        await asyncio.gather(*changes)

    def _next_condition(self, found: KeyValue, now: float) -> ReadyCondition | None:
        name = _name_of(found)
        by_heartbeats = self._node_health.next_condition(name, self._ready_condition(found), now=now)
        return self._path_health.ready_condition(name, by_heartbeats, now=now)

    def _now(self) -> float:
        """Return the time that `NodeHealth` goes by: the seconds in which this replica could receive
        heartbeats. Most of a long pause of this process does not count."""
        since = self._clock.monotonic() - self._checked_at
        return self._listened + min(since, _MAX_PAUSE * self._interval)

    def _probe_silent_nodes(self, now: float) -> None:
        if self._prober is None:
            return
        for name in self._node_health.nodes_to_probe(now=now):
            probe = asyncio.create_task(self._probe(self._prober, name), name=f"probe node {name}")
            self._probes.add(probe)
            probe.add_done_callback(self._probes.discard)

    async def _probe(self, prober: Prober, name: str) -> None:
        found = self._store.view().get(object_key(NODE, "", name))
        if found is not None:
            try:
                result = await prober.probe(core_pb2.Node.FromString(found.value))
            except Exception:  # without a result, the node would never be lost
                logger.exception("node %s: unexpected error in its probe", name)
                result = ProbeResult.NO_ANSWER
            self._node_health.record_probe(name, result, now=self._now())
            self._check_soon()

    def _check_soon(self) -> None:
        self._stable_until = float("-inf")
        self._wake.set()

    def _read(self, found: KeyValue) -> None:
        """Decode a Node, unless it is unchanged."""
        known = self._ready.get(found.key)
        if known is None or known[0] != found.mod_revision:
            node = core_pb2.Node.FromString(found.value)
            ready = conditions.get(node.status.conditions, READY)
            state = (ready.status, ready.reason) if ready else ("", "")
            self._ready[found.key] = (found.mod_revision, state)
            self._path_health.observe(node)

    def _ready_condition(self, found: KeyValue) -> tuple[str, str]:
        return self._ready[found.key][1]

    def _last_heartbeat(self, found: KeyValue, ready: ReadyCondition) -> int:
        """Return the time of the node's last heartbeat, in seconds since 1970. If the node was silent before,
        an earlier leader may know it better."""
        node = core_pb2.Node.FromString(found.value)
        # The reason HOWBELET_READY means Ready=True. So this asks whether the node is ready now, or was until
        # this change.
        if HOWBELET_READY in (ready.reason, self._ready_condition(found)[1]):
            return int(self._clock.wall() - self._node_health.silence(node.metadata.name, now=self._now()))
        return heartbeats.last_heartbeat(node, self._clock.wall()) or node.metadata.creation_timestamp.seconds

    async def _commit(self, found: KeyValue, ready: ReadyCondition | None) -> None:
        """Store the node's condition about its paths, and with `ready` also a new condition Ready."""
        changes = []
        if ready is not None:
            condition = meta_pb2.Condition(
                type=READY, status=ready.status, reason=ready.reason, message=ready.message
            )
            condition.last_heartbeat_time.FromSeconds(self._last_heartbeat(found, ready))
            changes.append(condition)
        if (impaired := self._path_health.condition(_name_of(found))) is not None:
            changes.append(impaired)
        removed = [PATHS_IMPAIRED] if impaired is None else []
        operation = set_conditions(found, changes, now_timestamp(self._clock), removed=removed)
        news = "; ".join(f"{each.type}={each.status} ({each.message})" for each in changes)
        try:
            await self._committer.commit_own(operation, timeout=self._node_health.grace_period)
        except (ConflictError, NotLeaderError):
            # The node has changed, or another replica leads: the next check decides again.
            return
        except H9sError as error:
            logger.warning("cannot change the conditions of node %s: %s", found.key, error.message)
            return
        logger.info("node %s: %s", found.key, news or "its paths are good again")


def _name_of(found: KeyValue) -> str:
    return found.key[len(_PREFIX) + 1 :]


def set_conditions(
    found: KeyValue, changes: Iterable[meta_pb2.Condition], now: Timestamp, *, removed: Iterable[str] = ()
) -> api_pb2.Operation:
    """Return the operation that sets the conditions, and removes those of the types in `removed`, if the
    node has not changed since it was read."""
    node = core_pb2.Node.FromString(found.value)
    node.metadata.resource_version = str(found.mod_revision)
    for kind in removed:
        conditions.remove(node.status.conditions, kind)
    for change in changes:
        conditions.set_condition(node.status.conditions, change, now)
    return api_pb2.Operation(verb=api_pb2.Operation.UPDATE_STATUS, object=to_any(node))
