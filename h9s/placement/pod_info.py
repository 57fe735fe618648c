"""Pods with their inter-pod affinity and topology spread constraints, read once into plain values."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from h9s._pb import core_pb2, meta_pb2, placement_pb2
from h9s.api.labels import Operator, Requirement, Selector
from h9s.api.scheduling.label_keys import merged_values
from h9s.errors import InvalidError
from h9s.syntax.caches import bounded_cache

#: Labels of namespaces, by name.
NamespaceLabels = Mapping[str, Mapping[str, str]]
#: If a placed pod requires affinity to pods like a new one, the new pod prefers to be near it with this
#: weight. The value is Kubernetes' default.
_REQUIRED_AFFINITY_WEIGHT = 1


class PodAffinityTerm(NamedTuple):
    """Selects pods by namespace and labels; `topology_key` is the node label that defines the domains.

    A `selector` of None matches nothing. `namespace_selector` is None where namespaces are given by name
    only.
    """

    selector: Selector | None
    namespaces: tuple[str, ...]
    namespace_selector: Selector | None
    topology_key: str

    def matches(self, pod: PodInfo, namespaces: NamespaceLabels) -> bool:
        """Return whether the term selects the pod."""
        if self.selector is None or not self.selector.matches(pod.labels):
            return False
        if pod.namespace in self.namespaces:
            return True
        return self.namespace_selector is not None and self.namespace_selector.matches(
            namespaces.get(pod.namespace, {})
        )


class WeightedPodAffinityTerm(NamedTuple):
    """A preferred term. The weight is negative for anti-affinity."""

    weight: int
    term: PodAffinityTerm


class SpreadConstraint(NamedTuple):
    """A topology spread constraint."""

    selector: Selector | None
    topology_key: str
    max_skew: int
    min_domains: int = 0
    #: False for whenUnsatisfiable: ScheduleAnyway.
    is_required: bool = True
    #: Whether only the nodes count that the pod's node affinity allows.
    honors_node_affinity: bool = True
    #: Whether only the nodes count whose taints the pod tolerates.
    honors_taints: bool = False


class PodInfo(NamedTuple):
    """What plugins need to know of a pod."""

    namespace: str
    labels: Mapping[str, str]
    affinity: tuple[PodAffinityTerm, ...] = ()
    anti_affinity: tuple[PodAffinityTerm, ...] = ()
    #: Preferred affinity, and with negative weights preferred anti-affinity.
    preferred: tuple[WeightedPodAffinityTerm, ...] = ()
    spread_constraints: tuple[SpreadConstraint, ...] = ()
    is_terminating: bool = False
    #: It is not on its node yet, but waits for room there.
    is_nominated: bool = False

    @property
    def terms_for_others(self) -> Sequence[tuple[int | None, PodAffinityTerm]]:
        """This pod's terms as they affect the pods that are scheduled after it, each with its weight. The
        weight None marks required anti-affinity, which is a rule and not a preference."""
        return [
            *((None, term) for term in self.anti_affinity),
            *((_REQUIRED_AFFINITY_WEIGHT, term) for term in self.affinity),
            *self.preferred,
        ]

    @property
    def has_affinity(self) -> bool:
        """Whether the pod has any term, required or preferred."""
        return bool(self.affinity or self.anti_affinity or self.preferred)


def read_pod_info(pod: core_pb2.Pod) -> PodInfo:
    """Return the pod as plain values. The result is cached, so that equal pods of a workload share one
    object. This never fails: a selector that is not valid matches nothing."""
    # The arguments of `_read` are the key of its cache, so the terms are passed as bytes.
    metadata, spec, terms = pod.metadata, pod.spec, b""
    if spec.HasField("affinity") or spec.topology_spread_constraints:
        part = core_pb2.PodSpec(
            affinity=spec.affinity, topology_spread_constraints=spec.topology_spread_constraints
        )
        part.affinity.ClearField("node_affinity")
        terms = part.SerializeToString(deterministic=True)
    labels = metadata.labels
    pairs = tuple([(key, labels[key]) for key in sorted(labels)])
    return _read(metadata.namespace, pairs, terms, metadata.HasField("deletion_timestamp"))


@bounded_cache(8192)
def _read(namespace: str, labels: tuple[tuple[str, str], ...], terms: bytes, is_terminating: bool) -> PodInfo:
    pod = PodInfo(namespace, dict(labels), is_terminating=is_terminating)
    if not terms:
        return pod
    spec = core_pb2.PodSpec.FromString(terms)
    affinity, anti_affinity = spec.affinity.pod_affinity, spec.affinity.pod_anti_affinity
    return pod._replace(
        affinity=_terms(affinity.required_during_scheduling_ignored_during_execution, pod),
        anti_affinity=_terms(anti_affinity.required_during_scheduling_ignored_during_execution, pod),
        preferred=(
            *_weighted_terms(affinity.preferred_during_scheduling_ignored_during_execution, pod, 1),
            *_weighted_terms(anti_affinity.preferred_during_scheduling_ignored_during_execution, pod, -1),
        ),
        spread_constraints=tuple(_spread_constraint(each, pod) for each in spec.topology_spread_constraints),
    )


def _terms(terms: Iterable[placement_pb2.PodAffinityTerm], pod: PodInfo) -> tuple[PodAffinityTerm, ...]:
    return tuple(_term(each, pod) for each in terms)


def _weighted_terms(
    terms: Iterable[placement_pb2.WeightedPodAffinityTerm], pod: PodInfo, sign: int
) -> tuple[WeightedPodAffinityTerm, ...]:
    return tuple(
        WeightedPodAffinityTerm(sign * each.weight, _term(each.pod_affinity_term, pod)) for each in terms
    )


def _term(term: placement_pb2.PodAffinityTerm, pod: PodInfo) -> PodAffinityTerm:
    has_namespace_selector = term.HasField("namespace_selector")
    is_own_namespace = not term.namespaces and not has_namespace_selector
    return PodAffinityTerm(
        selector=_selector(
            term.label_selector if term.HasField("label_selector") else None,
            pod,
            match_label_keys=term.match_label_keys,
            mismatch_label_keys=term.mismatch_label_keys,
        ),
        namespaces=(*sorted(term.namespaces), *((pod.namespace,) if is_own_namespace else ())),
        namespace_selector=_selector(term.namespace_selector if has_namespace_selector else None, pod),
        topology_key=term.topology_key,
    )


def _spread_constraint(constraint: placement_pb2.TopologySpreadConstraint, pod: PodInfo) -> SpreadConstraint:
    selector = constraint.label_selector if constraint.HasField("label_selector") else None
    return SpreadConstraint(
        selector=_selector(selector, pod, match_label_keys=constraint.match_label_keys),
        topology_key=constraint.topology_key,
        max_skew=constraint.max_skew,
        min_domains=constraint.min_domains if constraint.HasField("min_domains") else 0,
        is_required=constraint.when_unsatisfiable != "ScheduleAnyway",
        honors_node_affinity=constraint.node_affinity_policy != "Ignore",
        honors_taints=constraint.node_taints_policy == "Honor",
    )


def _selector(
    selector: meta_pb2.LabelSelector | None,
    pod: PodInfo,
    *,
    match_label_keys: Sequence[str] = (),
    mismatch_label_keys: Sequence[str] = (),
) -> Selector | None:
    """Return the selector, with a requirement on the pod's own value for each of the given label keys. Keys
    that were already merged into the selector are skipped.

    The result is None for a selector that is not valid, because one such pod must not keep the others from
    being scheduled.
    """
    if selector is None:
        return None
    try:
        requirements = Selector.from_label_selector(selector).requirements
    except InvalidError:
        return None
    labels = pod.labels
    own_labels = [
        Requirement(key, operator, (labels[key],))
        for keys, operator in ((match_label_keys, Operator.IN), (mismatch_label_keys, Operator.NOT_IN))
        for key in sorted(set(keys) - merged_values(selector, operator.value, keys).keys())
        if key in labels
    ]
    return Selector((*requirements, *own_labels))
