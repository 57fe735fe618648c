"""Answers callers that wait until no proxy sends traffic to a pod any more. On the leader, in memory.

Every replica follows the EndpointSlices, so a new leader knows the ready pods at once. Waiting callers are
checked again when a slice changes, when a proxy reports, and when a silent proxy expires.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping

from h9s._pb import core_pb2, services_pb2
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY, SERVICE_PROXY_READY
from h9s.api.kinds import kind_of
from h9s.api.objects import collection_prefix
from h9s.apiserver import metrics
from h9s.apiserver.errors import not_leader, require_leading
from h9s.apiserver.nodes.endpoint_withdrawals import EndpointWithdrawals
from h9s.apiserver.nodes.other_proxies import OtherProxies
from h9s.clock import Clock
from h9s.concurrency.periods import until_beat
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import CompactedError
from h9s.store.protocol import Leadership, Store, View

#: How long a proxy counts as active after its last report. Proxies report every second, so a report may be
#: 1.5 s late.
SILENCE_SECONDS = 2.5

_PREFIX = collection_prefix(kind_of(services_pb2.EndpointSlice))
_READ_REVISIONS = 500
_IDLE_SECONDS = 0.25
#: By the condition of a node that it reports on: each component that sends traffic to pods.
_COMPONENTS = {SERVICE_PROXY_READY: "howbe-proxy", INGRESS_CONTROLLER_READY: "howbe-ingress"}


def reporters_in(name: str) -> list[tuple[str, str]]:
    """Return the component and each of its nodes, from a reporter's name such as "howbe-proxy/n1,n2"."""
    component, _, nodes = name.partition("/")
    return [(component, node) for node in nodes.split(",")]


def _known_reporters(view: View) -> set[tuple[str, str]]:
    """Return the components and nodes that reported to the last leader, according to the nodes'
    conditions."""
    found = set()
    for stored in view.scan(collection_prefix(kind_of(core_pb2.Node))):
        node = core_pb2.Node.FromString(stored.value)
        for condition in node.status.conditions:
            if condition.type in _COMPONENTS and condition.status != "Unknown":
                found.add((_COMPONENTS[condition.type], node.metadata.name))
    return found


class ProxyMonitor:
    """Receives reports of proxies. `run` must be running."""

    def __init__(self, store: Store, *, clock: Clock, silence_seconds: float = SILENCE_SECONDS) -> None:
        self._store = store
        self._clock = clock
        self._withdrawals = EndpointWithdrawals(silence_seconds=silence_seconds)
        self._others = OtherProxies()
        self._ignoring_policies: set[str] = set()
        #: The known components and nodes that have not reported to this leader yet.
        self._unheard: set[tuple[str, str]] = set()
        #: The revision up to which it has read the slices.
        self._revision = 0
        #: The waiting callers, each with the uid of its pod.
        self._waiting: dict[asyncio.Future[int], str] = {}
        self._has_waiter = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        #: The term in which this replica leads, or 0 while it does not.
        self._term = 0
        store.on_leadership_change(self._set_leadership)

    async def run(self) -> None:
        """Follow the slices until cancelled."""
        self._list()
        self._set_leadership(self._store.leadership())
        try:
            while True:
                await self._store.wait_for_change(self._revision)
                self._catch_up()
                self._answer_waiters()
                # The metric is set here so that it also changes when proxies expire, and on followers.
                metrics.PROXIES.set(len(self.active_proxies()))
                await self._pause()
        finally:
            if self._timer is not None:
                self._timer.cancel()

    async def _pause(self) -> None:
        """Pause briefly, so that changes are read in larger batches. A waiting caller ends the pause."""
        if self._waiting:
            return
        self._has_waiter.clear()
        await is_set_within(self._has_waiter, until_beat(_IDLE_SECONDS, now=self._clock.monotonic()))

    def require_leader(self) -> None:
        """Raise NotLeaderError unless this replica is the leader."""
        self._set_leadership(require_leading(self._store.leadership()))

    def report(
        self, name: str, applied_revision: int, problem: str = "", *, ignores_policies: bool = False
    ) -> None:
        """Record that a proxy has applied all slices up to a revision. Raises NotLeaderError."""
        self.require_leader()
        now = self._clock.monotonic()
        self._withdrawals.report(name, applied_revision, now=now, problem=problem)
        if self._unheard:
            # A machine hands the leadership over just before it stops its pods, which must not wait for long.
            self._unheard.difference_update(reporters_in(name))
            if not self._unheard:
                self._withdrawals.end_warm_up()
        if ignores_policies:
            self._ignoring_policies.add(name)
        else:
            self._ignoring_policies.discard(name)
        metrics.PROXIES.set(len(self.active_proxies()))
        self._answer_waiters()

    def note_other_proxies(self, namespaces: Iterable[str]) -> None:
        """Record that proxies that do not report watch endpoints in these namespaces. "" stands for all."""
        self._others.note(namespaces, now=self._clock.monotonic())

    def lag_of_other_proxies(self, namespace: str) -> float:
        """Return for how many seconds proxies that do not report may still send traffic to a pod that was
        just withdrawn."""
        return self._others.lag(namespace, now=self._clock.monotonic())

    def active_proxies(self) -> Mapping[str, int]:
        """Return the applied revision of each active proxy."""
        return self._withdrawals.active_proxies(now=self._clock.monotonic())

    def problems(self) -> Mapping[str, str]:
        """Return what is wrong with each active proxy, as it says itself; "" if nothing."""
        return {name: self._withdrawals.problem(name) for name in self.active_proxies()}

    def ignores_policies(self, name: str) -> bool:
        """Return whether the proxy's last report says that it enforces no NetworkPolicies."""
        return name in self._ignoring_policies

    async def wait_until_withdrawn(self, uid: str) -> int:
        """Wait until no proxy sends traffic to the pod. Return the revision since which the pod is not ready,
        or the current one if no slice had it. Raises NotLeaderError, also if the leadership is lost
        meanwhile."""
        self.require_leader()
        # The answer must include everything that was stored before the call.
        self._catch_up()
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._waiting[future] = uid
        self._has_waiter.set()
        try:
            self._answer_waiters()
            # The future's result is 0 if no known slice ever had the pod as ready.
            return await future or self._store.revision
        finally:
            self._waiting.pop(future, None)

    def _list(self) -> None:
        view = self._store.view()
        slices = (
            (found.key, services_pb2.EndpointSlice.FromString(found.value), found.mod_revision)
            for found in view.scan(_PREFIX)
        )
        self._withdrawals.replace_slices(slices)
        self._revision = view.revision

    def _catch_up(self) -> None:
        while self._revision < self._store.revision:
            try:
                records = self._store.changes(self._revision, limit=_READ_REVISIONS)
            except CompactedError:
                # A snapshot has replaced the missing changes.
                self._list()
                return
            for revision, changes in records:
                for change in changes:
                    if change.key.startswith(_PREFIX):
                        current = (
                            None
                            if change.current is None
                            else services_pb2.EndpointSlice.FromString(change.current.value)
                        )
                        self._withdrawals.update_slice(change.key, current, revision)
                self._revision = revision

    def _set_leadership(self, leadership: Leadership) -> None:
        """Follow a change of the leadership. If it is lost, tell the waiting callers to ask the new
        leader."""
        if not leadership.ready:
            self._term = 0
            for future in self._waiting:
                if not future.done():
                    future.set_exception(not_leader(leadership))
        elif leadership.term != self._term:
            self._term = leadership.term
            self._withdrawals.reset_proxies(now=self._clock.monotonic())
            self._unheard = _known_reporters(self._store.view())

    def _answer_waiters(self) -> None:
        """Answer all callers whose pod is withdrawn."""
        if not self._waiting:
            return
        now = self._clock.monotonic()
        found = self._withdrawals.withdrawn(set(self._waiting.values()), now=now)
        for future, uid in self._waiting.items():
            if uid in found and not future.done():
                future.set_result(found[uid])
        self._schedule(self._withdrawals.next_change(now=now), now)

    def _schedule(self, time: float | None, now: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if time is not None and any(not future.done() for future in self._waiting):
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(max(0.0, time - now), self._answer_waiters)
