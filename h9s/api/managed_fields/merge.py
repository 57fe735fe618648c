"""Merges a configuration into a document, and removes paths from one. The arguments do not change."""

from __future__ import annotations

from collections import deque
from typing import Any

from h9s.api.managed_fields.paths import Path, item_step, items_by_step
from h9s.api.manifests.merge_rules import Rule, Shape, displaced_fields, field_rule, item_rule

_ATOMIC = Rule()


def merge(live: Any, config: Any, rule: Rule, *, clear_unions: bool) -> Any:
    """Return the live value with everything that the configuration sets.

    With `clear_unions`, setting one field of a union removes the others.
    """
    if rule.shape is Shape.ATOMIC or live is None:
        return config
    if config is None:
        # Only custom objects have a schema. In a built-in object, a null changes nothing. In a custom object,
        # it changes nothing if the value is merged part by part and the schema does not allow null.
        if rule.schema is None:
            return live
        if _has_parts(live, rule) and not rule.schema.nullable:
            return live
    if not (_has_parts(live, rule) and _has_parts(config, rule)):
        return config
    if isinstance(config, list):
        return _merge_lists(live, config, rule, clear_unions)
    displaced = displaced_fields(rule.message, config) if clear_unions else ()
    merged = {name: value for name, value in live.items() if name not in displaced}
    for name, value in config.items():
        merged[name] = merge(
            live.get(name), value, field_rule(rule, name) or _ATOMIC, clear_unions=clear_unions
        )
    return merged


def _has_parts(value: Any, rule: Rule) -> bool:
    """Return whether the value is a list or an object that the rule merges part by part.

    In a custom object, a value can have any type until the apiserver has validated it.
    """
    if rule.shape in (Shape.KEYED_LIST, Shape.SET):
        return isinstance(value, list)
    return rule.shape is not Shape.ATOMIC and isinstance(value, dict)


def _merge_lists(live: list[Any], config: list[Any], rule: Rule, clear_unions: bool) -> list[Any]:
    """Merge two lists, so that the configuration's items come in the configuration's order.

    The other items keep their places among them, since a new order in a pod template would start a rollout.
    """
    # A step is the part of a path that identifies an item in its list, such as `k:{"name":"web"}`.
    existing = items_by_step(live, rule)
    wanted = items_by_step(config, rule)
    steps = [item_step(item, rule) for item in config]
    items = []
    for step, item in zip(steps, config, strict=True):
        # Two items are merged only if their key is unique in both lists.
        if len(existing.get(step, ())) == len(wanted[step]) == 1:
            items.append(merge(existing[step][0], item, item_rule(rule), clear_unions=clear_unions))
        else:
            items.append(item)
    # The positions in `items` of the items that both lists have.
    shared = deque(index for index, step in enumerate(steps) if step in existing)
    # Walk the live list. `taken` counts the entries of `items` that have been placed so far.
    merged = []
    taken = 0
    for item in live:
        step = item_step(item, rule)
        if step not in wanted:
            merged.append(item)
        elif shared and step == steps[shared[0]]:
            # Place this item, together with the items before it that have no place yet.
            end = shared.popleft() + 1
            merged += items[taken:end]
            taken = end
    return merged + items[taken:]


def remove(value: Any, paths: set[Path], rule: Rule, path: Path = ()) -> Any:
    """Return the value without these paths and what is below them. `path` is where `value` is in the
    document."""
    if not paths or not _has_parts(value, rule):
        return value
    if isinstance(value, list):
        items = []
        for item in value:
            item_path = (*path, item_step(item, rule))
            if item_path not in paths:
                items.append(remove(item, paths, item_rule(rule), item_path))
        return items
    fields = {}
    for name, field in value.items():
        field_path = (*path, f"f:{name}")
        if field_path not in paths:
            fields[name] = remove(field, paths, field_rule(rule, name) or _ATOMIC, field_path)
    return fields
