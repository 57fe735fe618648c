"""How each field is merged by a strategic merge patch and by server-side apply.

`h9s.api.facts` has the rules for Kubernetes' types. Any other field is merged if it is an object and
replaced if it is a list, but all lists of conditions go by `type`.

The content of a custom object is merged as its schema says.
"""

from __future__ import annotations

from enum import Enum
from functools import cache
from typing import Any, NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.custom_resources.schema import RESOURCE_FIELDS, Schema
from h9s.api.facts import exceptions
from h9s.api.facts.table import facts_of, is_atomic, json_fields
from h9s.api.manifests.json_writer import map_value

#: The items of a keyed list are told apart by key fields, such as `port` and `protocol`. An item that leaves
#: out a key field has the value given here.
KEY_DEFAULTS = {"protocol": "TCP"}
#: Messages whose JSON is not made of their fields.
_OPAQUE = frozenset({"FieldsV1", "IntOrString", "JSONObject", "Struct", "Timestamp"})
#: The rules for a field that no schema describes: objects are merged, and all else is replaced.
_UNDESCRIBED = Schema({"x-kubernetes-preserve-unknown-fields": True})
_EMBEDDED_METADATA = Schema(
    {
        "x-kubernetes-preserve-unknown-fields": True,
        "properties": {
            "finalizers": {"type": "array", "x-kubernetes-list-type": "set"},
            "ownerReferences": {
                "type": "array",
                "x-kubernetes-list-type": "map",
                "x-kubernetes-list-map-keys": ["uid"],
                "items": {"x-kubernetes-map-type": "atomic"},
            },
        },
    }
)


class Shape(Enum):
    """Which parts of a value can have managers of their own."""

    ATOMIC = "none"
    STRUCT = "fields"
    MAP = "entries"
    KEYED_LIST = "items, by their keys"
    SET = "items, by their values"


class Rule(NamedTuple):
    """How a field is merged. `message` is the type of its value, or of its items. `keys` are the key fields
    of a keyed list."""

    shape: Shape = Shape.ATOMIC
    message: Descriptor | None = None
    keys: tuple[str, ...] = ()
    patch_strategy: str = ""
    #: In a custom object, the schema takes the place of `message`. For a list, it describes the list itself
    #: and not the items.
    schema: Schema | None = None


def field_rule(rule: Rule, name: str) -> Rule | None:
    """Return the rule for a field of a struct or an entry of a map; None if there is no such field."""
    schema = rule.schema
    if schema is None:
        return _ATOMIC if rule.shape is Shape.MAP else rules_of(rule.message).get(name)
    # This is the top of a custom object: see `custom_object_rule`. Nobody owns its apiVersion and kind.
    if name in RESOURCE_FIELDS and rule.message is not None:
        return message_rule(rule.message) if name == "metadata" else None
    if name == "metadata" and schema.embedded:
        return _schema_rule(_EMBEDDED_METADATA)
    return _schema_rule(schema.field(name) or _UNDESCRIBED)


def item_rule(rule: Rule) -> Rule:
    """Return the rule for the items of a keyed list or a set."""
    if rule.schema is None:
        return message_rule(rule.message)
    items = rule.schema.items
    is_one_value = items is None or rule.shape is Shape.SET or items.map_type == "atomic"
    return _ATOMIC if is_one_value else Rule(Shape.STRUCT, schema=items)


def custom_object_rule(schema: Schema | None) -> Rule:
    """Return the rule for a whole custom object.

    Only this rule has both a schema and a message. The message describes the field `metadata`, and the
    schema describes the content.
    """
    return Rule(Shape.STRUCT, ObjectMeta.DESCRIPTOR, schema=schema or _UNDESCRIBED)


def _schema_rule(schema: Schema) -> Rule:
    if schema.list_type != "atomic":
        shape = Shape.KEYED_LIST if schema.list_keys else Shape.SET
        return Rule(shape, keys=schema.list_keys, schema=schema)
    is_merged = schema.type in ("object", "") and schema.map_type != "atomic"
    return Rule(Shape.MAP, schema=schema) if is_merged else _ATOMIC


_ATOMIC = Rule()


@cache
def rules_of(descriptor: Descriptor | None) -> dict[str, Rule]:
    """Return the rules for the fields of a message, by their names in JSON."""
    return {field.json_name: _rule(field) for field in descriptor.fields} if descriptor else {}


@cache
def message_rule(descriptor: Descriptor | None) -> Rule:
    """Return the rule for a whole object or for an item of a list. None stands for a scalar."""
    return Rule(
        Shape.ATOMIC if descriptor is None or is_atomic(descriptor.name) else Shape.STRUCT, descriptor
    )


def _rule(field: FieldDescriptor) -> Rule:
    facts = facts_of(field)
    if map_value(field):
        message_name = field.full_name.split(".")[-2]
        is_exception = field.json_name in exceptions.MERGED_MAPS.get(message_name, ())
        return Rule(Shape.ATOMIC if facts.merge == "atomic" and not is_exception else Shape.MAP)
    message = field.message_type
    if message is not None and message.name in _OPAQUE:
        message = None
    if field.is_repeated and field.name == "conditions":
        facts = facts._replace(merge=facts.merge or "map", keys=("type",), patch="merge")
    if field.is_repeated:
        shape = {"map": Shape.KEYED_LIST, "set": Shape.SET}.get(facts.merge, Shape.ATOMIC)
    else:
        shape = Shape.STRUCT if facts.merge == "granular" else message_rule(message).shape
    return Rule(shape, message, facts.keys, facts.patch)


def displaced_fields(descriptor: Descriptor | None, written: dict[str, Any]) -> frozenset[str]:
    """Return the fields of a union that cannot stay beside the written ones.

    A union is a group of fields of which only one may be set. If a write sets another one, Kubernetes keeps
    the old one too and refuses the result. howbectl removes the old one.
    """
    if descriptor is None:
        return frozenset()
    # In an update strategy, the other fields depend on `type`, so only the written ones stay.
    if descriptor.name in exceptions.DISCRIMINATED_UNIONS:
        return frozenset(rules_of(descriptor)).difference(written)
    inline = json_fields(exceptions.INLINE_UNIONS.get(descriptor.name, ""))
    union = frozenset(rules_of(descriptor)).intersection(exceptions.UNIONS.get(descriptor.name, inline))
    if any(written.get(name) is not None for name in union):
        return union.difference(written)
    return frozenset()


def field_extensions(field: FieldDescriptor) -> dict[str, Any]:
    """Return the OpenAPI extensions that tell clients how a field is merged."""
    rule = _rule(field)
    extensions: dict[str, Any] = {}
    if rule.patch_strategy:
        extensions["x-kubernetes-patch-strategy"] = rule.patch_strategy
    if rule.keys:
        extensions["x-kubernetes-patch-merge-key"] = rule.keys[0]
    if rule.shape is Shape.KEYED_LIST:
        extensions["x-kubernetes-list-type"] = "map"
        extensions["x-kubernetes-list-map-keys"] = list(rule.keys)
    elif field.is_repeated and not map_value(field):
        extensions["x-kubernetes-list-type"] = "set" if rule.shape is Shape.SET else "atomic"
    elif facts_of(field).merge and rule.shape is not Shape.MAP:
        extensions["x-kubernetes-map-type"] = "atomic" if rule.shape is Shape.ATOMIC else "granular"
    return extensions


def message_extensions(descriptor: Descriptor) -> dict[str, Any]:
    """Return the OpenAPI extensions that tell clients how a message is merged."""
    return {"x-kubernetes-map-type": "atomic"} if is_atomic(descriptor.name) else {}
