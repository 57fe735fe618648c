"""Converts between JSON values and the messages of Kubernetes' protobuf encoding."""

from __future__ import annotations

import base64
import math
from collections.abc import Callable
from datetime import datetime, timedelta
from functools import cache
from typing import Any, NamedTuple

import orjson

from h9s.api.facts.table import INLINE, LIST, MAP, Field, fields_of
from h9s.api.kubernetes.times import EPOCH, format_micro_time, format_time
from h9s.gateway.encoding.protobuf_schema import JSON_SCHEMA, identifier
from h9s.syntax.durations import parse_duration

#: Go sends every string that is not a pointer, empty or not. In these fields empty differs from unset.
_MEANINGFUL_WHEN_EMPTY = frozenset(
    {"appProtocol", "default", "deprecationWarning", "example", "ingressClassName", "storageClassName"}
)
#: The keywords of a JSON schema for which false means the same as unset.
_SCHEMA_FLAGS = frozenset(
    {
        "exclusiveMaximum",
        "exclusiveMinimum",
        "nullable",
        "uniqueItems",
        "x-kubernetes-embedded-resource",
        "x-kubernetes-int-or-string",
    }
)


class Codec(NamedTuple):
    """The two conversions of one type. `decode` makes a parsed value into JSON, or raises ValueError.
    `encode` makes JSON into what the constructor of a message takes."""

    decode: Callable[[Any], Any]
    encode: Callable[[Any], Any]


@cache
def codec(type_name: str) -> Codec:
    """Return the codec of a scalar type or a message. Fields that the message does not have are left out."""
    return _SPECIAL.get(type_name) or _message_codec(type_name)


@cache
def _message_codec(type_name: str) -> Codec:
    names = {identifier(field.name): field.name for field in fields_of(type_name)}
    identifiers = {name: each for each, name in names.items()}
    codecs = {field.name: _field_codec(field) for field in fields_of(type_name)}
    encoders = {name: each.encode for name, each in codecs.items()}
    # JSON has no key for an INLINE field: the fields of that message stand directly in the document.
    encode_inline = encoders.pop(INLINE, None)

    def decode(message: Any) -> dict[str, Any]:
        document: dict[str, Any] = {}
        for field, parsed in message.ListFields():
            name = names[field.name]
            value = codecs[name].decode(parsed)
            if name == INLINE:
                document |= value
            elif value is not None and (value != "" or name in _MEANINGFUL_WHEN_EMPTY):
                document[name] = value
        return document

    def encode(document: dict[str, Any]) -> dict[str, Any]:
        values = {
            identifiers[name]: encoders[name](value)
            for name, value in document.items()
            if value is not None and name in encoders
        }
        if encode_inline is not None:
            values[INLINE] = encode_inline(document)
        return values

    return Codec(decode, encode)


def _field_codec(field: Field) -> Codec:
    decode, encode = codec(field.type)
    if field.shape == LIST:
        return _list_of(codec(field.type))
    if field.shape == MAP:
        return Codec(
            lambda entries: {_text(entry.key): decode(entry.value) for entry in entries},
            lambda entries: [{"key": key, "value": encode(value)} for key, value in entries.items()],
        )
    return Codec(decode, encode)


def _text(value: str | bytes) -> str:
    """Return the value as a string. The library returns bytes for a string that is not UTF-8, and decoding
    them says what is wrong."""
    return value if isinstance(value, str) else value.decode()


def _encode_time(text: str) -> dict[str, int]:
    seconds, rest = divmod(datetime.fromisoformat(text) - EPOCH, timedelta(seconds=1))
    return {"seconds": seconds, "nanos": rest.microseconds * 1000}


def _encode_duration(text: str) -> dict[str, int]:
    return {"duration": round(parse_duration(text) * 1e9)}


def _encode_json(value: Any) -> dict[str, bytes]:
    """Return the fields of a message that carries raw JSON. It is escaped as Go does it, because clients
    compare these bytes with their own."""
    raw = orjson.dumps(value)
    return {"raw": raw.replace(b"&", rb"\u0026").replace(b"<", rb"\u003c").replace(b">", rb"\u003e")}


def _decode_double(value: float) -> float:
    if not math.isfinite(value):
        raise ValueError(f"{value} is no number of JSON")
    return int(value) if value.is_integer() and abs(value) <= 2**53 else value


def _decode_schema(message: Any) -> dict[str, Any]:
    """Return the JSON of a schema without the flags that are false, because Go sends each flag that is not
    set as false."""
    schema = _message_codec(JSON_SCHEMA).decode(message)
    return {key: value for key, value in schema.items() if value is not False or key not in _SCHEMA_FLAGS}


def _encode_schema(schema: dict[str, Any]) -> Any:
    return _message_codec(JSON_SCHEMA).encode(schema)


def _schema_or(name: str, other: Codec) -> Codec:
    """Return the codec of a message that has either a schema or the field of this name."""

    def decode(message: Any) -> Any:
        if message.HasField("schema"):
            return _decode_schema(message.schema)
        return other.decode(getattr(message, name))

    def encode(value: Any) -> dict[str, Any]:
        if not isinstance(value, dict):
            return {name: other.encode(value)}
        # `allows` is the field of "a schema or a bool". With a schema, that bool is true.
        if name == "allows":
            return {"schema": _encode_schema(value), "allows": True}
        return {"schema": _encode_schema(value)}

    return Codec(decode, encode)


def _list_of(item: Codec) -> Codec:
    return Codec(lambda items: list(map(item.decode, items)), lambda items: list(map(item.encode, items)))


_SCHEMA = Codec(_decode_schema, _encode_schema)
_JSON = Codec(lambda value: orjson.loads(value.raw) if value.raw else None, _encode_json)
_STRINGS = Codec(lambda value: list(map(_text, value.items)), lambda items: {"items": items})
#: The types whose JSON is not an object of their fields.
_SPECIAL = {
    "bool": Codec(bool, bool),
    "double": Codec(_decode_double, float),
    "int32": Codec(int, int),
    "int64": Codec(int, int),
    "string": Codec(_text, str),
    "bytes": Codec(lambda value: base64.b64encode(value).decode(), base64.b64decode),
    "meta.Time": Codec(lambda time: format_time(time.seconds) if time.ByteSize() else None, _encode_time),
    "meta.MicroTime": Codec(
        lambda time: format_micro_time(time.seconds, time.nanos) if time.ByteSize() else None, _encode_time
    ),
    "meta.Duration": Codec(
        lambda value: f"{value.duration / 1e9:.9f}".rstrip("0").rstrip(".") + "s", _encode_duration
    ),
    "meta.Quantity": Codec(lambda value: _text(value.string), lambda value: {"string": str(value)}),
    "meta.IntOrString": Codec(
        lambda value: _text(value.strVal) if value.type else value.intVal,
        lambda value: {"type": 1, "strVal": value} if isinstance(value, str) else {"intVal": value},
    ),
    "meta.FieldsV1": _JSON,
    "meta.RawExtension": _JSON,
    "apiextensions.k8s.io/v1.JSON": _JSON,
    JSON_SCHEMA: _SCHEMA,
    f"{JSON_SCHEMA}OrArray": _schema_or("items", _list_of(_SCHEMA)),
    f"{JSON_SCHEMA}OrBool": _schema_or("allows", Codec(bool, bool)),
    f"{JSON_SCHEMA}OrStringArray": _schema_or("items", _list_of(Codec(_text, str))),
    "authentication.k8s.io/v1.ExtraValue": _STRINGS,
    "authorization.k8s.io/v1.ExtraValue": _STRINGS,
    "certificates.k8s.io/v1.ExtraValue": _STRINGS,
}
