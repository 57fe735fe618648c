"""Converts between stored messages and the JSON documents of Kubernetes' API."""

from __future__ import annotations

from typing import Any, NamedTuple

from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.manifests import conversion, json_mapping
from h9s.errors import FieldFault, InvalidError

Document = dict[str, Any]


class Decoded(NamedTuple):
    """An object, and the paths of the fields in its document that Kubernetes does not know."""

    message: ApiObject
    unknown: list[str]


def to_document(message: ApiObject, api_version: str) -> Document:
    """The object as Kubernetes writes it in this version."""
    return {"kind": kind_of(message).kind, "apiVersion": api_version, **json_mapping.write(message)}


def from_document(document: Document, kind: Kind) -> Decoded:
    """The object of a document in any served version. Raises InvalidError."""
    message = kind.message()
    found = json_mapping.read(message, to_stored_version(document), ignore=frozenset({"apiVersion", "kind"}))
    unknown = [fault.path for fault in found if fault.message.startswith("unknown field")]
    if faults := [FieldFault(fault.path, fault.message) for fault in found if fault.path not in unknown]:
        raise InvalidError(", ".join(map(str, faults)), faults=faults)
    return Decoded(message, unknown)


def to_stored_version(document: Document) -> Document:
    """The document in the version that is stored. The given one is not changed."""
    return conversion.convert(document).document
