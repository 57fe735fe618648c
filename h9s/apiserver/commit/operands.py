"""The object that an operation is about, without looking at the store. Pure."""

from __future__ import annotations

from typing import NamedTuple

from h9s._pb import api_pb2
from h9s.api.kinds import Kind, custom_kind, is_custom_group, kind_by, kind_of
from h9s.api.objects import from_any


class Operand(NamedTuple):
    """The kind, namespace and name of the object that an operation is about. A custom kind comes without its
    definition. The name is "" if it is to be generated."""

    kind: Kind
    namespace: str
    name: str


def operand_of(operation: api_pb2.Operation) -> Operand:
    """Return the object that the operation is about. Raises InvalidError if there can be no such kind."""
    if operation.verb in _WITH_OBJECT:
        sent = from_any(operation.object)
        return Operand(kind_of(sent), sent.metadata.namespace, sent.metadata.name)
    key = operation.key
    if is_custom_group(key.group):
        return Operand(custom_kind(key.group, "", key.kind, "", bool(key.namespace)), key.namespace, key.name)
    return Operand(kind_by(key.group, key.kind), key.namespace, key.name)


_Op = api_pb2.Operation
_WITH_OBJECT = frozenset({_Op.CREATE, _Op.UPDATE, _Op.UPDATE_STATUS, _Op.UPDATE_OWNERS})
