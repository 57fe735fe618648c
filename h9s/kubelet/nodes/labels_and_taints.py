"""Reads the labels and taints with which a node registers, as kubelet's `--node-labels` and
`--register-with-taints` give them."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import placement_pb2
from h9s.api.nodes.node_labels import may_node_set
from h9s.errors import UsageError
from h9s.placement.taints import EFFECTS
from h9s.syntax import names


def parse_node_labels(texts: Iterable[str]) -> dict[str, str]:
    """Parse `KEY=VALUE` texts. Raises UsageError, also for labels that a node may not set."""
    found: dict[str, str] = {}
    for text in texts:
        key, equals, value = text.partition("=")
        if not equals:
            raise UsageError(f"node label {text!r}: write KEY=VALUE")
        _refuse(f"node label {text!r}", names.label_key_problem(key), names.label_value_problem(value))
        if not may_node_set(key):
            raise UsageError(
                f"node label {text!r}: a node may not set this label itself, since it decides which pods the "
                "node gets; an administrator can (`howbectl label node`)"
            )
        if found.setdefault(key, value) != value:
            raise UsageError(f"node label {key} is given twice: {found[key]!r} and {value!r}")
    return found


def parse_node_taints(texts: Iterable[str]) -> tuple[placement_pb2.Taint, ...]:
    """Parse `KEY=VALUE:EFFECT` and `KEY:EFFECT` texts. Raises UsageError."""
    found: dict[tuple[str, str], placement_pb2.Taint] = {}
    for text in texts:
        rest, colon, effect = text.rpartition(":")
        key, _, value = rest.partition("=")
        if not colon:
            raise UsageError(f"node taint {text!r}: use KEY=VALUE:EFFECT or KEY:EFFECT")
        if effect not in EFFECTS:
            raise UsageError(f"node taint {text!r}: the effect {effect!r} is not one of {', '.join(EFFECTS)}")
        _refuse(f"node taint {text!r}", names.label_key_problem(key), names.label_value_problem(value))
        taint = placement_pb2.Taint(key=key, value=value, effect=effect)
        if found.setdefault((key, effect), taint) != taint:
            raise UsageError(f"node taint {key}:{effect} is given twice with different values")
    return tuple(found.values())


def _refuse(what: str, *problems: str) -> None:
    for problem in problems:
        if problem:
            raise UsageError(f"{what}: {problem}")
