"""Stored objects as the JSON that webhooks and policies see, and back. Pure.

Objects come and go as serialized messages, so that large ones can be handed to a worker process.
"""

from __future__ import annotations

from typing import Any, NamedTuple, cast

import orjson
from google.protobuf.any_pb2 import Any as PbAny

from h9s._pb import core_pb2
from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinitionVersion
from h9s.api import defaults, resource_versions
from h9s.api.custom_resources import scale
from h9s.api.custom_resources.json_values import field_names, value_at
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.kubernetes.documents import Document, from_document, keep_unchanged, to_document
from h9s.api.kubernetes.notes import restore_notes, without_notes
from h9s.api.kubernetes.scale import scale_document
from h9s.api.objects import from_any
from h9s.api.patch.standard import json_patch
from h9s.errors import InvalidError

#: A mutation that changes one of these fields is refused.
_IDENTITY = ("apiVersion", "kind", "metadata.name", "metadata.namespace")
#: The apiserver sets these fields of the metadata, so a mutation's changes to them are ignored.
_SERVER_METADATA = (
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
)
_MAX_REPLICAS = 2**31 - 1


class Shown(NamedTuple):
    """A serialized object, and the API version and subresource in which a webhook or policy sees it. A custom
    object has been converted to that version already."""

    type_url: str
    value: bytes
    api_version: str
    subresource: str = ""
    #: For the scale of a custom object: its CustomResourceDefinitionVersion, without the schema.
    declared: bytes | None = None

    def message(self) -> ApiObject:
        """Return a new copy of the object."""
        return from_any(PbAny(type_url=self.type_url, value=self.value))

    def version(self) -> CustomResourceDefinitionVersion | None:
        """Return the decoded `declared`, or None for a built-in object."""
        return None if self.declared is None else CustomResourceDefinitionVersion.FromString(self.declared)


def render(shown: Shown) -> bytes:
    """Return the JSON that shows the object."""
    return orjson.dumps(_document(shown))


def patched(shown: Shown, patch: bytes) -> bytes | None:
    """Return the object after a JSON patch; None if that changes nothing. Raises InvalidError,
    TooLargeError."""
    before = _document(shown)
    return _changed(shown, before, json_patch(before, _parse(patch)))


def replaced(shown: Shown, document: bytes) -> bytes | None:
    """Return the object that a changed document stands for; None if it is the same. Raises InvalidError."""
    return _changed(shown, _document(shown), _parse(document))


def _parse(text: bytes) -> Any:
    try:
        return orjson.loads(text)
    except orjson.JSONDecodeError as error:
        raise InvalidError(f"it is not JSON: {error}") from error


def _document(shown: Shown) -> Document:
    obj = shown.message()
    metadata = obj.metadata
    # Show the resourceVersion in the form of the REST API. The object may have that form already, or a plain
    # revision of the store, so its revision is read first.
    if metadata.resource_version.isdecimal():
        revision = resource_versions.object_revision(
            int(metadata.resource_version), metadata.namespace, metadata.name
        )
        metadata.resource_version = str(
            resource_versions.of_object(revision, metadata.namespace, metadata.name)
        )
    if shown.subresource == "binding":
        return {
            "kind": "Binding",
            "apiVersion": "v1",
            "metadata": {"name": metadata.name, "namespace": metadata.namespace, "uid": metadata.uid},
            "target": {"kind": "Node", "name": cast("core_pb2.Pod", obj).spec.node_name},
        }
    document = to_document(obj, shown.api_version)
    if shown.subresource == "scale":
        return scale_document(obj, document["metadata"], shown.version())
    return document


def _changed(shown: Shown, before: Document, after: Any) -> bytes | None:
    """Return the serialized object for the mutated document `after`, or None if the object is the same as
    before. Raises InvalidError."""
    for path in _IDENTITY:
        if (_at(after, path) or "") != (_at(before, path) or ""):
            raise InvalidError(f"{path} cannot be changed")
    live = shown.message()
    if shown.subresource == "scale":
        new = _scaled(shown, _at(after, "spec.replicas"))
    elif shown.subresource == "binding":
        new = _bound(shown, _at(after, "target.name"))
    else:
        new = _read(shown, live, before, after)
    return None if new == live else new.SerializeToString()


def _read(shown: Shown, live: ApiObject, before: Document, after: Document) -> ApiObject:
    """Return the object that the mutated document `after` describes, with the server's metadata from
    `before`. `live` is the object before the mutation."""
    metadata = after["metadata"] if isinstance(after.get("metadata"), dict) else {}
    after["metadata"] = {name: value for name, value in metadata.items() if name not in _SERVER_METADATA} | {
        name: value for name, value in before["metadata"].items() if name in _SERVER_METADATA
    }
    new = from_document(after, kind_of(live)).message
    new.metadata.resource_version = live.metadata.resource_version
    # JSON does not show all that is stored, so fields that the mutation left alone are taken from `live`.
    keep_unchanged(new, without_notes(live), shown.api_version)
    restore_notes(new, live)
    if isinstance(new, CustomObject) and isinstance(live, CustomObject):
        new.plural = live.plural
    elif new != live:
        defaults.set_defaults(new)
    return new


def _scaled(shown: Shown, replicas: Any) -> ApiObject:
    replicas = 0 if replicas is None else replicas
    if type(replicas) is not int or not 0 <= replicas <= _MAX_REPLICAS:
        raise InvalidError(f"spec.replicas must be an integer from 0 to {_MAX_REPLICAS}")
    workload: Any = shown.message()
    if version := shown.version():
        scale.set_replicas(version, workload, replicas)
    else:
        workload.spec.replicas = replicas
    return cast("ApiObject", workload)


def _bound(shown: Shown, node: Any) -> ApiObject:
    if not node or not isinstance(node, str):
        raise InvalidError("target.name must be the name of a node")
    pod = cast("core_pb2.Pod", shown.message())
    pod.spec.node_name = node
    return pod


def _at(document: Any, path: str) -> Any:
    return value_at(document, field_names(path))
