"""Keeps the conditions of nodes up to date that say whether a proxy and an ingress controller work there.

These components report to the leader while they work (see `proxy_monitor`). Only changes are committed, and
none for a node that is not ready: its whole machine may be lost.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from h9s._pb import api_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import (
    INGRESS_CONTROLLER_READY,
    POLICIES_NOT_ENFORCED,
    READY,
    SERVICE_PROXY_READY,
)
from h9s.api.ingress.ingress_ports import has_given_up_ports
from h9s.api.objects import collection_prefix, to_any
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.object_metadata import NODE
from h9s.apiserver.nodes.node_monitor import set_conditions
from h9s.apiserver.nodes.proxy_monitor import ProxyMonitor, reporters_in
from h9s.clock import Clock, now_timestamp
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import ConflictError, H9sError, NotFoundError, NotLeaderError
from h9s.store.model import KeyValue
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

#: Without a report for so long, a component counts as stopped. A restart takes less.
GRACE_SECONDS = 10.0
_INTERVAL_SECONDS = 1.0
_PREFIX = collection_prefix(NODE)
_IGNORES_POLICIES = "howbe-proxy reports, but it works in userspace and enforces no network policies"


class _Component(NamedTuple):
    """The condition that says whether a component reports, and the consequence if it does not."""

    condition: str
    consequence: str


_COMPONENTS = {
    "howbe-proxy": _Component(
        SERVICE_PROXY_READY, "names and services may not work for pods of this node, or use old endpoints"
    ),
    "howbe-ingress": _Component(
        INGRESS_CONTROLLER_READY, "external requests are refused, or sent to outdated endpoints"
    ),
}


class _Report(NamedTuple):
    """When a component last reported, and what it said is wrong; "" if nothing."""

    time: float
    problem: str
    ignores_policies: bool


class _State(NamedTuple):
    """What a component's condition says now. All is "" if the node has none."""

    status: str = ""
    reason: str = ""
    message: str = ""


class _Node(NamedTuple):
    """A stored Node. `states` has the state of each component's condition, if there is one."""

    found: KeyValue
    name: str
    is_ready: bool
    states: Mapping[str, _State]
    #: Whether the node still has the condition of a howbe-ingress that was turned off.
    has_leftover: bool


def _read(found: KeyValue) -> _Node:
    node = core_pb2.Node.FromString(found.value)
    status = {one.type: _State(one.status, one.reason, one.message) for one in node.status.conditions}
    states = {
        name: status[component.condition]
        for name, component in _COMPONENTS.items()
        if component.condition in status
    }
    has_leftover = (
        has_given_up_ports(node) and status.get(INGRESS_CONTROLLER_READY, _State()).status == "Unknown"
    )
    is_ready = conditions.is_true(node.status.conditions, READY)
    return _Node(found, node.metadata.name, is_ready, states, has_leftover)


def _without_ingress(found: KeyValue) -> api_pb2.Operation:
    node = core_pb2.Node.FromString(found.value)
    node.metadata.resource_version = str(found.mod_revision)
    conditions.remove(node.status.conditions, INGRESS_CONTROLLER_READY)
    return api_pb2.Operation(verb=api_pb2.Operation.UPDATE_STATUS, object=to_any(node))


def changed_conditions(
    states: Mapping[str, _State], reported: Mapping[str, _Report], *, now: float, fresh: bool
) -> list[meta_pb2.Condition]:
    """Return the conditions of a node that change. This does no I/O.

    `states` has the state of each component's condition, and `reported` its last report. With
    `fresh`, the leader is new, so a missing report means nothing yet.
    """
    changes = []
    for name, component in _COMPONENTS.items():
        status, reason, message = states.get(name, _State())
        says_unenforced = reason == POLICIES_NOT_ENFORCED
        report = reported.get(name)
        if report is not None and now - report.time < GRACE_SECONDS:
            if report.problem and (status, message) != ("False", report.problem):
                condition = meta_pb2.Condition(type=component.condition, status="False")
                condition.reason, condition.message = "ComponentFails", report.problem
                changes.append(condition)
            elif not report.problem and (status != "True" or says_unenforced != report.ignores_policies):
                condition = meta_pb2.Condition(type=component.condition, status="True")
                condition.reason, condition.message = "ComponentReports", f"{name} reports"
                if report.ignores_policies:
                    condition.reason, condition.message = POLICIES_NOT_ENFORCED, _IGNORES_POLICIES
                changes.append(condition)
        elif status in ("True", "False") and not fresh:
            condition = meta_pb2.Condition(
                type=component.condition, status="Unknown", reason="ComponentSilent"
            )
            condition.message = f"no report from {name} for {GRACE_SECONDS:g} s: {component.consequence}"
            changes.append(condition)
    return changes


class ComponentMonitor:
    """Checks the nodes every second, on the leader."""

    def __init__(self, store: Store, *, proxies: ProxyMonitor, committer: Committer, clock: Clock) -> None:
        self._store = store
        self._proxies = proxies
        self._committer = committer
        self._clock = clock
        #: By node and component: the last report.
        self._reported: dict[str, dict[str, _Report]] = {}
        #: The term in which the reports were collected, or 0 while this replica does not lead.
        self._term = 0
        self._checked_at = self._leader_since = clock.monotonic()
        #: By key: unchanged nodes are not decoded again.
        self._nodes: dict[str, _Node] = {}
        #: The stored Nodes that `_nodes` was made from.
        self._found: list[KeyValue] = []

    async def run(self) -> None:
        """Check the nodes periodically, until cancelled."""
        while True:
            await self.check()
            await sleep_until_next(_INTERVAL_SECONDS)

    async def check(self) -> None:
        """Commit the conditions that change. A follower does nothing."""
        now = self._clock.monotonic()
        leadership = self._store.leadership()
        # A leader that was blocked has missed reports, so it starts anew.
        if leadership.term != self._term or now - self._checked_at > GRACE_SECONDS / 2:
            self._term = leadership.term
            self._leader_since = now
            self._reported.clear()
        self._checked_at = now
        if not leadership.ready:
            self._term = 0
            return
        self._record(self._proxies.problems(), now)
        fresh = now - self._leader_since < GRACE_SECONDS
        for node in self._read_nodes():
            reported = self._reported.get(node.name)
            if node.is_ready and (reported or node.states):
                changes = changed_conditions(node.states, reported or {}, now=now, fresh=fresh)
                if changes:
                    operation = set_conditions(node.found, changes, now_timestamp(self._clock))
                    await self._commit(node.found, operation, changes)
                elif node.has_leftover:
                    await self._commit(node.found, _without_ingress(node.found), ())

    def _record(self, problems: Mapping[str, str], now: float) -> None:
        """Record the reports, and forget the nodes without any. `problems` is by the reporter's name."""
        for name, problem in problems.items():
            report = _Report(now, problem, self._proxies.ignores_policies(name))
            for component, node in reporters_in(name):
                self._reported.setdefault(node, {})[component] = report
        # Reports compare by their time first, so `max` gives the latest report of a node.
        silent = [
            node
            for node, reported in self._reported.items()
            if now - max(reported.values()).time >= GRACE_SECONDS
        ]
        for node in silent:
            del self._reported[node]

    def _read_nodes(self) -> Iterable[_Node]:
        all_found = list(self._store.view().siblings(f"{_PREFIX}/"))
        if all_found == self._found:
            # The usual case, and quick: unchanged nodes are the same Python objects.
            return self._nodes.values()
        self._found = all_found
        nodes = {}
        for found in all_found:
            known = self._nodes.get(found.key)
            if known is None or known.found.mod_revision != found.mod_revision:
                known = _read(found)
            nodes[found.key] = known
        self._nodes = nodes
        return nodes.values()

    async def _commit(
        self, found: KeyValue, operation: api_pb2.Operation, changes: Iterable[meta_pb2.Condition]
    ) -> None:
        try:
            await self._committer.commit_own(operation, timeout=GRACE_SECONDS)
        except (ConflictError, NotFoundError, NotLeaderError):
            # The node has changed, or another replica leads: the next check decides again.
            return
        except H9sError as error:
            logger.warning("cannot set the conditions of node %s: %s", found.key, error.message)
            return
        for change in changes:
            level = logging.INFO if change.status == "True" else logging.WARNING
            logger.log(level, "node %s: %s=%s (%s)", found.key, change.type, change.status, change.message)
