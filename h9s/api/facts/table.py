"""Kubernetes' types: the numbers and types of their fields, which are required, and how they are merged.

`scripts/kubernetes-protobuf` writes `kubernetes.txt`; `kubernetes_extra.txt` has what its sources lack.

A table has a line `[API version]` before the types of that version. A type is a line with its name, and with
`atomic` if it is merged as one value. An indented line follows for each field: number, JSON name, type, and
marks, which `Field` explains. The type is a scalar, a type of the same version, or `API version.Type`; `[]`
before it makes a list and `{}` a map with string keys.

A type is parsed when it is first needed, since a command needs few.
"""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path
from typing import NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from h9s.api.facts.exceptions import NOT_IN_MANIFESTS, TYPE_NAMES

#: The name that a table gives to an embedded field. JSON has no key for such a field, and writes the fields
#: of its type directly into the parent.
INLINE = "_inline"
LIST = "[]"
MAP = "{}"
SCALARS = ("bool", "bytes", "double", "int32", "int64", "string")
_TABLES = ("kubernetes.txt", "kubernetes_extra.txt")
#: A message of h9s stands for Kubernetes' type of the same name. If several API versions have such a type,
#: these versions are preferred, in this order.
_STORED_VERSIONS = ("v1", "meta", "autoscaling/v2")


class Field(NamedTuple):
    """One field of a Kubernetes type.

    `shape` is LIST, MAP or "", and `type` is a scalar or one of `types()`.
    """

    number: int
    name: str
    shape: str = ""
    type: str = ""
    required: bool = False
    #: How server-side apply treats it: `atomic`, `granular`, `set` or `map`; "": as its type says.
    merge: str = ""
    #: The fields that tell the items of a list apart. A strategic merge patch uses only the first.
    keys: tuple[str, ...] = ()
    #: The strategy of a strategic merge patch.
    patch: str = ""


class Entry(NamedTuple):
    """A type in a table."""

    is_atomic: bool
    lines: str


@cache
def types() -> dict[str, Entry]:
    """Return all types, by names such as `apps/v1.Deployment`."""
    text = "".join(Path(__file__).with_name(table).read_text("utf-8") for table in _TABLES)
    entries = {}
    version = ""
    # Each match is either a heading, or a type with the indented lines of its fields.
    for heading, name, atomic, lines in re.findall(r"\n(?:\[(.*)\]|(\w+)( atomic)?((?:\n .*)*))", text):
        version = heading or version
        if name:
            entries[f"{version}.{name}"] = Entry(bool(atomic), lines)
    return entries


@cache
def fields_of(type_name: str) -> list[Field]:
    """Return the fields of a type in the protobuf encoding."""
    version = type_name.rpartition(".")[0]
    return [parse_field(line, version) for line in types()[type_name].lines.splitlines() if line]


def parse_field(line: str, version: str) -> Field:
    """Return the field of a line in a table."""
    number, name, written, *words = line.split()
    shape = written[:2] if written.startswith((LIST, MAP)) else ""
    base = written.removeprefix(shape)
    full = base if base in SCALARS or "." in base else f"{version}.{base}"
    marks: dict[str, str] = {}
    for word in words:
        mark, _, value = word.partition("=")
        marks[mark] = value
    keys = tuple(marks["keys"].split(",")) if "keys" in marks else ()
    merge = marks.get("merge", "")
    patch = marks.get("patch", "")
    return Field(int(number), name, shape, full, "required" in marks, merge, keys, patch)


@cache
def json_fields(type_name: str) -> dict[str, Field]:
    """Return the fields of a type in JSON, by name; none if Kubernetes has no such type."""
    if type_name not in types():
        return {}
    by_name: dict[str, Field] = {}
    for field in fields_of(type_name):
        if field.name == INLINE:
            by_name |= json_fields(field.type)
        else:
            by_name[field.name] = field
    return by_name


@cache
def type_of(message: str) -> str:
    """Return Kubernetes' type for the name of one of h9s' messages, or "" if there is none."""
    if message in TYPE_NAMES:
        return TYPE_NAMES[message]
    for version in _STORED_VERSIONS:
        preferred = f"{version}.{message}"
        if preferred in types():
            return preferred
    return next((name for name in types() if name.endswith(f"/v1.{message}")), "")


def is_atomic(message: str) -> bool:
    """Return whether the message of this name is merged as one value."""
    name = type_of(message)
    return bool(name) and types()[name].is_atomic


@cache
def facts_of(field: FieldDescriptor) -> Field:
    """Return what Kubernetes says about a field of one of h9s' messages.

    If Kubernetes has no such field, the result is a Field with only its name, and the number 0.
    """
    message_name = field.full_name.split(".")[-2]
    known = json_fields(type_of(message_name))
    return known.get(field.json_name) or Field(0, field.json_name)


def manifest_fields(descriptor: Descriptor) -> list[FieldDescriptor]:
    """Return the fields of one of h9s' messages that JSON and YAML have."""
    hidden = NOT_IN_MANIFESTS.get(descriptor.name, ())
    return [field for field in descriptor.fields if field.json_name not in hidden]


def is_quantity(field: FieldDescriptor) -> bool:
    """Return whether the field is a quantity or a map of quantities. h9s keeps them as text."""
    return facts_of(field).type == "meta.Quantity"
