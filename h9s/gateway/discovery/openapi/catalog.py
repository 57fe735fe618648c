"""The types of the API: their names, fields and descriptions.

A type is named as in `api.facts.table`: `apps/v1.Deployment`, `meta.Time`. That table has Kubernetes'
types in each version. The protobuf messages of h9s add its own kinds, and the rules for merging fields.

Fields that h9s does not support are published too, with a remark. So a client's own validation accepts them,
and the server gets to explain why it refuses them.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from importlib.resources import files
from typing import Any, NamedTuple

import yaml
from google.protobuf.descriptor import Descriptor, FieldDescriptor

from h9s._pb import meta_pb2
from h9s.api.facts import exceptions
from h9s.api.facts.table import LIST, MAP, Field, json_fields, manifest_fields, parse_field, type_of, types
from h9s.api.kinds import KINDS, kinds_named
from h9s.api.kinds.absent import ABSENT_KINDS
from h9s.api.manifests import merge_rules
from h9s.api.manifests.json_writer import map_value
from h9s.api.manifests.unsupported_fields import DROPPED, IGNORED, REFUSED
from h9s.gateway.encoding.protobuf import SAME_MESSAGES
from h9s.gateway.encoding.protobuf_schema import SCALAR_TYPES
from h9s.gateway.resources import OWN_VERSION, RESOURCES

META = "meta"

_SCALAR_NAMES: dict[int, str] = {number: name for name, number in SCALAR_TYPES.items()}
_META_PACKAGES = {"IntOrString": "util.intstr", "Quantity": "api.resource", "RawExtension": "runtime"}
_PACKAGES = {
    "apiextensions.k8s.io": "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions",
    "apiregistration.k8s.io": "io.k8s.kube-aggregator.pkg.apis.apiregistration",
    "h9s.io": "io.h9s",
    "metrics.k8s.io": "io.k8s.metrics.pkg.apis.metrics",
}
#: The names of the types that have `apiVersion` and `kind`.
_KINDS = {
    "DeleteOptions",
    "Eviction",
    "PartialObjectMetadata",
    "Scale",
    "Status",
    "TokenRequest",
    *(each.kind for each in RESOURCES.values()),
}
#: Types that have the name of a kind, but are only parts of other objects.
_NAMED_LIKE_KINDS = ("v1.ResourceClaim", "storage.k8s.io/v1.TokenRequest")
_TYPE_META = (Field(0, "apiVersion", "", "string"), Field(0, "kind", "", "string"))
#: The descriptions of the kinds of which h9s never has objects, by type.
_ABSENT = {f"{each.group}/v1.{each.kind}": f"There are none: {each.reason}." for each in ABSENT_KINDS}
#: Fields that are optional in the versions v1beta1, although other versions require them.
_OPTIONAL_IN_V1BETA1 = {"pathType", "selector"}
#: The beginning of each remark on a field, and the table of the fields that get it, with the reasons.
_REMARKS = (("No effect in h9s", IGNORED), ("Left out by h9s", DROPPED), ("Refused by h9s", REFUSED))


class ObjectType(NamedTuple):
    """A type with fields. With `is_kind`, it has `apiVersion` and `kind`. `keywords` is what its schema says
    besides its fields, and `fields` has the same for each field."""

    fields: dict[Field, dict[str, Any]]
    is_kind: bool
    keywords: dict[str, Any]


def definition_name(type_name: str) -> str:
    """Return the name of a type's definition, such as `io.k8s.api.apps.v1.Deployment`."""
    api_version, _, name = type_name.rpartition(".")
    if api_version == META:
        return f"io.k8s.apimachinery.pkg.{_META_PACKAGES.get(name, 'apis.meta.v1')}.{name}"
    group, _, version = api_version.rpartition("/")
    package = _PACKAGES.get(group) or f"io.k8s.api.{group.partition('.')[0] or 'core'}"
    return f"{package}.{version}.{name}"


def object_type(type_name: str) -> ObjectType:
    """Return the type of this name, with its fields in alphabetical order."""
    api_version, _, name = type_name.rpartition(".")
    is_kind = name.removesuffix("List") in _KINDS and type_name not in _NAMED_LIKE_KINDS
    fields = sorted([*(_TYPE_META if is_kind else ()), *_fields(type_name)], key=lambda field: field.name)
    required = _required(name)
    if api_version.endswith("/v1beta1"):
        required -= _OPTIONAL_IN_V1BETA1
    message = _message(name)
    keywords = {
        "description": _ABSENT.get(type_name) or _type_description(name),
        "required": [field.name for field in fields if field.name in required],
        **(merge_rules.message_extensions(message) if message else {}),
    }
    return ObjectType({field: _field_keywords(name, field.name) for field in fields}, is_kind, keywords)


@cache
def data_file(name: str) -> Any:
    """Return the content of `descriptions.yaml` or `own_types.yaml`."""
    text = files(__package__).joinpath(f"{name}.yaml").read_bytes()
    return yaml.load(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))


def _fields(type_name: str) -> Iterator[Field]:
    """Yield the fields of a type that is Kubernetes' own, a list, in `own_types.yaml`, or a protobuf message
    of h9s. The first of these that applies decides."""
    api_version, _, name = type_name.rpartition(".")
    known = f"{SAME_MESSAGES.get(api_version, api_version)}.{name}"
    if known in types():
        yield from json_fields(known).values()
    elif name.endswith("List"):
        yield Field(1, "metadata", "", "meta.ListMeta")
        yield Field(2, "items", LIST, type_name.removesuffix("List"))
    elif name in data_file("own_types"):
        for key, (written, _) in data_file("own_types")[name].items():
            yield parse_field(f"0 {key} {written}", OWN_VERSION)
    else:
        yield from (_own_field(field, api_version) for field in _own_messages()[name].fields)


def _required(name: str) -> set[str]:
    """Return the fields that a manifest must have."""
    is_checked = name in _own_messages() and not name.endswith("Status")
    required = {field.name for field in json_fields(type_of(name)).values() if field.required and is_checked}
    required.update(exceptions.REQUIRED_IN_OPENAPI.get(name, ()))
    return required.difference(exceptions.OPTIONAL_IN_OPENAPI.get(name, ()))


def _own_field(field: FieldDescriptor, api_version: str) -> Field:
    # For a map, `value` describes its values. For any other field, it is the field itself.
    value = map_value(field) or field
    if value is not field:
        shape = MAP
    elif field.is_repeated:
        shape = LIST
    else:
        shape = ""
    if value.message_type is None:
        return Field(field.number, field.json_name, shape, _SCALAR_NAMES[value.type])
    name = "Time" if value.message_type.name == "Timestamp" else value.message_type.name
    home = next((each for each in (META, "v1") if f"{each}.{name}" in types()), api_version)
    return Field(field.number, field.json_name, shape, f"{home}.{name}")


def _type_description(name: str) -> str:
    if name.endswith("List"):
        return f"A list of {name.removesuffix('List')} objects."
    stored = kinds_named(name)
    text: str = stored[0].description if stored else data_file("descriptions")["kinds"].get(name, "")
    return f"{text} In h9s it {IGNORED[name]}." if name in IGNORED else text


def _field_keywords(owner: str, key: str) -> dict[str, Any]:
    message = _message(owner)
    texts = data_file("descriptions")
    path = f"{owner}.{key}"
    texts_of_owner = texts["fields"].get(message.name if message else owner, {})
    text = texts_of_owner.get(key) or texts["common"].get(key, "")
    # An entry of `own_types.yaml` is a field's type and its description, which takes priority.
    _, text = data_file("own_types").get(owner, {}).get(key, ("", text))
    remarks = (f"{words}: {table[path]}." for words, table in _REMARKS if path in table)
    keywords: dict[str, Any] = {"description": " ".join([text, *remarks]).strip()}
    if message:
        for field in message.fields:
            if field.json_name == key:
                keywords |= merge_rules.field_extensions(field)
    # Clients need the default of a key to tell the items of a list apart.
    if owner in ("ContainerPort", "ServicePort") and key in merge_rules.KEY_DEFAULTS:
        keywords["default"] = merge_rules.KEY_DEFAULTS[key]
    return keywords


def _message(name: str) -> Descriptor | None:
    """Return h9s' message for a type of Kubernetes, or None if there is none."""
    return meta_pb2.Condition.DESCRIPTOR if name.endswith("Condition") else _own_messages().get(name)


@cache
def _own_messages() -> dict[str, Descriptor]:
    """Return the messages of all stored kinds, and those that their manifests can contain, by name."""
    found: dict[str, Descriptor] = {}
    pending: list[Descriptor] = [kind.message.DESCRIPTOR for kind in KINDS]
    while pending:
        message = pending.pop()
        if message.name not in found:
            found[message.name] = message
            types = ((map_value(field) or field).message_type for field in manifest_fields(message))
            pending += filter(None, types)
    return found
