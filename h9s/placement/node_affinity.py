"""Node affinity of pods and volumes, and nodeSelector.

A selector is read once into plain tuples, which are quick to match against many nodes and to compare.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple, TypeAlias

from h9s._pb import core_pb2, placement_pb2

#: The only field that selectors can use.
NAME_FIELD = "metadata.name"
_WHOLE_NUMBER = re.compile(r"[+-]?[0-9]+")


class Requirement(NamedTuple):
    """A requirement on a label of a node, or on its name."""

    key: str
    operator: str
    values: tuple[str, ...] = ()

    def is_met_by(self, found: str | None) -> bool:
        """Return whether the label's value (None: there is no such label) meets the requirement. As in
        Kubernetes, a missing label meets NotIn. Gt and Lt accept only whole numbers. Nothing meets an unknown
        operator."""
        match self.operator:
            case "In":
                return found is not None and found in self.values
            case "NotIn":
                return found is None or found not in self.values
            case "Exists":
                return found is not None
            case "DoesNotExist":
                return found is None
            case "Gt" | "Lt":
                number = _number(found)
                bound = _number(self.values[0] if len(self.values) == 1 else None)
                if number is None or bound is None:
                    return False
                return number > bound if self.operator == "Gt" else number < bound
        return False

    def __str__(self) -> str:
        match self.operator:
            case "Exists":
                return self.key
            case "DoesNotExist":
                return f"!{self.key}"
            case "In" | "NotIn":
                return f"{self.key} {self.operator.lower()} ({','.join(self.values)})"
        return f"{self.key} {self.operator} {','.join(self.values)}"


class Term(NamedTuple):
    """A node selector term: all requirements must be met. A term without any matches nothing."""

    labels: tuple[Requirement, ...] = ()
    fields: tuple[Requirement, ...] = ()

    def matches(self, name: str, labels: Mapping[str, str]) -> bool:
        """Return whether a node with this name and these labels meets all requirements."""
        if not self.labels and not self.fields:
            return False
        return all(each.is_met_by(labels.get(each.key)) for each in self.labels) and all(
            each.is_met_by(name if each.key == NAME_FIELD else None) for each in self.fields
        )

    def __str__(self) -> str:
        return ",".join(map(str, (*self.labels, *self.fields)))


#: One term has to match. No terms match nothing.
Terms: TypeAlias = tuple[Term, ...]


def read_terms(selector: placement_pb2.NodeSelector) -> Terms:
    """Return the terms of a node selector."""
    return tuple(map(read_term, selector.node_selector_terms))


def read_term(term: placement_pb2.NodeSelectorTerm) -> Term:
    """Return one term of a node selector as plain values."""
    return Term(_requirements(term.match_expressions), _requirements(term.match_fields))


def required_terms(spec: core_pb2.PodSpec) -> Terms | None:
    """Return the terms of the pod's required node affinity; None if it has none."""
    affinity = spec.affinity.node_affinity
    if not affinity.HasField("required_during_scheduling_ignored_during_execution"):
        return None
    return read_terms(affinity.required_during_scheduling_ignored_during_execution)


def matches_any(terms: Terms, name: str, labels: Mapping[str, str]) -> bool:
    """Return whether one of the terms matches a node with this name and these labels."""
    return any(term.matches(name, labels) for term in terms)


def named_nodes(terms: Terms | None) -> Iterable[str] | None:
    """Return the only nodes that can match, if there is a single term whose one requirement on fields is
    `metadata.name In (...)`, as in a DaemonSet's pod. Otherwise return None."""
    match terms:
        case (Term(fields=(Requirement(key, "In", names),)),) if key == NAME_FIELD:
            return names
    return None


def matches(spec: core_pb2.PodSpec, node: core_pb2.Node) -> bool:
    """Return whether the node matches the pod's nodeSelector and required node affinity."""
    labels = node.metadata.labels
    if any(labels.get(key) != value for key, value in spec.node_selector.items()):
        return False
    terms = required_terms(spec)
    return terms is None or matches_any(terms, node.metadata.name, labels)


def _requirements(
    expressions: Iterable[placement_pb2.NodeSelectorRequirement],
) -> tuple[Requirement, ...]:
    return tuple(Requirement(each.key, each.operator, tuple(each.values)) for each in expressions)


def _number(text: str | None) -> int | None:
    return int(text) if text is not None and _WHOLE_NUMBER.fullmatch(text) else None
