"""Defaults of admission policies and their bindings."""

from __future__ import annotations

from h9s._pb import admission_policies_pb2 as pb
from h9s.api.defaults.webhooks import rules


def policy(policy: pb.ValidatingAdmissionPolicy | pb.MutatingAdmissionPolicy) -> None:
    spec = policy.spec
    spec.failure_policy = spec.failure_policy or "Fail"
    if spec.HasField("match_constraints"):
        _match_resources(spec.match_constraints)


def binding(binding: pb.ValidatingAdmissionPolicyBinding | pb.MutatingAdmissionPolicyBinding) -> None:
    if binding.spec.HasField("match_resources"):
        _match_resources(binding.spec.match_resources)


def _match_resources(match: pb.MatchResources) -> None:
    match.match_policy = match.match_policy or "Equivalent"
    match.namespace_selector.SetInParent()
    match.object_selector.SetInParent()
    rules(match.resource_rules)
    rules(match.exclude_resource_rules)
