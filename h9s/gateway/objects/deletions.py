"""Delete, deletecollection and eviction."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, suppress

from aiohttp import web

from h9s._pb import api_pb2
from h9s.api import resource_versions
from h9s.api.objects import decode
from h9s.api.scheduling.priorities import SYSTEM_CLASSES
from h9s.client import operations
from h9s.clock import Clock
from h9s.errors import NotFoundError
from h9s.gateway.custom.conversion import convert
from h9s.gateway.objects.cache import SerializationCache, SerializedObject
from h9s.gateway.objects.changes import require_name, require_type
from h9s.gateway.objects.options import DeleteOptions, ListOptions, field_of
from h9s.gateway.objects.reads import list_metadata, list_pages
from h9s.gateway.objects.rendering import Renderer, rendered
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import respond
from h9s.gateway.status import details_of, success

#: Kubernetes answers the deletion of these with the object, and that of others with a Status.
_RETURNED = frozenset(
    {
        "Namespace",
        "PersistentVolume",
        "PersistentVolumeClaim",
        "Pod",
        "PodTemplate",
        "ResourceQuota",
        "Service",
        "ServiceAccount",
        "StorageClass",
    }
)
_CONCURRENT_DELETIONS = 32


class Deletions:
    """The handlers of requests that delete objects."""

    def __init__(self, cache: SerializationCache, *, clock: Clock) -> None:
        self._cache, self._clock = cache, clock

    async def delete(self, request: ApiRequest) -> web.StreamResponse:
        """Handle the DELETE of an object."""
        renderer = Renderer(request, self._clock)
        resource = request.resource
        options = await _options(request)
        stored = await self._delete(request, request.name, options)
        metadata = decode(request.kind, stored.value.value, 0).metadata
        if resource.built_in_kind not in _RETURNED and not metadata.HasField("deletion_timestamp"):
            return respond(
                request, success(details=details_of(resource, request.name) | {"uid": metadata.uid})
            )
        await convert(request, [stored])
        revision = 0 if options.dry_run else stored.mod_revision
        return await renderer.send(SerializedObject(resource, revision, stored.value.value))

    async def delete_collection(self, request: ApiRequest) -> web.StreamResponse:
        """Delete all selected objects, each by itself, and answer with them as they were listed."""
        renderer = Renderer(request, self._clock)
        selection = ListOptions.of(request)
        options = await _options(request)

        async def delete_one(stored: api_pb2.Object) -> bytes:
            """Delete the object and return it as an item of the list, or b"" if it has to stay."""
            entry = self._cache.get(request.resource, stored)
            if request.kind.built_in_name == "PriorityClass" and entry.name in SYSTEM_CLASSES:
                request.warnings.append(f"the system's PriorityClass {entry.name} stays")
                return b""
            # Another client may have deleted the object since it was listed.
            with suppress(NotFoundError):
                await self._delete(request, entry.name, options)
            return await rendered(renderer.item, entry)

        items = []
        async with aclosing(list_pages(request, selection)) as pages:
            async for page in pages:
                for start in range(0, len(page.objects), _CONCURRENT_DELETIONS):
                    items += await asyncio.gather(
                        *map(delete_one, page.objects[start : start + _CONCURRENT_DELETIONS])
                    )
        return await renderer.send_list([each for each in items if each], list_metadata(page, selection))

    async def evict(self, request: ApiRequest) -> web.StreamResponse:
        """Handle the POST of an Eviction, which deletes a pod unless a PodDisruptionBudget forbids it."""
        eviction = await request.document()
        require_type(eviction, "Eviction")
        require_name(request, eviction)
        options = DeleteOptions.of(request, field_of(eviction, "deleteOptions", dict) or {})
        # The response is made first, so that a client which accepts no media type evicts nothing.
        response = respond(request, success(code=201), 201)
        await self._delete(request, request.name, options)
        return response

    async def _delete(self, request: ApiRequest, name: str, options: DeleteOptions) -> api_pb2.Object:
        policy = options.propagation_policy
        if not policy and request.kind.orphans_by_default:
            policy = "Orphan"
            request.warnings.append(
                f"the pods of a deleted {request.kind.kind} stay; propagationPolicy=Background deletes them"
            )
        operation = operations.delete(
            request.kind,
            name,
            request.namespace,
            uid=options.uid,
            mod_revision=options.version
            and resource_versions.object_revision(options.version, request.namespace, name),
            grace_period_seconds=options.grace_period_seconds,
            propagation_policy=policy,
        )
        if request.subresource == "eviction":
            operation.verb = api_pb2.Operation.EVICT
        (stored,) = (await request.client.commit([operation], dry_run=options.dry_run)).objects
        if not options.dry_run:
            # The result is not needed: `deleted=True` tells the cache not to keep the object.
            self._cache.get(request.resource, stored, deleted=True)
        return stored


async def _options(request: ApiRequest) -> DeleteOptions:
    document = {} if (await request.body()).strip() in (b"", b"null") else await request.document()
    require_type(document, "DeleteOptions")
    return DeleteOptions.of(request, document)
