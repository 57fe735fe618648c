"""Divides a field selector of a custom kind between the apiservers and the reader.

Apiservers select by the stored object. A reader sees it converted, and with today's defaults. If that can
change the value of a field, the reader must check the requirements on that field itself.
"""

from __future__ import annotations

from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.custom_resources.json_values import field_names
from h9s.api.custom_resources.schema import Schema, schema_of
from h9s.api.fields import FieldRequirement, FieldSelector
from h9s.api.kinds import Kind
from h9s.errors import InvalidError

_METADATA = ("metadata.name", "metadata.namespace")


def split_selector(kind: Kind, selector: FieldSelector) -> tuple[FieldSelector, FieldSelector]:
    """Split a selector in two: the requirements that apiservers check on the stored objects, and those that
    the reader checks on the converted objects.

    Raises InvalidError for a field that this version does not declare as selectable.
    """
    definition = kind.definition
    version = kind.declared_version
    # The kind is built in, or its definition of this version is not known. Apiservers get the whole selector.
    if definition is None or version is None:
        return selector, FieldSelector()
    known = (*_METADATA, *(each.json_path.removeprefix(".") for each in version.selectable_fields))
    stored: list[FieldRequirement] = []
    served: list[FieldRequirement] = []
    for each in selector.requirements:
        if each.path not in known:
            raise InvalidError(
                f"field label not supported: {each.path}; {kind.resource} of version {kind.version} can be "
                f"selected by {', '.join(known)}"
            )
        if _is_read_as_stored(definition, each.path):
            stored.append(each)
        else:
            served.append(each)
    return FieldSelector(tuple(stored)), FieldSelector(tuple(served))


def _is_read_as_stored(definition: CustomResourceDefinition, path: str) -> bool:
    """Return whether readers always see the stored value of a field: no webhook or default can change it."""
    if path in _METADATA:
        return True
    if definition.spec.conversion.strategy == "Webhook":
        return False
    return not any(_has_default(schema_of(version), path) for version in definition.spec.versions)


def _has_default(schema: Schema, path: str) -> bool:
    """Return whether the field, or an object around it, has a default."""
    for name in field_names(path):
        below = schema.properties.get(name) or schema.values
        if below is None:
            return False
        if below.default:
            return True
        schema = below
    return False
