"""Writes the types of the API, which `catalog` describes, as schemas of OpenAPI v2 or v3."""

from __future__ import annotations

from h9s.api.facts.table import LIST, MAP, Field
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.discovery.groups import Document, group_version_kind
from h9s.gateway.discovery.openapi import catalog, custom_schemas

#: Types whose schemas are written in place, without a definition of their own.
_UNNAMED: dict[str, Document] = {
    "ExtraValue": {"type": "array", "items": {"type": "string"}},
    "bool": {"type": "boolean"},
    "bytes": {"type": "string", "format": "byte"},
    "double": {"type": "number", "format": "double"},
    "int32": {"type": "integer", "format": "int32"},
    "int64": {"type": "integer", "format": "int64"},
    "string": {"type": "string"},
}
_KIND = "x-kubernetes-group-version-kind"
_TIME = {"type": "string", "format": "date-time"}
#: Named types without fields.
_LEAVES: dict[str, Document] = {
    "Duration": {"type": "string", "description": "A length of time such as 1m30s."},
    "FieldsV1": {"type": "object", "description": "A set of fields, as a tree of their names."},
    "IntOrString": {"type": "string", "format": "int-or-string", "description": "An integer or a string."},
    "JSON": {"description": "Any JSON value."},
    "JSONSchemaPropsOrArray": {"description": "A schema, or a list of schemas."},
    "JSONSchemaPropsOrBool": {"description": "A schema, true or false."},
    "JSONSchemaPropsOrStringArray": {"description": "A schema, or a list of strings."},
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
        #: The name of the definition of each custom kind and its list, by type.
        self._custom: dict[str, str] = {}

    def define_custom(self, resource: CustomResource) -> None:
        """Make a custom kind and its list known to `of`."""
        type_name = f"{resource.api_version}.{resource.kind}"
        name, list_name = (
            custom_schemas.definition_name(resource, each) for each in (resource.kind, resource.list_kind)
        )
        self._custom |= {type_name: name, f"{type_name}List": list_name}
        # These are the schemas of apiVersion, kind and metadata, which every object has.
        head = self._object("meta.PartialObjectMetadata")["properties"]
        self.definitions[name] = custom_schemas.published_schema(resource, head, v3=self.v3) | {
            _KIND: [group_version_kind(resource.api_version, resource.kind)]
        }
        # The metadata of a list is a ListMeta. `_property` reads only the field's shape and type.
        metadata = head["metadata"] | self._property(Field(1, "metadata", "", "meta.ListMeta"))
        self.definitions[list_name] = {
            "description": f"A list of {resource.kind} objects.",
            "type": "object",
            "required": ["items"],
            "properties": head
            | {"metadata": metadata, "items": {"type": "array", "items": self.of(type_name)}},
            _KIND: [group_version_kind(resource.api_version, resource.list_kind)],
        }

    def of(self, type_name: str) -> Document:
        """Return the schema of a type, and define the types that it refers to."""
        short = type_name.rpartition(".")[2]
        if short in _UNNAMED and type_name not in self._custom:
            return _UNNAMED[short]
        name = self._custom.get(type_name) or catalog.definition_name(type_name)
        if name not in self.definitions:
            # The placeholder ends the recursion for a type that contains itself.
            self.definitions[name] = {}
            self.definitions[name] = self._leaf(short) if short in _LEAVES else self._object(type_name)
        return {"$ref": f"#/components/schemas/{name}" if self.v3 else f"#/definitions/{name}"}

    def _leaf(self, name: str) -> Document:
        schema = dict(_LEAVES[name])
        if self.v3 and name in _NUMBERS:
            schema["oneOf"] = [{"type": _NUMBERS[name]}, {"type": schema.pop("type")}]
        return schema

    def _object(self, type_name: str) -> Document:
        found = catalog.object_type(type_name)
        properties = {
            field.name: _without_empty(keywords) | self._property(field)
            for field, keywords in found.fields.items()
        }
        schema = _without_empty({**found.keywords, "type": "object", "properties": properties})
        if found.is_kind:
            api_version, _, kind = type_name.rpartition(".")
            named = group_version_kind("v1" if api_version == catalog.META else api_version, kind)
            schema[_KIND] = [named]
        return schema

    def _property(self, field: Field) -> Document:
        schema = self.of(field.type)
        if field.shape == LIST:
            return {"type": "array", "items": schema}
        if field.shape == MAP:
            return {"type": "object", "additionalProperties": schema}
        # In v3, whatever stands beside a reference is ignored.
        return {"allOf": [schema]} if self.v3 and "$ref" in schema else schema


def _without_empty(schema: Document) -> Document:
    return {key: value for key, value in schema.items() if value}
