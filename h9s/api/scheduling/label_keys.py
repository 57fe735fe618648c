"""`matchLabelKeys` and `mismatchLabelKeys`: a new pod's own values of these labels join its selectors.

For example, a pod with the label `app=web` and `matchLabelKeys: [app]` gets the requirement `app In (web)`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from h9s._pb import core_pb2, meta_pb2, placement_pb2


def merge(spec: core_pb2.PodSpec, labels: Mapping[str, str]) -> None:
    """Add a requirement for each of the keys that is in `labels`, in place, unless it is there already."""
    for selector, operator, keys in _places(spec):
        present = {(each.key, each.operator, *each.values) for each in selector.match_expressions}
        for key in dict.fromkeys(keys):
            if key in labels and (key, operator, labels[key]) not in present:
                selector.match_expressions.add(key=key, operator=operator, values=[labels[key]])


def keep_merged(new: core_pb2.PodSpec, old: core_pb2.PodSpec) -> None:
    """Add to `new`, in place, the requirements that were merged into `old`.

    The pod's manifest lacks them, so applying it again would otherwise count as a change of the selectors.
    """
    labels: dict[str, str] = {}
    for selector, operator, keys in _places(old):
        labels |= merged_values(selector, operator, keys)
    if labels and new != old:
        merge(new, labels)


def merged_values(selector: meta_pb2.LabelSelector, operator: str, keys: Sequence[str]) -> dict[str, str]:
    """Return the values that were merged into the selector for these keys.

    There may be none, because earlier versions of h9s merged nothing.
    """
    wanted = set(keys)
    return {
        each.key: each.values[0]
        for each in selector.match_expressions
        if each.key in wanted and each.operator == operator and len(each.values) == 1
    }


def pod_affinity_terms(spec: core_pb2.PodSpec) -> Iterator[tuple[str, placement_pb2.PodAffinityTerm]]:
    """Yield the terms of affinity and anti-affinity to pods, each with its path below `affinity`."""
    for name, affinity in (
        ("podAffinity", spec.affinity.pod_affinity),
        ("podAntiAffinity", spec.affinity.pod_anti_affinity),
    ):
        for index, term in enumerate(affinity.required_during_scheduling_ignored_during_execution):
            yield f"{name}.requiredDuringSchedulingIgnoredDuringExecution[{index}]", term
        for index, weighted in enumerate(affinity.preferred_during_scheduling_ignored_during_execution):
            path = f"{name}.preferredDuringSchedulingIgnoredDuringExecution[{index}].podAffinityTerm"
            yield path, weighted.pod_affinity_term


def _places(spec: core_pb2.PodSpec) -> Iterator[tuple[meta_pb2.LabelSelector, str, Sequence[str]]]:
    """Yield each selector that can get requirements, with their operator and the keys of their labels."""
    for constraint in spec.topology_spread_constraints:
        if constraint.HasField("label_selector"):
            yield constraint.label_selector, "In", constraint.match_label_keys
    if spec.HasField("affinity"):
        for _, term in pod_affinity_terms(spec):
            if term.HasField("label_selector"):
                yield term.label_selector, "In", term.match_label_keys
                yield term.label_selector, "NotIn", term.mismatch_label_keys
