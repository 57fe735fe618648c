"""What to do about a Deployment, from a view of it and of the ReplicaSets around it.

Every commit that changes ReplicaSets checks the Deployment and all of its ReplicaSets that have pods. It
succeeds only if none of them has changed since it was read. So neither a second copy of the controller nor a
stale cache can exceed the surge or delete too many pods. The name of a new ReplicaSet is derived from its
template, so it cannot be created twice.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable
from dataclasses import dataclass, field

from h9s._pb import api_pb2, apps_pb2, core_pb2
from h9s.api.labels import Selector
from h9s.api.objects import controller_of
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.controllers.adoption import adopt_and_release, claim_objects
from h9s.controllers.controller_revisions import count_collision
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.controllers.deployment import revisions, rollout
from h9s.controllers.deployment.holds import Hold, Stops
from h9s.controllers.deployment.status import is_complete, observed_status, seconds_until_deadline


@dataclass
class DesiredReplicaSets:
    """The desired state of the ReplicaSets. `replica_sets` are as they were read, and are never modified."""

    deployment: apps_pb2.Deployment
    replica_sets: list[apps_pb2.ReplicaSet]
    limits: rollout.RolloutLimits = field(init=False)
    #: The ReplicaSet with the current template; None if it does not exist yet.
    new: apps_pb2.ReplicaSet | None = field(init=False)
    #: Oldest first.
    old: list[apps_pb2.ReplicaSet] = field(init=False)
    #: The ReplicaSet that the commit creates, if any.
    created: apps_pb2.ReplicaSet | None = None
    #: The new number of replicas of ReplicaSets, by uid. The others keep their size.
    sizes: dict[str, int] = field(default_factory=dict)
    #: Why the rollout of the current template does not begin.
    hold: Hold | None = None

    def __post_init__(self) -> None:
        self.limits = rollout.limits_of(self.deployment)
        self.new = revisions.find_new(self.deployment, self.replica_sets)
        self.old = [rs for rs in revisions.by_age(self.replica_sets) if rs is not self.new]

    def scale(self) -> None:
        """Scale the ReplicaSets in proportion to the Deployment's new size, without a rollout."""
        self.sizes = rollout.scaled_sizes(self.limits, self.new, self.old)

    def hold_back(self, hold: Hold) -> None:
        """Keep the rollout of the current template from beginning, and scale what ran before it.

        A rollout that is held has no new ReplicaSet, not even one that an earlier rollout has left. So the
        one with the highest revision is always the one that ran last.
        """
        self.hold, self.new, self.old = hold, None, sorted(self.replica_sets, key=revisions.revision_of)
        self.scale()

    def stop(self) -> None:
        """Scale all ReplicaSets to 0."""
        self.sizes = {rs.metadata.uid: 0 for rs in self.replica_sets}

    def add(self, created: apps_pb2.ReplicaSet) -> None:
        """Create the ReplicaSet with the current template."""
        revisions.annotate_new(created, self.deployment, self.old)
        self.created = created

    def roll(self) -> None:
        """Scale up the new ReplicaSet within maxSurge, and scale down the old ones within maxUnavailable."""
        new = self._current()
        self.sizes[new.metadata.uid] = rollout.size_of_new(self.limits, new, self.old)
        for rs, size in zip(self.old, rollout.sizes_of_old(self.limits, new, self.old), strict=True):
            self.sizes[rs.metadata.uid] = size

    def recreate(self, running: Iterable[core_pb2.Pod]) -> None:
        """Scale the old ReplicaSets to 0. Scale up the new one when no old pod is left, not even
        terminating."""
        new = self._current()
        self.sizes = {rs.metadata.uid: 0 for rs in self.old}
        self.sizes[new.metadata.uid] = (
            new.spec.replicas if self.has_old_pods(running) else self.limits.desired
        )

    def has_old_pods(self, running: Iterable[core_pb2.Pod]) -> bool:
        """Return whether a pod of an old ReplicaSet may still run."""
        # `pods_of` is the number of pods that a ReplicaSet has or will have.
        old_uids = {rs.metadata.uid for rs in self.old}
        return any(map(rollout.pods_of, self.old)) or any(
            (owner := controller_of(pod)) is not None and owner.uid in old_uids and not pods.is_terminal(pod)
            for pod in running
        )

    def decision(self, *, now: float) -> Decision:
        """Return one commit with all changes."""
        deployment, limits = self.deployment, self.limits
        changes: list[api_pb2.Operation] = []
        event_notes: list[EventNote] = []
        for replica_set in [*self.old, *([self.new] if self.new is not None else [])]:
            changed = self._resized(replica_set)
            if changed != replica_set:
                changes.append(operations.update(changed))
            elif rollout.pods_of(replica_set):
                changes.append(operations.unchanged(replica_set))
            event_notes.extend(self._scaling_events(replica_set, changed.spec.replicas))
        if self.created is not None:
            created = self._resized(self.created)
            revisions.annotate_size(created, desired=limits.desired, maximum=limits.maximum)
            changes.append(operations.create(created))
            event_notes.extend(self._scaling_events(self.created, created.spec.replicas))
        status = observed_status(deployment, self.new, self.old, now=now, hold=self.hold)
        if self.new is not None and is_complete(deployment, status):
            changes.extend(operations.delete_unchanged(rs) for rs in self._expired())
        if all(change.verb == api_pb2.Operation.CHECK for change in changes):
            # Only the status changes: it needs no checks of the ReplicaSets.
            changes = []
        own = self._own_changes(status)
        if changes and not own:
            own = [operations.unchanged(deployment)]
        requeue_after = seconds_until_deadline(deployment, status, now)
        return Decision((*own, *changes), tuple(event_notes), requeue_after)

    def _own_changes(self, status: apps_pb2.DeploymentStatus) -> list[api_pb2.Operation]:
        """Return the operations on the Deployment itself: its status and its revision annotation."""
        changes = []
        changed = copy.deepcopy(self.deployment)
        newest = self.created if self.created is not None else self.new
        if newest is not None:
            revision = revisions.revision_of(self._resized(newest))
            changed.metadata.annotations[revisions.REVISION_ANNOTATION] = str(revision)
        if not self.deployment.spec.paused and changed != self.deployment:
            changes.append(operations.update(changed))
        if status != self.deployment.status:
            changed.status.CopyFrom(status)
            changes.append(operations.update_status(changed))
        return changes

    def _resized(self, replica_set: apps_pb2.ReplicaSet) -> apps_pb2.ReplicaSet:
        """Return the ReplicaSet with its new size and annotations, and if it is the new one, with its
        revision."""
        changed = copy.deepcopy(replica_set)
        changed.spec.replicas = self.sizes.get(replica_set.metadata.uid, replica_set.spec.replicas)
        if replica_set is self.new and not self.deployment.spec.paused:
            revisions.annotate_new(changed, self.deployment, self.old)
            changed.spec.min_ready_seconds = self.deployment.spec.min_ready_seconds
        if changed.spec.replicas:
            revisions.annotate_size(changed, desired=self.limits.desired, maximum=self.limits.maximum)
        return changed

    def _current(self) -> apps_pb2.ReplicaSet:
        """Return the ReplicaSet with the current template, existing or about to be created."""
        current = self.new if self.new is not None else self.created
        assert current is not None, "add comes first"
        return current

    def _expired(self) -> list[apps_pb2.ReplicaSet]:
        """Return the old ReplicaSets without pods beyond the history limit, oldest revision first."""
        if not self.deployment.spec.HasField("revision_history_limit"):
            return []
        idle = [rs for rs in self.old if _is_idle(rs)]
        surplus = len(idle) - self.deployment.spec.revision_history_limit
        return sorted(idle, key=revisions.revision_of)[: max(0, surplus)]

    def _scaling_events(self, before: apps_pb2.ReplicaSet, size: int) -> list[EventNote]:
        """Return the event about the new size of a ReplicaSet, if that has changed."""
        was = before.spec.replicas
        if was == size:
            return []
        direction = "up" if size > was else "down"
        message = f"Scaled {direction} replica set {before.metadata.name} from {was} to {size}"
        return [EventNote(self.deployment, "Normal", "ScalingReplicaSet", message)]


def _is_idle(replica_set: apps_pb2.ReplicaSet) -> bool:
    """Return whether the ReplicaSet has no pods and wants none, according to a status that is up to date."""
    return (
        not rollout.pods_of(replica_set)
        and replica_set.status.observed_generation >= replica_set.metadata.generation
    )


@dataclass(frozen=True)
class ObservedDeployment:
    """A Deployment with ReplicaSets and pods, all at one revision of the store.

    `replica_sets` are those that it controls, those without a controller, and the one, if any, that already
    has the name of its next ReplicaSet. `pods` are those of their pods that the strategy Recreate waits for.
    `now` is in seconds since 1970.
    """

    deployment: apps_pb2.Deployment
    replica_sets: tuple[apps_pb2.ReplicaSet, ...]
    pods: tuple[core_pb2.Pod, ...]
    now: float
    #: Why its next rollout must not begin yet.
    hold: Hold | None = None


def decide(observed: ObservedDeployment) -> Decision:
    """Return one commit that adopts and releases ReplicaSets, or scales them, rolls out and cleans up as far
    as possible now, and updates the status."""
    deployment = observed.deployment
    if deployment.metadata.HasField("deletion_timestamp"):
        return NOTHING_TO_DO
    selector = Selector.from_label_selector(deployment.spec.selector)
    claimed = claim_objects(deployment, selector, observed.replica_sets)
    if claimed.adopt or claimed.release:
        return Decision((operations.unchanged(deployment), *adopt_and_release(deployment, claimed)))
    desired = DesiredReplicaSets(deployment, list(claimed.held))
    if (hold := observed.hold) is not None:
        is_pending = revisions.is_pending(deployment, claimed.held)
        is_replaced_at_once = is_pending and rollout.stops_all_at_once(deployment)
        must_stop = hold.stops is Stops.ALL or (hold.stops is Stops.REPLACED and is_replaced_at_once)
        if is_pending:
            desired.hold_back(hold)
        if must_stop:
            desired.stop()
        if is_pending or must_stop:
            return desired.decision(now=observed.now)
    if deployment.spec.paused or rollout.is_scaling(desired.limits, claimed.held):
        # Halfway through a Recreate, all ReplicaSets have the size 0, and scaling would start the new one.
        # So scaling waits until the old pods are gone.
        is_halfway = desired.new is not None and not any(rs.spec.replicas for rs in claimed.held)
        if not (is_halfway and rollout.is_recreated(deployment) and desired.has_old_pods(observed.pods)):
            desired.scale()
        return desired.decision(now=observed.now)
    if desired.new is None:
        created = revisions.new_replica_set(deployment)
        # Another ReplicaSet has the name. A higher collision count gives the next attempt another one.
        if any(rs.metadata.name == created.metadata.name for rs in observed.replica_sets):
            return Decision((count_collision(deployment),))
        desired.add(created)
    if rollout.is_recreated(deployment):
        desired.recreate(observed.pods)
    else:
        desired.roll()
    return desired.decision(now=observed.now)
