"""The schema of a custom kind as OpenAPI publishes it. Pure.

OpenAPI v3 publishes the schema as it is defined. Old clients check manifests with v2, which cannot say that a
value may be null or have further fields. So v2 gives such values no type, and only the server judges them.
"""

from __future__ import annotations

import json

from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.discovery.groups import Document

_PRESERVE = "x-kubernetes-preserve-unknown-fields"
#: The keywords that OpenAPI v2 keeps, beside those that begin with `x-`.
_V2_KEYWORDS = frozenset(
    {
        *("type", "format", "title", "description", "example", "enum", "pattern", "minLength", "maxLength"),
        *("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"),
        *("items", "minItems", "maxItems", "uniqueItems"),
        *("properties", "additionalProperties", "required", "minProperties", "maxProperties"),
    }
)


def definition_name(resource: CustomResource, kind: str) -> str:
    """Return the name of a custom kind's definition, such as `com.example.v1.Widget`."""
    return ".".join([*reversed(resource.group.split(".")), resource.version, kind])


def published_schema(resource: CustomResource, head: Document, *, v3: bool) -> Document:
    """Return the schema of a custom kind for OpenAPI v2 or v3. `head` has the schemas of the fields
    apiVersion, kind and metadata."""
    # This runs in a thread. Unlike orjson, this parser lets the event loop's thread run during a long parse.
    schema = json.loads(resource.served.schema.open_api_v3_schema.raw or b"{}", object_hook=dict)
    if not v3 and schema.get(_PRESERVE):
        published: Document = {"type": "object"}
    else:
        published = _published(schema, head, v3=v3)
        published["properties"] = published.get("properties", {}) | head
    if fields := resource.served.selectable_fields:
        # The published path has no leading dot.
        published["x-kubernetes-selectable-fields"] = [{"fieldPath": each.json_path[1:]} for each in fields]
    return published


def _published(schema: Document, head: Document, *, v3: bool) -> Document:
    schema = {key: value for key, value in schema.items() if value is not None}
    if not v3:
        schema = _for_v2(schema)
    if "properties" in schema:
        properties = schema["properties"].items()
        schema["properties"] = {name: _published(each or {}, head, v3=v3) for name, each in properties}
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            schema[key] = _published(schema[key], head, v3=v3)
    is_typed_in_v2 = "type" in schema and not schema.get(_PRESERVE)
    if schema.get("x-kubernetes-embedded-resource") and (v3 or is_typed_in_v2):
        schema["properties"] = schema.get("properties", {}) | head
        schema["required"] = list(dict.fromkeys([*schema.get("required", ()), "kind", "apiVersion"]))
    return schema


def _for_v2(schema: Document) -> Document:
    kept = {key: value for key, value in schema.items() if key in _V2_KEYWORDS or key.startswith("x-")}
    if schema.get("nullable") or schema.get(_PRESERVE) or not schema.get("type"):
        for key in ("type", "items", "properties", "additionalProperties", "required"):
            kept.pop(key, None)
    # Clients treat a null as a missing value, so a nullable field must not be required.
    nullable = {name for name, each in kept.get("properties", {}).items() if each and each.get("nullable")}
    required = [name for name in kept.pop("required", ()) if name not in nullable]
    return kept | ({"required": required} if required else {})
