"""The handler of undos: returns objects to their state at an earlier revision, in one transaction. An Undo
itself is not stored."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from aiohttp import web

from h9s._pb import api_pb2
from h9s.api.kinds import Kind
from h9s.client.objects.undo import ObjectToUndo, Restoration, undo
from h9s.errors import FieldCode, FutureRevisionError, H9sError, RefusedError
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api.history.documents import Document, changed_fields, reference
from h9s.gateway.own_api.history.queries import find_any_kind, find_revision
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import respond
from h9s.gateway.status import StatusError, bad_request, status_of

MAX_OBJECTS = 100
_SPEC_FIELDS = ("objects", "to", "toRevision")
_OBJECT_FIELDS = ("kind", "name", "namespace")


async def serve_undo(request: ApiRequest) -> web.StreamResponse:
    """Answer with what was done to each object, or with `dryRun` would be."""
    if request.content_type == PROTOBUF:
        raise request.unsupported_media_type(JSON, YAML)
    options = WriteOptions.of(request)
    document = await request.document()
    client = request.client
    require_type(document, request.resource.kind, request.resource.api_version)
    spec = field_of(document, "spec", dict) or {}
    _require_known(request, spec, "spec", _SPEC_FIELDS)
    to_undo = await _objects_to_undo(request, field_of(document, "spec.objects", list) or [])
    revision = await find_revision(client, _requested_revision_or_time(request, document))
    status: Document = {"toRevision": revision}

    async def commit(operations: Sequence[api_pb2.Operation]) -> api_pb2.CommitResponse:
        answer = await client.commit(operations, dry_run=options.dry_run)
        request.warnings += (f"{each.path}: {each.message}".removeprefix(": ") for each in answer.warnings)
        if not options.dry_run:
            status["revision"] = answer.revision
        return answer

    try:
        restorations = await undo(client, to_undo, revision, commit)
    except FutureRevisionError as error:
        raise bad_request(error.message) from error
    except RefusedError as error:
        raise StatusError(409, "Conflict", error.message) from error
    except H9sError as error:
        # The error's message names the object that it is about, which is not the Undo.
        raise status_of(error) from error
    size = sum(each.wanted.ByteSize() for each in restorations)
    status["objects"] = await request.compute(lambda: list(map(_result, restorations)), size=size)
    request.warnings += (
        f"{each.wanted.metadata.name}: {text}" for each in restorations for text in each.remarks
    )
    name = field_of(document, "metadata.name", str) or f"to-{revision}"
    head = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
    return respond(request, {**head, "metadata": {"name": name}, "spec": spec, "status": status}, 201)


def _requested_revision_or_time(request: ApiRequest, document: Document) -> str:
    revision = field_of(document, "spec.toRevision", int)
    time = field_of(document, "spec.to", str)
    if (revision is None) == (time is None):
        raise request.invalid("spec", "required: either toRevision or to", FieldCode.REQUIRED)
    if revision is not None and revision < 1:
        raise request.invalid("spec.toRevision", "revisions begin at 1")
    return str(revision) if time is None else time


async def _objects_to_undo(request: ApiRequest, objects: list[Any]) -> list[ObjectToUndo]:
    if not objects:
        raise request.invalid("spec.objects", f"required: 1 to {MAX_OBJECTS} objects", FieldCode.REQUIRED)
    if len(objects) > MAX_OBJECTS:
        raise request.invalid("spec.objects", f"too many: 1 to {MAX_OBJECTS} objects", FieldCode.TOO_MANY)
    kinds: dict[str, Kind] = {}
    to_undo: dict[tuple[str, str, str], ObjectToUndo] = {}
    for index, named in enumerate(objects):
        path = f"spec.objects[{index}]"
        if not isinstance(named, dict) or not all(isinstance(value, str) for value in named.values()):
            raise request.invalid(path, "must have kind, name and namespace as strings")
        _require_known(request, named, path, _OBJECT_FIELDS)
        kind_name, name, namespace = (named.get(field, "") for field in _OBJECT_FIELDS)
        if not kind_name or not name:
            raise request.invalid(path, "required: kind and name", FieldCode.REQUIRED)
        kind = kinds[kind_name] = kinds.get(kind_name) or await find_any_kind(request.client, kind_name)
        if kind.namespaced and not namespace:
            raise request.invalid(f"{path}.namespace", "required", FieldCode.REQUIRED)
        if namespace and not kind.namespaced:
            raise request.invalid(
                f"{path}.namespace", f"forbidden: a {kind.kind} has none", FieldCode.FORBIDDEN
            )
        if (kind.resource, namespace, name) in to_undo:
            raise request.invalid(path, f"duplicate value: {kind.kind} {name!r}", FieldCode.DUPLICATE)
        to_undo[kind.resource, namespace, name] = ObjectToUndo(kind, namespace, name)
    return list(to_undo.values())


def _require_known(request: ApiRequest, fields: Document, path: str, known: Sequence[str]) -> None:
    """Raise StatusError for an unknown field, whatever the client's fieldValidation says. A misspelled field
    must not undo something else."""
    if unknown := sorted(fields.keys() - known):
        raise request.invalid(f"{path}.{unknown[0][:100]}", f"unknown field; there are {', '.join(known)}")


def _result(restoration: Restoration) -> Document:
    current, wanted, remarks = restoration
    if current is None:
        verb = "created"
    elif restoration.is_unchanged:
        verb = "unchanged"
    else:
        verb = "changed"
    noted = {"remarks": remarks} if remarks else {}
    return {"verb": verb, **reference(wanted), **changed_fields(current, wanted), **noted}
