"""Informers: local copies of the API's objects that stay current.

An informer lists once and then watches from that revision. If the history no longer reaches back that far, it
lists again and reports the differences. The semantics are those of Kubernetes' client-go.

All users share the objects and must not change them. Handlers run on the event loop in the order of
revisions, and must not block.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Hashable, Iterable, Mapping
from contextlib import aclosing
from types import MappingProxyType
from typing import Generic, NoReturn, TypeVar

from h9s.api.kinds import M, is_too_new, kind_of
from h9s.api.objects import Key as Key
from h9s.api.objects import key_of as key_of
from h9s.client.client import Client
from h9s.client.connection import metrics
from h9s.client.results import EventType
from h9s.client.retry import DEFAULT_POLICY, Backoff, RetryPolicy, is_retriable
from h9s.errors import CompactedError, FutureRevisionError, H9sError, InvalidError

logger = logging.getLogger(__name__)

V = TypeVar("V", bound=Hashable)

#: How often an apiserver is asked again for a kind that it does not know yet.
_TOO_NEW_SECONDS = 2.0


def call_handler(handler: Callable[[M | None, M | None], None], old: M | None, new: M | None) -> None:
    """Call a handler; log and count an exception instead of raising it."""
    try:
        handler(old, new)
    except Exception:
        obj = old if new is None else new
        assert obj is not None
        logger.exception("a handler failed at %s %s", type(obj).__name__, "/".join(key_of(obj)))
        metrics.CACHE_HANDLER_CRASHES.own.inc()


def _call_directly(handler: Callable[[M | None, M | None], None], old: M | None, new: M | None) -> None:
    handler(old, new)


async def list_and_watch(
    list_objects: Callable[[], Awaitable[None]],
    watch_objects: Callable[[], Awaitable[NoReturn]],
    *,
    client: Client,
    backoff: Backoff,
    name: str,
    on_reconnect: Callable[[], None] = lambda: None,
) -> NoReturn:
    """List, then watch until cancelled, however long the apiservers are unavailable.

    Lists again when the watch cannot continue from its revision. Raises errors that a retry would not fix,
    such as ForbiddenError. `name` says in the log what is watched.
    """
    is_listed, generation = False, client.config.generation
    while True:
        try:
            if is_listed and generation != client.config.generation:
                logger.info("%s: listing again: the cluster was restored or recovered", name)
                is_listed = False
            if not is_listed:
                generation = client.config.generation
                await list_objects()
                is_listed = True
            await watch_objects()
        except (CompactedError, FutureRevisionError) as error:
            # FutureRevisionError: the cluster was restored to an earlier state than this client has seen.
            logger.info("%s: listing again: %s", name, error.message)
            is_listed = False
        except H9sError as error:
            if not is_retriable(error):
                raise
            logger.warning("%s: %s; will retry", name, error.message)
        on_reconnect()
        await asyncio.sleep(backoff.next())


class Collection(Generic[M]):
    """The objects of one kind, and handlers for their changes."""

    def __init__(
        self, cls: type[M], *, isolate_handlers: bool = False, key: Callable[[M], Key] = key_of
    ) -> None:
        """Make an empty collection.

        With `isolate_handlers`, what a handler raises is logged and the next one is called; otherwise it
        propagates. `key` tells objects apart where namespace and name do not.
        """
        self.cls = cls
        self.key_of = key
        self._call = call_handler if isolate_handlers else _call_directly
        self._objects: dict[Key, M] = {}
        #: Whether somebody has a snapshot of `_objects`: then the next change copies it first.
        self._is_shared = False
        self._handlers: list[Callable[[M | None, M | None], None]] = []

    def get(self, namespace: str, name: str) -> M | None:
        """Return the object, or None; `namespace` is "" for cluster-scoped kinds."""
        return self._objects.get((namespace, name))

    def items(self) -> list[M]:
        """Return all objects, in no particular order."""
        return list(self._objects.values())

    def snapshot(self) -> Mapping[Key, M]:
        """Return all objects by (namespace, name) in a mapping that never changes. This costs a copy at the
        next change."""
        self._is_shared = True
        return MappingProxyType(self._objects)

    def __len__(self) -> int:
        return len(self._objects)

    def add_handler(self, on_change: Callable[[M | None, M | None], None]) -> None:
        """Call `on_change(old, new)` for every change; `old` is None for a new object, `new` for a deleted
        one.

        It is called at once for the objects that already exist, as (None, object).
        """
        self._handlers.append(on_change)
        for obj in self.items():
            self._call(on_change, None, obj)

    def apply(self, key: Key, new: M | None) -> None:
        """Record that an object has changed to `new`, or was deleted if that is None, and call the handlers.
        Only the informer or cache that fills the collection calls this."""
        old = self._objects.get(key)
        if new is None and old is None:
            return
        if self._is_shared:
            self._objects = self._objects.copy()
            self._is_shared = False
        if new is None:
            del self._objects[key]
        else:
            self._objects[key] = new
        for handler in self._handlers:
            self._call(handler, old, new)

    def replace_all(self, objects: Iterable[M], *, is_first: bool = False) -> None:
        """Replace all objects by these. Only the informer or cache that fills the collection calls this.

        `is_first` says that the objects known so far are from another process, so even one with the same
        resourceVersion may differ.
        """
        current = {self.key_of(obj): obj for obj in objects}
        for key in [key for key in self._objects if key not in current]:
            self.apply(key, None)
        for key, new in current.items():
            old = self._objects.get(key)
            if is_first or old is None or old.metadata.resource_version != new.metadata.resource_version:
                self.apply(key, new)


class Index(Generic[M, V]):
    """The objects of a collection by a value that is computed from each."""

    def __init__(self, collection: Collection[M], values_of: Callable[[M], Iterable[V]]) -> None:
        """Index a collection.

        `values_of` returns the values under which an object is found: none, one or more. It must depend only
        on the object. An object for which it raises is not found.
        """
        self._values_of = values_of
        self._key_of = collection.key_of
        self._objects_by_value: defaultdict[V, dict[Key, M]] = defaultdict(dict)
        # Two handlers: if the new object has no valid value, the old one must be removed all the same.
        collection.add_handler(self._remove_old)
        collection.add_handler(self._add_new)

    def get(self, value: V) -> list[M]:
        """Return all objects with a value, in no particular order."""
        return list(self._objects_by_value[value].values()) if value in self._objects_by_value else []

    def count(self, value: V) -> int:
        """Return the number of objects with a value."""
        return len(self._objects_by_value.get(value, ()))

    def __contains__(self, value: V) -> bool:
        return value in self._objects_by_value

    def _remove_old(self, old: M | None, _: M | None) -> None:
        if old is None:
            return
        for value in list(self._values_of(old)):
            self._objects_by_value[value].pop(self._key_of(old), None)
            if not self._objects_by_value[value]:
                del self._objects_by_value[value]

    def _add_new(self, _: M | None, new: M | None) -> None:
        if new is None:
            return
        for value in list(self._values_of(new)):
            self._objects_by_value[value][self._key_of(new)] = new


class Informer(Collection[M]):
    """A current copy of the objects of one kind, in one namespace or all. An exception in a handler ends
    `run`."""

    def __init__(
        self,
        client: Client,
        cls: type[M],
        *,
        namespace: str = "",
        label_selector: str = "",
        field_selector: str = "",
        metadata_only: bool = False,
        resync_seconds: float = 0.0,
        rare_bookmarks: bool = True,
        retry: RetryPolicy = DEFAULT_POLICY,
    ) -> None:
        """Make an informer, which is empty until it runs.

        Every `resync_seconds`, the handlers are called for every object although nothing has changed; 0 means
        never. `retry` gives the waits between attempts while the apiservers are unavailable. With
        `rare_bookmarks`, `revision` may lag by half a minute while the objects do not change.
        """
        super().__init__(cls)
        #: Set after the first list.
        self.synced = asyncio.Event()
        #: The revision up to which the objects are current; 0 before the first list.
        self.revision = 0
        self._client = client
        self._namespace = namespace
        self._label_selector = label_selector
        self._field_selector = field_selector
        self._metadata_only = metadata_only
        self._rare_bookmarks = rare_bookmarks
        self._resync_seconds = resync_seconds
        self._backoff = Backoff(retry, client.rng)
        labels = (client.name, kind_of(cls).kind)
        self._relists = metrics.INFORMER_RELISTS.labels(*labels)
        self._reconnects = metrics.INFORMER_RECONNECTS.labels(*labels)
        self._object_count = metrics.INFORMER_OBJECTS.labels(*labels)
        self._revision_gauge = metrics.INFORMER_REVISION.labels(*labels)

    @property
    def has_synced(self) -> bool:
        """Whether the first list is complete."""
        return self.synced.is_set()

    def restore(self, objects: Iterable[M]) -> None:
        """Start with objects that an earlier process has saved, in case the apiservers are unavailable.

        The first list replaces these objects. After the first list, this method does nothing.
        """
        if not self.has_synced:
            for obj in objects:
                self.apply(key_of(obj), obj)

    async def run(self) -> NoReturn:
        """Keep the objects current until cancelled, however long the apiservers are unavailable.

        Raises errors that a retry would not fix (ForbiddenError), and what handlers raise.
        """
        if not self._resync_seconds:
            # This never returns, so the rest is only for informers with resyncs.
            await self._list_and_watch()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._list_and_watch())
                group.create_task(self._resync())
        except ExceptionGroup as errors:
            # Callers catch the same errors with and without resyncs.
            raise errors.exceptions[0] from errors.exceptions[0].__cause__
        raise AssertionError("these tasks do not end")

    async def _list_and_watch(self) -> NoReturn:
        while True:
            try:
                await list_and_watch(
                    self._list,
                    self._watch,
                    client=self._client,
                    backoff=self._backoff,
                    name=self.cls.__name__,
                    on_reconnect=self._reconnects.inc,
                )
            except InvalidError as error:
                if not is_too_new(kind_of(self.cls), error):
                    raise
            # The cluster is being upgraded, and has no such objects yet.
            self.synced.set()
            await asyncio.sleep(_TOO_NEW_SECONDS)

    async def _list(self) -> None:
        self._relists.inc()
        listing = await self._client.list(
            self.cls,
            self._namespace,
            label_selector=self._label_selector,
            field_selector=self._field_selector,
            metadata_only=self._metadata_only,
        )
        self.replace_all(listing.items, is_first=not self.has_synced)
        self._advance(listing.revision)
        self.synced.set()

    async def _watch(self) -> NoReturn:
        changes = self._client.watch(
            self.cls,
            self._namespace,
            label_selector=self._label_selector,
            field_selector=self._field_selector,
            after_revision=self.revision,
            rare_bookmarks=self._rare_bookmarks,
            metadata_only=self._metadata_only,
        )
        async with aclosing(changes):
            async for batch in changes:
                for event in batch.events:
                    new = None if event.type is EventType.DELETED else event.object
                    self.apply(key_of(event.object), new)
                self._advance(batch.revision)
                self._backoff.reset()
        raise AssertionError("a watch ends only with an error")

    def _advance(self, revision: int) -> None:
        self.revision = revision
        self._revision_gauge.set(revision)
        self._object_count.set(len(self))

    async def _resync(self) -> NoReturn:
        await self.synced.wait()
        while True:
            await asyncio.sleep(self._resync_seconds)
            for obj in self.items():
                for handler in self._handlers:
                    handler(obj, obj)
