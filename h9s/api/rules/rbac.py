"""Rules for roles and their bindings."""

from __future__ import annotations

from typing import TypeAlias

from h9s._pb import rbac_pb2
from h9s.api import rules
from h9s.api.kinds import RBAC_GROUP, kind_of
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.errors import FieldCode

#: The verbs that Kubernetes has for resources. A rule may name others.
VERBS = (
    *("*", "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"),
    *("approve", "attest", "bind", "escalate", "impersonate", "proxy", "sign", "use"),
)

_Binding: TypeAlias = rbac_pb2.RoleBinding | rbac_pb2.ClusterRoleBinding


@rules.spec
def role_errors(role: rbac_pb2.Role | rbac_pb2.ClusterRole) -> FieldErrors:
    errors: FieldErrors = []
    for index, rule in enumerate(role.rules):
        errors += _rule_errors(rule, f"rules[{index}]", namespaced=kind_of(role).namespaced)
    if isinstance(role, rbac_pb2.ClusterRole) and role.HasField("aggregation_rule"):
        path = "aggregationRule.clusterRoleSelectors"
        selectors = role.aggregation_rule.cluster_role_selectors
        errors += check.required(path, selectors)
        errors += check.each(path, selectors, check.label_selector)
    return errors


def _rule_errors(rule: rbac_pb2.PolicyRule, path: str, *, namespaced: bool) -> FieldErrors:
    errors = check.required(f"{path}.verbs", rule.verbs)
    if not rule.non_resource_urls:
        if not rule.api_groups:
            errors += check.error(
                f"{path}.apiGroups", 'required; the core group, that of pods, is [""]', FieldCode.REQUIRED
            )
        errors += check.required(f"{path}.resources", rule.resources)
    elif namespaced:
        errors += check.error(f"{path}.nonResourceURLs", "only a ClusterRole can have them")
    elif rule.api_groups or rule.resources or rule.resource_names:
        errors += check.error(
            f"{path}.nonResourceURLs", "a rule is for resources or for other URLs, not for both"
        )
    return errors


@rules.defaults
def _binding_defaults(binding: rbac_pb2.RoleBinding | rbac_pb2.ClusterRoleBinding) -> None:
    binding.role_ref.api_group = binding.role_ref.api_group or RBAC_GROUP
    for subject in binding.subjects:
        if subject.kind in ("User", "Group") and not subject.api_group:
            subject.api_group = RBAC_GROUP


@rules.spec
def binding_errors(binding: _Binding) -> FieldErrors:
    namespaced = kind_of(binding).namespaced
    role = binding.role_ref
    errors = check.enum("roleRef.apiGroup", role.api_group, (RBAC_GROUP,))
    errors += check.enum(
        "roleRef.kind", role.kind, ("Role", "ClusterRole") if namespaced else ("ClusterRole",)
    )
    errors += check.path_segment("roleRef.name", role.name)
    for index, subject in enumerate(binding.subjects):
        errors += _subject_errors(subject, f"subjects[{index}]", namespaced=namespaced)
    return errors


def _subject_errors(subject: rbac_pb2.Subject, path: str, *, namespaced: bool) -> FieldErrors:
    errors = check.required(f"{path}.name", subject.name)
    errors += check.enum(f"{path}.kind", subject.kind, ("ServiceAccount", "User", "Group"))
    if subject.kind in ("User", "Group"):
        errors += check.enum(f"{path}.apiGroup", subject.api_group, (RBAC_GROUP,))
    elif subject.kind == "ServiceAccount":
        errors += check.subdomain(f"{path}.name", subject.name)
        if subject.api_group:
            errors += check.error(f"{path}.apiGroup", "must be empty for a ServiceAccount")
        if not namespaced:
            errors += check.required(f"{path}.namespace", subject.namespace)
    return errors


@rules.update
def binding_update_errors(new: _Binding, old: _Binding) -> FieldErrors:
    """Refuse a change of a binding's role."""
    if new.role_ref == old.role_ref:
        return []
    return check.error("roleRef", "cannot be changed", FieldCode.IMMUTABLE)
