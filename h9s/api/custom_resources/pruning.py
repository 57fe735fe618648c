"""Gives a value the shape of its schema: removes unknown fields and nulls, and sets defaults."""

from __future__ import annotations

from typing import Any

import orjson

from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.custom_resources.json_values import MAX_REPORTED, Location, path_text
from h9s.api.custom_resources.schema import RESOURCE_FIELDS, Schema
from h9s.errors import InvalidError

#: A large default in each item of a long list could fill the memory.
MAX_DEFAULTS_BYTES = 1024 * 1024
#: Up to this size, a float holds every integer exactly.
_MAX_EXACT_INTEGER = 2**53
_METADATA_FIELDS = frozenset({"selfLink", *(field.json_name for field in ObjectMeta.DESCRIPTOR.fields)})
#: A schema that knows no field, so that all fields are pruned.
_NO_FIELDS = Schema({})


def prune(value: Any, schema: Schema) -> list[str]:
    """Remove the fields that the schema does not know, in place. Returns the paths of the first ones."""
    pruned: list[Location] = []
    _prune(value, schema, None, pruned, keep=False)
    return sorted(map(path_text, pruned[:MAX_REPORTED]))


def _prune(value: Any, schema: Schema, location: Location, pruned: list[Location], *, keep: bool) -> None:
    """Remove the unknown fields of a value, and add their locations to `pruned`.

    `keep` says that the value is an item of a list that preserves unknown fields.
    """
    keep = keep or schema.preserves_unknown
    if isinstance(value, list):
        if schema.items or not keep:
            for index, item in enumerate(value):
                if isinstance(item, (dict, list)):
                    _prune(item, schema.items or _NO_FIELDS, (location, index), pruned, keep=keep)
    elif isinstance(value, dict):
        for name, field in list(value.items()):
            # An embedded resource has apiVersion, kind and metadata, whatever its schema says.
            if schema.embedded and name in RESOURCE_FIELDS:
                if name == "metadata" and isinstance(field, dict):
                    _prune_metadata(field, (location, name), pruned)
            elif below := schema.field(name):
                if isinstance(field, (dict, list)):
                    _prune(field, below, (location, name), pruned, keep=False)
            elif not keep:
                del value[name]
                pruned.append((location, name))


def _prune_metadata(metadata: dict[str, Any], location: Location, pruned: list[Location]) -> None:
    """Remove the unknown and the null fields of an embedded resource's metadata. Only the unknown ones are
    added to `pruned`.
    """
    for name, field in list(metadata.items()):
        if name not in _METADATA_FIELDS:
            pruned.append((location, name))
        if name not in _METADATA_FIELDS or field is None:
            del metadata[name]


def with_defaults(value: Any, schema: Schema) -> Any:
    """Return the value, changed in place, with the defaults of missing fields.

    A null that the schema does not allow counts as missing. Raises InvalidError if the defaults add too much.
    """
    return _Defaulter().complete(value, schema)


class _Defaulter:
    """A walk over one object that fills in defaults, and limits how much they add."""

    def __init__(self) -> None:
        #: How many bytes of JSON the defaults have added so far.
        self._added = 0

    def complete(self, value: Any, schema: Schema) -> Any:
        """Return the value with the defaults of the schema, and of those below it."""
        if value is None and schema.default and not schema.nullable:
            value = self._default("", schema)
        if isinstance(value, dict):
            for name, defaulted in schema.defaulted:
                if name not in value:
                    value[name] = self._default(name, defaulted)
            for name, field in list(value.items()):
                if below := schema.field(name):
                    value[name] = self.complete(field, below)
                    if value[name] is None and not below.nullable:
                        del value[name]
        elif isinstance(value, list) and schema.items:
            value[:] = [self.complete(item, schema.items) for item in value]
        elif isinstance(value, float) and value.is_integer() and abs(value) <= _MAX_EXACT_INTEGER:
            # JSON has one type for 2 and 2.0, but Go's clients cannot read 2.0 into an integer.
            return int(value)
        return value

    def _default(self, name: str, schema: Schema) -> Any:
        """Return a new copy of the schema's default for the field `name`, and count its size."""
        # `schema.default` is JSON text, and the field adds `"name":default,` to the object.
        self._added += len(name) + len(schema.default) + len('"":,')
        if self._added > MAX_DEFAULTS_BYTES:
            raise InvalidError(
                f"the schema's defaults add more than {MAX_DEFAULTS_BYTES} bytes to the object"
            )
        return orjson.loads(schema.default)
