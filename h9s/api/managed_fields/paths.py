"""The fields of a document as paths, and sets of paths in Kubernetes' format FieldsV1.

A step of a path is written as in FieldsV1: `f:name` for a field or map entry, `k:{"name":"web"}` for an item
of a keyed list, and `v:"text"` for an item of a set.

A `Rule` gives the shape of a value, and leads to the rules of its parts. Only the rules for the content of a
custom object have a `schema`.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Any, TypeAlias

import orjson

from h9s.api.manifests.merge_rules import KEY_DEFAULTS, Rule, Shape, field_rule, item_rule

Document: TypeAlias = dict[str, Any]
Path: TypeAlias = tuple[str, ...]
#: The value at each path. For a value with parts, it is its `Shape`.
Values: TypeAlias = dict[Path, Any]

#: These fields describe the life of an object in the cluster, and belong to no version of its manifest.
LIFECYCLE = (("f:status",), ("f:metadata", "f:finalizers"), ("f:metadata", "f:ownerReferences"))
#: Structs that Kubernetes' objects have even when they are empty.
_PERMANENT = frozenset({"f:jobTemplate", "f:metadata", "f:spec", "f:status", "f:template"})
#: In the key of a list item, a float whose size is below this is written as an integer.
_INT32_LIMIT = 2**31
_MAX_DEPTH = 128
_ABSENT = object()


class Duplicates(list[Any]):
    """The items of a list that have the same key. Together they count as one value."""


def flatten(document: Document, rule: Rule) -> Values:
    """Return the value at every path of a document.

    Except in the content of a custom object, it skips unknown fields, empty lists and values of the wrong
    shape.
    """
    values: Values = {}
    _flatten(document, rule, (), values)
    del values[()]
    return values


def _flatten(value: Any, rule: Rule, path: Path, values: Values) -> None:
    shape = rule.shape
    if shape is Shape.ATOMIC:
        values[path] = value
    elif shape in (Shape.STRUCT, Shape.MAP) and isinstance(value, dict):
        values[path] = shape
        for name, field in value.items():
            if (below := field_rule(rule, name)) is not None:
                _flatten(field, below, (*path, f"f:{name}"), values)
    elif shape in (Shape.KEYED_LIST, Shape.SET) and isinstance(value, list) and (value or rule.schema):
        values[path] = shape
        for step, items in items_by_step(value, rule).items():
            if len(items) == 1:
                _flatten(items[0], item_rule(rule), (*path, step), values)
            else:
                values[(*path, step)] = Duplicates(items)
    # In a custom object, a value of an unexpected shape counts as one value.
    elif rule.schema is not None:
        values[path] = value


def items_by_step(items: list[Any], rule: Rule) -> dict[str, list[Any]]:
    """Group the items of a keyed list or a set."""
    groups: dict[str, list[Any]] = {}
    for item in items:
        groups.setdefault(item_step(item, rule), []).append(item)
    return groups


def item_step(item: Any, rule: Rule) -> str:
    """Return the step from a keyed list or a set to one of its items."""
    if not isinstance(item, dict) or not rule.keys:
        return "v:" + orjson.dumps(item, option=orjson.OPT_SORT_KEYS).decode()
    key = {}
    for name in rule.keys:
        if (value := _key_value(item, name, rule)) is not None:
            key[name] = int(value) if isinstance(value, float) and abs(value) < _INT32_LIMIT else value
    return "k:" + orjson.dumps(key, option=orjson.OPT_SORT_KEYS).decode()


def _key_value(item: Document, name: str, rule: Rule) -> Any:
    """Return the value of one key field of a list item, or its default. None if it has neither."""
    if rule.schema is None:
        return item.get(name) or KEY_DEFAULTS.get(name)
    declared = rule.schema.items.field(name) if rule.schema.items else None
    if item.get(name) is None and declared and declared.default:
        return orjson.loads(declared.default)
    return item.get(name)


def is_permanent(path: Path, value: Any) -> bool:
    """Return whether the value is a struct that nobody adds or removes, such as the `spec` of a built-in
    kind."""
    return value is Shape.STRUCT and _PERMANENT.issuperset(path)


def is_within(path: Path, roots: Container[Path]) -> bool:
    """Return whether the path is one of the roots or below one."""
    return any(path[: index + 1] in roots for index in range(len(path)))


def is_item_key(path: Path) -> bool:
    """Return whether a path of a document leads to a field that identifies a list item."""
    if len(path) < 2 or path[-2][0] != "k":
        return False
    # Both steps have a prefix of two characters: `k:` and `f:`.
    key_fields = orjson.loads(path[-2][2:])
    return path[-1][2:] in key_fields


def changed_paths(before: Values, after: Values) -> set[Path]:
    """Return the paths that were added or have another value."""
    return {
        path
        for path, value in after.items()
        if before.get(path, _ABSENT) != value and not is_permanent(path, value)
    }


def applied_paths(config: Values) -> set[Path]:
    """Return what the applier of a configuration manages: its leaves and list items."""
    parents = {path[:-1] for path in config}
    return {
        path
        for path, value in config.items()
        # A leaf is the parent of no other path. The step of a list item begins with `k:`.
        if (path not in parents or path[-1][0] == "k") and not is_permanent(path, value)
    }


def with_parent_fields(paths: Iterable[Path]) -> set[Path]:
    """Add the fields that lead to the paths. List items are not added: they have managers of their own."""
    result = set(paths)
    for parent in {path[:-1] for path in result}:
        result.update(parent[: index + 1] for index, step in enumerate(parent) if step[0] == "f")
    return result


def encode_fields(paths: Iterable[Path]) -> bytes:
    """Return a set of paths as FieldsV1, in compact JSON with sorted keys."""
    root: Document = {}
    # In FieldsV1, a path that is in the set and has children there is marked with the key ".". Children are
    # added first, so that it is known whether a path has any.
    for path in sorted(paths, key=len, reverse=True):
        node = root
        for step in path:
            node = node.setdefault(step, {})
        if node:
            node["."] = {}
    return orjson.dumps(root, option=orjson.OPT_SORT_KEYS)


def decode_fields(raw: bytes) -> set[Path]:
    """Return the paths in a FieldsV1. Raises ValueError."""
    paths: set[Path] = set()
    _decode(orjson.loads(raw or b"{}"), (), paths)
    paths.discard(())
    return paths


def _decode(node: Any, path: Path, paths: set[Path]) -> None:
    if not isinstance(node, dict) or len(path) > _MAX_DEPTH:
        raise ValueError("not a set of fields")
    if not node:
        paths.add(path)
    for step, child in node.items():
        if step == ".":
            paths.add(path)
        elif step.startswith(("f:", "k:", "v:", "i:")):
            _decode(child, (*path, step), paths)
        else:
            raise ValueError("not a step of a path")


def format_path(path: Path) -> str:
    """Return a path of a document as Kubernetes shows it: `.spec.containers[name="web"].image`."""
    return "".join(map(_format_step, path))


def _format_step(step: str) -> str:
    prefix, _, text = step.partition(":")
    if prefix == "k":
        keys = (f"{name}={orjson.dumps(value).decode()}" for name, value in orjson.loads(text).items())
        return f"[{','.join(keys)}]"
    return f".{text}" if prefix == "f" else f"[={text}]"
