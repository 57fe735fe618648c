"""The types of Kubernetes' API as h9s serves them: their names, fields and descriptions in each version.

They come from the messages, and from the two YAML files beside this one.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from importlib.resources import files
from typing import Any, NamedTuple

import yaml
from google.protobuf.descriptor import Descriptor, FieldDescriptor

from h9s.api.kinds import KINDS
from h9s.api.manifests import merge_rules
from h9s.api.manifests.json_mapping import QUANTITIES
from h9s.api.manifests.unsupported_fields import DROPPED, IGNORED, REFUSED
from h9s.gateway.encoding import field_rules
from h9s.gateway.resources import RESOURCES

_SCALARS = {
    FieldDescriptor.TYPE_BOOL: "boolean",
    FieldDescriptor.TYPE_BYTES: "bytes",
    FieldDescriptor.TYPE_INT32: "int32",
    FieldDescriptor.TYPE_INT64: "int64",
    FieldDescriptor.TYPE_STRING: "string",
}
_RENAMED = {"Struct": "RawExtension", "Timestamp": "Time"}
_META = (
    *("Condition", "DeleteOptions", "FieldsV1", "LabelSelector", "LabelSelectorRequirement", "ListMeta"),
    *("ManagedFieldsEntry", "MicroTime", "ObjectMeta", "OwnerReference", "Patch", "Preconditions"),
    *("Status", "StatusCause", "StatusDetails", "Time"),
)
#: Types that belong to no group, and their packages.
_MACHINERY = {
    **dict.fromkeys(_META, "apis.meta.v1"),
    "IntOrString": "util.intstr",
    "Quantity": "api.resource",
    "RawExtension": "runtime",
}
_PACKAGES = {"h9s.io": "io.h9s", "metrics.k8s.io": "io.k8s.metrics.pkg.apis.metrics"}
#: Types of the core group that events.k8s.io has its own of.
_EVENT_TYPES = ("Event", "EventList", "EventSeries")
_KINDS = {"Eviction", "Scale", *(resource.kind for resource in RESOURCES.values())}
_TYPE_META = {"apiVersion": "string", "kind": "string"}
_REMARKS = (("No effect in h9s", IGNORED), ("Left out by h9s", DROPPED), ("Refused by h9s", REFUSED))


class Field(NamedTuple):
    """`type` is a name, `[]T` or `map[string]T`. `keywords`: what else its schema says."""

    type: str
    description: str
    required: bool
    keywords: dict[str, Any]


class ObjectType(NamedTuple):
    """A type with fields. `is_kind`: it is a kind, or the list of one."""

    fields: dict[str, Field]
    description: str
    is_kind: bool
    keywords: dict[str, Any]


def home_of(name: str, api_version: str) -> str:
    """The API version that defines the type which `api_version` knows by this name."""
    is_core = name in _core_types() and name not in _EVENT_TYPES
    return "v1" if is_core or name in _MACHINERY else api_version


def definition_name(name: str, home: str) -> str:
    """`io.k8s.api.apps.v1.Deployment`."""
    if name in _MACHINERY:
        return f"io.k8s.apimachinery.pkg.{_MACHINERY[name]}.{name}"
    group, _, version = home.rpartition("/")
    package = _PACKAGES.get(group) or f"io.k8s.api.{group.partition('.')[0] or 'core'}"
    return f"{package}.{version}.{'EndpointPort' if name == 'EndpointSlicePort' else name}"


def object_type(name: str, home: str) -> ObjectType:
    """A type in the version that defines it."""
    facts, message = data_file("types"), _messages().get(name)
    declared = {field.json_name: field for field in message.fields} if message else {}
    item = name.removesuffix("List")
    if message is not None:
        types = {key: _type_of(message, field) for key, field in declared.items()}
        # With these in the schema, a client's validation leaves it to the server to say what is wrong.
        absent = (each.partition(".") for each in (*DROPPED, *REFUSED))
        types = {key: "any" for owner, _, key in absent if owner == name} | types
    else:
        types = facts["other"][name] if item == name else {"metadata": "ListMeta", "items": f"[]{item}"}
    changes = facts["versions"].get(home, {}).get(name, {})
    required = set(facts["required"].get(name, ())) - set(changes)
    fields = {
        key: Field(
            type_name,
            _field_description(message.name if message else name, key),
            key in required,
            _keywords(name, declared[key]) if key in declared else {},
        )
        for key, type_name in sorted(((_TYPE_META if item in _KINDS else {}) | types | changes).items())
        if type_name is not None
    }
    text = data_file("descriptions")["kinds"].get(name, "") if item == name else f"A list of {item} objects."
    remark = f" In h9s it {IGNORED[name]}." if name in IGNORED else ""
    keywords = merge_rules.message_extensions(message) if message else {}
    return ObjectType(fields, text + remark, item in _KINDS, keywords)


@cache
def data_file(name: str) -> Any:
    """The content of `types.yaml` or `descriptions.yaml`."""
    text = files(__package__).joinpath(f"{name}.yaml").read_bytes()
    return yaml.load(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))


def _field_description(owner: str, key: str) -> str:
    texts, name = data_file("descriptions"), f"{owner}.{key}"
    text = texts["fields"].get(owner, {}).get(key) or texts["common"].get(key, "")
    return " ".join(
        [text, *(f"{words}: {table[name]}." for words, table in _REMARKS if name in table)]
    ).strip()


def _keywords(owner: str, field: FieldDescriptor) -> dict[str, Any]:
    keywords = merge_rules.field_extensions(field)
    # Clients need the default of a key to tell the items of a list apart.
    if owner in ("ContainerPort", "ServicePort") and field.json_name in merge_rules.KEY_DEFAULTS:
        keywords["default"] = merge_rules.KEY_DEFAULTS[field.json_name]
    return keywords


def _type_of(owner: Descriptor, field: FieldDescriptor) -> str:
    value = _value_field(field)
    prefix = "map[string]" if value is not field else "[]" if field.is_repeated else ""
    if value.message_type is None:
        return prefix + ("Quantity" if field.full_name in QUANTITIES else _SCALARS[value.type])
    if field.json_name in field_rules.MICRO_TIMES.get(owner.name, ()):
        return "MicroTime"
    return prefix + _name_in(owner, value.message_type)


def _name_in(owner: Descriptor, message: Descriptor) -> str:
    """Kubernetes' name for the type of a field. Most kinds have their own type of conditions."""
    if message.name == "Condition" and owner.name not in field_rules.STANDARD_CONDITIONS:
        return f"{owner.name.removesuffix('Status')}Condition"
    return _RENAMED.get(message.name, message.name)


def _value_field(field: FieldDescriptor) -> FieldDescriptor:
    message: Descriptor | None = field.message_type
    return message.fields_by_name["value"] if message and message.GetOptions().map_entry else field


@cache
def _messages() -> dict[str, Descriptor]:
    return _reachable(kind.message.DESCRIPTOR for kind in KINDS)


@cache
def _core_types() -> frozenset[str]:
    return frozenset(_reachable(kind.message.DESCRIPTOR for kind in KINDS if not kind.group))


def _reachable(roots: Iterable[Descriptor]) -> dict[str, Descriptor]:
    """These messages and all below them, by Kubernetes' names."""
    found = {root.name: root for root in roots}
    pending = list(found.values())
    while pending:
        owner = pending.pop()
        for field in owner.fields:
            below = _value_field(field).message_type
            if below is not None and (name := _name_in(owner, below)) not in found:
                found[name] = below
                pending.append(below)
    return found
