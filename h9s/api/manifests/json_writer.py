"""Writes messages as plain JSON values.

A list may hold thousands of objects, so a function that converts messages is built once for each type.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable
from functools import cache
from typing import Any, cast

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.struct_pb2 import Struct
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import certificates_pb2, extensions_pb2, meta_pb2
from h9s.api.facts.table import manifest_fields

Convert = Callable[[Any], Any]
#: The fields that are written even if they are unset. Each JSON name maps to a function that returns the
#: empty value: for example, `int` returns 0.
EmptyValues = dict[str, Callable[[], Any]]

_INT64_LIMIT = 2**63
#: Fields that manifests have even where they are empty, so that scripts can rely on them.
_ALWAYS_WRITTEN: dict[str, EmptyValues] = {
    "ContainerStatus": {"ready": bool, "restartCount": int, "image": str, "imageID": str},
    "ContainerStateTerminated": {"exitCode": int},
    "ReplicaSetStatus": {"replicas": int},
}


class Writer:
    """A writer of messages as manifests show them. A subclass can change how single fields are written."""

    #: Whether keys follow the order of the .proto file. That takes time, and matters only to people.
    ordered = True

    def __init__(self) -> None:
        self._converters: dict[Descriptor, Convert] = {
            Timestamp.DESCRIPTOR: Timestamp.ToJsonString,
            Struct.DESCRIPTOR: plain,
            meta_pb2.IntOrString.DESCRIPTOR: _int_or_string,
            certificates_pb2.ExtraValue.DESCRIPTOR: lambda value: value.items[:],
            meta_pb2.FieldsV1.DESCRIPTOR: lambda fields: embedded_object(fields.raw, json.loads),
            extensions_pb2.JSONObject.DESCRIPTOR: lambda value: embedded_object(value.raw, json.loads),
            extensions_pb2.CustomObject.DESCRIPTOR: self._custom_object,
        }

    def write(self, message: Message) -> dict[str, Any]:
        """Return the JSON object of a message. It shares nothing with other results."""
        written: dict[str, Any] = self.message_converter(cast(Descriptor, message.DESCRIPTOR))(message)
        return written

    def empty_values(self, descriptor: Descriptor) -> EmptyValues:
        """Return the fields of a type that are written even if they are unset."""
        return _ALWAYS_WRITTEN.get(descriptor.name, {})

    def value_converter(self, field: FieldDescriptor) -> Convert | None:
        """Return the function that writes one value of a field, a list or a map, or None if it is written as
        it is."""
        value = map_value(field) or field
        if value.message_type is not None:
            return self.message_converter(value.message_type)
        return _base64 if value.type == FieldDescriptor.TYPE_BYTES else None

    def message_converter(self, descriptor: Descriptor) -> Convert:
        """Return the function that writes messages of a type. The type must not contain itself."""
        if descriptor not in self._converters:
            self._converters[descriptor] = self._object_converter(descriptor)
        return self._converters[descriptor]

    def _custom_object(self, message: extensions_pb2.CustomObject) -> dict[str, Any]:
        return {"metadata": self.write(message.metadata), **embedded_object(message.content, json.loads)}

    def _object_converter(self, descriptor: Descriptor) -> Convert:
        fields = manifest_fields(descriptor)
        writers = {field: (field.json_name, self._field_converter(field)) for field in fields}
        empty_values = tuple(self.empty_values(descriptor).items())
        names = [field.json_name for field in fields]
        numbers = [field.number for field in fields]
        # `ListFields` goes by field number, and empty values are added last. Otherwise the order is right
        # already.
        reorder = self.ordered and (bool(empty_values) or numbers != sorted(numbers))

        def write(message: Message) -> dict[str, Any]:
            written = {}
            for field, value in message.ListFields():
                if field in writers:
                    name, convert = writers[field]
                    written[name] = value if convert is None else convert(value)
            for name, empty in empty_values:
                if name not in written:
                    written[name] = empty()
            return _in_order(written, names) if reorder else written

        return write

    def _field_converter(self, field: FieldDescriptor) -> Convert | None:
        convert = self.value_converter(field)
        if not field.is_repeated:
            return convert
        if map_value(field) is None:
            # A slice is a list, and is made faster than by iterating.
            return (lambda items: items[:]) if convert is None else lambda items: list(map(convert, items[:]))
        if convert is None:
            return lambda entries: {key: entries[key] for key in sorted(entries)}
        return lambda entries: {key: convert(entries[key]) for key in sorted(entries)}


@cache
def map_value(field: FieldDescriptor) -> FieldDescriptor | None:
    """Return the field that describes a map's values; None if it is not a map."""
    entry = field.message_type
    return entry.fields_by_name["value"] if entry is not None and entry.GetOptions().map_entry else None


def plain(struct: Struct) -> dict[str, Any]:
    """Return the JSON object that a Struct holds; whole numbers come back as integers."""
    return cast(dict[str, Any], _with_whole_numbers(json_format.MessageToDict(struct)))


def embedded_object(raw: bytes, loads: Callable[[bytes], Any]) -> dict[str, Any]:
    """Return the JSON object in a field of bytes.

    Anything else counts as empty: a gRPC client can store any bytes, and one such object must not make all
    lists fail.
    """
    try:
        value = loads(raw)
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


def _in_order(written: dict[str, Any], names: list[str]) -> dict[str, Any]:
    return {name: written[name] for name in names if name in written}


def _base64(value: bytes) -> str:
    return base64.b64encode(value).decode()


def _int_or_string(message: meta_pb2.IntOrString) -> int | str:
    return message.string_value if message.HasField("string_value") else message.int_value


def _with_whole_numbers(value: Any) -> Any:
    """Return a Struct's value with whole numbers as integers, and with sorted keys.

    A Struct has floating point numbers only, and its keys come in another order in each process.
    """
    if isinstance(value, dict):
        return {key: _with_whole_numbers(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [_with_whole_numbers(item) for item in value]
    if isinstance(value, float) and value.is_integer() and abs(value) < _INT64_LIMIT:
        return int(value)
    return value
