"""Merges a configuration into a document, and removes paths from one. The arguments do not change."""

from __future__ import annotations

from collections import deque
from typing import Any

from h9s.api.managed_fields.paths import Path, item_step, items_by_step
from h9s.api.manifests.merge_rules import Rule, Shape, displaced_fields, message_rule, rules_of

_ATOMIC = Rule()


def merge(live: Any, config: Any, rule: Rule, *, clear_unions: bool) -> Any:
    """The live value with everything that the configuration sets. Both must have the field's type.

    `clear_unions`: a field of a union removes the others.
    """
    if rule.shape is Shape.ATOMIC or live is None:
        return config
    if config is None:
        return live
    if isinstance(config, list):
        return _merge_lists(live, config, rule, clear_unions)
    rules = rules_of(rule.message)
    displaced = displaced_fields(rule.message, config) if clear_unions else ()
    merged = {name: value for name, value in live.items() if name not in displaced}
    for name, value in config.items():
        merged[name] = merge(live.get(name), value, rules.get(name, _ATOMIC), clear_unions=clear_unions)
    return merged


def _merge_lists(live: list[Any], config: list[Any], rule: Rule, clear_unions: bool) -> list[Any]:
    """The configuration's items come in its order. The others keep their places among them, since a new
    order in a pod template would start a rollout."""
    existing, wanted = items_by_step(live, rule), items_by_step(config, rule)
    steps = [item_step(item, rule) for item in config]
    items = [
        merge(existing[step][0], item, message_rule(rule.message), clear_unions=clear_unions)
        if len(existing.get(step, ())) == len(wanted[step]) == 1
        else item
        for step, item in zip(steps, config, strict=True)
    ]
    shared = deque(index for index, step in enumerate(steps) if step in existing)
    merged, taken = [], 0
    for item in live:
        step = item_step(item, rule)
        if step not in wanted:
            merged.append(item)
        elif shared and step == steps[shared[0]]:
            end = shared.popleft() + 1
            merged += items[taken:end]
            taken = end
    return merged + items[taken:]


def remove(value: Any, paths: set[Path], rule: Rule, path: Path = ()) -> Any:
    """The value without these paths and what is below them."""
    if not paths or rule.shape is Shape.ATOMIC or value is None:
        return value
    if isinstance(value, list):
        return [
            remove(item, paths, message_rule(rule.message), below)
            for item in value
            if (below := (*path, item_step(item, rule))) not in paths
        ]
    rules = rules_of(rule.message)
    return {
        name: remove(field, paths, rules.get(name, _ATOMIC), below)
        for name, field in value.items()
        if (below := (*path, f"f:{name}")) not in paths
    }
