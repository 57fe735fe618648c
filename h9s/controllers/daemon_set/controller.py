"""What the DaemonSet controller watches, and the observed state that it hands to `decide`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import apps_pb2, core_pb2
from h9s.api.nodes import device_files
from h9s.client.informer import Key, key_of
from h9s.controllers.controller import Watch, keys_of_old_and_new, watch_own
from h9s.controllers.controller_revisions import new_revision
from h9s.controllers.daemon_set.decide import ObservedDaemonSet, decide
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.stacks import holds
from h9s.controllers.workloads import WorkloadController


class DaemonSetController(WorkloadController):
    """Keeps one pod of each DaemonSet on every suitable node. Its keys are those of DaemonSets."""

    name: ClassVar[str] = "daemonset"
    events_on = apps_pb2.DaemonSet

    def watches(self) -> Sequence[Watch[Key]]:
        cluster = self._cluster
        return (
            watch_own(cluster.daemon_sets),
            Watch(cluster.pods, keys_of_old_and_new(self._keys_of_part)),
            Watch(cluster.controller_revisions, keys_of_old_and_new(self._keys_of_part)),
            Watch(cluster.nodes, self._keys_of_node),
            *self._watch_obstacles(_is_short),
            *holds.watches(cluster, cluster.daemon_sets_by_stack),
        )

    async def decide(self, key: Key) -> Decision:
        cluster = self._cluster
        daemon_set = cluster.daemon_sets.get(*key)
        if daemon_set is None:
            return NOTHING_TO_DO
        # A change that the controller has not seen yet belongs to the update that is held.
        is_changed = daemon_set.metadata.generation > daemon_set.status.observed_generation
        if is_changed and holds.of_workload(cluster, daemon_set) is not None:
            return NOTHING_TO_DO
        # Only the name is needed. It does not depend on the revision's number, so 0 will do.
        next_name = new_revision(daemon_set, 0).metadata.name
        return decide(
            ObservedDaemonSet(
                daemon_set=daemon_set,
                nodes=tuple(cluster.nodes.items()),
                pods=cluster.pods_by_controller.candidates(daemon_set),
                revisions=cluster.controller_revisions_by_controller.candidates(
                    daemon_set, next_name=next_name
                ),
                now=self._clock.wall(),
                namespace_active=cluster.is_active_namespace(key[0]),
            )
        )

    def _keys_of_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[Key]:
        """Return all DaemonSets, when a node is created or deleted, or a change may affect which pods it
        should run."""
        if old is not None and new is not None and _same_for_pods(old, new):
            return ()
        return [key_of(daemon_set) for daemon_set in self._cluster.daemon_sets.items()]


def _is_short(daemon_set: apps_pb2.DaemonSet) -> bool:
    """Return whether the DaemonSet has fewer pods than it should."""
    status = daemon_set.status
    return status.current_number_scheduled < status.desired_number_scheduled


def _same_for_pods(old: core_pb2.Node, new: core_pb2.Node) -> bool:
    """Return whether nothing has changed that decides which DaemonSets run on the node."""
    return (
        old.metadata.uid == new.metadata.uid
        and old.metadata.labels == new.metadata.labels
        and old.metadata.HasField("deletion_timestamp") == new.metadata.HasField("deletion_timestamp")
        and old.spec == new.spec
        and device_files.present_on(old) == device_files.present_on(new)
    )
