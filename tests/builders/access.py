"""Roles, their rules, and their bindings."""

from __future__ import annotations

from typing import Any

from h9s._pb import rbac_pb2
from h9s.api.kinds import RBAC_GROUP
from tests.builders.metadata import meta


def rule(verbs: str, resources: str, group: str = "", names: str = "") -> rbac_pb2.PolicyRule:
    """Return a rule of a role. Spaces separate its verbs, its resources and its names."""
    return rbac_pb2.PolicyRule(
        verbs=verbs.split(), api_groups=[group], resources=resources.split(), resource_names=names.split()
    )


def role(name: str, *rules: rbac_pb2.PolicyRule, ns: str = "default", **fields: Any) -> Any:
    """Return a Role, or a ClusterRole if the namespace is empty."""
    cls = rbac_pb2.Role if ns else rbac_pb2.ClusterRole
    return cls(metadata=meta(name, ns, **fields), rules=rules)


def binding(
    name: str, to: str, *, kind: str = "Role", ns: str = "default", subject: str = "User/alice"
) -> Any:
    """Return a RoleBinding to the role `to`, or a ClusterRoleBinding if the namespace is empty."""
    cls = rbac_pb2.RoleBinding if ns else rbac_pb2.ClusterRoleBinding
    subject_kind, subject_name = subject.split("/")
    return cls(
        metadata=meta(name, ns),
        role_ref=rbac_pb2.RoleRef(api_group=RBAC_GROUP, kind=kind if ns else "ClusterRole", name=to),
        subjects=[rbac_pb2.Subject(kind=subject_kind, name=subject_name)],
    )


def granted(*rules: rbac_pb2.PolicyRule, ns: str = "default", name: str = "granted") -> list[Any]:
    """Return a role with these rules, and its binding to the user alice."""
    return [role(name, *rules, ns=ns), binding(name, name, ns=ns)]
