"""Deletes a node's drain guard when the node is uncordoned, and creates it again while a volume needs the
drained node, so that another drain does not succeed either.

A drain guard is a placeholder pod that holds up the drain of a node until its replicated volumes can do
without the node.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb.core_pb2 import Node, Pod
from h9s.api.nodes import drain_guards
from h9s.api.volumes.last_copies import kept_on, last_on
from h9s.client import operations
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision


class DrainGuardController(Controller[str]):
    """Creates and deletes the drain guards of cordoned nodes. Its keys are the names of nodes."""

    name: ClassVar[str] = "drainguard"
    workers: ClassVar[int] = 1

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._cluster.nodes, self._keys_of_node),
            Watch(self._cluster.replicated_volumes, lambda _old, _new: self._cordoned()),
            Watch(self._cluster.pods, keys_of_old_and_new(_keys_of_pod)),
        )

    async def decide(self, key: str) -> Decision:
        cluster = self._cluster
        if (node := cluster.nodes.get("", key)) is None:
            return NOTHING_TO_DO
        if (drain_guard := cluster.pods.get(drain_guards.NAMESPACE, drain_guards.name_for(key))) is not None:
            deletion = (operations.unchanged(node), operations.delete(drain_guard))
            return NOTHING_TO_DO if node.spec.unschedulable else Decision(deletion)
        # A cordoned node needs a guard if it has the primary of a volume, or a copy that no ready and
        # uncordoned node could stand in for.
        records = kept_on(cluster.replicated_volumes.items(), key) if node.spec.unschedulable else []
        is_primary = any(each.status.primary == key for each in records)
        if not is_primary and not last_on(records, key, cluster.nodes.items()):
            return NOTHING_TO_DO
        drain_guard = drain_guards.new_drain_guard(node)
        # The guard's status says that it has succeeded, and takes a write of its own.
        return Decision((operations.create(drain_guard), operations.update_status(drain_guard)))

    def _cordoned(self) -> list[str]:
        return [node.metadata.name for node in self._cluster.nodes.items() if node.spec.unschedulable]

    def _keys_of_node(self, old: Node | None, new: Node | None) -> Iterable[str]:
        """Return the node that has changed and all cordoned ones, because any node may have the other copy of
        their volumes."""
        return {*self._cordoned(), *(each.metadata.name for each in (old, new) if each is not None)}


def _keys_of_pod(pod: Pod) -> Iterable[str]:
    return (pod.spec.node_name,) if drain_guards.is_drain_guard(pod) else ()
