"""Create, update, patch and binding.

An update reads the live object, computes the new one, and commits it on condition that the live one is
unchanged. If another writer was faster, it starts again. Clients see a conflict only for their own
preconditions.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

from aiohttp import web

from h9s._pb import api_pb2, core_pb2
from h9s.api.kinds import ApiObject, Kind
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.clock import Clock
from h9s.errors import FieldCode, FieldError, NotFoundError
from h9s.gateway.bodies import parse_json, parse_yaml
from h9s.gateway.custom.conversion import convert
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects import changes
from h9s.gateway.objects.cache import SerializationCache, SerializedObject
from h9s.gateway.objects.changes import APPLY_PATCH, JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH, Change
from h9s.gateway.objects.options import WriteOptions, field_of, key_of
from h9s.gateway.objects.rendering import Renderer
from h9s.gateway.objects.subresources import scale_of
from h9s.gateway.request import ApiRequest
from h9s.gateway.resources import RESOURCES
from h9s.gateway.responses import respond
from h9s.gateway.status import bad_request, conflict, invalid, success

_PATCH_TYPES = (JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH, APPLY_PATCH)
_CUSTOM_PATCH_TYPES = (JSON_PATCH, MERGE_PATCH, APPLY_PATCH)

_Compute = Callable[[SerializedObject | None], ApiObject]


class Writes:
    """The handlers of requests that store an object."""

    def __init__(self, cache: SerializationCache, *, clock: Clock) -> None:
        self._cache, self._clock = cache, clock
        #: Updates of one object take turns. Otherwise all but one of them would start again each time.
        self._locks: WeakValueDictionary[tuple[Kind, str, str], asyncio.Lock] = WeakValueDictionary()

    async def create(self, request: ApiRequest) -> web.StreamResponse:
        """Handle a POST to a collection."""
        await _next_stage()
        renderer = Renderer(request, self._clock)
        options = WriteOptions.of(request)
        change = Change(request, await _sent_object(request), options, now=self._clock.wall())
        await _next_stage()
        new = await request.compute(lambda: change.replace(None))
        await _next_stage()
        request.name = new.metadata.name or new.metadata.generate_name
        if new.metadata.resource_version not in ("", "0"):
            raise bad_request("resourceVersion should not be set on objects to be created")
        return await renderer.send(await self._commit(request, new, None, options), 201)

    async def update(self, request: ApiRequest) -> web.StreamResponse:
        """Handle the PUT of an object or a subresource."""
        options = WriteOptions.of(request)
        change = Change(request, await _sent_object(request), options, now=self._clock.wall())
        may_create = request.kind.created_on_update
        return await self._answer(request, change.replace, options, may_create=may_create)

    async def patch(self, request: ApiRequest) -> web.StreamResponse:
        """Handle the PATCH of an object or a subresource."""
        supported = _PATCH_TYPES if _has_built_in_body(request) else _CUSTOM_PATCH_TYPES
        if request.content_type not in supported:
            raise request.unsupported_media_type(*supported)
        is_apply = request.content_type == APPLY_PATCH
        options = WriteOptions.of(request, apply=is_apply)
        body = await request.parse(parse_yaml if is_apply else parse_json)
        if request.content_type == JSON_PATCH:
            if not isinstance(body, list):
                raise bad_request("a JSON patch must be a list of operations")
            # With `copy`, a short patch can make a large object, so it is applied in a thread.
            request.body_may_expand = any(
                isinstance(each, dict) and each.get("op") == "copy" for each in body
            )
        elif not isinstance(body, dict):
            raise bad_request(f"a patch of type {request.content_type} must be an object")
        change = Change(request, body, options, now=self._clock.wall())
        return await self._answer(
            request, change.apply if is_apply else change.patch, options, may_create=is_apply
        )

    async def bind(self, request: ApiRequest) -> web.StreamResponse:
        """Handle the POST of a Binding, which assigns a pod to a node."""
        options = WriteOptions.of(request)
        binding = await request.document()
        changes.require_type(binding, "Binding", "v1")
        changes.require_name(request, binding)
        request.resource = RESOURCES["v1", "pods"]
        request.name = field_of(binding, "metadata.name", str) or ""
        node = field_of(binding, "target.name", str)
        if not node or field_of(binding, "target.kind", str) not in (None, "", "Node"):
            raise invalid(
                "",
                "Binding",
                request.name,
                [FieldError("target", "required: the name of a Node", FieldCode.REQUIRED)],
            )
        annotations = field_of(binding, "metadata.annotations", dict) or {}
        if not all(isinstance(value, str) for value in annotations.values()):
            raise bad_request("the values of metadata.annotations must be strings")

        def bound(live: SerializedObject | None) -> ApiObject:
            changes.require_preconditions(request, binding, live)
            pod = live.message() if live else None
            assert isinstance(pod, core_pb2.Pod)
            if obstacle := _binding_obstacle(pod):
                raise conflict(request.resource, request.name, f"pod {request.name} {obstacle}")
            pod.spec.node_name = node
            pod.metadata.annotations.update(annotations)
            return pod

        # The response is made first, so that a client which accepts no media type binds nothing.
        response = respond(request, success(code=201), 201)
        await self._read_modify_write(request, bound, options, may_create=False)
        return response

    async def _answer(
        self, request: ApiRequest, compute: _Compute, options: WriteOptions, *, may_create: bool
    ) -> web.StreamResponse:
        renderer = Renderer(request, self._clock)
        # A write to a subresource never creates the object.
        may_create &= not request.subresource
        entry, created = await self._read_modify_write(request, compute, options, may_create=may_create)
        if request.subresource == "scale":
            return respond(request, scale_of(entry))
        return await renderer.send(entry, 201 if created else 200)

    async def _read_modify_write(
        self, request: ApiRequest, compute: _Compute, options: WriteOptions, *, may_create: bool
    ) -> tuple[SerializedObject, bool]:
        """Store what `compute` makes of the live object. Return the stored object, and whether it is new. The
        request's time limit ends the attempts."""

        async def write(live: SerializedObject | None) -> tuple[SerializedObject, bool]:
            new = await request.compute(partial(compute, live), size=len(live.value) if live else 0)
            return await self._commit(request, new, live, options), live is None

        async with self._locks.setdefault((request.kind, request.namespace, request.name), asyncio.Lock()):
            return await read_merge_write(
                request.client,
                partial(self._read, request, optional=may_create),
                write,
                attempts=None,
                # After a failed write, the object is read again. Try again only if it was created, changed or
                # deleted since the first read. `before` and `after` are None if it did not exist.
                is_race=lambda _, before, after: (before and before.revision) != (after and after.revision),
            )

    async def _read(self, request: ApiRequest, *, optional: bool) -> SerializedObject | None:
        try:
            answer = await request.client.stored.get(api_pb2.GetRequest(key=key_of(request, request.name)))
        except NotFoundError:
            if optional:
                return None
            raise
        await convert(request, [answer.object])
        return self._cache.get(request.resource, answer.object)

    async def _commit(
        self, request: ApiRequest, new: ApiObject, live: SerializedObject | None, options: WriteOptions
    ) -> SerializedObject:
        new.metadata.resource_version = str(live.revision) if live else ""
        operation = write_operation(
            new,
            exists=live is not None,
            patch=request.http.method == "PATCH",
            subresource=request.subresource,
        )
        answer = await request.client.commit([operation], dry_run=options.dry_run)
        request.warnings += (_warning_text(each, request.kind) for each in answer.warnings)
        (stored,) = answer.objects
        if not stored.HasField("value"):
            # The commit was retried, and the revision that it wrote has been compacted since. The answer then
            # has only that revision, so return the object as it was sent.
            return SerializedObject(request.resource, stored.mod_revision, operation.object.value)
        await convert(request, [stored])
        if live and stored.value.value == live.value and not new.metadata.finalizers:
            last = live.message()
            if last.metadata.finalizers:
                # Removing the finalizers deleted the object. The apiserver answers with the last stored
                # version, which still has them.
                last.metadata.ClearField("finalizers")
                return SerializedObject(request.resource, live.revision, last.SerializeToString())
        if options.dry_run:
            return SerializedObject(request.resource, live.revision if live else 0, stored.value.value)
        return self._cache.get(request.resource, stored)


def _next_stage() -> Awaitable[None]:
    """Let the requests that arrived together all finish one stage before the next begins (cohort scheduling).

    The code of one stage fits into the processor's caches, but that of a whole request does not.
    """
    return asyncio.sleep(0)


def _has_built_in_body(request: ApiRequest) -> bool:
    """Return whether the body is of a built-in kind. A Scale is, even that of a custom object."""
    return bool(request.resource.built_in_kind) or request.subresource == "scale"


async def _sent_object(request: ApiRequest) -> dict[str, Any]:
    if request.content_type == PROTOBUF and not _has_built_in_body(request):
        raise request.unsupported_media_type(JSON, YAML)
    return await request.document()


def _warning_text(warning: api_pb2.Warning, kind: Kind) -> str:
    # This path marks a warning about the whole kind, and not about one field.
    if warning.path == "kind":
        return f"{kind.kind} {warning.message}"
    return f"{warning.path}: {warning.message}" if warning.path else warning.message


def _binding_obstacle(pod: core_pb2.Pod) -> str:
    """Return why the pod cannot be bound to a node, or "" if it can."""
    if pod.spec.node_name:
        return f'is already assigned to node "{pod.spec.node_name}"'
    if pod.metadata.HasField("deletion_timestamp"):
        return "is being deleted"
    return "still has scheduling gates" if pod.spec.scheduling_gates else ""
