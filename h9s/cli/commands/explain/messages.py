"""Explains the fields of a built-in kind from its protobuf message. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.struct_pb2 import Struct
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import extensions_pb2, meta_pb2
from h9s.api.facts.table import manifest_fields
from h9s.api.kinds import Kind
from h9s.api.manifests.json_writer import map_value
from h9s.api.manifests.unsupported_fields import IGNORED
from h9s.cli.commands.explain.fields import FieldHelp, Help, no_such_field

_SCALARS = {
    FieldDescriptor.TYPE_BOOL: "boolean",
    FieldDescriptor.TYPE_BYTES: "string",
    FieldDescriptor.TYPE_DOUBLE: "number",
    FieldDescriptor.TYPE_INT32: "integer",
    FieldDescriptor.TYPE_INT64: "integer",
    FieldDescriptor.TYPE_UINT32: "integer",
    FieldDescriptor.TYPE_UINT64: "integer",
}
#: Messages that manifests write in another form than their fields.
_WRITTEN_OTHERWISE = {
    Timestamp.DESCRIPTOR.full_name: "time, as in 2006-01-02T15:04:05Z",
    Struct.DESCRIPTOR.full_name: "object",
    extensions_pb2.JSONObject.DESCRIPTOR.full_name: "object",
    meta_pb2.IntOrString.DESCRIPTOR.full_name: "integer or string",
}


def explain_message(kind: Kind, path: Sequence[str], *, recursive: bool = False) -> Help:
    """Return the type and the fields of a kind, or of the field at `path`. Raises UsageError for a field
    that does not exist, with a suggestion."""
    here: Descriptor | None = kind.message.DESCRIPTOR
    type_text, remark = kind.kind, IGNORED.get(kind.kind, "")
    walked: list[str] = []
    for name in path:
        fields = {} if here is None else {each.json_name: each for each in manifest_fields(here)}
        if here is None or name not in fields:
            raise no_such_field(kind, walked, name, fields)
        field = fields[name]
        type_text = _type(field)
        remark = _remark(here, field)
        walked.append(name)
        here = _message_type(field)
    found = () if here is None else tuple(_fields(here, recursive=recursive, seen=(here.full_name,)))
    return Help(tuple(walked), type_text, remark, found)


def _fields(descriptor: Descriptor, *, recursive: bool, seen: tuple[str, ...]) -> Iterator[FieldHelp]:
    """Yield the help for the fields of a message. `seen` has the message types from the named field down to
    this one. A type that contains itself is not entered again."""
    depth = len(seen) - 1
    for field in sorted(manifest_fields(descriptor), key=lambda each: each.json_name):
        yield FieldHelp(field.json_name, _type(field), _remark(descriptor, field), depth)
        below = _message_type(field)
        if recursive and below is not None and below.full_name not in seen:
            yield from _fields(below, recursive=True, seen=(*seen, below.full_name))


def _remark(descriptor: Descriptor, field: FieldDescriptor) -> str:
    """Return why the field has no effect in h9s, or "" if it has one."""
    return IGNORED.get(f"{descriptor.name}.{field.json_name}", "")


def _type(field: FieldDescriptor) -> str:
    content = map_value(field) or field
    prefix = ""
    if content is not field:
        prefix = "map[string]"
    elif field.is_repeated:
        prefix = "[]"
    message = content.message_type
    if message is None:
        return prefix + _SCALARS.get(content.type, "string")
    return prefix + _WRITTEN_OTHERWISE.get(message.full_name, message.name)


def _message_type(field: FieldDescriptor) -> Descriptor | None:
    """Return the message type of a field, or of its values if it is a map. Return None if a manifest writes
    no fields below it."""
    message: Descriptor | None = (map_value(field) or field).message_type
    return None if message is None or message.full_name in _WRITTEN_OTHERWISE else message
