"""Kubernetes' protobuf encoding of documents: a prefix, then an envelope with the kind and the object.

Kubernetes calls the envelope's message `Unknown`.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.message import DecodeError

from h9s.api.facts.table import json_fields, types
from h9s.errors import InvalidError, TooLargeError
from h9s.gateway.encoding.protobuf_schema import message_class
from h9s.gateway.encoding.protobuf_values import codec

Document = dict[str, Any]

_PREFIX = b"k8s\0"
#: The kinds that clients send and expect under the API version of any group.
META_KINDS = frozenset({"DeleteOptions", "PartialObjectMetadata", "PartialObjectMetadataList", "Status"})
#: The most messages in a body, including the entries of maps. The size limit alone would not bound memory: an
#: empty message takes two bytes in the body, but hundreds once it is parsed.
MAX_MESSAGES = 400_000
# Protobuf's wire types, which are the lowest three bits of a field's tag.
_VARINT = 0
_WITH_LENGTH = 2
#: The bytes that a value takes, for the wire types with a fixed length.
_FIXED_LENGTHS = {1: 8, 5: 4}
#: API versions that use the messages of another version.
SAME_MESSAGES = {"autoscaling/v2beta2": "autoscaling/v2"}


def supports(api_version: str, kind: str) -> bool:
    """Return whether the kind has a protobuf encoding. Tables and h9s' own kinds have none."""
    name = _message_name(api_version, kind)
    # Check `types()` first. The name comes from a client, and `json_fields` caches every name for ever.
    return kind in META_KINDS or (name in types() and "metadata" in json_fields(name))


def decode(body: bytes) -> Document:
    """Return the document in a body. Raises InvalidError and TooLargeError.

    Numbers and booleans that the client did not set may be present as 0 and false. Fields of newer clients
    are left out, as Kubernetes does it.
    """
    if not body.startswith(_PREFIX):
        raise InvalidError(r"the body is not Kubernetes protobuf: it does not start with 'k8s\x00'")
    try:
        envelope: Any = message_class("meta.Unknown").FromString(body[len(_PREFIX) :])
        document: Document = codec("meta.TypeMeta").decode(envelope.typeMeta)
        name = _message_of(document)
        raw = envelope.raw
        # A message takes at least two bytes, so a shorter body need not be counted.
        if len(raw) > 2 * MAX_MESSAGES:
            _refuse_many_messages(raw, name)
        document.update(codec(name).decode(message_class(name).FromString(raw)))
    except (DecodeError, ValueError) as error:
        raise InvalidError(f"the body is not valid protobuf: {error}") from None
    return document


def encode(document: Document) -> bytes:
    """Return the body for a well-formed document. Raises InvalidError if its kind has no protobuf
    encoding."""
    name = _message_of(document)
    raw = _serialized(name, **codec(name).encode(document))
    type_meta = {"apiVersion": document["apiVersion"], "kind": document["kind"]}
    return _PREFIX + _serialized("meta.Unknown", typeMeta=type_meta, raw=raw)


def encode_watch_event(event_type: str, document: Document) -> bytes:
    """Return one frame of a watch: its length, then the event."""
    event = _serialized("meta.WatchEvent", type=event_type, object={"raw": encode(document)})
    return len(event).to_bytes(4, "big") + event


def _refuse_many_messages(raw: bytes, name: str) -> None:
    """Raise TooLargeError if the body has too many messages, which are counted without being parsed. What is
    malformed is left to the parser."""
    # The messages that are still to scan, each with its type and with its start and end in `raw`.
    waiting: list[tuple[Any, int, int]] = [(message_class(name).DESCRIPTOR, 0, len(raw))]
    count = 0
    while waiting:
        message, position, end = waiting.pop()
        while position < end:
            tag, position = _varint(raw, position)
            if tag & 7 not in (_VARINT, _WITH_LENGTH):
                position += _FIXED_LENGTHS.get(tag & 7, 0)
                continue
            # For _WITH_LENGTH, this number is the length of the value that follows.
            number, position = _varint(raw, position)
            if tag & 7 == _WITH_LENGTH:
                # The field's number is in the 29 bits above the wire type.
                field = message.fields_by_number.get(tag >> 3 & 0x1FFFFFFF)
                if field is not None and field.message_type is not None:
                    if (count := count + 1) > MAX_MESSAGES:
                        raise TooLargeError(f"a protobuf body may have {MAX_MESSAGES} messages at most")
                    waiting.append((field.message_type, position, min(position + number, end)))
                position += number


def _varint(raw: bytes, position: int) -> tuple[int, int]:
    """Return the number at a position, and the position after it."""
    number = length = 0
    for length, byte in enumerate(raw[position : position + 10], 1):
        number |= (byte & 0x7F) << 7 * (length - 1)
        if byte < 0x80:
            break
    return number, position + length


def _serialized(message_name: str, /, **values: Any) -> bytes:
    return message_class(message_name)(**values).SerializeToString()


def _message_name(api_version: str, kind: str) -> str:
    return f"meta.{kind}" if kind in META_KINDS else f"{SAME_MESSAGES.get(api_version, api_version)}.{kind}"


def _message_of(document: Document) -> str:
    api_version = document.get("apiVersion", "")
    kind = document.get("kind", "")
    if not supports(api_version, kind):
        raise InvalidError(f"kind {kind[:100]!r} of {api_version[:100]!r} has no protobuf encoding: use JSON")
    return _message_name(api_version, kind)
