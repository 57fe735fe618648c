"""The message types of Kubernetes' protobuf encoding, built on first use from two tables beside this file.

A table has a line `[API version]` before the messages of that version. A message is a line with its name,
followed by an indented line for each field: number, JSON name and type. A type is a scalar, a message of
the same version, or `API version.Message`; `[]` before it makes a list and `{}` a map with string keys.
"""

from __future__ import annotations

import re
from functools import cache
from importlib import resources
from typing import NamedTuple

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto
from google.protobuf.message import Message

#: The name of a field whose own fields JSON writes in its place.
INLINE = "_inline"
LIST = "[]"
MAP = "{}"
JSON_SCHEMA = "apiextensions.k8s.io/v1.JSONSchemaProps"
SCALARS = {
    "bool": FieldDescriptorProto.TYPE_BOOL,
    "bytes": FieldDescriptorProto.TYPE_BYTES,
    "double": FieldDescriptorProto.TYPE_DOUBLE,
    "int32": FieldDescriptorProto.TYPE_INT32,
    "int64": FieldDescriptorProto.TYPE_INT64,
    "string": FieldDescriptorProto.TYPE_STRING,
}
_TABLES = ("protobuf_fields.txt", "protobuf_fields_extra.txt")
_POOL = descriptor_pool.DescriptorPool()


class Field(NamedTuple):
    """One field. `shape` is LIST, MAP or ""; `type` is a scalar or a key of `messages()`."""

    number: int
    name: str
    shape: str
    type: str


@cache
def messages() -> dict[str, list[Field]]:
    """The fields of all messages, by names such as `apps/v1.Deployment`."""
    found: dict[str, list[Field]] = {}
    version = message = ""
    for table in _TABLES:
        for line in resources.files(__package__).joinpath(table).read_text("utf-8").splitlines():
            if line.startswith("["):
                version = line.strip("[]")
            elif line.startswith(" "):
                number, name, written = line.split()
                shape = written[:2] if written.startswith((LIST, MAP)) else ""
                base = written.removeprefix(shape)
                full = base if base in SCALARS or "." in base else f"{version}.{base}"
                found[message].append(Field(int(number), name, shape, full))
            elif line and not line.startswith("#"):
                message = f"{version}.{line}"
                found[message] = []
    return found


@cache
def message_class(name: str) -> type[Message]:
    """The class of a message. Its maps are lists of entries with `key` and `value`, as on the wire; its
    fields have the names that `identifier` gives."""
    return message_factory.GetMessageClass(_file(_file_name(name)).message_types_by_name[identifier(name)])


def identifier(name: str) -> str:
    """The name as protobuf allows it."""
    return re.sub(r"\W", "_", name)


def _file_name(message_name: str) -> str:
    """Messages that contain each other must be in one file. Every other one has its own."""
    return JSON_SCHEMA if message_name.startswith(JSON_SCHEMA) else message_name


@cache
def _file(name: str) -> FileDescriptor:
    file = FileDescriptorProto(name=name, syntax="proto2")
    members = [each for each in messages() if _file_name(each) == name] if name == JSON_SCHEMA else [name]
    for member in members:
        _describe(file.message_type.add(name=identifier(member)), messages()[member])
    used = {field.type for member in members for field in messages()[member] if field.type not in SCALARS}
    file.dependency.extend(_file(each).name for each in sorted(set(map(_file_name, used)) - {name}))
    _POOL.AddSerializedFile(file.SerializeToString())
    described: FileDescriptor = _POOL.FindFileByName(name)
    return described


def _describe(message: DescriptorProto, fields: list[Field]) -> None:
    for field in fields:
        label = FieldDescriptorProto.LABEL_REPEATED if field.shape else FieldDescriptorProto.LABEL_OPTIONAL
        value = message.field.add(name=identifier(field.name), number=field.number, label=label)
        if field.shape == MAP:
            entry = message.nested_type.add(name=f"Entry{field.number}")
            value.type, value.type_name = FieldDescriptorProto.TYPE_MESSAGE, f".{message.name}.{entry.name}"
            entry.field.add(name="key", number=1, type=SCALARS["string"])
            value = entry.field.add(name="value", number=2)
        if field.type in SCALARS:
            value.type = SCALARS[field.type]
        else:
            value.type, value.type_name = FieldDescriptorProto.TYPE_MESSAGE, f".{identifier(field.type)}"
