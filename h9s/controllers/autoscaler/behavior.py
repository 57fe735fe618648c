"""Limits how fast an autoscaler scales: stabilization windows and scaling policies."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from h9s._pb import autoscaling_pb2

#: The default stabilization window for adding replicas, in seconds.
_UP_WINDOW = 0
#: The default stabilization window for removing replicas, in seconds.
_DOWN_WINDOW = 300
#: The period of the default scaling policies, in seconds.
_PERIOD = 15
#: The longest valid window and period, in seconds. Older history is dropped.
LONGEST_SECONDS = 3600.0


class Recommendation(NamedTuple):
    """The number of replicas that the metrics recommended at a time in seconds since 1970."""

    at: float
    replicas: int


class Change(NamedTuple):
    """How many replicas were added (or, if negative, removed) at a time in seconds since 1970."""

    at: float
    replicas: int


@dataclass(frozen=True)
class History:
    """An autoscaler's recommendations and changes, oldest first. They are kept in memory only. A controller
    manager that takes over starts with the current number of replicas as its only recommendation, and so
    removes none for a whole stabilization window."""

    recommendations: tuple[Recommendation, ...] = ()
    changes: tuple[Change, ...] = ()
    #: The last decided change, and the number of replicas that shows that it was made.
    pending: tuple[Change, int] | None = None

    def continued(self, now: float, replicas: int) -> History:
        """Return the history for a new decision, at which the target has `replicas`. The pending change is
        kept only if that number shows that it was made. An empty history begins with that number as its first
        recommendation."""
        changes = self.changes
        if self.pending is not None and self.pending[1] == replicas:
            changes = (*(each for each in changes if each.at > now - LONGEST_SECONDS), self.pending[0])
        return History(self.recommendations or (Recommendation(now, replicas),), changes)

    def with_recommendation(self, now: float, replicas: int) -> History:
        """Return the history with one more recommendation, without those that are too old."""
        kept = tuple(each for each in self.recommendations if each.at > now - LONGEST_SECONDS)
        return replace(self, recommendations=(*kept, Recommendation(now, replicas)))

    def with_decision(self, now: float, *, before: int, after: int) -> History:
        """Return the history with a pending change."""
        return replace(self, pending=(Change(now, after - before), after))


def stabilized(
    behavior: autoscaling_pb2.HorizontalPodAutoscalerBehavior, history: History, *, current: int, now: float
) -> int:
    """Return the number of replicas after stabilization. It rises only to the lowest recommendation in the
    window for scaling up, and falls only to the highest one in the window for scaling down. The last
    recommendation in the history must be the one for `now`."""
    up = _window(behavior.scale_up, _UP_WINDOW)
    down = _window(behavior.scale_down, _DOWN_WINDOW)
    latest = history.recommendations[-1].replicas
    lowest = min((each.replicas for each in history.recommendations if each.at > now - up), default=latest)
    highest = max((each.replicas for each in history.recommendations if each.at > now - down), default=latest)
    return min(max(current, min(lowest, latest)), max(highest, latest))


def limited(
    behavior: autoscaling_pb2.HorizontalPodAutoscalerBehavior,
    changes: Sequence[Change],
    *,
    current: int,
    desired: int,
    now: float,
) -> int:
    """Return the `desired` number of replicas, limited by the scaling policies."""
    if desired > current:
        return max(current, min(desired, _bound(behavior.scale_up, changes, current, now, up=True)))
    return min(current, max(desired, _bound(behavior.scale_down, changes, current, now, up=False)))


def _bound(
    rules: autoscaling_pb2.HPAScalingRules, changes: Sequence[Change], current: int, now: float, *, up: bool
) -> int:
    """Return how far the policies let the number of replicas go in one direction."""
    if rules.select_policy == "Disabled":
        return current
    sign = 1 if up else -1
    bounds = []
    for policy in _policies(rules, up=up):
        before = _before(changes, current, now - policy.period_seconds)
        # A percentage is rounded up to whole pods.
        step = policy.value if policy.type == "Pods" else -(-before * policy.value // 100)
        bounds.append(before + sign * step)
    # The policy Max, which is the default, takes the bound that allows the largest change, and Min the
    # smallest.
    return (min if rules.select_policy == "Min" else max)(bounds, key=lambda bound: sign * bound)


def _before(changes: Iterable[Change], current: int, since: float) -> int:
    """Return the number of replicas at the time `since`."""
    return current - sum(change.replicas for change in changes if change.at > since)


def _policies(
    rules: autoscaling_pb2.HPAScalingRules, *, up: bool
) -> Sequence[autoscaling_pb2.HPAScalingPolicy]:
    """Return the policies of the rules, or Kubernetes' default policies if there are none."""
    if rules.policies:
        return rules.policies
    percent = autoscaling_pb2.HPAScalingPolicy(type="Percent", value=100, period_seconds=_PERIOD)
    pods = autoscaling_pb2.HPAScalingPolicy(type="Pods", value=4, period_seconds=_PERIOD)
    return (pods, percent) if up else (percent,)


def _window(rules: autoscaling_pb2.HPAScalingRules, default: int) -> int:
    """Return the stabilization window of the rules, in seconds."""
    given = rules.HasField("stabilization_window_seconds")
    return rules.stabilization_window_seconds if given else default
