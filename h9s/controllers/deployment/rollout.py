"""How many replicas each ReplicaSet of a Deployment should have now: for a rolling update, and for scaling.

A rolling update never has more pods than desired + max_surge, and never scales down so far that fewer than
desired - max_unavailable pods are available.

Scaling is not a rollout: the ReplicaSets keep their proportions, so that a rollout that is half finished,
paused or broken grows and shrinks evenly.
"""

from __future__ import annotations

from collections.abc import Sequence
from fractions import Fraction
from typing import NamedTuple

from h9s._pb import apps_pb2
from h9s.controllers.deployment import revisions
from h9s.syntax.int_or_string import resolve

#: The largest number that `spec.replicas` can hold.
MOST_REPLICAS = 2**31 - 1


class RolloutLimits(NamedTuple):
    """The desired number of replicas, and by how many a rolling update may exceed or fall below it."""

    desired: int
    max_surge: int
    max_unavailable: int

    @property
    def maximum(self) -> int:
        """The maximum number of pods at any time, at most `MOST_REPLICAS`."""
        return min(self.desired + self.max_surge, MOST_REPLICAS)

    @property
    def min_available(self) -> int:
        """The minimum number of available pods."""
        return self.desired - self.max_unavailable


def limits_of(deployment: apps_pb2.Deployment) -> RolloutLimits:
    """Return the limits in pods. Percentages of maxSurge are rounded up, those of maxUnavailable down. If
    both are 0, one pod may be unavailable, or no pod could be replaced. With the strategy Recreate both are
    0."""
    desired = deployment.spec.replicas
    if is_recreated(deployment):
        return RolloutLimits(desired, 0, 0)
    rolling = deployment.spec.strategy.rolling_update
    surge = resolve(rolling.max_surge, desired, round_up=True)
    unavailable = resolve(rolling.max_unavailable, desired, round_up=False)
    if not surge and not unavailable:
        unavailable = 1
    return RolloutLimits(desired, surge, min(unavailable, desired))


def is_recreated(deployment: apps_pb2.Deployment) -> bool:
    """Return whether the strategy is Recreate: all old pods terminate before new ones are created."""
    return deployment.spec.strategy.type == "Recreate"


def stops_all_at_once(deployment: apps_pb2.Deployment) -> bool:
    """Return whether a rollout begins by stopping all old pods, as with a single pod and no surge."""
    if deployment.spec.paused:
        return False
    limits = limits_of(deployment)
    return is_recreated(deployment) or (not limits.max_surge and not limits.min_available)


def pods_of(replica_set: apps_pb2.ReplicaSet) -> int:
    """Return how many pods the ReplicaSet has or will have, including pods that it has not deleted yet."""
    return max(replica_set.spec.replicas, replica_set.status.replicas)


def available_of(replica_set: apps_pb2.ReplicaSet) -> int:
    """Return how many available pods the ReplicaSet has left after it has scaled down to its
    `spec.replicas`."""
    return min(replica_set.spec.replicas, replica_set.status.available_replicas)


def size_of_new(limits: RolloutLimits, new: apps_pb2.ReplicaSet, old: Sequence[apps_pb2.ReplicaSet]) -> int:
    """Return how many replicas the new ReplicaSet should have now, within maxSurge."""
    current = new.spec.replicas
    if current >= limits.desired:
        return limits.desired
    allowed = limits.maximum - pods_of(new) - sum(map(pods_of, old))
    return current + max(0, min(allowed, limits.desired - current))


def sizes_of_old(
    limits: RolloutLimits, new: apps_pb2.ReplicaSet, old: Sequence[apps_pb2.ReplicaSet]
) -> list[int]:
    """Return how many replicas each old ReplicaSet (oldest first) should have now.

    Unavailable pods are removed first, then those of the oldest ReplicaSet, as long as enough pods stay
    available. The budget counts all old replicas as available. This is safe because unavailable ones use up
    the budget before available ones do.
    """
    sizes = [rs.spec.replicas for rs in old]
    budget = available_of(new) + sum(sizes) - limits.min_available
    for only_unavailable in (True, False):
        for index, replica_set in enumerate(old):
            spared = available_of(replica_set) if only_unavailable else 0
            surplus = min(budget, sizes[index] - spared)
            if surplus > 0:
                sizes[index] -= surplus
                budget -= surplus
    return sizes


def is_scaling(limits: RolloutLimits, replica_sets: Sequence[apps_pb2.ReplicaSet]) -> bool:
    """Return whether the Deployment's size has changed since one of its ReplicaSets was scaled. Each
    ReplicaSet has an annotation with the size that the Deployment had then."""
    return any(
        rs.spec.replicas
        and (annotated := revisions.desired_annotated(rs)) is not None
        and annotated != limits.desired
        for rs in replica_sets
    )


def scaled_sizes(
    limits: RolloutLimits, new: apps_pb2.ReplicaSet | None, old: Sequence[apps_pb2.ReplicaSet]
) -> dict[str, int]:
    """Return the new size of each ReplicaSet that has or gets replicas, by uid. `old` must have the oldest
    first."""
    everything = [*old, new] if new is not None else list(old)
    active = [rs for rs in everything if rs.spec.replicas]
    if not everything:
        return {}
    if len(active) <= 1:
        only = active[0] if active else everything[-1]
        return {only.metadata.uid: limits.desired}
    if new is not None and _is_saturated(new, limits):
        return {rs.metadata.uid: limits.desired if rs is new else 0 for rs in active}
    return _in_proportion(limits, active)


def _is_saturated(new: apps_pb2.ReplicaSet, limits: RolloutLimits) -> bool:
    """Return whether the new ReplicaSet has all desired replicas, and all are available."""
    return (
        new.spec.replicas == limits.desired
        and revisions.desired_annotated(new) == limits.desired
        and new.status.available_replicas == limits.desired
    )


def _in_proportion(limits: RolloutLimits, active: list[apps_pb2.ReplicaSet]) -> dict[str, int]:
    """Distribute the change in proportion to the sizes. The largest ReplicaSet gets what rounding leaves
    over."""
    allowed = limits.maximum if limits.desired else 0
    change = allowed - sum(rs.spec.replicas for rs in active)
    newer_first = list(reversed(active))
    # Among ReplicaSets of one size, the newer one grows first, and the older one shrinks first.
    ordered = sorted(newer_first if change > 0 else active, key=lambda rs: -rs.spec.replicas)
    sizes: dict[str, int] = {}
    distributed = 0
    for replica_set in ordered:
        share = _share(replica_set, limits, change - distributed)
        sizes[replica_set.metadata.uid] = replica_set.spec.replicas + share
        distributed += share
    largest = ordered[0].metadata.uid
    sizes[largest] = max(0, sizes[largest] + change - distributed)
    return sizes


def _share(replica_set: apps_pb2.ReplicaSet, limits: RolloutLimits, left: int) -> int:
    """Return one ReplicaSet's part of the change. `left` is the part of the change that is not distributed
    yet."""
    current = replica_set.spec.replicas
    if not limits.desired:
        return -current
    # The ReplicaSet keeps its fraction of the maximum. If it had 4 pods when it was last scaled, and the
    # maximum has since grown from 10 to 15, it should have 6.
    maximum_before = revisions.maximum_annotated(replica_set) or limits.maximum
    difference = round(Fraction(current * limits.maximum, maximum_before)) - current
    # The share lies between 0 and `left`, which is negative when the Deployment shrinks.
    if left > 0:
        return min(max(difference, 0), left)
    return max(min(difference, 0), left)
