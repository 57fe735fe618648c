"""Encodes an OpenAPI v2 document as the protobuf message `openapi.v2.Document`, which Go clients ask for.

The encoder of each message is a table from the keys of its JSON to the numbers of its protobuf fields. The
tables cover only what `documents.v2` writes, and any other key raises KeyError. Pure.

Encoders nest as the messages do: `_field(22, _field(1))` writes a string as field 1 of a message, and that
message as field 22. Each field starts with the tag `number << 3 | wire type`. The wire type is 0 for an
integer, 1 for a double, and 2 for a string or a message.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any

import orjson

_Encoder = Callable[[Any], bytes]
#: The characters that JSON allows as they are, but YAML only in escaped form.
_NOT_IN_YAML = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")


@lru_cache(maxsize=2048)
def _varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _varint(value >> 7)


def _field(number: int, content: _Encoder = str.encode) -> _Encoder:
    """Return the encoder of a field that is a string or a message."""
    tag = _varint(number << 3 | 2)

    def encoded(value: Any) -> bytes:
        data = content(value)
        return tag + _varint(len(data)) + data

    return encoded


def _integer(number: int) -> _Encoder:
    """Return the encoder of a field that is an integer or a boolean."""
    return lambda value: _varint(number << 3) + _varint(int(value) % 2**64)


def _double(number: int) -> _Encoder:
    return lambda value: _varint(number << 3 | 1) + struct.pack("<d", value)


def _yaml(value: Any) -> bytes:
    """Encode a value as YAML. Its JSON is YAML already, once the characters that YAML allows only in escaped
    form are escaped."""
    return _ANY(_NOT_IN_YAML.sub(lambda found: f"\\u{ord(found[0]):04x}", orjson.dumps(value).decode()))


def _repeated(number: int, content: _Encoder = str.encode) -> _Encoder:
    item = _field(number, content)
    return lambda values: b"".join(map(item, values))


def _named(number: int, content: _Encoder) -> _Encoder:
    """Return the encoder of a JSON object, which becomes repeated pairs of name and value."""
    name = _field(1)
    value = _field(2, content)
    pairs = _repeated(number, lambda pair: name(pair[0]) + value(pair[1]))
    return lambda mapping: pairs(mapping.items())


def _message(fields: Mapping[str, _Encoder], *, extensions: int = 0) -> _Encoder:
    """Return the encoder of a message. `extensions` is the number of its field for `x-` keys, if any."""
    extension = _named(extensions, _yaml)
    return lambda mapping: b"".join(
        extension({key: value}) if extensions and key.startswith("x-") else fields[key](value)
        for key, value in mapping.items()
    )


def _schema(schema: Mapping[str, Any]) -> bytes:
    """Encode a schema. Schemas contain schemas, and this function lets `_SCHEMA` refer to itself."""
    return _SCHEMA(schema)


def _parameter(parameter: Mapping[str, Any]) -> bytes:
    return _PARAMETERS[parameter["in"]](parameter)


def _additional_properties(value: Mapping[str, Any] | bool) -> bytes:
    return (_integer(2) if isinstance(value, bool) else _field(1, _schema))(value)


#: The message `openapi.v2.Any`, whose field 2 holds a value as YAML text.
_ANY = _field(2)
_SCHEMA = _message(
    {
        "$ref": _field(1),
        "format": _field(2),
        "title": _field(3),
        "description": _field(4),
        "default": _field(5, _yaml),
        "multipleOf": _double(6),
        "maximum": _double(7),
        "exclusiveMaximum": _integer(8),
        "minimum": _double(9),
        "exclusiveMinimum": _integer(10),
        "maxLength": _integer(11),
        "minLength": _integer(12),
        "pattern": _field(13),
        "maxItems": _integer(14),
        "minItems": _integer(15),
        "uniqueItems": _integer(16),
        "maxProperties": _integer(17),
        "minProperties": _integer(18),
        "required": _repeated(19),
        "enum": _repeated(20, _yaml),
        "additionalProperties": _field(21, _additional_properties),
        "type": _field(22, _field(1)),
        "items": _field(23, _field(1, _schema)),
        "properties": _field(25, _named(1, _schema)),
        "example": _field(30, _yaml),
    },
    extensions=31,
)
_IN_BODY = {"name": _field(2), "in": _field(3), "required": _integer(4), "schema": _field(5, _schema)}
_IN_URL = {"required": _integer(1), "in": _field(2), "description": _field(3), "name": _field(4)}
_PARAMETERS = {
    "body": _field(1, _message(_IN_BODY)),
    "query": _field(2, _field(3, _message({**_IN_URL, "type": _field(6)}))),
    "path": _field(2, _field(4, _message({**_IN_URL, "type": _field(5)}))),
}
_RESPONSE = _message({"description": _field(1), "schema": _field(2, _field(1, _schema))})
_OPERATION = _message(
    {
        "operationId": _field(5),
        "produces": _repeated(6),
        "consumes": _repeated(7),
        "parameters": _repeated(8, _field(1, _parameter)),
        "responses": _field(9, _named(1, _field(1, _RESPONSE))),
    },
    extensions=13,
)
_METHODS = {"get": 2, "put": 3, "post": 4, "delete": 5, "patch": 8}
_PATH = _message(
    {
        **{method: _field(number, _OPERATION) for method, number in _METHODS.items()},
        "parameters": _repeated(9, _field(1, _parameter)),
    }
)
_DOCUMENT = _message(
    {
        "swagger": _field(1),
        "info": _field(2, _message({"title": _field(1), "version": _field(2)})),
        "paths": _field(8, bytes),
        "definitions": _field(9, bytes),
    }
)


def encode_paths(paths: Mapping[str, Any]) -> bytes:
    """Return the content of `paths`. Several results can be joined."""
    return _named(2, _PATH)(paths)


def encode_definitions(definitions: Mapping[str, Any]) -> bytes:
    """Return the content of `definitions`. Several results can be joined."""
    return _named(1, _schema)(definitions)


def encode_document(document: Mapping[str, Any]) -> bytes:
    """Return the bytes of the message. Its paths and definitions are encoded already."""
    return _DOCUMENT(document)
