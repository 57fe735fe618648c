"""Converts between plain JSON values and messages: protobuf's JSON mapping, written as Kubernetes writes it.

It differs from protobuf's own mapping: 64-bit integers are numbers, int-or-string values are bare,
quantities may be numbers, embedded objects may have a kind, null means absent, and reading finds every
error and names its path. It works on message descriptors alone, so it needs no change for new kinds.
"""

from __future__ import annotations

import base64
import binascii
import json
from collections.abc import Callable
from functools import lru_cache
from typing import Any, NamedTuple, cast

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.struct_pb2 import Struct
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import certificates_pb2, extensions_pb2, meta_pb2
from h9s.api.facts.table import is_quantity, manifest_fields
from h9s.api.manifests import unsupported_fields
from h9s.api.manifests.json_writer import Writer, map_value, plain
from h9s.api.manifests.source_positions import MarkedDict
from h9s.errors import FieldCode, InvalidError
from h9s.syntax import quantity
from h9s.syntax.suggestions import suggestion

__all__ = ["ReadError", "Reader", "plain", "read", "write"]

_WRITER = Writer()


def write(message: Message) -> dict[str, Any]:
    """Return the JSON object of a message: fields in the .proto file's order, unset ones left out."""
    return _WRITER.write(message)


_INTEGERS = frozenset({FieldDescriptor.CPPTYPE_INT32, FieldDescriptor.CPPTYPE_INT64})
#: An object inside another one, such as a claim's template, may say what it is.
_KIND_KEYS = frozenset({"apiVersion", "kind"})
#: How many characters of a wrong value an error shows.
_MAX_SHOWN = 60
#: The keys of a custom object that have fields of their own. All other keys are stored together as JSON.
_OBJECT_KEYS = ("apiVersion", "kind", "metadata")


class ReadError(NamedTuple):
    """What is wrong with a value, at which path, and on which line of the text it came from (or 0)."""

    path: str
    message: str
    line: int
    code: FieldCode = FieldCode.INVALID


def read(
    message: Message,
    value: dict[str, Any],
    *,
    ignore: frozenset[str] = frozenset(),
    dropped: list[ReadError] | None = None,
) -> list[ReadError]:
    """Fill an empty message from a JSON object, except for the keys in `ignore`, and return all errors.

    If there are errors, the message is incomplete. The fields that were left out are added to `dropped`.
    """
    reader = Reader()
    reader.fill(message, value, "", 0, ignore)
    if dropped is not None:
        dropped.extend(reader.dropped)
    return reader.field_errors


@lru_cache(maxsize=512)
def _fields(descriptor: Descriptor) -> dict[str, FieldDescriptor]:
    return {field.json_name: field for field in manifest_fields(descriptor)}


@lru_cache(maxsize=512)
def _simple_fields(descriptor: Descriptor) -> dict[str, tuple[str, type]]:
    """Map the JSON name of each field that takes a JSON value as it is to its own name and the value's
    type."""
    return {
        field.json_name: (field.name, type(field.default_value))
        for field in manifest_fields(descriptor)
        if not field.is_repeated and isinstance(field.default_value, str | int) and not is_quantity(field)
    }


class Reader:
    """One pass over a value, collecting errors.

    Every method has the value's path and line. Where it has `text`, that is the value as it was written in
    YAML, or "" if that is not known.
    """

    def __init__(self) -> None:
        self.field_errors: list[ReadError] = []
        #: The unsupported fields that were left out, for warnings.
        self.dropped: list[ReadError] = []

    def field_error(self, path: str, line: int, message: str) -> None:
        self.field_errors.append(ReadError(path, message, line))

    def fill(
        self, message: Message, value: Any, path: str, line: int, ignore: frozenset[str] = frozenset()
    ) -> None:
        fill_special = _SPECIAL_TYPES.get(type(message))
        if fill_special is not None:
            fill_special(self, message, value, path, line)
        elif isinstance(value, dict):
            self.fill_object(message, value, path, line, ignore)
        else:
            self.field_error(path, line, f"expected an object, got {_described(value)}")

    def fill_object(
        self, message: Message, value: dict[str, Any], path: str, line: int, ignore: frozenset[str]
    ) -> None:
        message.SetInParent()
        descriptor = message.DESCRIPTOR
        fields = _fields(descriptor)
        simple_fields = _simple_fields(descriptor)
        # An object inside another one has a path. Its apiVersion and kind are ignored.
        if path and "metadata" in fields:
            ignore |= _KIND_KEYS
        for name, item in value.items():
            if name in ignore:
                continue
            # The fast path: `simple` is the protobuf name of a field and the type that it takes unconverted.
            simple = simple_fields.get(name)
            if simple is not None and type(item) is simple[1]:
                try:
                    setattr(message, simple[0], item)
                except ValueError:
                    self.unassignable(item, *_place(path, line, value, name)[:2])
                continue
            item_path, item_line, text = _place(path, line, value, name)
            field = fields.get(name)
            if field is None:
                self.unknown(message, str(name), item, item_path, item_line)
            elif item is not None:
                self.fill_field(message, field, item, item_path, item_line, text)

    def unknown(self, message: Message, name: str, _value: Any, path: str, line: int, /) -> None:
        """Report a field that the message lacks as refused, left out or unknown. Kubernetes may have it."""
        full_name = f"{message.DESCRIPTOR.name}.{name}"
        if full_name in unsupported_fields.REFUSED:
            self.field_error(path, line, f"h9s does not support it: {unsupported_fields.REFUSED[full_name]}")
        elif full_name not in unsupported_fields.DROPPED:
            self.field_error(path, line, f"unknown field{suggestion(name, _fields(message.DESCRIPTOR))}")
        elif not unsupported_fields.is_status(full_name):
            self.dropped.append(ReadError(path, f"left out: {unsupported_fields.DROPPED[full_name]}", line))

    def fill_field(
        self, message: Message, field: FieldDescriptor, value: Any, path: str, line: int, text: str
    ) -> None:
        if field.is_repeated and map_value(field) is not None:
            self.fill_map(getattr(message, field.name), field, value, path, line, text)
        elif field.is_repeated:
            if not isinstance(value, list):
                self.field_error(path, line, f"expected a list, got {_described(value, text)}")
                return
            container = getattr(message, field.name)
            for index, item in enumerate(value):
                item_path = f"{path}[{index}]"
                item_line = item.line if isinstance(item, MarkedDict) else line
                if field.message_type is not None:
                    self.fill(container.add(), item, item_path, item_line)
                elif (scalar := self.scalar(field, item, item_path, item_line, "")) is not None:
                    self.assign(container.append, scalar, item_path, item_line)
        elif field.message_type is not None:
            self.fill(getattr(message, field.name), value, path, line)
        elif _is_number(value) and is_quantity(field):
            if canonical := self.quantity(value, path, line):
                setattr(message, field.name, canonical)
        elif (scalar := self.scalar(field, value, path, line, text)) is not None:
            self.assign(lambda checked: setattr(message, field.name, checked), scalar, path, line)

    def fill_map(
        self, entries: Any, field: FieldDescriptor, value: Any, path: str, line: int, text: str
    ) -> None:
        if not isinstance(value, dict):
            self.field_error(path, line, f"expected an object, got {_described(value, text)}")
            return
        value_field = _fields(cast(Descriptor, field.message_type))["value"]
        takes_text = value_field.type == FieldDescriptor.TYPE_STRING
        for key, item in value.items():
            if takes_text and type(key) is str and type(item) is str and item.isascii() and key.isascii():
                # Nothing can be wrong with this entry, so its place is not needed.
                entries[key] = item
                continue
            _, item_line, item_text = _place(path, line, value, key)
            item_path = f"{path}[{key}]"
            if _is_number(item) and is_quantity(field):
                item = self.quantity(item, item_path, item_line)
            if item is None:
                continue
            if value_field.message_type is not None:
                self.fill(entries[key], item, item_path, item_line)
                continue
            if (scalar := self.scalar(value_field, item, item_path, item_line, item_text)) is not None:
                self.assign(
                    lambda checked, key=key: entries.update({key: checked}), scalar, item_path, item_line
                )

    def fill_struct(self, message: Struct, value: Any, path: str, line: int) -> None:
        if not isinstance(value, dict):
            self.field_error(path, line, f"expected an object, got {_described(value)}")
            return
        try:
            json_format.ParseDict(value, message)
            message.SetInParent()
        except json_format.ParseError as error:
            self.field_error(path, line, f"not a JSON object: {error}")

    def fill_raw(
        self, message: meta_pb2.FieldsV1 | extensions_pb2.JSONObject, value: Any, path: str, line: int
    ) -> None:
        if not isinstance(value, dict):
            self.field_error(path, line, f"expected an object, got {_described(value)}")
            return
        try:
            message.raw = _COMPACT_JSON.encode(value).encode()
        except (ValueError, TypeError, RecursionError) as error:
            self.field_error(path, line, f"not a JSON object: {error}")

    def fill_custom_object(
        self, message: extensions_pb2.CustomObject, value: Any, path: str, line: int
    ) -> None:
        """Fill a custom object.

        Only its metadata is checked here, because the apiserver checks the schema.
        """
        if not isinstance(value, dict):
            self.field_error(path, line, f"expected an object, got {_described(value)}")
            return
        content = extensions_pb2.JSONObject()
        self.fill_raw(
            content, {key: item for key, item in value.items() if key not in _OBJECT_KEYS}, path, line
        )
        message.content = content.raw
        fields = _fields(message.DESCRIPTOR)
        for name in _OBJECT_KEYS:
            if value.get(name) is not None:
                self.fill_field(message, fields[name], value[name], *_place(path, line, value, name))

    def fill_time(self, message: Timestamp, value: Any, path: str, line: int) -> None:
        expected = "expected a time such as '2024-05-01T10:00:00Z'"
        if not isinstance(value, str):
            self.field_error(path, line, f"{expected}, got {_described(value)}")
            return
        try:
            message.FromJsonString(value)
            message.SetInParent()
        except ValueError:
            self.field_error(path, line, f"{expected}, got {_described(value)}")

    def fill_int_or_string(self, message: meta_pb2.IntOrString, value: Any, path: str, line: int) -> None:
        if isinstance(value, str):
            self.assign(lambda checked: setattr(message, "string_value", checked), value, path, line)
        elif _is_whole(value):
            self.assign(lambda checked: setattr(message, "int_value", checked), int(value), path, line)
        else:
            self.field_error(path, line, f"expected an integer or a string, got {_described(value)}")

    def fill_items(self, message: certificates_pb2.ExtraValue, value: Any, path: str, line: int) -> None:
        """Fill a message that wraps a list in its field `items`. Its JSON is the bare list."""
        self.fill_field(message, _fields(message.DESCRIPTOR)["items"], value, path, line, "")

    def quantity(self, value: float, path: str, line: int) -> str | None:
        try:
            return quantity.canonical(repr(value))
        except InvalidError as error:
            self.field_error(path, line, error.message)
            return None

    def scalar(self, field: FieldDescriptor, value: Any, path: str, line: int, text: str) -> Any:
        """Return the value as the field's type, or None with an error."""
        if isinstance(value, str) and field.type == FieldDescriptor.TYPE_STRING:
            return value
        got = _described(value, text)
        if field.type == FieldDescriptor.TYPE_BYTES:
            if isinstance(value, str):
                try:
                    return base64.b64decode("".join(value.split()), validate=True)
                except (binascii.Error, ValueError):
                    self.field_error(path, line, "not base64")
                    return None
            self.field_error(path, line, f"expected base64 text, got {got}")
        elif field.cpp_type == FieldDescriptor.CPPTYPE_STRING:
            hint = " (quote it)" if isinstance(value, bool) or _is_number(value) else ""
            self.field_error(path, line, f"expected a string, got {got}{hint}")
        elif field.cpp_type == FieldDescriptor.CPPTYPE_BOOL:
            if isinstance(value, bool):
                return value
            hint = " (remove the quotes)" if value in ("true", "false") else ""
            self.field_error(path, line, f"expected true or false, got {got}{hint}")
        elif field.cpp_type in _INTEGERS:
            if _is_whole(value):
                return int(value)
            hint = " (remove the quotes)" if isinstance(value, str) and value.isdecimal() else ""
            self.field_error(path, line, f"expected an integer, got {got}{hint}")
        else:
            raise TypeError(f"{field.full_name}: no JSON mapping for a field of type {field.type}")
        return None

    def assign(self, setter: Any, value: Any, path: str, line: int) -> None:
        """Let protobuf check the range of a number and the encoding of a string."""
        try:
            setter(value)
        except ValueError:
            self.unassignable(value, path, line)

    def unassignable(self, value: Any, path: str, line: int) -> None:
        reason = f"{_described(value)} is out of range" if _is_number(value) else "not Unicode text"
        self.field_error(path, line, reason)


#: The messages whose JSON is not an object of their fields.
_SPECIAL_TYPES: dict[type, Callable[[Reader, Any, Any, str, int], None]] = {
    Timestamp: Reader.fill_time,
    Struct: Reader.fill_struct,
    meta_pb2.IntOrString: Reader.fill_int_or_string,
    certificates_pb2.ExtraValue: Reader.fill_items,
    meta_pb2.FieldsV1: Reader.fill_raw,
    extensions_pb2.JSONObject: Reader.fill_raw,
    extensions_pb2.CustomObject: Reader.fill_custom_object,
}
_COMPACT_JSON = json.JSONEncoder(ensure_ascii=False, allow_nan=False, sort_keys=True, separators=(",", ":"))


def _place(path: str, line: int, mapping: dict[str, Any], name: str) -> tuple[str, int, str]:
    """Return the path, the line and the text of a mapping's value."""
    item_path = f"{path}.{name}" if path else str(name)
    if isinstance(mapping, MarkedDict) and name in mapping.marks:
        mark = mapping.marks[name]
        return item_path, mark.line, mark.text
    return item_path, line, ""


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _is_whole(value: Any) -> bool:
    return _is_number(value) and bool(value == value // 1)


def _described(value: Any, text: str = "") -> str:
    """Return what was given, for `expected ..., got ...`; `text` is how it was written, if known."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return f"the boolean {text or str(value).lower()}"
    if _is_number(value):
        return f"the number {_shortened(text or str(value))}"
    if isinstance(value, str):
        return f"the string {_shortened(value)!r}"
    if isinstance(value, dict):
        return "an object"
    if isinstance(value, list):
        return "a list"
    return repr(value)


def _shortened(text: str) -> str:
    return text if len(text) <= _MAX_SHOWN else text[: _MAX_SHOWN - len("...")] + "..."
