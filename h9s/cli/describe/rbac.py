"""Describes roles and their bindings."""

from __future__ import annotations

from h9s._pb import rbac_pb2
from h9s.cli.describe.description import Description


def describe_role(description: Description, role: rbac_pb2.Role | rbac_pb2.ClusterRole) -> None:
    """Add a row for each resource or URL of each rule."""
    rows: list[list[str]] = []
    for rule in role.rules:
        rest = [f"[{' '.join(rule.resource_names)}]", f"[{' '.join(rule.verbs)}]"]
        rows += (
            [_qualified(name, group), "[]", *rest] for group in rule.api_groups for name in rule.resources
        )
        rows += (["", f"[{url}]", *rest] for url in rule.non_resource_urls)
    description.add_table("PolicyRule", ["Resources", "Non-Resource URLs", "Resource Names", "Verbs"], rows)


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
    """`deployments.apps/scale` for `deployments/scale` in `apps`."""
    plural, slash, subresource = resource.partition("/")
    return f"{plural}.{group}{slash}{subresource}" if group else resource
