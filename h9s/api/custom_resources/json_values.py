"""JSON values and paths into them: comparing, finding, and showing them in messages."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, TypeAlias

import orjson

#: The place of a value: None for the root, or else its parent's location and a name or index. It becomes text
#: only for a message, because building the path of every value below a long name would take quadratic time.
Location: TypeAlias = "tuple[Location, str | int] | None"

#: How many errors or unknown fields are reported of one object.
MAX_REPORTED = 100
_MAX_SHOWN = 256
_TYPE_NAMES = {
    dict: "object",
    list: "array",
    str: "string",
    bool: "boolean",
    int: "integer",
    float: "number",
    type(None): "null",
}


def canonical(value: Any) -> bytes:
    """Return the value as compact JSON with sorted keys."""
    return orjson.dumps(value, option=orjson.OPT_SORT_KEYS)


def same(a: Any, b: Any) -> bool:
    """Return whether two values are equal as JSON. Unlike with `==`, true, 1 and 1.0 are all different."""
    return bool(a == b) and canonical(a) == canonical(b)


def type_name(value: Any) -> str:
    """Return the name that OpenAPI gives the value's type."""
    return _TYPE_NAMES[type(value)]


def is_deeper(value: Any, limit: int) -> bool:
    """Return whether objects and lists are nested more than `limit` levels deep."""
    level = [value] if isinstance(value, dict | list) else []
    for _ in range(limit):
        if not level:
            break
        level = [
            child
            for each in level
            for child in (each.values() if isinstance(each, dict) else each)
            if isinstance(child, (dict, list))
        ]
    return bool(level)


def field_names(path: str) -> list[str]:
    """Return the steps of a path without lists, such as `.spec.replicas`."""
    return path.removeprefix(".").split(".")


def value_at(document: Any, names: Sequence[str]) -> Any:
    """Return the value of a nested field; None if there is none."""
    for name in names:
        document = document.get(name) if isinstance(document, dict) else None
    return document


def path_text(location: Location) -> str:
    """Return a location as a path, such as `spec.ports[0].name`."""
    steps = []
    while location is not None:
        location, step = location
        steps.append(f"[{step}]" if isinstance(step, int) else f".{printable(step)}")
    return "".join(reversed(steps)).removeprefix(".")


def shown(value: Any) -> str:
    """Return a value as JSON, cut if it is long."""
    return printable(canonical(value).decode())


def printable(text: str, limit: int = _MAX_SHOWN) -> str:
    """Return a user's text for a message: cut if it is long, and with control characters escaped."""
    if len(text) > limit:
        text = f"{text[:limit]}..."
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)
