"""Taints a node for as long as it reports pressure on its memory, disk or pids. A node is not allowed to set
these taints itself."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import core_pb2, placement_pb2
from h9s.api import conditions
from h9s.client import operations
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.placement.taints import PRESSURE_TAINTS, Taint, read_taint


def _differences(node: core_pb2.Node) -> set[Taint]:
    """Return the taints to add or to remove."""
    node_taints = set(map(read_taint, node.spec.taints))
    differences = set()
    for name, taint in PRESSURE_TAINTS.items():
        condition = conditions.get(node.status.conditions, name)
        if condition is None:
            continue
        has_pressure = condition.status == "True"
        has_taint = any((each.key, each.effect) == (taint.key, taint.effect) for each in node_taints)
        if has_pressure != has_taint:
            differences.add(taint)
    return differences


def decide(node: core_pb2.Node | None) -> Decision:
    """Make the node's pressure taints match its conditions."""
    if node is None or not (differences := _differences(node)):
        return NOTHING_TO_DO
    changed = copy.deepcopy(node)
    for key, _, effect in sorted(differences):
        # Each difference is a taint to remove if the node has it, and to add if not.
        found = [each for each in changed.spec.taints if (each.key, each.effect) == (key, effect)]
        if found:
            changed.spec.taints.remove(found[0])
        else:
            changed.spec.taints.append(placement_pb2.Taint(key=key, effect=effect))
    return Decision((operations.update(changed),))


class NodePressureController(Controller[str]):
    """Keeps the pressure taints of nodes in step with their conditions. Its keys are the names of nodes."""

    name: ClassVar[str] = "nodepressure"
    workers: ClassVar[int] = 1

    def watches(self) -> Sequence[Watch[str]]:
        return (Watch(self._cluster.nodes, _keys),)

    async def decide(self, key: str) -> Decision:
        return decide(self._cluster.nodes.get("", key))


def _keys(old: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[str]:
    del old
    return (new.metadata.name,) if new is not None and _differences(new) else ()
