"""Events of events.k8s.io/v1. They are the core group's events, with other names for some fields."""

from __future__ import annotations

import re
from typing import Any

API_VERSION = "events.k8s.io/v1"

_CORE_NAMES = {
    "regarding": "involvedObject",
    "note": "message",
    "reportingController": "reportingComponent",
    "deprecatedSource": "source",
    "deprecatedFirstTimestamp": "firstTimestamp",
    "deprecatedLastTimestamp": "lastTimestamp",
    "deprecatedCount": "count",
}
#: Names are swapped in both directions. So if a client of events.k8s.io sends the core name `message`, it
#: becomes `note`, which is an unknown field in a core event.
_SWAPPED = _CORE_NAMES | {core: name for name, core in _CORE_NAMES.items()}
#: A requirement of a field selector: the first part of its field, and the rest up to an unescaped comma.
_REQUIREMENT = re.compile(r"(\w+)((?:\\.|[^,])*)")
#: The programs of h9s that report what these programs of Kubernetes report.
_SOURCES = {"kubelet": "howbelet", "default-scheduler": "howbe-scheduler"}


def to_core(document: dict[str, Any]) -> dict[str, Any]:
    """Return the event in the core group."""
    return _swapped(document) | {"apiVersion": "v1"}


def from_core(document: dict[str, Any]) -> dict[str, Any]:
    """Return the event in events.k8s.io/v1."""
    event = {name: value for name, value in _swapped(document).items() if value != ""}
    first_seen = document["firstTimestamp"] or document["metadata"].get("creationTimestamp")
    if event["eventTime"] is None and first_seen:
        # Python's typed clients refuse a list in which one event has no eventTime.
        event["eventTime"] = first_seen.replace("Z", ".000000Z")
    return event | {"apiVersion": API_VERSION}


def path_from_core(path: str) -> str:
    """Return the path in events.k8s.io/v1 of a field of a core event."""
    first, dot, rest = path.partition(".")
    return _SWAPPED.get(first, first) + dot + rest


def core_field_selector(selector: str) -> str:
    """Return the selector with the names that its fields have in the core group."""
    return _REQUIREMENT.sub(
        lambda requirement: _CORE_NAMES.get(requirement[1], requirement[1]) + requirement[2], selector
    )


def with_own_sources(selector: str) -> str:
    """Return the selector of core events, in which `source=kubelet` selects the howbelets' events, and so
    on."""

    def renamed(requirement: re.Match[str]) -> str:
        field, equals, value = requirement[0].rpartition("=")
        if field.rstrip("!=") != "source":
            return requirement[0]
        return field + equals + _SOURCES.get(value, value)

    return _REQUIREMENT.sub(renamed, selector)


def _swapped(document: dict[str, Any]) -> dict[str, Any]:
    return {_SWAPPED.get(name, name): value for name, value in document.items()}
