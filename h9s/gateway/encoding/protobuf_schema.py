"""The message classes of Kubernetes' protobuf encoding, built on first use."""

from __future__ import annotations

import re
from functools import cache

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto
from google.protobuf.message import Message

from h9s.api.facts.table import MAP, SCALARS, Field, fields_of, types

JSON_SCHEMA = "apiextensions.k8s.io/v1.JSONSchemaProps"
SCALAR_TYPES = {name: getattr(FieldDescriptorProto, f"TYPE_{name.upper()}") for name in SCALARS}
_POOL = descriptor_pool.DescriptorPool()


@cache
def message_class(name: str) -> type[Message]:
    """Return the class of a message. Its maps are lists of entries with `key` and `value`, as on the wire;
    its fields have the names that `identifier` gives."""
    return message_factory.GetMessageClass(_file(_file_name(name)).message_types_by_name[identifier(name)])


def identifier(name: str) -> str:
    """Return the name as protobuf allows it."""
    return re.sub(r"\W", "_", name)


def _file_name(message_name: str) -> str:
    """Return the name of the protobuf file that defines the message.

    The messages of JSON schemas contain each other, so they must share a file. Every other message has a
    file of its own.
    """
    return JSON_SCHEMA if message_name.startswith(JSON_SCHEMA) else message_name


@cache
def _file(name: str) -> FileDescriptor:
    file = FileDescriptorProto(name=name, syntax="proto2")
    members = [name]
    if name == JSON_SCHEMA:
        members = [each for each in types() if _file_name(each) == name]
    for member in members:
        _describe(file.message_type.add(name=identifier(member)), fields_of(member))
    used = {field.type for member in members for field in fields_of(member) if field.type not in SCALARS}
    other_files = {_file_name(each) for each in used} - {name}
    file.dependency.extend(_file(each).name for each in sorted(other_files))
    _POOL.AddSerializedFile(file.SerializeToString())
    described: FileDescriptor = _POOL.FindFileByName(name)
    return described


def _describe(message: DescriptorProto, fields: list[Field]) -> None:
    for field in fields:
        # `shape` is empty for a single value. Lists and maps are both repeated fields.
        label = FieldDescriptorProto.LABEL_REPEATED if field.shape else FieldDescriptorProto.LABEL_OPTIONAL
        value = message.field.add(name=identifier(field.name), number=field.number, label=label)
        if field.shape == MAP:
            entry = message.nested_type.add(name=f"Entry{field.number}")
            value.type = FieldDescriptorProto.TYPE_MESSAGE
            value.type_name = f".{message.name}.{entry.name}"
            entry.field.add(name="key", number=1, type=SCALAR_TYPES["string"])
            value = entry.field.add(name="value", number=2)
        if field.type in SCALARS:
            value.type = SCALAR_TYPES[field.type]
        else:
            value.type = FieldDescriptorProto.TYPE_MESSAGE
            value.type_name = f".{identifier(field.type)}"
