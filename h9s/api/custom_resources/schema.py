"""A structural OpenAPI schema, in the form in which objects are pruned, defaulted, validated and merged."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Any, NamedTuple

import orjson

from h9s._pb.extensions_pb2 import CustomResourceDefinitionVersion
from h9s.api.custom_resources.json_values import canonical

#: The fields that every resource has, whatever its schema says.
RESOURCE_FIELDS = ("apiVersion", "kind", "metadata")
BOUNDS = (
    "maximum",
    "minimum",
    "multipleOf",
    "maxLength",
    "minLength",
    "maxItems",
    "minItems",
    "maxProperties",
    "minProperties",
)


class ValidationRule(NamedTuple):
    """An item of `x-kubernetes-validations`."""

    rule: str
    message: str
    message_expression: str
    reason: str
    field_path: str
    optional_old_self: bool

    @classmethod
    def read(cls, written: dict[str, Any]) -> ValidationRule:
        return cls(
            rule=written.get("rule") or "",
            message=written.get("message") or "",
            message_expression=written.get("messageExpression") or "",
            reason=written.get("reason") or "",
            field_path=written.get("fieldPath") or "",
            optional_old_self=bool(written.get("optionalOldSelf")),
        )


class Schema:
    """One node of a schema, with those below it. It assumes that the keywords have the right JSON types. It
    never changes."""

    def __init__(self, node: dict[str, Any]) -> None:
        get = node.get
        self.type: str = get("type") or ""
        self.format: str = get("format") or ""
        self.nullable = bool(get("nullable"))
        #: The default is kept as JSON, so that each use gets a copy. It is empty if there is none.
        self.default = b"" if get("default") is None else canonical(node["default"])

        self.properties = {name: Schema(each or {}) for name, each in (get("properties") or {}).items()}
        #: The name and the schema of each property that has a default.
        self.defaulted = tuple((name, each) for name, each in self.properties.items() if each.default)
        self.items = None if get("items") is None else Schema(node["items"])
        additional = get("additionalProperties")
        #: The schema of a map's values.
        self.values: Schema | None = None
        if additional is not None:
            self.values = Schema(additional if isinstance(additional, dict) else {})
        self.forbids_additional = additional is False

        self.required: tuple[str, ...] = tuple(get("required") or ())
        self.pattern: str = get("pattern") or ""
        #: The allowed values, by their canonical JSON.
        self.enum = {canonical(value): value for value in get("enum") or ()}
        self.bounds: dict[str, float] = {name: node[name] for name in BOUNDS if get(name) is not None}
        self.exclusive_maximum = bool(get("exclusiveMaximum"))
        self.exclusive_minimum = bool(get("exclusiveMinimum"))
        self.all_of, self.any_of, self.one_of = (
            tuple(map(Schema, get(name) or ())) for name in ("allOf", "anyOf", "oneOf")
        )
        self.negated = None if get("not") is None else Schema(node["not"])
        #: The schemas in allOf, anyOf, oneOf and not.
        self.junctors = (*self.all_of, *self.any_of, *self.one_of, *filter(None, [self.negated]))

        self.preserves_unknown = bool(get("x-kubernetes-preserve-unknown-fields"))
        #: Whether the value is a whole object of the API, with apiVersion, kind and metadata.
        self.embedded = bool(get("x-kubernetes-embedded-resource"))
        self.int_or_string = bool(get("x-kubernetes-int-or-string"))
        self.list_type: str = get("x-kubernetes-list-type") or "atomic"
        self.list_keys: tuple[str, ...] = tuple(get("x-kubernetes-list-map-keys") or ())
        self.map_type: str = get("x-kubernetes-map-type") or "granular"
        self.rules = tuple(map(ValidationRule.read, get("x-kubernetes-validations") or ()))
        #: Whether this node or one below it has rules.
        self.has_rules: bool = bool(self.rules) or any(each.has_rules for each in self.children())

    def children(self) -> Iterator[Schema]:
        """Yield the schemas of fields, entries and items."""
        yield from self.properties.values()
        yield from filter(None, (self.items, self.values))

    def nodes(self) -> Iterator[Schema]:
        """Yield this node and all below it, also those in allOf, anyOf, oneOf and not."""
        waiting = [self]
        while waiting:
            node = waiting.pop()
            yield node
            waiting += (*node.children(), *node.junctors)

    def field(self, name: str) -> Schema | None:
        """Return the schema of a field or of a map's entry."""
        return self.properties.get(name, self.values)

    def item_key(self, item: Any) -> bytes:
        """Return what tells the items of a list of type set or map apart, as JSON."""
        if self.list_keys and isinstance(item, dict):
            return canonical({name: item[name] for name in self.list_keys if name in item})
        return canonical(item)


def schema_of(version: CustomResourceDefinitionVersion) -> Schema:
    """Return the schema of a version of a stored definition."""
    return _parse(version.schema.open_api_v3_schema.raw)


@lru_cache(maxsize=256)
def _parse(raw: bytes) -> Schema:
    # A version without a schema keeps all fields.
    return Schema(orjson.loads(raw) if raw else {"x-kubernetes-preserve-unknown-fields": True})
