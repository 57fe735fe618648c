"""Writes operations and schemas as documents of OpenAPI v2 and v3."""

from __future__ import annotations

from collections.abc import Iterable

from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.discovery.groups import Document, git_version, group_version_kind
from h9s.gateway.discovery.openapi.operations import Operation, operations_of
from h9s.gateway.discovery.openapi.schemas import Schemas
from h9s.gateway.resources import Resource

_CUSTOM_OBJECTS = ("application/json", "application/yaml")
_OBJECTS = (*_CUSTOM_OBJECTS, "application/vnd.kubernetes.protobuf")
_CUSTOM_PATCHES = (
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
)
_PATCHES = (*_CUSTOM_PATCHES, "application/strategic-merge-patch+json")


def v2(resources: Iterable[Resource]) -> Document:
    """Return the OpenAPI v2 document of these resources."""
    schemas = Schemas(v3=False)
    paths = _paths(resources, schemas)
    return {"swagger": "2.0", "info": _info(), "paths": paths, "definitions": schemas.definitions}


def v3(resources: Iterable[Resource]) -> Document:
    """Return the OpenAPI v3 document of these resources."""
    schemas = Schemas(v3=True)
    paths = _paths(resources, schemas)
    return {
        "openapi": "3.0.0",
        "info": _info(),
        "paths": paths,
        "components": {"schemas": schemas.definitions},
    }


def _info() -> Document:
    return {"title": "Kubernetes", "version": git_version()}


def _paths(resources: Iterable[Resource], schemas: Schemas) -> Document:
    paths: Document = {}
    for resource in resources:
        if isinstance(resource, CustomResource):
            schemas.define_custom(resource)
        for operation in operations_of(resource):
            in_path = [
                {"name": name, "in": "path", "required": True, **_typed("string", schemas)}
                for name in ("name", "namespace")
                if f"{{{name}}}" in operation.path
            ]
            item = paths.setdefault(operation.path, {"parameters": in_path})
            item[operation.method] = _operation(operation, schemas, is_custom=not resource.built_in_kind)
    return paths


def _typed(type_name: str, schemas: Schemas) -> Document:
    return {"schema": {"type": type_name}} if schemas.v3 else {"type": type_name}


def _operation(operation: Operation, schemas: Schemas, *, is_custom: bool) -> Document:
    objects, patches = (_CUSTOM_OBJECTS, _CUSTOM_PATCHES) if is_custom else (_OBJECTS, _PATCHES)
    parameters = [
        {"name": name, "in": "query", "description": description, **_typed(type_name, schemas)}
        for name, (type_name, description) in operation.parameters.items()
    ]
    produces = ("*/*",) if operation.returns == "string" else objects
    returned = {"schema": schemas.of(operation.returns)}
    response = {"content": dict.fromkeys(produces, returned)} if schemas.v3 else returned
    code, description = ("201", "Created") if operation.action == "post" else ("200", "OK")
    written: Document = {
        "operationId": operation.id,
        "parameters": parameters,
        **({} if schemas.v3 else {"produces": produces}),
        "responses": {code: {"description": description, **response}},
        "x-kubernetes-action": operation.action,
        "x-kubernetes-group-version-kind": group_version_kind(operation.api_version, operation.kind),
    }
    if operation.takes:
        consumes = patches if operation.method == "patch" else objects
        taken = {"schema": schemas.of(operation.takes)}
        required = operation.method != "delete"
        if schemas.v3:
            written["requestBody"] = {"required": required, "content": dict.fromkeys(consumes, taken)}
        else:
            written["consumes"] = consumes
            body = {"name": "body", "in": "body", "required": required, **taken}
            written["parameters"] = [*parameters, body]
    return written
