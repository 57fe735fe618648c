"""Describes roles and their bindings."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s._pb import rbac_pb2
from h9s.cli.describe.description import Description
from h9s.presentation.columns.column import selector_text

RULE_HEADER = ["Resources", "Non-Resource URLs", "Resource Names", "Verbs"]


def describe_role(description: Description, role: rbac_pb2.Role | rbac_pb2.ClusterRole) -> None:
    """Add a row for each resource or URL of each rule."""
    if isinstance(role, rbac_pb2.ClusterRole) and role.HasField("aggregation_rule"):
        description.add_lines("Aggregates", map(selector_text, role.aggregation_rule.cluster_role_selectors))
    description.add_table("PolicyRule", RULE_HEADER, rule_rows(role.rules))


def rule_rows(rules: Iterable[rbac_pb2.PolicyRule], *, merge: bool = False) -> list[list[str]]:
    """Return a row for each resource or URL of each rule. With `merge`, the rows are sorted, and one row has
    all verbs."""
    # Each entry has the first three columns of `RULE_HEADER`, and the verbs.
    entries: list[tuple[tuple[str, str, str], Sequence[str]]] = []
    for rule in rules:
        names = f"[{' '.join(rule.resource_names)}]"
        resources = [_qualified(name, group) for group in rule.api_groups for name in rule.resources]
        entries += (((resource, "[]", names), rule.verbs) for resource in resources)
        entries += ((("", f"[{url}]", names), rule.verbs) for url in rule.non_resource_urls)
    if merge:
        merged: dict[tuple[str, str, str], set[str]] = {}
        for subject, verbs in entries:
            merged.setdefault(subject, set()).update(verbs)
        entries = [
            (subject, sorted(merged[subject]))
            for subject in sorted(merged, key=lambda each: (not each[0], each))
        ]
    return [[*subject, f"[{' '.join(verbs)}]"] for subject, verbs in entries]


def describe_binding(
    description: Description, binding: rbac_pb2.RoleBinding | rbac_pb2.ClusterRoleBinding
) -> None:
    """Add the role and its subjects."""
    role = description.add_section("Role")
    role.add("Kind", binding.role_ref.kind)
    role.add("Name", binding.role_ref.name)
    rows = [[subject.kind, subject.name, subject.namespace] for subject in binding.subjects]
    description.add_table("Subjects", ["Kind", "Name", "Namespace"], rows)


def _qualified(resource: str, group: str) -> str:
    """Add the group to a resource: `deployments/scale` in `apps` becomes `deployments.apps/scale`."""
    plural, slash, subresource = resource.partition("/")
    return f"{plural}.{group}{slash}{subresource}" if group else resource
