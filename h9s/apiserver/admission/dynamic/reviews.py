"""Shows a request to webhooks and policies as in an AdmissionReview, and applies the changes that they
make."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import orjson

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinitionVersion
from h9s.api.custom_resources.custom_kinds import version_of
from h9s.api.kinds import ApiObject, Kind
from h9s.api.kubernetes.documents import user_document
from h9s.apiserver.admission.dynamic import documents
from h9s.apiserver.admission.dynamic.documents import Shown
from h9s.apiserver.admission.dynamic.matching import requested_version
from h9s.apiserver.admission.dynamic.request import CONNECT, AdmissionRequest
from h9s.apiserver.auth.user_info import user_info
from h9s.apiserver.webhooks.conversion import Converter
from h9s.apiserver.webhooks.json_work import INLINE_BYTES, JsonWork
from h9s.errors import InvalidError
from h9s.programs.worker_processes import Workers

#: The API version and kind of what these subresources take.
_SUBRESOURCE_KINDS = {
    "scale": ("autoscaling/v1", "Scale"),
    "binding": ("v1", "Binding"),
    "eviction": ("policy/v1", "Eviction"),
    "exec": ("v1", "PodExecOptions"),
    "attach": ("v1", "PodAttachOptions"),
    "portforward": ("v1", "PodPortForwardOptions"),
}


class Reviews:
    """Converts between requests and the JSON of AdmissionReviews. Large objects are handled in worker
    processes. All methods raise AdmissionError if a conversion webhook fails."""

    def __init__(self, *, converter: Converter, workers: Workers) -> None:
        self._converter = converter
        self._work = JsonWork(workers)

    async def request_json(self, request: AdmissionRequest, api_version: str) -> bytes:
        """Return the request of an AdmissionReview, without uid, with the objects in this version."""
        if api_version not in request.rendered:
            document = _attributes(request, api_version)
            if (given := _options_object(request)) is not None:
                document["object"] = given
            elif request.object is not None:
                document["object"] = await self._fragment(request, request.object, api_version)
            # Bindings and evictions are created: the pod is not their old object.
            if request.old_object is not None and request.operation in ("UPDATE", "DELETE"):
                document["oldObject"] = await self._fragment(request, request.old_object, api_version)
            request.rendered[api_version] = orjson.dumps(document)
        return request.rendered[api_version]

    async def object_json(self, kind: Kind, obj: ApiObject, api_version: str) -> bytes:
        """Return the JSON of any stored object in this version."""
        return await self._render(kind, await self._shown(kind, obj, api_version, ""))

    def namespace_json(self, request: AdmissionRequest) -> bytes:
        """Return the JSON of the request's Namespace, or `null` if it has none."""
        namespace = request.namespace_object
        if namespace is None:
            return b"null"
        type_url = f"/{namespace.DESCRIPTOR.full_name}"
        return documents.render(Shown(type_url, namespace.SerializeToString(), "v1"))

    async def with_patch(self, request: AdmissionRequest, api_version: str, patch: bytes) -> AdmissionRequest:
        """Return the request after a JSON patch of the object that `request_json` shows; the same request if
        that changes nothing. Raises InvalidError, TooLargeError."""
        # A short patch can make megabytes with a few `copy` operations, so such a patch counts as large and
        # runs in a worker. JSON can also spell the letters of "copy" as escapes, from \u0063 to \u0079.
        may_grow = b"copy" in patch or b"\\u006" in patch or b"\\u007" in patch
        size = len(patch) + (INLINE_BYTES if may_grow else 0)
        return await self._change(request, api_version, documents.patched, patch, size)

    async def with_document(
        self, request: AdmissionRequest, api_version: str, document: bytes
    ) -> AdmissionRequest:
        """Return the request with the changed `document` as its object, as `with_patch` does for a patch."""
        return await self._change(request, api_version, documents.replaced, document, len(document))

    async def _change(
        self,
        request: AdmissionRequest,
        api_version: str,
        change: Callable[[Shown, bytes], bytes | None],
        argument: bytes,
        size: int,
    ) -> AdmissionRequest:
        kind, given = request.kind, request.object
        if given is None:
            action = "an eviction" if request.subresource == "eviction" else request.operation
            raise InvalidError(f"the object of {action} cannot be changed")
        shown = await self._shown(kind, given, api_version, request.subresource)
        value = await self._work.run(_queue(kind), len(shown.value) + size, change, shown, argument)
        if value is None:
            return request
        changed = type(given).FromString(value)
        if isinstance(given, CustomObject):
            changed = await self._in_version(kind, changed, given.api_version)
        return replace(request, object=changed)

    async def _fragment(self, request: AdmissionRequest, obj: ApiObject, api_version: str) -> orjson.Fragment:
        shown = await self._shown(request.kind, obj, api_version, request.subresource)
        return orjson.Fragment(await self._render(request.kind, shown))

    async def _render(self, kind: Kind, shown: Shown) -> bytes:
        return await self._work.run(_queue(kind), len(shown.value), documents.render, shown)

    async def _shown(self, kind: Kind, obj: ApiObject, api_version: str, subresource: str) -> Shown:
        obj = await self._in_version(kind, obj, api_version)
        # To show a custom object as a Scale, the `subresources` that its definition declares are needed.
        declared = None
        if subresource == "scale" and kind.definition is not None:
            version = version_of(kind.definition, api_version)
            declared = CustomResourceDefinitionVersion(
                subresources=version and version.subresources
            ).SerializeToString()
        return Shown(kind.type_url, obj.SerializeToString(), api_version, subresource, declared)

    async def _in_version(self, kind: Kind, obj: ApiObject, api_version: str) -> ApiObject:
        if not isinstance(obj, CustomObject) or obj.api_version == api_version:
            return obj
        definition = kind.definition
        if definition is not None and definition.spec.conversion.strategy == "Webhook":
            return (await self._converter.convert(definition, [obj], api_version))[0]
        # Without a webhook, only `apiVersion` changes. Fields that this version's schema lacks are kept,
        # because the object may be converted back, and must lose nothing then.
        renamed = copy.deepcopy(obj)
        renamed.api_version = api_version
        return renamed


def _queue(kind: Kind) -> str:
    """Return the name of the queue in which work on this kind waits for a worker process."""
    return f"admission/{kind.resource}"


def _attributes(request: AdmissionRequest, api_version: str) -> dict[str, Any]:
    requested = requested_version(request)
    given = {
        "kind": _kind(request, api_version),
        "resource": _qualified(api_version, resource=request.kind.plural),
        "subResource": request.subresource,
        "requestKind": _kind(request, requested),
        "requestResource": _qualified(requested, resource=request.kind.plural),
        "requestSubResource": request.subresource,
        "name": request.name,
        # In Kubernetes, a Namespace counts as being in itself.
        "namespace": request.name if request.kind.resource == "namespaces" else request.namespace,
        "operation": request.operation,
        "userInfo": user_document(user_info(request.caller)),
    }
    return {
        **{name: value for name, value in given.items() if value},
        "object": None,
        "oldObject": None,
        "dryRun": request.dry_run,
        "options": _options(request),
    }


def _type_of(request: AdmissionRequest, api_version: str) -> tuple[str, str]:
    if request.subresource == "proxy":
        return "v1", f"{request.kind.kind}ProxyOptions"
    return _SUBRESOURCE_KINDS.get(request.subresource, (api_version, request.kind.kind))


def _kind(request: AdmissionRequest, api_version: str) -> dict[str, str]:
    api_version, kind = _type_of(request, api_version)
    return _qualified(api_version, kind=kind)


def _qualified(api_version: str, **name: str) -> dict[str, str]:
    group, _, version = api_version.rpartition("/")
    return {"group": group, "version": version, **name}


def _options(request: AdmissionRequest) -> dict[str, Any] | None:
    if request.operation == CONNECT:
        return None
    return {
        "kind": f"{request.operation.capitalize()}Options",
        "apiVersion": "meta.k8s.io/v1",
        **(request.options if request.subresource != "eviction" else {}),
        **({"dryRun": ["All"]} if request.dry_run else {}),
    }


def _options_object(request: AdmissionRequest) -> dict[str, Any] | None:
    """Return the object of an eviction or a connection, which consists of the request's options."""
    api_version, kind = _type_of(request, "")
    if request.operation == CONNECT:
        return {"kind": kind, "apiVersion": api_version, **request.options}
    if request.subresource != "eviction":
        return None
    metadata = {"name": request.name, "namespace": request.namespace}
    options = {"deleteOptions": dict(request.options)} if request.options else {}
    return {"kind": kind, "apiVersion": api_version, "metadata": metadata, **options}
