"""The annotation in which kubectl's client-side apply, like howbectl 0.2, keeps the last configuration."""

from __future__ import annotations

import json

import orjson

from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.managed_fields.custom_objects import object_rule
from h9s.api.managed_fields.documents import writable_config
from h9s.api.managed_fields.paths import Document, Values, flatten
from h9s.syntax.names import LAST_APPLIED, MAX_ANNOTATIONS_BYTES

LAST_APPLIED_PATH = ("f:metadata", "f:annotations", f"f:{LAST_APPLIED}")


def last_applied_values(message: ApiObject, kind: Kind | None = None) -> Values:
    """Return the values of the last applied configuration; none if it is missing or unreadable."""
    kind = kind or kind_of(message)
    try:
        config = orjson.loads(message.metadata.annotations.get(LAST_APPLIED, "{}"))
        if not isinstance(config, dict):
            return {}
        values = flatten(writable_config(config, kind), object_rule(kind))
    except (orjson.JSONDecodeError, orjson.JSONEncodeError, RecursionError):
        return {}
    # kubectl writes `annotations: {}` even if the manifest has none.
    values.pop(LAST_APPLIED_PATH[:-1], None)
    return values


def without_last_applied(config: Document) -> Document:
    """Return a copy of a configuration that does not set the annotation."""
    metadata = dict(config.get("metadata") or {})
    annotations = dict(metadata.pop("annotations", None) or {})
    annotations.pop(LAST_APPLIED, None)
    if annotations:
        metadata["annotations"] = annotations
    return {**config, "metadata": metadata}


def update_last_applied(message: ApiObject, config: Document) -> None:
    """Keep an existing annotation up to date for the next client-side apply. Remove it if it is too long."""
    annotations = message.metadata.annotations
    if LAST_APPLIED not in annotations:
        return
    config = without_last_applied(config)
    config["metadata"].setdefault("annotations", {})
    text = json.dumps(config, separators=(",", ":"), sort_keys=True)
    annotations[LAST_APPLIED] = text + "\n"
    if sum(len(key) + len(value) for key, value in annotations.items()) > MAX_ANNOTATIONS_BYTES:
        del annotations[LAST_APPLIED]
