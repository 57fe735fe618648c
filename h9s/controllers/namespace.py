"""Deletes all objects in a namespace that is being deleted, then removes the namespace's finalizer.

The apiserver refuses new objects in a namespace that is being deleted. So a list that is read afterwards is
complete, and the finalizer can be removed when the list is empty.
"""

from __future__ import annotations

import copy
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, ClassVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.kinds import KINDS, ApiObject, Kind, is_too_new, kind_of
from h9s.client import operations
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, first_batch, format_names
from h9s.errors import InvalidError

FINALIZER = "kubernetes"
#: How often to check, in seconds, whether the remaining objects are deleted.
_RETRY_SECONDS = 1.0


def decide(namespace: core_pb2.Namespace, content: Sequence[ApiObject], *, now: float) -> Decision:
    """Return the next step for a namespace that is being deleted. `content` are all objects in it."""
    remaining = [obj for obj in content if not obj.metadata.HasField("deletion_timestamp")]
    if remaining:
        batch = first_batch(remaining)
        deletions = tuple(operations.delete(obj) for obj in batch)
        return Decision(deletions, requeue_after=0.0 if len(remaining) > len(batch) else _RETRY_SECONDS)
    # An empty namespace that loses its finalizer now needs no conditions that say that it is empty.
    loses_finalizer_now = not content and FINALIZER in namespace.spec.finalizers
    if not loses_finalizer_now and (content or namespace.status.conditions):
        updated = copy.deepcopy(namespace)
        time = Timestamp(seconds=int(now))
        changes = [
            conditions.set_condition(updated.status.conditions, each, time) for each in _conditions(content)
        ]
        if any(changes):
            return Decision((operations.update_status(updated),), requeue_after=_RETRY_SECONDS)
    if content:
        return Decision(requeue_after=_RETRY_SECONDS)
    if FINALIZER not in namespace.spec.finalizers:
        return NOTHING_TO_DO
    changed = copy.deepcopy(namespace)
    changed.spec.finalizers.remove(FINALIZER)
    return Decision((operations.update(changed),))


def _conditions(content: Sequence[ApiObject]) -> list[meta_pb2.Condition]:
    """Return the conditions that say what keeps a namespace from being deleted. They have Kubernetes'
    wording, which scripts look for."""
    kinds = Counter(f"{kind.plural}.{kind.group}" for kind in map(kind_of, content))
    finalizers = Counter(name for obj in content for name in obj.metadata.finalizers)
    left = format_names(
        [f"{name} has {count} resource instances" for name, count in sorted(kinds.items())], limit=50
    )
    held = format_names(
        [f"{name} in {count} resource instances" for name, count in sorted(finalizers.items())], limit=50
    )
    return [
        meta_pb2.Condition(
            type="NamespaceContentRemaining",
            status=str(bool(left)),
            reason="SomeResourcesRemain" if left else "ContentRemoved",
            message=f"Some resources are remaining: {left}" if left else "All content successfully removed",
        ),
        meta_pb2.Condition(
            type="NamespaceFinalizersRemaining",
            status=str(bool(held)),
            reason="SomeFinalizersRemain" if held else "ContentHasNoFinalizers",
            message=f"Some content in the namespace has finalizers remaining: {held}"
            if held
            else "All content-preserving finalizers finished",
        ),
    ]


class NamespaceController(Controller[str]):
    """Empties the namespaces that are being deleted. Its keys are the names of namespaces."""

    name: ClassVar[str] = "namespace"

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(
                self._cluster.namespaces, keys_of_old_and_new(lambda namespace: (namespace.metadata.name,))
            ),
            Watch(self._cluster.pods, self._keys_of_deleted_pod),
        )

    async def decide(self, key: str) -> Decision:
        namespace = self._cluster.namespaces.get("", key)
        if namespace is None or not namespace.metadata.HasField("deletion_timestamp"):
            return NOTHING_TO_DO
        # The cache has the custom objects at the same revision as the namespace, so they need no list.
        content: list[Any] = self._cluster.custom_objects_by_namespace.get(key)
        for kind in KINDS:
            if kind.namespaced:
                content += await self._list(kind, key)
        return decide(namespace, content, now=self._clock.wall())

    async def _list(self, kind: Kind, namespace: str) -> Sequence[ApiObject]:
        """Return the metadata of the namespace's objects of one kind. A kind that is too new for the
        apiserver counts as empty."""
        try:
            return (await self._client.list(kind, namespace, metadata_only=True)).items
        except InvalidError as error:
            if is_too_new(kind, error):
                return ()
            raise

    def _keys_of_deleted_pod(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[str]:
        """Return the namespace of a pod that is gone, if that namespace is being deleted. The pod may have
        been the last object that the namespace waited for."""
        if old is None or new is not None or self._cluster.is_active_namespace(old.metadata.namespace):
            return ()
        return (old.metadata.namespace,)
