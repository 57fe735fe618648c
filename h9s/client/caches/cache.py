"""A local copy of several kinds, all at the same revision.

One list and one watch feed all kinds, so that a ReplicaSet and its pods are never seen at different moments.
Decisions may rely on that: a commit that requires the revision that was read fails if any related change was
missed. For a single kind, or where this does not matter, an `Informer` gets less traffic.

An exception in a handler is logged and counted; the other handlers are called all the same.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import aclosing
from typing import Any, NoReturn

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import Kind, M, is_too_new, is_unknown_kind, kind_of
from h9s.client.client import Client
from h9s.client.informer import Collection, Key, key_of, list_and_watch
from h9s.client.results import EventType
from h9s.client.retry import DEFAULT_POLICY, Backoff, RetryPolicy
from h9s.errors import FutureRevisionError, InvalidError, UnavailableError

#: How many changes to apply before other tasks may run. One change may call twenty handlers.
_CHUNK = 50


def custom_key(kind: Kind, namespace: str, name: str) -> Key:
    """Return the key under which `Cache.custom_objects` has an object."""
    return kind.key_prefix + namespace, name


def _key_of_custom(obj: CustomObject) -> Key:
    return custom_key(kind_of(obj), obj.metadata.namespace, obj.metadata.name)


def _metadata_of(obj: CustomObject) -> CustomObject:
    """Return a new message with only the metadata that the cache keeps.

    Protobuf does not free the memory of cleared fields, so the result is serialized and parsed again.
    """
    copy = CustomObject(api_version=obj.api_version, kind=obj.kind, plural=obj.plural, metadata=obj.metadata)
    copy.metadata.ClearField("managed_fields")
    copy.metadata.ClearField("annotations")
    return CustomObject.FromString(copy.SerializeToString())


class Cache:
    """The objects of several kinds, in all namespaces, which `run` keeps current."""

    def __init__(
        self,
        client: Client,
        classes: Sequence[type[Any]],
        *,
        custom_objects: bool = False,
        retry: RetryPolicy = DEFAULT_POLICY,
    ) -> None:
        """Make an empty cache of these classes.

        With `custom_objects` the cache also holds the objects of all custom kinds, and `classes` must include
        CustomResourceDefinition. `retry` gives the waits between attempts while no apiserver is available.
        """
        #: The objects of all custom kinds, by `custom_key`; without content, annotations and managed fields.
        #: The objects of a new definition come after it in the same watch, so no kind is ever known in part.
        self.custom_objects = Collection(CustomObject, isolate_handlers=True, key=_key_of_custom)
        self._has_custom_objects = custom_objects
        #: Set after the first list.
        self.synced = asyncio.Event()
        #: Every collection is as it was at this revision; 0 before the first list.
        self.revision = 0
        self._client = client
        self._advanced = asyncio.Event()
        #: How often the cluster was restored to an earlier state, after which revisions start again.
        self._restores = 0
        self._backoff = Backoff(retry, client.rng)
        self._collections: dict[type[Any], Collection[Any]] = {
            cls: Collection(cls, isolate_handlers=True) for cls in classes
        }

    def of(self, cls: type[M]) -> Collection[M]:
        """Return the collection of a kind."""
        return self._collections[cls]

    @property
    def collections(self) -> list[Collection[Any]]:
        """The collections of all built-in kinds in the cache."""
        return list(self._collections.values())

    async def wait_for(self, revision: int) -> None:
        """Wait until all changes up to `revision` are applied, or a restore has reset the revisions."""
        restores = self._restores
        while self.revision < revision and self._restores == restores:
            await self._advanced.wait()

    async def run(self) -> NoReturn:
        """Keep the cache current until cancelled, however long the apiservers are unavailable.

        Raises errors that a retry would not fix (ForbiddenError).
        """
        await list_and_watch(
            self._list, self._watch, client=self._client, backoff=self._backoff, name="cache"
        )

    async def _list(self) -> None:
        """List all kinds at the revision of the first list, and replace the collections' contents."""
        revision = 0
        listings: list[tuple[Collection[Any], Sequence[Any]]] = []
        for collection in self._collections.values():
            try:
                listing = await self._client.list(collection.cls, revision=revision)
            except InvalidError as error:
                if not is_too_new(kind_of(collection.cls), error):
                    raise
                # The cluster does not know this kind yet, so it has no such objects.
                listings.append((collection, []))
                continue
            revision = listing.revision
            listings.append((collection, listing.items))
            if not revision:
                # The store is empty. The other kinds cannot be listed at revision 0, which means "now" in a
                # request, but they were empty too.
                listings = [(each, []) for each in self._collections.values()]
                break
        if self._has_custom_objects:
            definitions = next(items for each, items in listings if each.cls is CustomResourceDefinition)
            listings.append(
                (self.custom_objects, await self._list_custom(CustomKinds(definitions), revision))
            )
        for collection, items in listings:
            collection.replace_all(items)
        self._advance(revision)
        self.synced.set()

    async def _list_custom(self, kinds: CustomKinds, revision: int) -> list[CustomObject]:
        found: list[CustomObject] = []
        for kind in kinds:
            try:
                listing = await self._client.list(kind, revision=revision, metadata_only=True)
            except InvalidError as error:
                if is_unknown_kind(error):
                    raise UnavailableError(f"the definition of {kind.resource} has just changed") from error
                raise
            found += map(_metadata_of, listing.items)
        return found

    def _apply(self, obj: Any, *, is_deleted: bool) -> None:
        if isinstance(obj, CustomObject):
            self.custom_objects.apply(_key_of_custom(obj), None if is_deleted else _metadata_of(obj))
        else:
            self._collections[type(obj)].apply(key_of(obj), None if is_deleted else obj)

    async def _watch(self) -> NoReturn:
        changes = self._client.watch_kinds(
            self._collections, after_revision=self.revision, custom_objects=self._has_custom_objects
        )
        try:
            async with aclosing(changes):
                applied = 0
                async for batch in changes:
                    revision = self.revision
                    for event in batch.events:
                        # Let other tasks run between two revisions, never within one.
                        if applied >= _CHUNK and event.object.metadata.resource_version != str(revision):
                            self._advance(revision)
                            await asyncio.sleep(0)
                            applied = 0
                        revision = int(event.object.metadata.resource_version)
                        self._apply(event.object, is_deleted=event.type is EventType.DELETED)
                        applied += 1
                    self._advance(batch.revision)
                    self._backoff.reset()
        except FutureRevisionError:
            self._restores += 1
            raise
        raise AssertionError("a watch ends only with an error")

    def _advance(self, revision: int) -> None:
        self.revision = revision
        self._advanced.set()
        self._advanced = asyncio.Event()
