"""The part of an object or a configuration that field managers can own.

A *configuration* is the manifest that an applier sends: it has only the fields that the applier wants to own.
"""

from __future__ import annotations

import base64
from typing import Any

from h9s.api.defaults import set_defaults
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.managed_fields import custom_objects
from h9s.api.managed_fields.paths import Document, Values, flatten

#: The fields of metadata that a manager can own.
_METADATA = ("annotations", "finalizers", "generateName", "labels", "ownerReferences")
#: The field of the spec that a subresource writes.
_SPEC_FIELDS = {"ephemeralcontainers": "ephemeralContainers", "finalize": "finalizers", "scale": "replicas"}


def object_values(message: ApiObject, subresource: str = "", kind: Kind | None = None) -> Values:
    """Return the values that a write to the subresource would store: with defaults, and quantities in one
    form.

    A custom object needs `kind`, with its definition, for its schema to count.
    """
    kind = kind or kind_of(message)
    complete: Any = type(message)()
    complete.CopyFrom(message)
    complete.metadata.ClearField("managed_fields")
    set_defaults(complete)
    document = custom_objects.stored_document(complete, kind)
    return flatten(_writable(document, kind, subresource), custom_objects.object_rule(kind))


def writable_config(config: Document, kind: Kind, subresource: str = "") -> Document:
    """Return the part of a configuration that the subresource writes.

    A Secret's `stringData` becomes `data`, because it is stored there. This lets its keys conflict and be
    removed.
    """
    part = _writable(config, kind, subresource)
    if kind.resource == "secrets" and (texts := _object(part.pop("stringData", None))):
        part["data"] = _object(part.get("data")) | {
            key: base64.b64encode(text.encode()).decode() if isinstance(text, str) else None
            for key, text in texts.items()
        }
    return part


def _writable(document: Document, kind: Kind, subresource: str) -> Document:
    """Return the part of a document that a write to the subresource changes. "" is the object itself."""
    if subresource and kind.is_custom:
        return custom_objects.subresource_part(document, kind, subresource)
    if subresource in _SPEC_FIELDS:
        return {"spec": _only(document.get("spec"), _SPEC_FIELDS[subresource])}
    if subresource == "resize":
        lists = _only(document.get("spec"), "containers", "initContainers")
        return {"spec": {name: _resizable(containers) for name, containers in lists.items()}}
    if subresource in ("status", "approval"):
        names = ("annotations",) if kind.kind == "Deployment" else ("annotations", "labels")
        return {**_only(document, "status"), "metadata": _only(document.get("metadata"), *names)}
    part = {**document, "metadata": _only(document.get("metadata"), *_METADATA)}
    if kind.writes_status_apart:
        part.pop("status", None)
    return part


def _resizable(containers: Any) -> Any:
    if not isinstance(containers, list):
        return containers
    return [_only(each, "name", "resources", "resizePolicy") for each in containers]


def _only(value: Any, *names: str) -> Document:
    return {name: field for name, field in _object(value).items() if name in names}


def _object(value: Any) -> Document:
    return value if isinstance(value, dict) else {}
