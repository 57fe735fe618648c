"""Decides when no proxy sends traffic to a pod any more, from EndpointSlices and the proxies' progress.

A pod is withdrawn when no slice has it as ready and every active proxy has applied that. A proxy is active
for `silence_seconds` after each report, so one on a dead machine delays nobody for long. A new leader has no
reports yet, so it first waits for them, for `silence_seconds` at most. Pure: times are seconds of one
monotonic clock.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from h9s._pb import services_pb2

#: How many pods that are no longer ready are remembered. Older ones can be forgotten, because all proxies
#: have applied their change long ago.
_MAX_PODS = 20_000


class _Proxy(NamedTuple):
    """The revision up to which a proxy has applied all slices, and the time of its last report."""

    applied_revision: int
    reported_at: float
    problem: str


class EndpointWithdrawals:
    """The ready pods, the revisions at which others ceased to be ready, and the progress of the proxies."""

    def __init__(self, *, silence_seconds: float) -> None:
        """Begin without slices and proxies. A proxy is active for `silence_seconds` after its last report."""
        self._silence_seconds = silence_seconds
        #: By slice: the uids of its ready pods.
        self._slices: dict[str, frozenset[str]] = {}
        #: By uid: the number of slices that have the pod as ready.
        self._ready: dict[str, int] = {}
        #: By uid: the revision since which no slice has the pod as ready.
        self._withdrawn: dict[str, int] = {}
        self._proxies: dict[str, _Proxy] = {}
        #: Until this time, a new leader may not have heard from all proxies.
        self._warmed_up_at = 0.0

    # -- slices

    def replace_slices(self, slices: Iterable[tuple[str, services_pb2.EndpointSlice, int]]) -> None:
        """Replace all slices. Each comes with its key and revision.

        It is not known when a pod in them ceased to be ready. The revision of its slice is taken instead,
        which is safe because the real one cannot be later.
        """
        self._slices.clear()
        self._ready.clear()
        unready: dict[str, int] = {}
        for key, current, revision in slices:
            self.update_slice(key, current, revision)
            for uid, ready in _pods(current).items():
                if not ready:
                    unready[uid] = max(revision, unready.get(uid, 0))
        for uid, revision in unready.items():
            if uid not in self._ready:
                self._record_unready(uid, revision)

    def update_slice(self, key: str, current: services_pb2.EndpointSlice | None, revision: int) -> None:
        """Record that a slice has changed to `current` at `revision`. `current` is None if it was deleted."""
        before = self._slices.pop(key, frozenset())
        after = frozenset[str]()
        if current is not None:
            after = frozenset(uid for uid, ready in _pods(current).items() if ready)
        if after:
            self._slices[key] = after
        for uid in after - before:
            self._ready[uid] = self._ready.get(uid, 0) + 1
            self._withdrawn.pop(uid, None)
        for uid in before - after:
            self._ready[uid] -= 1
            if not self._ready[uid]:
                del self._ready[uid]
                self._record_unready(uid, revision)

    def _record_unready(self, uid: str, revision: int) -> None:
        # Removing the entry first moves it to the end, so that the oldest entries are forgotten first.
        self._withdrawn.pop(uid, None)
        self._withdrawn[uid] = revision
        while len(self._withdrawn) > _MAX_PODS:
            del self._withdrawn[next(iter(self._withdrawn))]

    # -- proxies

    def reset_proxies(self, *, now: float) -> None:
        """Forget all proxies, because this replica has become the leader. They report here from now on."""
        self._proxies.clear()
        self._warmed_up_at = now + self._silence_seconds

    def end_warm_up(self) -> None:
        """Record that every proxy has reported to this leader."""
        self._warmed_up_at = 0.0

    def report(self, name: str, applied_revision: int, *, now: float, problem: str = "") -> None:
        """Record that a proxy has applied all slices up to a revision."""
        self._proxies[name] = _Proxy(applied_revision, now, problem)

    def problem(self, name: str) -> str:
        """Return the problem in the last report of an active proxy."""
        return self._proxies[name].problem

    def active_proxies(self, *, now: float) -> Mapping[str, int]:
        """Return the applied revision of each active proxy, and forget all other proxies."""
        for name in [name for name, proxy in self._proxies.items() if now >= self._expires_at(proxy)]:
            del self._proxies[name]
        return {name: proxy.applied_revision for name, proxy in self._proxies.items()}

    # -- withdrawn pods

    def withdrawn(self, uids: Iterable[str], *, now: float) -> dict[str, int]:
        """Return those of the pods that are withdrawn, with the revision since which they are not ready. That
        is 0 if no known slice ever had the pod as ready."""
        applied = min(self.active_proxies(now=now).values(), default=None)
        found = {}
        for uid in uids:
            revision = self._withdrawn.get(uid, 0)
            if uid in self._ready or (revision and now < self._warmed_up_at):
                continue
            if not revision or applied is None or applied >= revision:
                found[uid] = revision
        return found

    def next_change(self, *, now: float) -> float | None:
        """Return when a pod may become withdrawn although nothing is reported, or None if that cannot
        happen."""
        times = [self._expires_at(proxy) for proxy in self._proxies.values()]
        if now < self._warmed_up_at:
            times.append(self._warmed_up_at)
        return min(times, default=None)

    def _expires_at(self, proxy: _Proxy) -> float:
        return proxy.reported_at + self._silence_seconds


def _pods(slice_: services_pb2.EndpointSlice) -> dict[str, bool]:
    """Return, by uid, whether the slice has each pod as ready and not terminating."""
    found: dict[str, bool] = {}
    for endpoint in slice_.endpoints:
        if uid := endpoint.target_ref.uid:
            conditions = endpoint.conditions
            ready = not conditions.HasField("ready") or conditions.ready
            found[uid] = found.get(uid, False) or (ready and not conditions.terminating)
    return found
