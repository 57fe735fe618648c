"""What changed between two revisions of an object, for `history`, `diff` and `undo`. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import TYPE_CHECKING, Any, NamedTuple

from h9s.api.kinds import ApiObject
from h9s.api.manifests.codec import to_dict
from h9s.api.names import LAST_APPLIED
from h9s.cli.history.revisions import format_time
from h9s.cli.printers.objects import key_name, without_managed_fields

if TYPE_CHECKING:
    from h9s.client.history import ObjectChange

_SIGNS = {"created": "+", "deleted": "-", "changed": "~"}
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


def change_verb(change: ObjectChange) -> str:
    """Return created, deleted, replaced or changed."""
    if change.before is None:
        return "created"
    if change.after is None:
        return "deleted"
    return "replaced" if change.before.metadata.uid != change.after.metadata.uid else "changed"


def changed_fields(change: ObjectChange) -> list[FieldChange]:
    """Return the fields that were changed; none if the object was created or deleted."""
    if change.before is None or change.after is None:
        return []
    return field_changes(change.before, change.after)


def change_author(change: ObjectChange) -> str:
    """Return who made the change, if that was recorded."""
    return change.author or "<unknown>"


def change_headline(change: ObjectChange, *, now: float) -> str:
    """Return the line of a change in `howbectl history`."""
    when = format_time(change.time, now=now)
    return f"revision {change.revision}  {when}  {change_author(change)}  {change_verb(change)}"


def difference_headline(change: ObjectChange, *, now: float) -> str:
    """Return the line of an object in `howbectl diff --from`."""
    namespace = f" in {change.key.namespace}" if change.key.namespace else ""
    verb = change_verb(change)
    last = f"revision {change.revision}, {format_time(change.time, now=now)}, {change_author(change)}"
    return f"{_SIGNS.get(verb, '~')} {key_name(change.key)}{namespace}  {verb}  ({last})"


def change_to_dict(change: ObjectChange, *, managed_fields: bool = False) -> dict[str, Any]:
    """Return a change for -o yaml and json."""
    data: dict[str, Any] = {
        "revision": change.revision,
        "time": format_time(change.time, now=change.time).partition(" ")[0],
        "author": change.author,
        "object": {"kind": change.key.kind, "namespace": change.key.namespace, "name": change.key.name},
        "verb": change_verb(change),
        "fields": [_field_data(field) for field in changed_fields(change)],
    }
    for name, message in (("before", change.before), ("after", change.after)):
        if message is not None:
            data[name] = to_dict(message if managed_fields else without_managed_fields(message))
    return data


def _field_data(field: FieldChange) -> dict[str, Any]:
    data = {"path": field.path}
    data.update({} if field.before is ABSENT else {"before": field.before})
    data.update({} if field.after is ABSENT else {"after": field.after})
    return data


def format_changes(changes: Sequence[ObjectChange], output: str, *, managed_fields: bool = False) -> str:
    """Return the changes as a YAML or JSON list, ending in a newline."""
    data = [change_to_dict(change, managed_fields=managed_fields) for change in changes]
    if output == "json":
        return json.dumps(data, indent=2, ensure_ascii=False) + "\n"
    from h9s.api.manifests.yaml_text import dump

    return dump(data)


class Absent(Enum):
    """Marks a field that does not exist."""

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


def field_changes(before: ApiObject, after: ApiObject) -> list[FieldChange]:
    """Return the fields that differ, in the order of the manifest."""
    return list(_changes("", to_dict(before), to_dict(after)))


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
    """Return two lists as maps, by a field that identifies their items, or by index if they have the same
    length."""
    if not all(isinstance(item, Mapping) for item in (*before, *after)):
        return None
    for name in _ITEM_KEYS:
        if all(isinstance(item.get(name), str | int) for item in (*before, *after)):
            maps = tuple({item[name]: item for item in items} for items in (before, after))
            if (len(maps[0]), len(maps[1])) == (len(before), len(after)):
                return maps[0], maps[1]
    return (dict(enumerate(before)), dict(enumerate(after))) if len(before) == len(after) else None


def _escaped(value: Any) -> str:
    return json.dumps(value, sort_keys=True).replace("\x7f", "\\u007f")


def _shown(value: Any) -> str:
    plain = isinstance(value, str) and value and value.isprintable()
    text = value if plain else json.dumps(value, ensure_ascii=False, sort_keys=True)
    if not text.isprintable():
        text = _escaped(value)
    return text if len(text) <= _LONGEST_VALUE else f"{text[:_LONGEST_VALUE]}..."
