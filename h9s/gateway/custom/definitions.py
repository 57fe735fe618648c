"""The cluster's CustomResourceDefinitions, as they are now.

Each request asks an apiserver for the revision of the definitions that it needs, and reads only those that
have changed. So a change acts at once on every gateway, and a cluster without custom kinds does no work.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import Generic, NamedTuple, TypeVar
from weakref import WeakValueDictionary

from h9s._pb import api_pb2
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.custom_resources.custom_kinds import DEFINITION
from h9s.client import Client
from h9s.client.operations import key_of
from h9s.client.results import decode_object
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, NotFoundError, UnavailableError
from h9s.gateway.custom.resources import CustomResource, resources_of
from h9s.gateway.next_change import next_change
from h9s.gateway.resources import Resource

logger = logging.getLogger(__name__)

T = TypeVar("T")

_READ_SECONDS = 30.0
#: The timeout for listing the definitions. It is short, because clients begin with discovery, and should
#: learn soon if the apiservers do not answer.
_LIST_SECONDS = 3.0


class _Known(NamedTuple):
    """A definition at one revision, with its resources by API version."""

    revision: int
    definition: CustomResourceDefinition
    resources: dict[str, CustomResource]


class _SharedRead(Generic[T]):
    """A read that concurrent callers share.

    A caller gets only the result of a read that began after its call, so the result is never stale.
    """

    def __init__(self, read: Callable[[], Awaitable[T]]) -> None:
        self._read = read
        self._lock = asyncio.Lock()
        self._begun = self._completed = 0
        self._result: T

    async def result(self, seconds: float) -> T:
        """Return the result of the next read. Raises UnavailableError after `seconds`."""
        # Reads are numbered. One that is in progress now may have missed a change, so it does not count.
        needed = self._begun + 1
        try:
            async with time_limit(seconds), self._lock:
                if self._completed < needed:
                    self._begun += 1
                    self._result = await self._read()
                    self._completed = self._begun
                return self._result
        except TimeoutError:
            raise UnavailableError(
                f"no apiserver has sent the CustomResourceDefinitions within {seconds:g} s"
            ) from None


class Definitions:
    """Reads and remembers the CustomResourceDefinitions. Methods raise H9sError if the apiservers do not
    answer."""

    def __init__(self, client: Client, *, on_outdated: Callable[[Collection[Resource]], None]) -> None:
        """Begin without definitions. `client` has the gateway's own identity. `on_outdated` gets the
        resources of a definition that was changed or deleted."""
        self._client, self._on_outdated = client, on_outdated
        #: The definitions as they were last read, by name, which is PLURAL.GROUP.
        self._known: dict[str, _Known] = {}
        #: The read of each definition, for as long as a caller waits for it.
        self._reads: WeakValueDictionary[str, _SharedRead[tuple[_Known | None, int]]] = WeakValueDictionary()
        self._listing = _SharedRead(self._list)

    async def resource(self, api_version: str, plural: str) -> CustomResource | None:
        """Return the resource, if a definition serves it."""
        known, _ = await self._current(f"{plural}.{api_version.partition('/')[0]}")
        resource = known.resources.get(api_version) if known else None
        return resource if resource and resource.plural == plural else None

    async def refresh(self) -> None:
        """Make `last_known` current."""
        for name in await self._listing.result(_LIST_SECONDS):
            await self._current(name)

    def last_known(self) -> tuple[CustomResource, ...]:
        """Return the resources of all definitions. While none changes, they are the same objects."""
        return tuple(each for name in sorted(self._known) for each in self._known[name].resources.values())

    async def has_changed(self, resource: Resource) -> bool:
        """Return whether the resource is a custom one whose definition now has another spec or uid. A
        definition that is gone does not count as changed."""
        if not isinstance(resource, CustomResource):
            return False
        known, _ = await self._current(resource.definition.metadata.name)
        return known is not None and not _has_same_spec(known.definition, resource.definition)

    async def wait_for_change(self, resource: CustomResource) -> bool:
        """Wait until the resource's definition changes, is deleted, or cannot be read any more.

        Return False if it was deleted, and True otherwise.
        """
        name = resource.definition.metadata.name
        try:
            while True:
                known, revision = await self._current(name)
                if known is None or not _has_same_spec(known.definition, resource.definition):
                    return known is not None
                await next_change(self._client, key_of(DEFINITION, name), revision)
        except H9sError as error:
            logger.info("a watch of %s ends, since its definition cannot be read: %s", name, error.message)
            return True

    async def _current(self, name: str) -> tuple[_Known | None, int]:
        """Return the definition and the store's revision at the read, or (None, 0) if there is none."""
        read = self._reads.setdefault(name, _SharedRead(partial(self._read, name)))
        return await read.result(_READ_SECONDS)

    async def _read(self, name: str) -> tuple[_Known | None, int]:
        key = key_of(DEFINITION, name)
        known = self._known.get(name)
        try:
            if known is not None:
                answer = await self._client.stored.get(api_pb2.GetRequest(key=key, metadata_only=True))
                if _is_at(known, decode_object(CustomResourceDefinition, answer.object)):
                    return known, answer.revision
            answer = await self._client.stored.get(api_pb2.GetRequest(key=key))
        except NotFoundError:
            self._forget(name)
            return None, 0
        definition = decode_object(CustomResourceDefinition, answer.object)
        if known is not None and _has_same_spec(known.definition, definition):
            known = known._replace(revision=answer.object.mod_revision)
        else:
            self._forget(name)
            known = _Known(answer.object.mod_revision, definition, resources_of(definition))
        self._known[name] = known
        return known, answer.revision

    async def _list(self) -> list[str]:
        """Return the names of the definitions that are new, changed or gone."""
        listed = (await self._client.list(CustomResourceDefinition, metadata_only=True)).items
        gone, changed = dict(self._known), []
        for definition in listed:
            known = gone.pop(definition.metadata.name, None)
            if known is None or not _is_at(known, definition):
                changed.append(definition.metadata.name)
        return [*changed, *gone]

    def _forget(self, name: str) -> None:
        if known := self._known.pop(name, None):
            self._on_outdated(known.resources.values())


def _is_at(known: _Known, stored: CustomResourceDefinition) -> bool:
    metadata = stored.metadata
    return (metadata.uid, metadata.resource_version) == (known.definition.metadata.uid, str(known.revision))


def _has_same_spec(a: CustomResourceDefinition, b: CustomResourceDefinition) -> bool:
    return a is b or (a.metadata.uid == b.metadata.uid and a.spec == b.spec)
