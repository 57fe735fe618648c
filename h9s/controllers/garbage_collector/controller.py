"""Watches objects for the garbage collector, and gathers the observed state for its decisions.

There are two sources of objects: the shared cache, and an informer for Secrets. So an observed state may have
Secrets from another revision. That deletes nothing wrongly: commits check that an owner is gone, and an
owner's finalizer is removed only when both sources have reached the revision of its deletion.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import ClassVar

from h9s._pb import api_pb2, config_pb2, extensions_pb2
from h9s.api.custom_resources.custom_kinds import kind_of_definition
from h9s.api.kinds import ApiObject, CustomKind, Kind, kind_of
from h9s.client.caches.cache import custom_key
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.garbage_collector.decide import (
    ObservedOwner,
    OwnerKey,
    decide,
    owners_of,
    waiting_owners,
    waits_for_dependents,
)

_SECRET = kind_of(config_pb2.Secret)
#: When to decide again if the shared cache is behind.
_CACHE_SECONDS = 0.25
#: When to decide again if the informer of Secrets is behind.
_SECRETS_SECONDS = 5.0


class GarbageCollector(Controller[OwnerKey]):
    """Deletes or orphans the dependents of deleted owners. Its keys are owners, existing or deleted."""

    name: ClassVar[str] = "garbagecollector"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._secrets = cluster.secrets.informer
        self._collections = {kind_of(collection.cls): collection for collection in cluster.cache.collections}
        self._collections[_SECRET] = self._secrets

    def watches(self) -> Sequence[Watch[OwnerKey]]:
        collections = (*self._collections.values(), self._cluster.custom_objects)
        return [
            *(Watch(collection, self._keys_of_dependent) for collection in collections),
            *(Watch(collection, _keys_of_owner) for collection in collections),
            Watch(self._cluster.definitions, self._keys_of_new_kind),
        ]

    async def decide(self, key: OwnerKey) -> Decision:
        # Without all objects of the kind, a missing owner proves nothing. Secrets become known when their
        # informer has listed them.
        if not self._is_known(key.kind):
            return Decision(requeue_after=_SECRETS_SECONDS) if key.kind is _SECRET else NOTHING_TO_DO
        owner = self._find(key)
        if (
            owner is not None
            and owner.metadata.uid == key.uid
            and not owner.metadata.HasField("deletion_timestamp")
        ):
            # The owner is alive. Each new dependent enqueues it, so return before all dependents are read.
            return NOTHING_TO_DO
        observed = self._observe(key)
        decision = decide(observed)
        if owner is not None and owner.metadata.uid == key.uid and waits_for_dependents(owner):
            # The owner's finalizer may go only when both sources have shown all its dependents.
            revision = int(owner.metadata.resource_version)
            if self._cluster.cache.revision < revision:
                return Decision(requeue_after=_CACHE_SECONDS)
            # `observed.waiting` has the owner, if it is deleted in the foreground, and the objects that wait
            # for it to go. If there are no other dependents, all that is left is to remove the finalizer.
            is_last_step = all(each.metadata.uid in observed.waiting for each in observed.dependents)
            if is_last_step and self._secrets.revision < revision:
                decision = await self._wait_for_secrets(owner, observed) or decision
        # The next decision must not wait for a commit that the shared cache will never see.
        return replace(decision, is_in_cache=not all(map(_is_unseen_by_cache, decision.operations)))

    async def _wait_for_secrets(self, owner: ApiObject, observed: ObservedOwner) -> Decision | None:
        """Return the decision to wait if the owner has Secrets that the informer has not brought yet, or else
        None. The informer enqueues the owner when it has them."""
        secrets = await self._cluster.secrets.read_dependents(owner)
        if all(secret.metadata.uid in observed.waiting for secret in secrets):
            return None
        return Decision(requeue_after=_SECRETS_SECONDS)

    def _observe(self, key: OwnerKey) -> ObservedOwner:
        cluster = self._cluster
        kinds, dependents = cluster.custom_kinds, cluster.dependents(key.uid)
        owners = {key, *(owner for obj in dependents for owner in owners_of(obj, kinds))}
        return ObservedOwner(
            owner=key,
            dependents=tuple(dependents),
            found={owner: self._find(owner) for owner in owners if self._is_known(owner.kind)},
            waiting=waiting_owners(key, self._find, kinds),
            have_dependents=frozenset(
                obj.metadata.uid for obj in dependents if cluster.has_dependents(obj.metadata.uid)
            ),
            custom_kinds=kinds,
        )

    def _is_known(self, kind: Kind) -> bool:
        """Return whether all objects of the kind are known."""
        if isinstance(kind, CustomKind):
            return self._cluster.custom_kinds.by_name(kind.group, kind.kind) is not None
        return self._secrets.has_synced if kind is _SECRET else kind in self._collections

    def _find(self, key: OwnerKey) -> ApiObject | None:
        if isinstance(key.kind, CustomKind):
            return self._cluster.custom_objects.get(*custom_key(key.kind, key.namespace, key.name))
        collection = self._collections.get(key.kind)
        return None if collection is None else collection.get(key.namespace, key.name)

    def _keys_of_dependent(self, old: ApiObject | None, new: ApiObject | None) -> Iterable[OwnerKey]:
        """Return the owners of an object that is created, deleted or being deleted, or whose owners have
        changed."""
        if old is not None and new is not None and _same_owners(old, new):
            return ()
        kinds = self._cluster.custom_kinds
        return [owner for obj in (old, new) if obj is not None for owner in owners_of(obj, kinds)]

    def _keys_of_new_kind(
        self,
        old: extensions_pb2.CustomResourceDefinition | None,
        new: extensions_pb2.CustomResourceDefinition | None,
    ) -> Iterable[OwnerKey]:
        """Return the owners that objects have referred to before their kind was defined."""
        if new is None or (old is not None and old.metadata.uid == new.metadata.uid):
            return ()
        cluster = self._cluster
        dependents = cluster.dependents_of_kind(kind_of_definition(new))
        return [owner for obj in dependents for owner in owners_of(obj, cluster.custom_kinds)]


def _keys_of_owner(old: ApiObject | None, new: ApiObject | None) -> Iterable[OwnerKey]:
    """Yield an owner that is deleted or being deleted."""
    if old is not None and (new is None or new.metadata.uid != old.metadata.uid):
        yield OwnerKey(kind_of(old), old.metadata.namespace, old.metadata.name, old.metadata.uid)
    if new is not None and new.metadata.HasField("deletion_timestamp"):
        yield OwnerKey(kind_of(new), new.metadata.namespace, new.metadata.name, new.metadata.uid)


def _same_owners(old: ApiObject, new: ApiObject) -> bool:
    before, after = old.metadata, new.metadata
    return (
        before.uid == after.uid
        and before.HasField("deletion_timestamp") == after.HasField("deletion_timestamp")
        and list(before.owner_references) == list(after.owner_references)
    )


def _is_unseen_by_cache(operation: api_pb2.Operation) -> bool:
    """Return whether the operation causes no change in the shared cache: it concerns a Secret, or is only a
    check."""
    is_secret = operation.key.kind == _SECRET.kind or operation.object.type_url == _SECRET.type_url
    return is_secret or operation.verb == api_pb2.Operation.CHECK
