"""Encodes an OpenAPI v2 document as the protobuf message `openapi.v2.Document`, which Go clients ask for.

Only what `documents.v2` writes is known; any other key is a KeyError. Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any

import orjson

_Encoder = Callable[[Any], bytes]


@lru_cache(maxsize=2048)
def _varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _varint(value >> 7)


def _field(number: int, content: _Encoder = str.encode) -> _Encoder:
    """A string or a message."""
    tag = _varint(number << 3 | 2)

    def encoded(value: Any) -> bytes:
        data = content(value)
        return tag + _varint(len(data)) + data

    return encoded


def _flag(number: int) -> _Encoder:
    return lambda value: _varint(number << 3) + _varint(int(value))


def _repeated(number: int, content: _Encoder = str.encode) -> _Encoder:
    item = _field(number, content)
    return lambda values: b"".join(map(item, values))


def _named(number: int, content: _Encoder) -> _Encoder:
    """A JSON object, as repeated pairs of name and value."""
    name, value = _field(1), _field(2, content)
    pairs = _repeated(number, lambda pair: name(pair[0]) + value(pair[1]))
    return lambda mapping: pairs(mapping.items())


def _message(fields: Mapping[str, _Encoder], *, extensions: int = 0) -> _Encoder:
    # The value of an extension is YAML text, which JSON is too.
    extension = _named(extensions, _field(2, orjson.dumps))
    return lambda mapping: b"".join(
        extension({key: value}) if extensions and key.startswith("x-") else fields[key](value)
        for key, value in mapping.items()
    )


def _schema(schema: Mapping[str, Any]) -> bytes:
    return _SCHEMA(schema)


def _parameter(parameter: Mapping[str, Any]) -> bytes:
    return _PARAMETERS[parameter["in"]](parameter)


_SCHEMA = _message(
    {
        "$ref": _field(1),
        "format": _field(2),
        "description": _field(4),
        "default": _field(5, _field(2, orjson.dumps)),
        "required": _repeated(19),
        "additionalProperties": _field(21, _field(1, _schema)),
        "type": _field(22, _field(1)),
        "items": _field(23, _field(1, _schema)),
        "properties": _field(25, _named(1, _schema)),
    },
    extensions=31,
)
_IN_BODY = {"name": _field(2), "in": _field(3), "required": _flag(4), "schema": _field(5, _schema)}
_IN_URL = {"required": _flag(1), "in": _field(2), "description": _field(3), "name": _field(4)}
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
        "paths": _field(8, _named(2, _PATH)),
        "definitions": _field(9, _named(1, _schema)),
    }
)


def encode(document: Mapping[str, Any]) -> bytes:
    """The bytes of the message."""
    return _DOCUMENT(document)
