"""Writes the catalog's types as schemas of OpenAPI."""

from __future__ import annotations

from h9s.gateway.discovery.groups import Document, group_version_kind
from h9s.gateway.discovery.openapi import catalog

_SCALARS: dict[str, Document] = {
    "any": {"x-kubernetes-preserve-unknown-fields": True},
    "boolean": {"type": "boolean"},
    "bytes": {"type": "string", "format": "byte"},
    "int32": {"type": "integer", "format": "int32"},
    "int64": {"type": "integer", "format": "int64"},
    "string": {"type": "string"},
}
_TIME = {"type": "string", "format": "date-time"}
#: Named types without fields.
_LEAVES: dict[str, Document] = {
    "FieldsV1": {"type": "object", "description": "A set of fields, as a tree of their names."},
    "IntOrString": {"type": "string", "format": "int-or-string", "description": "An integer or a string."},
    "MicroTime": {**_TIME, "description": "A time such as 2024-05-01T10:00:00.000000Z."},
    "Patch": {"type": "object", "description": "A patch in the format that Content-Type names."},
    "Quantity": {"type": "string", "description": "An amount such as 2, 500m or 64Mi."},
    "RawExtension": {"type": "object", "description": "Any JSON object."},
    "Time": {**_TIME, "description": "A time such as 2024-05-01T10:00:00Z."},
}
#: Strings that may also be numbers, which only v3 can say.
_NUMBERS = {"IntOrString": "integer", "Quantity": "number"}


class Schemas:
    """Collects the `definitions` that one document refers to."""

    def __init__(self, *, v3: bool) -> None:
        self.v3 = v3
        self.definitions: Document = {}

    def of(self, type_name: str, api_version: str) -> Document:
        """The schema of a type as `api_version` knows it. What it refers to is defined."""
        if (item := type_name.removeprefix("[]")) != type_name:
            return {"type": "array", "items": self.of(item, api_version)}
        if (item := type_name.removeprefix("map[string]")) != type_name:
            return {"type": "object", "additionalProperties": self.of(item, api_version)}
        if type_name in _SCALARS:
            return _SCALARS[type_name]
        home = catalog.home_of(type_name, api_version)
        name = catalog.definition_name(type_name, home)
        if name not in self.definitions:
            self.definitions[name] = (
                self._leaf(type_name) if type_name in _LEAVES else self._object(type_name, home)
            )
        return {"$ref": f"#/components/schemas/{name}" if self.v3 else f"#/definitions/{name}"}

    def _leaf(self, name: str) -> Document:
        schema = dict(_LEAVES[name])
        if self.v3 and name in _NUMBERS:
            schema["oneOf"] = [{"type": _NUMBERS[name]}, {"type": schema.pop("type")}]
        return schema

    def _object(self, name: str, home: str) -> Document:
        found = catalog.object_type(name, home)
        schema = {
            "description": found.description,
            "type": "object",
            "required": [key for key, field in found.fields.items() if field.required],
            "properties": {key: self._property(field, home) for key, field in found.fields.items()},
            "x-kubernetes-group-version-kind": [group_version_kind(home, name)] if found.is_kind else [],
            **found.keywords,
        }
        return {key: value for key, value in schema.items() if value}

    def _property(self, field: catalog.Field, home: str) -> Document:
        schema = self.of(field.type, home)
        if self.v3 and "$ref" in schema:
            # In v3, whatever stands beside a reference is ignored.
            schema = {"allOf": [schema]}
        return {
            **({"description": field.description} if field.description else {}),
            **schema,
            **field.keywords,
        }
