"""The fields in which two states of an object differ. Pure."""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import Any, NamedTuple

from h9s._pb.config_pb2 import Secret
from h9s.api.kinds import ApiObject
from h9s.api.manifests.codec import to_dict
from h9s.syntax.names import LAST_APPLIED

#: The annotation of a past Secret whose values an apiserver has replaced by marks such as `***`.
VALUES_HIDDEN = "h9s.io/values-hidden"
#: Fields that every write changes, or that follow from other fields.
_IGNORED = frozenset(
    {
        "metadata.resourceVersion",
        "metadata.generation",
        "metadata.managedFields",
        "status.observedGeneration",
        f"metadata.annotations[{LAST_APPLIED}]",
    }
)
#: Fields that identify the items of a list, if all items have them.
_ITEM_KEYS = ("name", "type", "mountPath", "containerPort", "uid", "key", "ip")
_PLAIN_NAME = re.compile(r"[A-Za-z0-9_-]+")
_LONGEST_VALUE = 100


class Absent(Enum):
    """The mark for a field that does not exist."""

    ABSENT = "absent"


ABSENT = Absent.ABSENT


class FieldChange(NamedTuple):
    """A changed field: its path (`spec.template.spec.containers[web].image`) and its two values."""

    path: str
    before: Any
    after: Any

    def __str__(self) -> str:
        if self.before is ABSENT:
            return f"+ {self.path}: {_shown(self.after)}"
        if self.after is ABSENT:
            return f"- {self.path}: {_shown(self.before)}"
        return f"  {self.path}: {_shown(self.before)} -> {_shown(self.after)}"

    def to_dict(self) -> dict[str, Any]:
        """Return the path and the values that exist."""
        return {name: value for name, value in self._asdict().items() if value is not ABSENT}


def field_changes(before: ApiObject, after: ApiObject, *, show_secrets: bool = False) -> list[FieldChange]:
    """Return the fields that differ, in the order of the manifest."""
    old = to_dict(before)
    new = to_dict(after)
    if not show_secrets:
        hide_secrets(old, new)
    return document_changes(old, new)


def document_changes(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[FieldChange]:
    """Return the fields that differ, as `field_changes` does, for objects as manifests have them."""
    return list(_changes("", before, after))


def without_secret_values(
    before: ApiObject | None, after: ApiObject | None
) -> tuple[ApiObject | None, ApiObject | None]:
    """Return two states of an object, without the values of a Secret.

    For a Secret, the result is a pair of copies in which marks replace the values, and show only which ones
    differ. Annotations are hidden too, because tools keep copies of the whole Secret in them.
    """
    if not isinstance(before or after, Secret):
        return before, after
    old, new = (copy.deepcopy(each) if isinstance(each, Secret) else Secret() for each in (before, after))
    marks: tuple[dict[str, Any], dict[str, Any]] = dict(old.data), dict(new.data)
    hide_values(*marks)
    for secret, marked in zip((old, new), marks, strict=True):
        secret.data.update({key: mark.encode() for key, mark in marked.items()})
        secret.ClearField("string_data")
    marks = dict(old.metadata.annotations), dict(new.metadata.annotations)
    hide_values(*marks)
    for secret, marked in zip((old, new), marks, strict=True):
        secret.metadata.annotations.update(marked)
    return (None if before is None else old), (None if after is None else new)


def hide_secrets(old: dict[str, Any], new: dict[str, Any]) -> None:
    """Replace the values of two states of a Secret, in place, by marks that show only which differ.

    Documents of other kinds stay as they are.
    """
    if ((new or old).get("apiVersion"), (new or old).get("kind")) == ("v1", "Secret"):
        for field in ("data", "stringData"):
            hide_values(old.get(field, {}), new.get(field, {}))
        # Tools keep copies of the whole Secret in annotations.
        hide_values(*(each.get("metadata", {}).get("annotations", {}) for each in (old, new)))


def hide_values(before: dict[str, Any], after: dict[str, Any]) -> None:
    """Replace the values of two states of a map, in place, by marks that show only which differ."""
    for key in {*before, *after}:
        same = before.get(key) == after.get(key)
        if key in before:
            before[key] = "***" if same else "*** (before)"
        if key in after:
            after[key] = "***" if same else "*** (after)"


def _changes(path: str, before: Any, after: Any) -> Iterator[FieldChange]:
    if before == after or path in _IGNORED:
        return
    if isinstance(before, Mapping) and isinstance(after, Mapping):
        yield from _map_changes(path, before, after)
    elif isinstance(before, list) and isinstance(after, list) and (keyed := _keyed(before, after)):
        yield from _map_changes(path, *keyed, bracket=True)
    else:
        yield FieldChange(path, before, after)


def _map_changes(
    path: str, before: Mapping[Any, Any], after: Mapping[Any, Any], *, bracket: bool = False
) -> Iterator[FieldChange]:
    for key in [*before, *(key for key in after if key not in before)]:
        below = _joined(path, str(key), bracket=bracket)
        yield from _changes(below, before.get(key, ABSENT), after.get(key, ABSENT))


def _joined(path: str, key: str, *, bracket: bool) -> str:
    if bracket or not _PLAIN_NAME.fullmatch(key):
        return f"{path}[{key if key.isprintable() else _escaped(key)}]"
    return f"{path}.{key}" if path else key


def _keyed(before: Sequence[Any], after: Sequence[Any]) -> tuple[dict[Any, Any], dict[Any, Any]] | None:
    """Return two lists of objects as maps, by a field that identifies their items, or else by index if they
    have the same length. Return None if neither works, so that the lists are compared as a whole."""
    if not all(isinstance(item, Mapping) for item in (*before, *after)):
        return None
    for name in _ITEM_KEYS:
        if all(isinstance(item.get(name), str | int) for item in (*before, *after)):
            maps = tuple({item[name]: item for item in items} for items in (before, after))
            # The field identifies the items only if no value occurs twice in a list.
            if (len(maps[0]), len(maps[1])) == (len(before), len(after)):
                return maps[0], maps[1]
    return (dict(enumerate(before)), dict(enumerate(after))) if len(before) == len(after) else None


def _escaped(value: Any) -> str:
    return json.dumps(value, sort_keys=True).replace("\x7f", "\\u007f")


def _shown(value: Any) -> str:
    """Return a value as one line without control characters, cut to a limited length."""
    plain = isinstance(value, str) and value and value.isprintable()
    text = value if plain else json.dumps(value, ensure_ascii=False, sort_keys=True)
    if not text.isprintable():
        text = _escaped(value)
    return text if len(text) <= _LONGEST_VALUE else f"{text[:_LONGEST_VALUE]}..."
