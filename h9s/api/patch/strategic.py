"""Kubernetes' strategic merge patch: it merges some lists item by item, and has directives."""

from __future__ import annotations

import reprlib
from collections import deque
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any

from google.protobuf.descriptor import Descriptor

from h9s.api.manifests.merge_rules import KEY_DEFAULTS, Rule, displaced_fields, rules_of
from h9s.api.patch.standard import copy_json
from h9s.errors import InvalidError

_PATCH = "$patch"
_RETAIN_KEYS = "$retainKeys"
_ORDER = "$setElementOrder/"
_DELETE = "$deleteFromPrimitiveList/"
_NO_RULE = Rule()
#: Each item of a patch costs as much as the item that it is merged into, so repeating one key is slow.
_MAX_REPEATS = 16

_KeyOf = Callable[[Any], Hashable]


def strategic_merge_patch(
    document: dict[str, Any], patch: Any, descriptor: Descriptor | None, *, extended: bool = False
) -> dict[str, Any]:
    """Apply a strategic merge patch to a document of this message type.

    `extended` adds howbectl's rules: a field of a union removes the others without `$retainKeys`, and items
    are told apart by all their keys, such as port and protocol.
    """
    if not isinstance(patch, dict):
        raise InvalidError("a strategic merge patch must be an object")
    return _Merger(extended).merge_object(copy_json(document), copy_json(patch), descriptor)


class _Merger:
    """One strategic merge. Its methods may change both the current value and the patch."""

    def __init__(self, extended: bool) -> None:
        self._extended = extended

    def merge_object(
        self, current: dict[str, Any], patch: dict[str, Any], descriptor: Descriptor | None
    ) -> dict[str, Any]:
        """Return an object with the patch merged into it. `descriptor` is None if its type is not known."""
        directive = _directive(patch)
        if directive == "delete":
            return {}
        if directive == "replace":
            current = {}
        fields = {
            name: value
            for name, value in patch.items()
            if name not in (_PATCH, _RETAIN_KEYS) and not name.startswith((_ORDER, _DELETE))
        }
        if _RETAIN_KEYS in patch:
            current = _retain(current, fields, patch[_RETAIN_KEYS])
        elif self._extended and _PATCH not in patch:
            for name in displaced_fields(descriptor, fields):
                current.pop(name, None)
        rules = rules_of(descriptor)
        for name, order in _list_directives(patch, _ORDER).items():
            if current.get(name) is not None or fields.get(name) is not None:
                items = _require_list(current.get(name) or [], name)
                changes = _require_list(fields.pop(name), name) if name in fields else None
                current[name] = self._merge_in_order(items, changes, order, rules.get(name, _NO_RULE))
        for name, value in fields.items():
            if value is None or (name not in current and _directive(value) == "delete"):
                current.pop(name, None)
            else:
                current[name] = self._merge_value(current.get(name), value, rules.get(name, _NO_RULE))
        for name, values in _list_directives(patch, _DELETE).items():
            if current.get(name) is not None:
                deleted = set(map(_scalar, values))
                current[name] = [
                    item for item in _require_list(current[name], name) if _scalar(item) not in deleted
                ]
        return current

    def _merge_value(self, current: Any, patch: Any, rule: Rule) -> Any:
        if isinstance(patch, dict):
            is_merged = isinstance(current, dict) and rule.patch_strategy != "replace"
            return self.merge_object(current if is_merged else {}, patch, rule.message)
        if not isinstance(patch, list):
            return patch
        changes = [item for item in patch if _directive(item) == "merge"]
        is_merged = isinstance(current, list) and bool(current) and "merge" in rule.patch_strategy
        if not is_merged or "replace" in map(_directive, patch):
            return [self._merge_value(None, item, rule) for item in changes]
        key = partial(self._key, rule)
        deleted = {key(item) for item in patch if _directive(item) == "delete"}
        kept = [item for item in current if key(item) not in deleted]
        positions = _positions(kept, key)
        if rule.keys:
            merged = self._merge_items(kept, changes, rule)
        else:
            # The items are scalars, and each is kept once.
            merged = list(dict.fromkeys(map(key, kept + changes)))
        return _ordered(merged, _positions(changes, key), positions, key)

    def _merge_items(self, items: list[Any], changes: list[Any], rule: Rule) -> list[Any]:
        """Merge each change into the item with the same key, in place, or append it if there is none."""
        positions = _positions(items, partial(self._key, rule))
        repeats: dict[Hashable, int] = {}
        for change in changes:
            key = self._key(rule, change)
            repeats[key] = repeats.get(key, 0) + 1
            if repeats[key] > _MAX_REPEATS:
                raise InvalidError(
                    f"the patch has more than {_MAX_REPEATS} items with the same {rule.keys[0]}"
                )
            index = positions.setdefault(key, len(items))
            if index == len(items):
                items.append({})
            items[index] = self.merge_object(items[index], change, rule.message)
        return items

    def _merge_in_order(
        self, items: list[Any], patch: list[Any] | None, order: list[Any], rule: Rule
    ) -> list[Any]:
        """Merge a list that has a `$setElementOrder`. `patch` is None if only the order changes."""
        key = partial(self._key, rule)
        changed = [key(item) for item in patch or () if _directive(item) == "merge"]
        # Each `in` consumes the iterator up to the key that it finds, so this also checks the keys' order.
        remaining = map(key, order)
        if order and not all(each in remaining for each in changed):
            raise InvalidError("the items of a list in the patch do not match its $setElementOrder")
        positions = _positions(items, key)
        merged = items if patch is None else self._merge_value(items, patch, rule)
        # As in Kubernetes, if the patch deletes N items, the first N new items are ordered as if they had
        # been at the end of the old list.
        added = [each for each in changed if each not in positions]
        deleted_count = len(positions.keys() - set(map(key, merged)))
        positions.update(dict.fromkeys(added[:deleted_count], len(items)))
        return _ordered(merged, _positions(order, key), positions, key)

    def _key(self, rule: Rule, item: Any) -> Hashable:
        if not rule.keys:
            return _scalar(item)
        if not isinstance(item, dict) or item.get(rule.keys[0]) is None:
            raise InvalidError(f"{reprlib.repr(item)} does not contain declared merge key: {rule.keys[0]}")
        if self._extended:
            return tuple(_scalar(item.get(name, KEY_DEFAULTS.get(name))) for name in rule.keys)
        return _scalar(item[rule.keys[0]])


def _ordered(
    items: list[Any], wanted: dict[Hashable, int], before: dict[Hashable, int], key: _KeyOf
) -> list[Any]:
    """Return the items with those that the patch names in the patch's order.

    `wanted` has each key's position in the patch, and `before` its position in the old list. An item that the
    patch does not name stays ahead of the named items that it was ahead of, as far as that is possible.
    """
    named = sorted((item for item in items if key(item) in wanted), key=lambda item: wanted[key(item)])
    others = deque(item for item in items if key(item) not in wanted)
    result = []
    for item in named:
        # A new item has no old position. The default -1 lets none of the others go ahead of it.
        while others and before.get(key(others[0]), len(items)) < before.get(key(item), -1):
            result.append(others.popleft())
        result.append(item)
    return [*result, *others]


def _positions(items: list[Any], key: _KeyOf) -> dict[Hashable, int]:
    """Return the index of the first item with each key."""
    return {key(items[index]): index for index in reversed(range(len(items)))}


def _retain(current: dict[str, Any], fields: dict[str, Any], names: Any) -> dict[str, Any]:
    retained = set(map(_scalar, _require_list(names, _RETAIN_KEYS)))
    for name, value in fields.items():
        if value is not None and name not in retained:
            raise InvalidError(f"the patch sets {reprlib.repr(name)}, which is not in its {_RETAIN_KEYS}")
    return {name: value for name, value in current.items() if name in retained}


def _directive(value: Any) -> str:
    """Return the `$patch` of a value: merge, replace or delete. Without one, a value is merged."""
    directive = value.get(_PATCH, "merge") if isinstance(value, dict) else "merge"
    if directive not in ("merge", "replace", "delete"):
        raise InvalidError(
            f"unknown patch type {reprlib.repr(directive)}: {_PATCH} may be merge, replace or delete"
        )
    return str(directive)


def _list_directives(patch: dict[str, Any], prefix: str) -> dict[str, list[Any]]:
    """Return the values of the directives with this prefix, by the name of the list that each is for."""
    return {
        name.removeprefix(prefix): _require_list(value, name)
        for name, value in patch.items()
        if name.startswith(prefix)
    }


def _require_list(value: Any, name: str) -> list[Any]:
    if not isinstance(value, list):
        raise InvalidError(f"the patch needs a list for {name}, got {reprlib.repr(value)}")
    return value


def _scalar(value: object) -> Hashable:
    if isinstance(value, dict | list):
        raise InvalidError(f"the patch needs a string or a number to find an item, got {reprlib.repr(value)}")
    return value
