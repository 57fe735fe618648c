"""Which policies and bindings a request concerns."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Generic, TypeVar

from h9s._pb import admission_policies_pb2 as pb
from h9s.api.kinds import Kind
from h9s.apiserver.admission.dynamic.matching import matching_version, may_match, selectors_match
from h9s.apiserver.admission.dynamic.request import AdmissionRequest
from h9s.apiserver.stored_objects import DecodedObjects
from h9s.store.protocol import View

P = TypeVar("P", pb.ValidatingAdmissionPolicy, pb.MutatingAdmissionPolicy)
B = TypeVar("B", pb.ValidatingAdmissionPolicyBinding, pb.MutatingAdmissionPolicyBinding)
Policy = pb.ValidatingAdmissionPolicy | pb.MutatingAdmissionPolicy
Binding = pb.ValidatingAdmissionPolicyBinding | pb.MutatingAdmissionPolicyBinding

_MAX_CACHED = 4096


class BoundPolicies(Generic[P, B]):
    """The stored policies of one kind, with their bindings."""

    def __init__(self, policy: type[P], binding: type[B]) -> None:
        self._policies: DecodedObjects[P] = DecodedObjects(policy)
        self._bindings: DecodedObjects[B] = DecodedObjects(binding)
        #: The policies and the bindings that `_pairs` was made from.
        self._sources: tuple[object, object] = (None, None)
        self._pairs: list[tuple[P, B]] = []
        #: The cache of `candidates`.
        self._candidates: dict[Hashable, list[tuple[P, B]]] = {}

    def at(self, view: View) -> list[tuple[P, B]]:
        """Return the policies with their bindings, in the order of their names. This takes constant time
        while none of them changes."""
        policies = self._policies.at(view)
        bindings = self._bindings.at(view)
        if policies is not self._sources[0] or bindings is not self._sources[1]:
            by_name = {policy.metadata.name: policy for policy in policies}
            self._sources, self._candidates = (policies, bindings), {}
            self._pairs = [
                (by_name[binding.spec.policy_name], binding)
                for binding in sorted(bindings, key=lambda binding: binding.spec.policy_name)
                if binding.spec.policy_name in by_name
            ]
        return self._pairs

    def candidates(self, view: View, kind: Kind, operation: str, subresource: str) -> list[tuple[P, B]]:
        """Return the pairs of policy and binding whose policy has a rule for such requests."""
        pairs = self.at(view)
        if not pairs:
            return pairs
        # Rules name versions, and the versions of a custom kind change with its definition. So the definition
        # is part of the cache key.
        definition = kind.definition and (kind.definition.metadata.uid, kind.definition.metadata.generation)
        key = (kind.group, kind.kind, definition, operation, subresource)
        if key not in self._candidates:
            if len(self._candidates) >= _MAX_CACHED:
                self._candidates.clear()
            self._candidates[key] = [
                (policy, binding)
                for policy, binding in pairs
                if may_match(policy.spec.match_constraints.resource_rules, kind, operation, subresource)
            ]
        return self._candidates[key]


def version_to_show(policy: Policy, binding: Binding, request: AdmissionRequest) -> str | None:
    """Return the version in which the policy sees the request; None unless both policy and binding match
    it."""
    constraints, resources = policy.spec.match_constraints, binding.spec.match_resources
    version = _by_rules(constraints.resource_rules, constraints, request)
    if version is None or (
        resources.resource_rules and not _by_rules(resources.resource_rules, resources, request)
    ):
        return None
    for match in (constraints, resources):
        if _by_rules(match.exclude_resource_rules, match, request):
            return None
        if not selectors_match(match.namespace_selector, match.object_selector, request):
            return None
    return version


def _by_rules(
    rules: Iterable[pb.NamedRuleWithOperations], match: pb.MatchResources, request: AdmissionRequest
) -> str | None:
    """Return the API version in which one of the rules selects the request, or None if none does."""
    return matching_version(rules, request, equivalent=match.match_policy != "Exact")
