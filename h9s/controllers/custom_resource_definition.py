"""Deletes the objects of a CustomResourceDefinition that is being deleted, then removes its finalizer.

The apiserver refuses new objects of such a definition, and the cache has definitions and objects at the same
revision. So when the cache has no object any more, there is none.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import CLEANUP_FINALIZER, kind_of_definition
from h9s.api.kinds import ApiObject, kind_of
from h9s.client import operations
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision, first_batch

#: How often to check, in seconds, whether the garbage collector is done.
_RETRY_SECONDS = 0.25


def decide(
    definition: CustomResourceDefinition, objects: Sequence[CustomObject], dependents: Iterable[ApiObject]
) -> Decision:
    """Return the next step for a definition that is being deleted. `objects` are all of its kind, and
    `dependents` all that have an owner of its kind."""
    remaining = [obj for obj in objects if not obj.metadata.HasField("deletion_timestamp")]
    if remaining:
        return Decision(tuple(operations.delete(obj) for obj in first_batch(remaining)))
    # All are being deleted. The removal of each enqueues the definition again.
    if objects:
        return NOTHING_TO_DO
    # The garbage collector leaves an object alone whose owner's kind is unknown. So the definition stays
    # until the deletion of each dependent has begun. If the kind is namespaced, cluster-scoped dependents are
    # not waited for, because they cannot have such an owner.
    is_namespaced = kind_of_definition(definition).namespaced
    if any(
        not obj.metadata.HasField("deletion_timestamp") and (obj.metadata.namespace or not is_namespaced)
        for obj in dependents
    ):
        return Decision(requeue_after=_RETRY_SECONDS)
    changed = CustomResourceDefinition(metadata=definition.metadata)
    changed.metadata.finalizers.remove(CLEANUP_FINALIZER)
    return Decision((operations.update_owners(changed),))


class DefinitionController(Controller[str]):
    """Empties the definitions that are being deleted. Its keys are the names of definitions."""

    name: ClassVar[str] = "customresourcedefinition"

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._cluster.definitions, lambda _old, new: () if new is None else (new.metadata.name,)),
            Watch(self._cluster.custom_objects, self._keys_of_object),
        )

    async def decide(self, key: str) -> Decision:
        definition = self._being_deleted(key)
        if definition is None:
            return NOTHING_TO_DO
        cluster, kind = self._cluster, kind_of_definition(definition)
        return decide(definition, cluster.custom_objects_by_kind.get(kind), cluster.dependents_of_kind(kind))

    def event_object(self, key: str) -> ApiObject | None:
        return self._cluster.definitions.get("", key)

    def _being_deleted(self, name: str) -> CustomResourceDefinition | None:
        found = self._cluster.definitions.get("", name)
        if found is None or not found.metadata.HasField("deletion_timestamp"):
            return None
        return found if CLEANUP_FINALIZER in found.metadata.finalizers else None

    def _keys_of_object(self, old: CustomObject | None, _new: CustomObject | None) -> Iterable[str]:
        # A definition has the name of its resource, such as `widgets.example.com`.
        name = "" if old is None else kind_of(old).resource
        return () if self._being_deleted(name) is None else (name,)
