"""Shows how a write would change an object, as a unified diff."""

from __future__ import annotations

import difflib
from typing import Any

from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.kinds import ApiObject
from h9s.api.manifests import yaml_text
from h9s.api.manifests.codec import to_dict
from h9s.cli.printers.objects import as_shown, object_name
from h9s.presentation.field_changes import hide_secrets
from h9s.syntax.names import LAST_APPLIED

#: Metadata that every write changes, or that is random for a new object.
_HIDDEN_METADATA = ("resourceVersion", "generation", "uid", "creationTimestamp")


def unified_diff(before: ApiObject | None, after: ApiObject) -> str:
    """Return the lines that differ, under the name of the object; "" if none do. For a Secret, show only
    which values differ."""
    old = {} if before is None else _shown(before)
    new = _shown(after)
    hide_secrets(old, new)
    name = object_name(after)
    lines = difflib.unified_diff(
        _lines(old), _lines(new), fromfile=f"live/{name}", tofile=f"applied/{name}", n=3
    )
    return "".join(lines)


def _shown(message: ApiObject) -> dict[str, Any]:
    document = to_dict(as_shown(message))
    # The status is shown only for custom objects, whose manifests may set it.
    if not isinstance(message, CustomObject):
        document.pop("status", None)
    metadata = document.get("metadata", {})
    for field in _HIDDEN_METADATA:
        metadata.pop(field, None)
    annotations = metadata.get("annotations", {})
    annotations.pop(LAST_APPLIED, None)
    if not annotations:
        metadata.pop("annotations", None)
    return document


def _lines(document: dict[str, Any]) -> list[str]:
    return yaml_text.dump(document).splitlines(keepends=True) if document else []
