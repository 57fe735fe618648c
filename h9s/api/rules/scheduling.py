"""Rules for scheduling: node selectors, affinity, tolerations, topology spread constraints, taints.

`check.recent` marks the errors of a rule that released versions did not have. Such an error does not refuse
an update if the stored object has it too.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s._pb import core_pb2, placement_pb2
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.errors import FieldCode
from h9s.syntax import names

NODE_OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt")
EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
_MAX_WEIGHT = 100
_REQUIRED_TERMS = "requiredDuringSchedulingIgnoredDuringExecution"
_PREFERRED_TERMS = "preferredDuringSchedulingIgnoredDuringExecution"


def affinity_errors(affinity: placement_pb2.Affinity, path: str) -> FieldErrors:
    """Return the errors in node affinity, pod affinity and pod anti-affinity."""
    errors: FieldErrors = []
    if affinity.HasField("node_affinity"):
        errors += _node_affinity_errors(affinity.node_affinity, f"{path}.nodeAffinity")
    for name, place in (("pod_affinity", "podAffinity"), ("pod_anti_affinity", "podAntiAffinity")):
        if check.has(affinity, name):
            errors += _pod_affinity_errors(getattr(affinity, name), f"{path}.{place}")
    return errors


def _node_affinity_errors(affinity: placement_pb2.NodeAffinity, path: str) -> FieldErrors:
    errors: FieldErrors = []
    if affinity.HasField("required_during_scheduling_ignored_during_execution"):
        needed = affinity.required_during_scheduling_ignored_during_execution
        errors += node_selector_errors(needed, f"{path}.{_REQUIRED_TERMS}")
    preferred = affinity.preferred_during_scheduling_ignored_during_execution
    for index, term in enumerate(preferred):
        place = f"{path}.{_PREFERRED_TERMS}[{index}]"
        errors += check.between(f"{place}.weight", term.weight, 1, _MAX_WEIGHT)
        errors += _node_term_errors(term.preference, f"{place}.preference")
    return errors


def node_selector_errors(selector: placement_pb2.NodeSelector, path: str) -> FieldErrors:
    """Return the errors of a node selector."""
    terms = selector.node_selector_terms
    errors = check.required(f"{path}.nodeSelectorTerms", terms)
    return errors + check.each(f"{path}.nodeSelectorTerms", terms, _node_term_errors)


def _node_term_errors(term: placement_pb2.NodeSelectorTerm, path: str) -> FieldErrors:
    errors: FieldErrors = []
    for index, requirement in enumerate(term.match_expressions):
        place = f"{path}.matchExpressions[{index}]"
        errors += check.qualified(f"{place}.key", requirement.key)
        errors += _requirement_errors(requirement, place, NODE_OPERATORS)
        if requirement.operator in ("In", "NotIn"):
            for number, value in enumerate(requirement.values):
                errors += check.error(f"{place}.values[{number}]", names.label_value_problem(value))
    for index, requirement in enumerate(term.match_fields):
        place = f"{path}.matchFields[{index}]"
        errors += check.enum(f"{place}.key", requirement.key, ("metadata.name",))
        errors += _requirement_errors(requirement, place, ("In", "NotIn"))
        if len(requirement.values) > 1:
            errors += check.error(f"{place}.values", "must have exactly one value")
        for number, value in enumerate(requirement.values):
            errors += check.recent(check.reference(f"{place}.values[{number}]", value))
    return errors


def narrows(new: placement_pb2.NodeAffinity, old: placement_pb2.NodeAffinity) -> bool:
    """Return whether `new` requires at least what `old` does.

    That is so if `old` requires nothing, or if `new` has the same terms, perhaps with requirements appended.
    """
    new_terms = new.required_during_scheduling_ignored_during_execution.node_selector_terms
    old_terms = old.required_during_scheduling_ignored_during_execution.node_selector_terms
    if not old_terms:
        return True
    if len(new_terms) != len(old_terms):
        return False
    for new_term, old_term in zip(new_terms, old_terms, strict=True):
        if new_term.match_expressions[: len(old_term.match_expressions)] != old_term.match_expressions[:]:
            return False
        if new_term.match_fields[: len(old_term.match_fields)] != old_term.match_fields[:]:
            return False
    return True


def _requirement_errors(
    requirement: placement_pb2.NodeSelectorRequirement, path: str, operators: tuple[str, ...]
) -> FieldErrors:
    operator = requirement.operator
    values = requirement.values
    if errors := check.enum(f"{path}.operator", operator, operators):
        return errors
    if operator in ("In", "NotIn"):
        if values:
            return []
        return check.error(f"{path}.values", f"required with {operator}", FieldCode.REQUIRED)
    if operator in ("Gt", "Lt"):
        if len(values) != 1:
            return check.error(f"{path}.values", f"must have exactly one value with {operator}")
        whole = values[0].removeprefix("-").isdecimal()
        return [] if whole else check.error(f"{path}.values[0]", f"{values[0]!r} is not a whole number")
    return check.error(f"{path}.values", f"not allowed with {operator}") if values else []


def _pod_affinity_errors(
    affinity: placement_pb2.PodAffinity | placement_pb2.PodAntiAffinity, path: str
) -> FieldErrors:
    errors = check.each(
        f"{path}.{_REQUIRED_TERMS}",
        affinity.required_during_scheduling_ignored_during_execution,
        _pod_term_errors,
    )
    for index, weighted in enumerate(affinity.preferred_during_scheduling_ignored_during_execution):
        place = f"{path}.{_PREFERRED_TERMS}[{index}]"
        errors += check.between(f"{place}.weight", weighted.weight, 1, _MAX_WEIGHT)
        errors += _pod_term_errors(weighted.pod_affinity_term, f"{place}.podAffinityTerm")
    return errors


def _pod_term_errors(term: placement_pb2.PodAffinityTerm, path: str) -> FieldErrors:
    errors = check.qualified(f"{path}.topologyKey", term.topology_key)
    errors += check.label_selector(term.label_selector, f"{path}.labelSelector")
    errors += check.label_selector(term.namespace_selector, f"{path}.namespaceSelector")
    for index, namespace in enumerate(term.namespaces):
        errors += check.dns_label(f"{path}.namespaces[{index}]", namespace)
    both = set(term.match_label_keys) & set(term.mismatch_label_keys)
    if both:
        errors += check.error(f"{path}.mismatchLabelKeys", f"{min(both)!r} is in matchLabelKeys too")
    if (term.match_label_keys or term.mismatch_label_keys) and not term.HasField("label_selector"):
        errors += check.error(
            f"{path}.labelSelector", "required with matchLabelKeys or mismatchLabelKeys", FieldCode.REQUIRED
        )
    errors += _label_key_errors(term.match_label_keys, f"{path}.matchLabelKeys")
    return errors + _label_key_errors(term.mismatch_label_keys, f"{path}.mismatchLabelKeys")


def _label_key_errors(keys: Iterable[str], path: str) -> FieldErrors:
    return check.recent(check.each(path, keys, lambda key, place: check.qualified(place, key)))


def toleration_errors(toleration: placement_pb2.Toleration, path: str) -> FieldErrors:
    """Return the errors of a toleration."""
    errors: FieldErrors = []
    operator = toleration.operator or "Equal"
    if toleration.key:
        errors += check.qualified(f"{path}.key", toleration.key)
    elif operator != "Exists":
        errors += check.error(f"{path}.operator", "must be Exists where there is no key")
    errors += check.enum(f"{path}.operator", toleration.operator, ("", "Equal", "Exists", "Lt", "Gt"))
    if operator == "Exists" and toleration.value:
        errors += check.error(f"{path}.value", "must be empty with Exists")
    elif operator == "Equal":
        errors += check.error(f"{path}.value", names.label_value_problem(toleration.value))
    elif operator in ("Lt", "Gt") and not toleration.value.removeprefix("-").isdecimal():
        errors += check.error(f"{path}.value", f"{toleration.value!r} is not a whole number")
    errors += check.enum(f"{path}.effect", toleration.effect, ("", *EFFECTS))
    if toleration.HasField("toleration_seconds") and toleration.effect != "NoExecute":
        errors += check.error(f"{path}.effect", "must be NoExecute with tolerationSeconds")
    return errors


def taint_errors(taints: Iterable[placement_pb2.Taint], path: str) -> FieldErrors:
    """Return the errors in a node's taints."""
    errors: FieldErrors = []
    seen: set[tuple[str, str]] = set()
    for index, taint in enumerate(taints):
        place = f"{path}[{index}]"
        errors += check.qualified(f"{place}.key", taint.key)
        errors += check.error(f"{place}.value", names.label_value_problem(taint.value))
        errors += check.enum(f"{place}.effect", taint.effect, EFFECTS)
        if (taint.key, taint.effect) in seen:
            errors += check.error(place, f"duplicate value: {taint.key}:{taint.effect}", FieldCode.DUPLICATE)
        seen.add((taint.key, taint.effect))
    return errors


def spread_errors(constraints: Sequence[placement_pb2.TopologySpreadConstraint], path: str) -> FieldErrors:
    """Return the errors in topology spread constraints."""
    errors: FieldErrors = []
    seen: set[tuple[str, str]] = set()
    for index, constraint in enumerate(constraints):
        place = f"{path}[{index}]"
        errors += check.at_least(f"{place}.maxSkew", constraint.max_skew, 1)
        errors += check.required(f"{place}.topologyKey", constraint.topology_key)
        when = constraint.when_unsatisfiable
        errors += check.enum(f"{place}.whenUnsatisfiable", when, ("DoNotSchedule", "ScheduleAnyway"))
        errors += check.enum(
            f"{place}.nodeAffinityPolicy", constraint.node_affinity_policy, ("", "Honor", "Ignore")
        )
        errors += check.enum(
            f"{place}.nodeTaintsPolicy", constraint.node_taints_policy, ("", "Honor", "Ignore")
        )
        errors += check.label_selector(constraint.label_selector, f"{place}.labelSelector")
        errors += _label_key_errors(constraint.match_label_keys, f"{place}.matchLabelKeys")
        if constraint.match_label_keys and not constraint.HasField("label_selector"):
            errors += check.recent(
                check.error(f"{place}.labelSelector", "required with matchLabelKeys", FieldCode.REQUIRED)
            )
        if constraint.HasField("min_domains"):
            errors += check.at_least(f"{place}.minDomains", constraint.min_domains, 1)
            if when != "DoNotSchedule":
                errors += check.error(f"{place}.minDomains", "may only be set with DoNotSchedule")
        if (constraint.topology_key, when) in seen:
            errors += check.error(
                place, f"duplicate value: {constraint.topology_key} with {when}", FieldCode.DUPLICATE
            )
        seen.add((constraint.topology_key, when))
    return errors


def scheduling_gate_errors(spec: core_pb2.PodSpec, path: str) -> FieldErrors:
    """Return the errors in a pod's scheduling gates."""
    errors: FieldErrors = []
    gates = spec.scheduling_gates
    for index, gate in enumerate(gates):
        errors += check.qualified(f"{path}.schedulingGates[{index}].name", gate.name)
    errors += check.recent(check.unique(f"{path}.schedulingGates", "name", [gate.name for gate in gates]))
    if gates and spec.node_name:
        errors += check.error(f"{path}.nodeName", "may not be set together with schedulingGates")
    return errors
